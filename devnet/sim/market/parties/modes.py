"""The actions of simulated parties besides running tasks.

These are heartbeats, deliveries of results, judges' scores, and buyers' verdicts on deliveries.

A task's mode is the way its result is checked. A duty is an action that a task awaits from a party,
and an errand is a task that a buyer plans to open.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from msgspec import UNSET
from msgspec.structs import replace

from crdt.facts import TaskTerms, Verification
from devnet.sim.market.parties import voting
from devnet.sim.market.parties.machine import OUT_OF_TIME
from devnet.sim.market.parties.plan import JUDGING_SHARE, SEATS, Errand, make_input
from protocols.agents.findings import Findings, HeldOutput, Outcomes, RunFailure
from protocols.agents.strategies import Cost
from protocols.genesis import PPM
from protocols.ledger.duties import Duty
from protocols.ledger.eligibility import list_eligible, select_able
from protocols.ledger.operations.operation import AnyBody, Operation
from protocols.ledger.operations.tasks import AcceptWork
from protocols.tasks.leases import choose_terms
from protocols.tasks.quotes import QuotedSeller, SellerSupply, add_check_fee

if TYPE_CHECKING:
    from devnet.sim.market.parties.party import MarketParty
    from devnet.sim.market.world import MarketWorld

ACCEPT_MS = 20_000
HEARTBEAT_MS = 3_000
GOOD_SCORE = 90
BAD_SCORE = 5


def make_terms(
    mode: Verification, n: int, audit_ppm: int = PPM, seats: tuple[int, int] = SEATS
) -> TaskTerms:
    """The terms that a simulated buyer sets for a task of this mode, in a committee of `n`."""
    faults = (n - 1) // 3
    match mode:
        case "judged":
            return TaskTerms(verification="judged", panel=max(3, 2 * faults + 1))
        case "accepted":
            return TaskTerms(
                verification="accepted", accept_ms=ACCEPT_MS, heartbeat_ms=HEARTBEAT_MS
            )
        case "votes":
            votes = replace(voting.TERMS, seats=seats[0], seats_max=seats[1])
            return TaskTerms(verification="votes", votes=votes)
    return TaskTerms(audit_ppm=audit_ppm)


def choose_errand_terms(party: MarketParty, errand: Errand, capability: bytes) -> TaskTerms:
    """The terms with which the buyer opens the errand's task, under the current rules.

    In a plain world (a market without queues) they are fixed. In other worlds a node's real code
    chooses the time limit and the check fee, unless the errand sets them.
    """
    plan = party.world.plan
    state = party.world.state
    terms = make_terms(errand.mode, plan.n, errand.audit_ppm, plan.seats)
    if errand.check_fee is not None and state.committee.rules.check_fees:
        terms = replace(terms, check_fee=errand.check_fee)
    terms = replace(terms, items=errand.items) if errand.items > 1 else terms
    terms = replace(terms, checks="spot") if errand.is_spot else terms
    terms = replace(terms, needs=errand.needs, avoid=errand.avoid, files=errand.files)
    terms = terms if errand.tolerance is None else replace(terms, tolerance=errand.tolerance)
    if plan.is_plain:
        return terms
    blob = make_input(errand.number)
    eligible = list_eligible(state.books, capability, party.key, errand.mode)
    sellers = [
        QuotedSeller(key, state.committee.is_member(key), Cost(trader.compute_cost(blob)))
        for key in select_able(state.books, eligible, capability, replace(terms, items=UNSET))
        if (trader := party.world.by_key[key].trader) is not None
    ]
    terms = replace(terms, lease_ms=errand.lease_ms, heartbeat_ms=errand.heartbeat_ms)
    terms = add_check_fee(state, SellerSupply(sellers), 0, terms)
    return choose_terms(state.parameters, state.committee.semantics, terms, plan.duration_ms)


def make_findings(
    party: MarketParty, world: MarketWorld, duties: Sequence[Duty], outcomes: Outcomes
) -> Findings:
    """Collect the inputs that the party's planner (the real code that chooses its operations) needs
    besides the outcomes of runs: scores, receipts, heartbeats, votes, loads and samples.
    """
    scores: dict[tuple[bytes, int], int | RunFailure] = {}
    receipts: dict[bytes, tuple[bytes, ...]] = {}
    beats: dict[bytes, int] = {}
    for duty in duties:
        if duty.kind in ("judge", "reveal_score"):
            ending = "done" if duty.kind != "judge" else voting.look(party, duty, JUDGING_SHARE)
            if ending is not None:
                is_done = ending == "done"
                scores[duty.task, duty.round] = party.judge(world, duty) if is_done else OUT_OF_TIME
        elif duty.kind == "deliver":
            outcome = outcomes.get(duty.task)
            if isinstance(outcome, HeldOutput):
                receipts[duty.task] = party.gather_receipts(world, duty, outcome)
        elif duty.kind == "beat" and _is_beat_due(party, world, duty):
            beats[duty.task] = 0
    answers = voting.find_answers(party, world, duties)
    loads = party.get_loads(world, duties)
    samples = party.find_samples(world, duties)
    return Findings(scores, receipts, beats, answers=answers, loads=loads, samples=samples)


def _is_beat_due(party: MarketParty, world: MarketWorld, duty: Duty) -> bool:
    """Whether the party sends a heartbeat now. As in a node, one is due half an interval after the
    last.
    """
    place = (duty.task, duty.round)
    pause_ms = duty.beat_interval_ms // 2
    over_ms = max(0, world.state.time_ms - duty.beat_ms)
    due_ms = party.beats_ms.setdefault(place, world.now_ms + pause_ms - over_ms)
    world.wake(due_ms, party)
    return world.now_ms >= due_ms and party.beats(world, duty)


def plan_answers(
    party: MarketParty, world: MarketWorld, duties: Sequence[Duty], pending: Sequence[Operation]
) -> list[AnyBody]:
    """As a buyer, make the operations that say how much the party pays for each
    delivered result.
    """
    said = {op.body.task for op in pending if isinstance(op.body, AcceptWork)}
    bodies: list[AnyBody] = []
    for duty in duties:
        if duty.kind == "accept" and duty.task not in said:
            paid_ppm = party.answer(world, duty)
            if paid_ppm is not None:
                bodies.append(AcceptWork(duty.task, duty.round, paid_ppm))
    return bodies


def is_right(world: MarketWorld, duty: Duty) -> bool:
    """Whether the output that a judge or buyer sees is that of an honest run."""
    return duty.output == world.make_output(duty.input).digest


def judge_honestly(world: MarketWorld, duty: Duty) -> int:
    return GOOD_SCORE if is_right(world, duty) else BAD_SCORE


def answer_honestly(world: MarketWorld, duty: Duty) -> int:
    return PPM if is_right(world, duty) else 0
