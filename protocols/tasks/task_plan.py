"""A dry run for tasks: estimates their auctions, costs and messages, and lists the reasons for
which they would be refused now.

A pure function of a committee's state; nothing is promised, since the state changes all the time.
Messages are counted for a run in which nothing fails and everybody answers in time.

A task is auctioned among sellers ("agents"), and its result is checked by checkers (`verifiers`). A
voted task has no auction: several sellers are drawn to answer it, and the majority counts.
`requester` is the buyer, and an ask is a seller's price.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from crdt.facts import TaskTerms, Verification
from crdt.facts.votes import VoteTerms
from protocols.genesis import Parameters
from protocols.ledger.amounts import compute_share
from protocols.ledger.availability import count_awards_max
from protocols.ledger.checking import WAYS, read_checking
from protocols.ledger.eligibility import select_able
from protocols.ledger.market_model import Market
from protocols.ledger.operations.operation import ITEMS_MAX
from protocols.ledger.sampling import WORKERS_DRAWN
from protocols.ledger.state import EconomyState
from protocols.ledger.task_rules.room import BIDDERS_DRAWN
from protocols.ledger.task_terms import (
    BID_DEPOSITS_PER_BOND,
    DURATION_MS_MAX,
    compute_check_fee,
    compute_escrow,
)
from protocols.tasks.check_choices import STAGES, CheckChoice, list_choices
from protocols.tasks.quotes import TaskQuote
from protocols.tasks.votes.answers import find_fault

VOTE_STAGES = 3
"""The fewest batches of a voted task: opening, committed answers, revealed answers."""
_CHECKS_LINE = 3
"""The index, among the lines that `_explain` returns, of the line about how results are checked."""


@dataclass(frozen=True, slots=True)
class TaskDemand:
    """`count` tasks of one capability with the usual terms; `budget` credits each, `duration_ms`
    from opening to deadline, results checked by `verification`."""

    capability: bytes
    count: int
    budget: int
    duration_ms: int
    verification: Verification = "exact"
    votes: VoteTerms | None = None
    """The terms of the vote, for voted tasks."""
    terms: TaskTerms | None = None
    """The tasks' complete terms; None for the defaults."""
    asks: tuple[int, ...] = ()
    """The prices that sellers ask for such a task, ascending."""


@dataclass(frozen=True, slots=True)
class TaskEstimate:
    """The estimate for a set of tasks; `docs/extras/market.md` explains it. Amounts are credits.

    `bidders` are the sellers that may be invited. `verifiers` checkers or judges are drawn for each
    result, out of `verifiers_eligible`; none if the buyer accepts results itself. If all agree,
    between `verifiers_min` and `verifiers_max` of them are paid `check_fee` each: a seller that is
    a member needs one checker fewer. Both bounds are None for voted tasks.

    `escrow` is set aside for all tasks when they open, and the unspent part is returned. Each bid
    locks `deposit`. `price` is the expected cost of one task, and `price_from` its source: "asks",
    "recent", "unknown", or "terms" for voted tasks (whose `kind` is "draw").

    The tasks take `operations_min` operations if each operation is filled with as many tasks as
    possible, and `operations_max` if each holds one. `messages_min` counts the peer messages in the
    first case, with the fewest batches. `waves` is how many times the sellers must fill all their
    slots to run every task.

    `shortest_ms` is the shortest duration that the committee accepts, and `round_ms_max` the
    longest time that one attempt can take. `choices` compares the ways of checking an `exact` task,
    and `checks` names the planned one. `obstacles` are the reasons for which the tasks would be
    refused now, as named in docs/spec/protocol-operations.md.
    """

    kind: str
    direction: str
    why: tuple[str, ...]
    bidders: tuple[bytes, ...]
    verifiers: int
    verifiers_eligible: int
    escrow: int
    deposit: int
    fees: int
    operations_min: int
    operations_max: int
    messages_per_batch: int
    messages_min: int
    waves: int
    price: int | None
    price_from: str
    shortest_ms: int
    round_ms_max: int
    obstacles: tuple[str, ...]
    check_fee: int | None = None
    verifiers_min: int | None = None
    verifiers_max: int | None = None
    checks: str = "all"
    choices: tuple[CheckChoice, ...] = ()


def make_demand(capability: bytes, count: int, quote: TaskQuote) -> TaskDemand:
    terms = quote.terms
    fields = (quote.budget, quote.duration_ms, terms.verification, terms.votes or None)
    return TaskDemand(capability, count, *fields, terms, quote.asks)


def plan_tasks(
    state: EconomyState,
    requester: bytes,
    demand: TaskDemand,
    recent_prices: Sequence[int] = (),
) -> TaskEstimate:
    """Estimate the outcome of opening the tasks in `demand`. `recent_prices` are those of the last
    awards, and are used if no asks are known.
    """
    if demand.votes is not None:
        return _plan_votes(state, requester, demand, demand.votes)
    plan = _plan_auctions(state, requester, demand, recent_prices)
    terms = demand.terms or TaskTerms()
    checking = read_checking(terms, demand.verification)
    if not checking.reruns or not state.committee.rules.spot_checks:
        return plan
    tasks = (demand.capability, requester, terms, demand.budget, demand.count)
    choices = list_choices(state.books, *tasks)
    if not terms.checks:
        return replace(plan, choices=choices)
    check_all, check_sample = choices
    choice = check_all if terms.checks == "all_within_tolerance" else check_sample
    others = [obstacle for obstacle in plan.obstacles if not obstacle.startswith("too_few_")]
    obstacles = (choice.obstacle, *others) if choice.obstacle else tuple(others)
    explanation = tuple(
        choice.promise if index == _CHECKS_LINE else line for index, line in enumerate(plan.why)
    )
    plan = replace(
        plan, checks=choice.checks, choices=choices, obstacles=obstacles, why=explanation
    )
    if choice.checks == "spot":
        return plan
    drawn = min(WORKERS_DRAWN, max(0, len(plan.bidders) - 1))
    plan = replace(plan, verifiers=drawn, verifiers_eligible=len(plan.bidders))
    has_member = any(map(state.committee.is_member, plan.bidders))
    first_draw_size = WAYS[choice.checks].count_first(state.books.agreeing_min - 1)
    verifiers_min = min(drawn, first_draw_size) if has_member else drawn
    return replace(plan, verifiers_min=verifiers_min, verifiers_max=drawn)


def _plan_auctions(
    state: EconomyState, requester: bytes, demand: TaskDemand, recent_prices: Sequence[int]
) -> TaskEstimate:
    market = state.get_market(demand.capability)
    parameters = state.parameters
    committee = state.committee
    terms = demand.terms or TaskTerms(verification=demand.verification)
    bidders = list_capable_sellers(state, demand.capability, requester, terms)
    eligible = [
        key for key in bidders if not WAYS[demand.verification].reruns or committee.is_member(key)
    ]
    needed = _count_needed_checkers(demand.verification, terms, committee.f)
    verifiers = min(needed, max(0, len(eligible) - 1))
    verifiers_min = verifiers_max = verifiers
    if WAYS[demand.verification].reruns:
        verifiers_min = min(needed - 1, verifiers)
        verifiers_max = (
            min(needed, len(eligible)) if len(bidders) > len(eligible) else verifiers_min
        )
    opening_operations = -(-demand.count // ITEMS_MAX)
    is_drawn = committee.rules.drawn_bidders
    invited = min(len(bidders), BIDDERS_DRAWN) if is_drawn else len(bidders)
    # The buyer opens the task. Each bidder, the seller and each checker commit and reveal.
    operations_per_task = 1 + 2 * (invited + 1 + verifiers)
    n = committee.n
    per_batch = _count_batch_messages(n)
    escrow = demand.count * compute_escrow(parameters, n, demand.budget, terms)
    price, source = _estimate_price(demand, terms, recent_prices, is_drawn=is_drawn)
    if committee.rules.deposits_by_price:
        deposit = parameters.bond_min // BID_DEPOSITS_PER_BOND
    else:
        deposit = compute_share(demand.budget, parameters.deposit_ppm)
    slots = sum(count_awards_max(state.books, key) for key in bidders)
    return TaskEstimate(
        kind=terms.mechanism,
        direction="reverse",
        why=_explain(terms, invited, verifiers, needed, market),
        bidders=tuple(bidders),
        verifiers=verifiers,
        verifiers_eligible=len(eligible),
        escrow=escrow,
        deposit=deposit,
        fees=opening_operations * parameters.operation_fee,
        operations_min=opening_operations * operations_per_task,
        operations_max=opening_operations + demand.count * (operations_per_task - 1),
        messages_per_batch=per_batch,
        messages_min=opening_operations * operations_per_task * (n - 1)
        + STAGES * opening_operations * per_batch,
        waves=-(-demand.count // slots) if bidders else 0,
        price=price,
        price_from=source,
        shortest_ms=2 * parameters.bid_phase_ms + parameters.work_phase_ms,
        round_ms_max=2 * parameters.bid_phase_ms
        + 2 * parameters.work_phase_ms
        + parameters.reveal_phase_ms,
        obstacles=tuple(_list_obstacles(state, requester, demand, escrow, len(eligible), needed)),
        check_fee=find_check_fee(parameters, terms, demand.budget),
        verifiers_min=verifiers_min,
        verifiers_max=verifiers_max,
    )


def _count_batch_messages(n: int) -> int:
    """The peer messages for one batch among `n` members: the primary's proposal, the others' votes
    on it, and two rounds from all to all.
    """
    return (n - 1) + (n - 1) ** 2 + 2 * n * (n - 1)


def _plan_votes(
    state: EconomyState, requester: bytes, demand: TaskDemand, votes: VoteTerms
) -> TaskEstimate:
    """The plan for voted tasks. They have no auction: voters are drawn, and paid by the terms."""
    parameters = state.parameters
    n = state.committee.n
    terms = demand.terms or TaskTerms(verification="votes")
    sellers = list_capable_sellers(state, demand.capability, requester, terms)
    voters = list(filter(votes.admits, sellers))
    chosen = "invited agents vote" if votes.invited else "agents are drawn"
    price = demand.budget // votes.seats_max
    opening_operations = -(-demand.count // ITEMS_MAX)
    operations_per_task = 1 + 2 * votes.seats
    if votes.seats_max > votes.seats:
        operations_per_task += 1
    per_batch = _count_batch_messages(n)
    escrow = demand.count * demand.budget
    obstacles = _list_obstacles(state, requester, demand, escrow, len(voters), votes.seats)
    fault = find_fault(votes) or ("budget_too_small" if not price else None)
    if fault:
        obstacles.append(fault)
    explanation = [
        f"{votes.seats} of {len(voters)} {chosen}; none sees what another answers",
        f"each is paid {price} credits at most, for as much as the others agree with it",
    ]
    if votes.seats_max > votes.seats:
        explanation.append(
            f"while the answers are unsure more are asked, {votes.seats_max} in all at most"
        )
    return TaskEstimate(
        kind="draw",
        direction="reverse",
        why=tuple(explanation),
        bidders=tuple(voters),
        verifiers=votes.seats,
        verifiers_eligible=len(voters),
        escrow=escrow,
        deposit=0,
        fees=opening_operations * parameters.operation_fee,
        operations_min=opening_operations * operations_per_task,
        operations_max=opening_operations + demand.count * (operations_per_task - 1),
        messages_per_batch=per_batch,
        messages_min=opening_operations * operations_per_task * (n - 1)
        + VOTE_STAGES * opening_operations * per_batch,
        waves=1 if voters else 0,
        price=price * votes.seats,
        price_from="terms",
        shortest_ms=2 * parameters.bid_phase_ms + parameters.work_phase_ms,
        round_ms_max=parameters.work_phase_ms
        + parameters.delivery_phase_ms
        + parameters.reveal_phase_ms,
        obstacles=tuple(obstacles),
    )


def list_bidders(state: EconomyState, capability: bytes, requester: bytes) -> list[bytes]:
    """The sellers that an auction for this capability may invite now, ascending."""
    return [
        key
        for key, offered in state.offers()
        if key != requester
        and any(item.id == capability for item in offered)
        and state.get_standing_bond(key) >= state.parameters.bond_min
    ]


def list_capable_sellers(
    state: EconomyState, capability: bytes, requester: bytes, terms: TaskTerms
) -> list[bytes]:
    """The sellers from `list_bidders` that serve this buyer and can run a task with these terms."""
    books = state.books
    offering = list_bidders(state, capability, requester)
    serving = [key for key in offering if books.agents[key].serves(capability, requester)]
    return select_able(books, serving, capability, terms)


def find_check_fee(parameters: Parameters, terms: TaskTerms, budget: int) -> int | None:
    """The fee of each checker or judge of such a task; None where there are none."""
    if not WAYS[terms.verification].has_checkers:
        return None
    return compute_check_fee(parameters, terms, budget)


def estimate_award_price(asks: Sequence[int], terms: TaskTerms, budget: int) -> int:
    """The expected price of an auction among sellers with these `asks` (ascending, not empty). The
    result is above the budget if no seller would bid.
    """
    bids = [ask for ask in asks if ask <= budget]
    if len(bids) > 1 and terms.mechanism == "vickrey":
        return bids[1]
    return asks[0]


def _estimate_price(
    demand: TaskDemand, terms: TaskTerms, recent: Sequence[int], *, is_drawn: bool
) -> tuple[int | None, str]:
    bids = [ask for ask in demand.asks if ask <= demand.budget]
    # Five bidders are drawn. With equal bonds, expect one from each fifth of the sorted asks.
    if is_drawn and len(bids) > BIDDERS_DRAWN:
        tenths = 3 if terms.mechanism == "vickrey" else 1
        return bids[len(bids) * tenths // 10], "asks"
    if demand.asks:
        return estimate_award_price(demand.asks, terms, demand.budget), "asks"
    if recent:
        return sorted(recent)[len(recent) // 2], "recent"
    return None, "unknown"


def _count_needed_checkers(verification: Verification, terms: TaskTerms, faults: int) -> int:
    """How many equal results, or how many judges, are needed to decide on a result."""
    if WAYS[verification].reruns:
        return max(2, faults + 1)
    return terms.panel if WAYS[verification].is_scored else 0


def _explain(
    terms: TaskTerms, bidders: int, verifiers: int, needed: int, market: Market | None
) -> tuple[str, ...]:
    check_texts = {
        "exact": f"{needed} equal results of members count, the executor's too if it is a member",
        "judged": f"{verifiers} judges score the result under seal; the median decides",
        "accepted": "the requester says what the result is worth; its silence pays in full",
        "votes": "agents vote",
    }
    payment_texts = {
        "vickrey": "the second price: asking for the true cost is best",
        "first_price": "its own bid",
    }
    lines = [
        "reverse: the requester buys; the lowest bid wins, weighed by reputation",
        f"{terms.mechanism}: sealed, the winner is paid {payment_texts[terms.mechanism]}",
        f"{bidders} agents are invited; each phase ends as soon as all of them have spoken",
        check_texts[terms.verification],
    ]
    if market is not None and market.halted_until_ms is not None:
        lines.append("the market is halted: tasks wait until it reopens")
    return tuple(lines)


def _list_obstacles(
    state: EconomyState,
    requester: bytes,
    demand: TaskDemand,
    escrow: int,
    eligible: int,
    needed: int,
) -> list[str]:
    parameters = state.parameters
    obstacles = []
    is_exact = WAYS[demand.verification].reruns and not (demand.terms and demand.terms.or_judged)
    if is_exact and eligible < needed:
        obstacles.append("too_few_verifiers")
    if WAYS[demand.verification].is_scored and eligible <= needed:
        obstacles.append("too_few_judges")
    if WAYS[demand.verification].is_voted and eligible < needed:
        obstacles.append("too_few_voters")
    if demand.duration_ms < 2 * parameters.bid_phase_ms + parameters.work_phase_ms:
        obstacles.append("duration_too_short")
    if demand.duration_ms > DURATION_MS_MAX:
        obstacles.append("duration_too_long")
    opening_operations = -(-demand.count // ITEMS_MAX)
    if state.stake.get(requester, "free") < escrow + opening_operations * parameters.operation_fee:
        obstacles.append("insufficient_credits")
    if sum(1 for _ in state.tasks()) + demand.count > parameters.tasks_open_max:
        obstacles.append("too_many_tasks")
    return obstacles
