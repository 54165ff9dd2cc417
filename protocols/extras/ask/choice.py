"""Chooses the terms of a task for `econode ask`, by the first fitting row of a table of rules.

A mode is a way of checking the result: exact, judged, votes or accepted. None of this is a
consensus rule: the result is a task that could have been submitted by hand.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase

from msgspec import UNSET

from crdt.facts import OfferedCapability, TaskTerms
from crdt.facts.votes import VoteTerms
from crdt.tasks import TaskRow
from identity.errors import EconodeError
from protocols.agents.strategies import Cost
from protocols.extras.ask.past import count_bad, expect_price, is_unrepeatable, is_unwanted
from protocols.extras.ask.rules import AskRule, Stakes
from protocols.ledger.named_rules import SINCE
from protocols.ledger.refused import OperationRefused
from protocols.ledger.state import EconomyState
from protocols.ledger.task_rules.prices import is_halted
from protocols.ledger.task_terms import (
    check_terms,
    compute_bonus,
    compute_lease_ms,
)
from protocols.tasks.quotes import (
    QuotedSeller,
    SellerSupply,
    add_check_fee,
    choose_budget,
    choose_mechanism,
    compute_max_cost,
    count_paid_sellers,
)
from protocols.tasks.quotes import fit_budget as fit_budget
from protocols.tasks.task_plan import estimate_award_price, find_check_fee
from protocols.tasks.votes.fold import CHANCE_SINCE

BAD_MIN = 2
"""The fewest bad outcomes that count against a mode: one may be chance, or a wrong input."""
ROOM_PERCENT = 150
"""Fewer sellers are asked if each would be offered less than this percentage of its usual price."""


@dataclass(frozen=True, slots=True)
class AskRequest:
    """A buyer's request. `budget` is the most that it may cost in all, with checks and fee. If
    `follows_asks` is set, the buyer named no budget, and it is derived from the sellers' prices.
    """

    requester: bytes
    budget: int
    duration_ms: int
    input_bytes: int
    stakes: Stakes = "normal"
    questions: int = 1
    sealed: bool = False
    follows_asks: bool = False


@dataclass(frozen=True, slots=True)
class Way:
    """One option for a request: a capability as one committee offers it in one mode.

    `agents` maps each seller that would take part now to its price for the input, or else to the
    price in its public profile, or 0. `past` is the buyer's recent tasks of this capability.
    `supply` holds the sellers' price lists, if they are known.
    """

    committee: str
    state: EconomyState
    offered: OfferedCapability
    agents: Mapping[bytes, int]
    past: Sequence[TaskRow]
    supply: SellerSupply | None = None

    def get_supply(self) -> SellerSupply:
        """The sellers' prices: their price lists, or else their amounts in `agents`."""
        is_member = self.state.committee.is_member
        return self.supply or SellerSupply(
            [
                QuotedSeller(k, is_member(k), Cost(ask) if ask else None)
                for k, ask in self.agents.items()
            ]
        )


@dataclass(frozen=True, slots=True)
class ChosenTask:
    """The chosen task, with its `terms` and `budget`. It costs at most `most` credits in all, and
    probably `expected`. `bad` is (the buyer's recent such tasks that ended badly, all of them).
    """

    rule: AskRule
    way: Way
    terms: TaskTerms
    budget: int
    most: int
    expected: int | None
    bad: tuple[int, int]


class Unfit(EconodeError):
    """A row of the table cannot be followed, or no row can; the message says why."""


def choose(
    rules: Sequence[AskRule], request: AskRequest, ways: Sequence[Way]
) -> tuple[ChosenTask, list[str]]:
    """The choice of the first fitting row, and the reasons against other modes. Raises Unfit."""
    against: dict[int, str] = {}
    for rule in rules:
        found = []
        for index, way in enumerate(ways):
            if _applies(rule, request, way):
                try:
                    found.append(_follow(rule, request, way, ways))
                except Unfit as unfit:
                    against[index] = str(unfit)
        if found:
            others = {i: why for i, why in against.items() if _get_mode(ways[i]) != rule.mode}
            return min(found, key=_rank), _list_reasons(ways, others)
    unruled = dict.fromkeys(range(len(ways)), f"no rule allows it at {request.stakes} stakes")
    raise Unfit("; ".join(_list_reasons(ways, unruled | against)))


def _get_mode(way: Way) -> str:
    return way.offered.verification


def _applies(rule: AskRule, request: AskRequest, way: Way) -> bool:
    return (
        rule.mode == _get_mode(way)
        and request.stakes in rule.stakes
        and fnmatchcase(way.offered.name, rule.capability)
    )


def _list_reasons(ways: Sequence[Way], reasons: Mapping[int, str]) -> list[str]:
    are_several = len({way.committee for way in ways}) > 1
    return [
        f"not {_get_mode(ways[i])}{f' in {ways[i].committee}' * are_several}: {why}"
        for i, why in reasons.items()
    ]


def _rank(choice: ChosenTask) -> tuple[bool, int, int]:
    """The sort key of choices. A committee that tolerates no fault comes last, however cheap."""
    committee = choice.way.state.committee
    size = committee.n if choice.rule.committee == "largest" else 0
    return committee.f == 0, -size, choice.expected or choice.most


def _follow(rule: AskRule, request: AskRequest, way: Way, ways: Sequence[Way]) -> ChosenTask:
    """The task that `rule` chooses for this option. Raises Unfit."""
    state = way.state
    beside = [each for each in ways if each.committee == way.committee]
    _check_way(request, way, beside)
    price = expect_price(way.past, request.input_bytes) or expect_price(
        [row for each in beside for row in each.past], request.input_bytes
    )
    terms, budget = _choose_size(rule, request, way, price)
    supply = way.get_supply()
    if request.follows_asks:
        budget = min(budget, choose_budget(supply, request.input_bytes, terms))
    bad, known = count_bad(way.past, budget)
    bound = rule.bad_percent_max
    is_telling = bad >= BAD_MIN or any(map(is_unrepeatable, way.past))
    if bound is not None and is_telling and 100 * bad > bound * known:
        raise Unfit(f"{bad} of the last {known} ended badly")
    # Checkers, judges and voters are paid shares of the budget, so keep the budget no higher than
    # the known prices require.
    is_priced = price is not None or bool(way.supply and supply.list_asks(request.input_bytes))
    if is_priced and not any(map(is_unwanted, way.past)):
        each = max(price or 0, *way.agents.values()) * rule.offer_percent // 100
        budget = min(budget, each * count_paid_sellers(terms))
    try:
        check_terms(state.parameters, terms, request.duration_ms, budget)
    except OperationRefused as refused:
        raise Unfit(_explain_refusal(state, terms, refused.reason)) from None
    if way.supply and (asks := supply.list_asks(request.input_bytes)):
        price = estimate_award_price(asks, terms, budget)
    most = compute_max_cost(state, terms, budget)
    expected = _expect_cost(state, terms, budget, price)
    return ChosenTask(rule, way, terms, budget, most, expected, (bad, known))


def _check_way(request: AskRequest, way: Way, beside: Sequence[Way]) -> None:
    # Anybody can offer a capability under a popular name. So refuse a mode that has fewer than half
    # the sellers of another mode: a few sellers could otherwise capture all requests. `exact` is
    # not compared with `accepted`, so unchecked sellers cannot displace checked work.
    rivals = [each for each in beside if (_get_mode(way), _get_mode(each)) != ("exact", "accepted")]
    most = max(len(each.agents) for each in rivals)
    if 2 * len(way.agents) < most:
        raise Unfit(f"offered so by only {len(way.agents)}, otherwise by {most}")
    if is_halted(way.state.books, way.offered.id):
        raise Unfit("its market is halted")
    if request.sealed and not way.state.committee.rules.sealed_inputs:
        raise Unfit(f"sealed inputs need version {SINCE.sealed_inputs} of the committee's rules")


def _choose_size(
    rule: AskRule, request: AskRequest, way: Way, price: int | None
) -> tuple[TaskTerms, int]:
    """Choose the number of voters or judges, and return the terms and their largest budget.

    It takes the largest number that the rule allows and that the credits can pay well, or else the
    smallest number. Raises Unfit.
    """
    state = way.state
    hints = sorted(way.agents.values())
    free = state.stake.get(request.requester, "free")
    total = min(request.budget, free)
    spurned = max((row.budget // row.items for row in way.past if is_unwanted(row)), default=0)
    for first, most in _list_possible(rule, way):
        terms = _make_terms(rule, request, way, first, most)
        budget = fit_budget(state, terms, total)
        paid = count_paid_sellers(terms)
        least = max(1, hints[paid - 1]) * paid
        usual = max(least, (price or 0) * paid)
        if budget > spurned and 100 * budget >= ROOM_PERCENT * usual:
            break
    if budget < least:
        have = f"the budget is {request.budget}" if request.budget == total else f"{free} are free"
        raise Unfit(
            f"it needs {compute_max_cost(state, terms, least)} credits, likely more, and {have}"
        )
    return terms, budget


def _list_possible(rule: AskRule, way: Way) -> list[tuple[int, int]]:
    """The rule's numbers of voters or judges for which there are enough sellers, as (at first, at
    most). Raises Unfit if there is none.
    """
    count = len(way.agents)
    who = "agents"
    beside = 0 if rule.mode == "votes" else 1
    if rule.mode == "exact":
        count = sum(map(way.state.committee.is_member, way.agents))
        who = "members"
        beside = way.state.books.agreeing_min
    sizes = rule.list_sizes()
    needed = sizes[-1][1] + beside
    if count < needed:
        raise Unfit(f"too few other {who} offer it, {count} instead of {needed}")
    return [(first, most) for first, most in sizes if most + beside <= count]


def _make_terms(rule: AskRule, request: AskRequest, way: Way, first: int, most: int) -> TaskTerms:
    form = way.offered.answers
    votes = None
    if rule.mode == "votes" and form:
        count = request.questions
        votes = VoteTerms(
            form, count, first, most, "skill" if count >= CHANCE_SINCE else "reputation"
        )
    terms = TaskTerms(
        verification=rule.mode,
        panel=first if rule.mode == "judged" else TaskTerms().panel,
        mechanism=rule.auction or choose_mechanism(way.state, way.get_supply()),
        sealed=True if request.sealed else UNSET,
        votes=votes or UNSET,
    )
    return add_check_fee(way.state, way.get_supply(), request.input_bytes, terms)


def _explain_refusal(state: EconomyState, terms: TaskTerms, reason: str) -> str:
    if reason == "duration_too_short":
        least_ms = 2 * state.parameters.bid_phase_ms + compute_lease_ms(state.parameters, terms)
        return f"the deadline must be {-(-least_ms // 1000)} s or more"
    if reason == "votes_on_sealed":
        return "agents cannot vote on sealed inputs"
    return reason.replace("duration", "deadline").replace("_", " ")


def _expect_cost(
    state: EconomyState, terms: TaskTerms, budget: int, price: int | None
) -> int | None:
    """The expected total cost, if the first sellers succeed; None if the price is unknown."""
    rules = state.parameters
    if terms.votes:
        return budget // terms.votes.seats_max * terms.votes.seats + rules.operation_fee
    if price is None:
        return None
    price = min(price, budget)
    checks = {"exact": state.books.agreeing_min - 1, "judged": terms.panel}
    fees = checks.get(terms.verification, 0) * (find_check_fee(rules, terms, budget) or 0)
    return price + compute_bonus(rules, terms, price) + fees + rules.operation_fee
