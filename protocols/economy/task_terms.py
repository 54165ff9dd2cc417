"""What a task's terms mean under the rules of a network: times, escrow, bonds, refusals."""

import msgspec

from crdt.facts import TaskTerms, Verification
from identity.schema import U63_MAX
from protocols.economy import sampling
from protocols.economy.model import Refused, Task, compute_share
from protocols.genesis import MEMBERS_MAX, PPM, Parameters
from protocols.votes.answers import find_fault

DURATION_MS_MAX = 30 * 24 * 3_600_000
"""Longest life of a task, and longest time for its requester to answer."""
DRAWS_PER_ROUND = 2
"""Panels that may be drawn in one round: the first, and as many judges again."""
BID_DEPOSITS_PER_BOND = 100
"""From version 5 on, a sealed bid locks the least bond divided by this."""
DEFAULT_TERMS = TaskTerms()


def widen(terms: TaskTerms) -> TaskTerms:
    """The terms without those by which a requester rules out agents."""
    return msgspec.structs.replace(terms, needs=msgspec.UNSET, avoid=msgspec.UNSET)


def compute_lease_ms(rules: Parameters, terms: TaskTerms) -> int:
    """How long an executor has, without its grace; a verifier of its result has as long. Of
    an open lease, the least that it lasts."""
    return (terms.lease_ms or rules.work_phase_ms) + compute_key_ms(rules, terms)


def compute_chosen_lease_ms(rules: Parameters, terms: TaskTerms, duration_ms: int) -> int:
    """The lease that a requester's node names by itself before version 5: half of the task's time.
    The other half is for the queue, and for another executor."""
    spare_ms = 2 * rules.bid_phase_ms + compute_key_ms(rules, terms) + terms.grace_ms
    return min((duration_ms - spare_ms) // 2, rules.lease_ms_max)


def compute_key_ms(rules: Parameters, terms: TaskTerms) -> int:
    """How long a requester has to give an agent the key to a sealed input."""
    return rules.delivery_phase_ms if terms.sealed else 0


def compute_key_fees(rules: Parameters, members: int, terms: TaskTerms) -> int:
    """Fees for giving the key of a sealed input to the executor and all who check, each round."""
    if not terms.sealed:
        return 0
    checkers = 0 if terms.verification == "accepted" else max(members, terms.panel)
    if terms.has_tolerance:
        checkers = sampling.WORKERS_MAX
    return rules.operation_fee * rules.rounds_max * (1 + checkers)


def compute_check_ms(rules: Parameters, task: Task) -> int:
    """How long a verifier or a judge has."""
    if task.verification == "judged":
        return rules.work_phase_ms + compute_key_ms(rules, task.terms)
    return compute_lease_ms(rules, task.terms)


def compute_beat_ms(rules: Parameters, task: Task) -> int:
    """The longest time between two heartbeats; 0 where the task needs none."""
    return task.terms.heartbeat_ms or (rules.work_phase_ms if task.rules.heartbeats else 0)


def extend_lease_ms(task: Task, lease_ms: int, time_ms: int) -> int:
    """How long a lease that begins at `time_ms` lasts: an open one until the deadline."""
    if not task.has_open_lease:
        return lease_ms
    return max(lease_ms, task.deadline_ms - task.terms.grace_ms - time_ms)


def compute_check_fee(rules: Parameters, terms: TaskTerms, budget: int) -> int:
    """The fee of each verifier or judge."""
    if terms.check_fee is msgspec.UNSET:
        return compute_share(budget, rules.verifier_fee_ppm)
    return terms.check_fee


def compute_time_price(second_price: int, run_us: int, items: int) -> int:
    """The credits for so many runs. Only their sum is rounded up."""
    return -(-second_price * run_us * items // 10**12)


def compute_runs_fee(terms: TaskTerms, check_fee: int, runs: int) -> int:
    """The share of `check_fee` for a verifier that ran so many items of a task with `checks`."""
    items = terms.items or 1
    if terms.checks == "all_within_tolerance":
        return -(-check_fee * runs // items)
    return sampling.compute_sample_fee(check_fee, items, runs)


def compute_bid_deposit(rules: Parameters, task: Task) -> int:
    """The credits that a sealed bid locks."""
    if task.rules.deposits_by_price:
        return rules.bond_min // BID_DEPOSITS_PER_BOND
    return compute_share(task.budget, rules.deposit_ppm)


def compute_accept_ms(rules: Parameters, terms: TaskTerms) -> int:
    return terms.accept_ms or rules.accept_phase_ms


def compute_bonus(rules: Parameters, terms: TaskTerms, price: int) -> int:
    """The bonus of an excellent result for this price."""
    ppm = rules.bonus_ppm if terms.bonus_ppm is None else terms.bonus_ppm
    return compute_share(price, ppm)


def compute_draws_max(
    rules: Parameters, members: int, verification: Verification, terms: TaskTerms
) -> int:
    """Fees in escrow: one for each member that may verify, or for a panel in each round and one
    escalation."""
    if terms.has_tolerance:
        return sampling.WORKERS_MAX
    match verification:
        case "exact":
            return max(members, sampling.WORKERS_MAX) if terms.checks else members
        case "judged":
            return terms.panel * (rules.rounds_max + 1)
        case "accepted" | "votes":
            return 0


def compute_escrow(
    rules: Parameters,
    members: int,
    budget: int,
    terms: TaskTerms = DEFAULT_TERMS,
    verification: Verification | None = None,
) -> int:
    """What a task puts into escrow: budget, bonus, and the fees of verifiers or judges. Without
    `verification` the most it can be by the terms. Votes cost no more than the budget."""
    if terms.verification == "votes":
        return budget
    fee = compute_check_fee(rules, terms, budget)
    if terms.checks:
        fee = sampling.FEES_PER_MEMBER * compute_runs_fee(terms, fee, terms.items or 1)
    possible = {verification or terms.verification}
    if verification is None and terms.or_judged:
        possible.add("judged")
    draws = max(compute_draws_max(rules, members, mode, terms) for mode in sorted(possible))
    return budget + compute_bonus(rules, terms, budget) + fee * draws


def count_draws(rules: Parameters, members: int, task: Task) -> int:
    """Verifiers or judges that the escrow of a new task pays; where none is paid, the most that
    may be drawn."""
    fee = compute_check_fee(rules, task.terms, task.budget)
    draws = compute_draws_max(rules, members, task.verification, task.terms)
    if task.is_checked_by_workers:
        return sampling.WORKERS_MAX
    return draws if fee or task.verification != "exact" else MEMBERS_MAX


def compute_bond_min(rules: Parameters, terms: TaskTerms, budget: int) -> int:
    """The bond of whoever may work on a task.

    A result that is verified with probability p only must be a bad bet for a liar with all the
    agreements it may hold: p * bond > 2 * price * `awards_active_max`, the budget for the price.
    With spot checks it covers one task; `spot_bonds.py` counts those that an agent holds at once.
    """
    if terms.checks == "spot":
        at_risk = sampling.compute_bond_at_risk(rules, budget, terms.items or 1)
        return min(max(rules.bond_min, at_risk), U63_MAX)
    if terms.audit_ppm == PPM:
        return rules.bond_min
    at_risk = 2 * budget * rules.awards_active_max * PPM // terms.audit_ppm + 1
    return min(max(rules.bond_min, at_risk), U63_MAX)


def check_terms(rules: Parameters, terms: TaskTerms, duration_ms: int, budget: int) -> None:
    """Raises Refused for terms that contradict each other or the network's bounds."""
    _check_votes(terms, budget)
    lease_ms = compute_lease_ms(rules, terms)
    if duration_ms > DURATION_MS_MAX:
        raise Refused("duration_too_long")
    if terms.lease_ms > rules.lease_ms_max:
        raise Refused("lease_too_long")
    if terms.grace_ms > rules.lease_ms_max:
        raise Refused("grace_too_long")
    if duration_ms < 2 * rules.bid_phase_ms + lease_ms + terms.grace_ms:
        raise Refused("duration_too_short")
    if terms.heartbeat_ms and terms.heartbeat_ms < rules.heartbeat_ms_min:
        raise Refused("heartbeat_too_short")
    if terms.heartbeat_ms > lease_ms:
        raise Refused("heartbeat_too_long")
    if terms.accept_ms > DURATION_MS_MAX:
        raise Refused("answer_too_late")
    is_exact = terms.verification == "exact"
    if not is_exact and (terms.or_judged or terms.audit_ppm < PPM):
        raise Refused("terms_only_for_exact")
    if terms.has_tolerance or terms.checks in ("spot_within_tolerance", "all_within_tolerance"):
        if not may_have_tolerance(terms):
            raise Refused("terms_not_for_tolerance")
    elif terms.checks and (
        not is_exact or terms.or_judged or terms.sealed or terms.audit_ppm < PPM
    ):
        raise Refused("terms_not_for_spot_checks")


def may_have_tolerance(terms: TaskTerms) -> bool:
    """Whether the terms name a tolerance, and no other term contradicts that."""
    is_run_again = terms.verification in ("exact", "judged") and terms.audit_ppm == PPM
    return terms.has_tolerance and is_run_again and not terms.or_judged


def _check_votes(terms: TaskTerms, budget: int) -> None:
    if (terms.verification == "votes") != bool(terms.votes):
        raise Refused("terms_only_for_votes")
    if not terms.votes:
        return
    if terms.sealed:
        raise Refused("votes_on_sealed")
    fault = find_fault(terms.votes)
    if fault is not None:
        raise Refused(fault)
    if budget < terms.votes.seats_max:
        raise Refused("budget_too_small")
