"""Bugs that can be injected into the rules for running tasks, and into the sellers' planner.

Some simulator seed must find each of them.

Each bug has a name, a description, and edits: (function, old source text, new source text). In the
descriptions, `agent` is a seller, `executor` the seller that runs a task, `verifier` a checker, and
`requester` a buyer; room is free capacity.
"""

from devnet.sim.defects.patch import Defect, make

TASKS = "protocols.ledger.task_rules"
_ANY_FEE = (
    "protocols.agents.policy:SellerPolicy.is_check_paid",
    "ask <= self._stretch(duty, duty.check_fee)",
    "True",
)

WORK: tuple[Defect, ...] = (
    make(
        "overbooking",
        "an agent with one worker bids for every task, and wins eight",
        (f"{TASKS}.room:count_room", "min(free, count", "min(64, count"),
        ("protocols.ledger.availability:_rate", "slots -= books.", "slots = 64 - books."),
        ("protocols.agents.workload:assess", "if load.held + open_bids < load.workers", "if True"),
    ),
    make(
        "unpaid_check",
        "a verifier does a whole run for a tenth of the budget",
        (
            "protocols.ledger.task_terms:compute_check_fee",
            "if terms.check_fee is msgspec.UNSET:",
            "if True:",
        ),
        _ANY_FEE,
    ),
    make("checks_at_any_fee", "an honest agent verifies for less than its run costs", _ANY_FEE),
    make(
        "slots_without_workers",
        "an agent states more slots than its workers can do",
        ("protocols.agents.workload:CapabilityLoad.slots", "self.workers * (1 + ahead)", "8"),
    ),
    make(
        "checks_take_no_room",
        "the committee counts an agent's awards, but not its checks",
        (
            "protocols.ledger.stages:Stages.count_runs",
            "len(self._runs.get((party, capability), ()))",
            "sum(t.stage == 'lease' and t.capability == capability for t in self.list_todo(party))",
        ),
    ),
    make(
        "claims_ignored",
        "an agent is invited to any number of auctions, whatever room they claim",
        ("protocols.ledger.availability:_rate", "if claims and (", "if False and ("),
    ),
    make(
        "six_bidders",
        "more than five bidders are drawn",
        (f"{TASKS}.room:choose_bidders", "BIDDERS_DRAWN", "BIDDERS_DRAWN + 1"),
    ),
    make(
        "waiting_costs_a_round",
        "a round in which all bidders are busy counts as failed",
        (f"{TASKS}.bidding:_end_unsold", "if is_waiting:", "if False:"),
    ),
    make(
        "lone_bidder_gets_the_budget",
        "a single bid is paid the whole budget",
        (f"{TASKS}.bidding:_is_at_bid", "bids == 1", "False"),
    ),
    make(
        "deposit_by_the_budget",
        "the winner's deposit follows the requester's budget",
        (f"{TASKS}.deposits:adjust_deposit", "share(task.price", "share(task.budget"),
    ),
    make(
        "weight_by_reputation",
        "the best-known agent wins every tie",
        (f"{TASKS}.room:draw_weight", "* chance_ppm", "* books.reputation.score_ppm(key)"),
    ),
    make(
        "refusing_is_free",
        "a verifier that gave no result keeps its rank",
        (f"{TASKS}.verification:list_pool", "has_refused(books, key)", "False"),
    ),
    make(
        "opened_too_early",
        "results are opened although too few are sealed, so the requester need not pay",
        (f"{TASKS}.verification:close_work", "sealed or task.rules.guarded_reveals", "sealed"),
    ),
    make(
        "failure_burns_the_deposit",
        "an executor pays for an input that hits its limits",
        (
            f"{TASKS}.verification:close_lease",
            "0 if task.rules.free_failures else",
            "0 if False else",
        ),
    ),
    make(
        "crying_is_free",
        "a party that calls good input bad is not fined",
        (
            f"{TASKS}.settlement:settle",
            "if fault.party not in liars:",
            "if fault.party not in liars and not fault.is_rejection:",
        ),
    ),
    make(
        "first_difference_bans",
        "a machine that differs once loses its bond",
        (f"{TASKS}.strikes:is_repeated", "if not task.rules.strikes:", "if True:"),
    ),
    make(
        "liar_is_never_banned",
        "a liar offers again after each strike, and keeps its bond",
        (f"{TASKS}.strikes:is_repeated", "return task.awarded_ms >=", "return 0 >="),
    ),
    make(
        "silence_until_the_deadline",
        "an executor that has died holds its task until the deadline",
        (
            f"{TASKS}.bidding:begin_lease",
            "if beat_ms := compute_beat_ms(rules, task):",
            "if (beat_ms := 0):",
        ),
    ),
)
