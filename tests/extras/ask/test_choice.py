"""What the rules choose, on a real economy."""

from dataclasses import replace

import pytest

from crdt.tasks import fold_task, get_task
from devnet.experiments.ask import list_policies, run
from devnet.experiments.ask_town import AskTown
from protocols.extras.ask.choice import AskRequest, Unfit, Way, choose
from protocols.extras.ask.past import REMEMBERED_MS, select_recent
from protocols.extras.ask.rules import RULES, AskRule
from protocols.extras.ask.words import explain
from tests.ledger.rules.world import CAPABILITY, FREE, World

REQUEST = AskRequest(World().keys["alice"], 5_000, 60_000, 2_000)


class Market(World):
    """Members ask 110, 120, ... credits."""

    def __init__(self, mode, n=7):
        super().__init__(n, verification=mode, semantics=3)
        self.run(*self.offer(*self.members))

    def work(self, output=None, budget=1_000):
        """Without `output` each agent finds another one."""
        self.run(self.open("alice", budget=budget))
        self.play({name: output or name for name in self.members})
        return self

    def way(self, committee="main", agents=None, later_ms=0):
        rows = {}
        for fact in self.log:
            if task := get_task(fact):
                rows[task] = fold_task(rows.get(task), fact, self.time_ms)
        past = select_recent(rows.values(), CAPABILITY, self.time_ms + later_ms)
        hints = {self.keys[name]: 100 for name in self.members[:agents]}
        return Way(committee, self.state, self.offered, hints, past)


def pick(*ways, rules=RULES, **changes):
    return choose(rules, replace(REQUEST, **changes), ways)[0]


def test_the_first_row_that_fits_decides():
    modes = ["exact", "judged", "votes", "accepted"]
    ways = [Market(mode).way() for mode in modes]
    assert [pick(*ways[n:]).terms.verification for n in range(4)] == modes
    own = [
        AskRule("a", "judged", capability="poem"),
        AskRule("b", "votes", capability="st*"),
        *RULES,
    ]
    assert pick(*ways, rules=own).rule.name == "b"


def test_stakes_agents_and_budget_decide_how_many_are_asked():
    judged, votes = Market("judged", 10), Market("votes").way()
    panels = [pick(judged.way(), stakes=each).terms.panel for each in ("low", "normal", "high")]
    assert panels == [5, 7, 9]
    assert pick(judged.way(agents=5), stakes="high").terms.panel == 3
    assert [pick(votes, budget=each).terms.votes.seats_max for each in (800, 301)] == [5, 3]


@pytest.mark.parametrize("mode", ["exact", "judged", "votes", "accepted"])
@pytest.mark.parametrize("total", [333, 5_000, 2**63 - 1])
def test_the_committee_takes_no_more_than_was_said(mode, total):
    market = Market(mode)
    choice = pick(market.way(), budget=total)
    market.run(market.open("alice", budget=choice.budget, panel=choice.terms.panel))
    assert FREE - market.state.stake.get(REQUEST.requester, "free") == choice.most <= total


def test_the_offer_follows_past_prices_until_nobody_takes_it():
    market = Market("exact").work("same")
    choice = pick(market.way())
    assert choice.budget == 2 * 120
    assert pick(market.way(), input_bytes=6_000).budget == 3 * 2 * 120
    free = market.state.stake.get(REQUEST.requester, "free")
    market.work("same", choice.budget)
    paid = free - market.state.stake.get(REQUEST.requester, "free")
    assert paid == pytest.approx(choice.expected, rel=0.05)  # reputation moves prices
    after = pick(market.work("same", budget=50).way())
    assert after.budget == pick(Market("exact").way()).budget
    assert after.bad == (0, 2)


def test_work_that_is_not_repeatable_is_judged_for_a_day():
    exact, judged = Market("exact").work(), Market("judged").way()
    line = explain(*choose(RULES, REQUEST, [exact.way(), judged]))
    assert line.startswith('judged in main by rule "panel"')
    assert line.endswith("not exact: 1 of the last 1 ended badly")
    assert pick(exact.way(), Market("accepted").way()).rule.name == "rerun anyway"
    assert pick(exact.way(later_ms=REMEMBERED_MS), judged).rule.name == "rerun"


def test_one_crash_is_forgiven_and_two_are_not():
    exact, judged = Market("exact"), Market("judged").way()
    assert [pick(exact.work("fail").way(), judged).rule.name for _ in "12"] == ["rerun", "panel"]


def test_a_few_agents_do_not_take_a_name_over():
    assert pick(Market("exact").way(agents=3), Market("votes").way()).rule.mode == "votes"


def test_a_lone_bidder_is_paid_what_it_asks():
    auctions = [pick(Market("accepted").way(agents=n)).terms.mechanism for n in (1, 2)]
    assert auctions == ["first_price", "vickrey"]


def test_the_cheapest_safe_committee_or_the_largest():
    ways = [Market("exact", n).work("same").way(f"of-{n}") for n in (3, 7, 4)]
    assert pick(*ways).way.committee == "of-4"
    assert pick(*ways, stakes="high").way.committee == "of-7"


@pytest.mark.parametrize(
    ("mode", "changes", "said"),
    [
        ("accepted", {"stakes": "high"}, "no rule allows it at high stakes"),
        ("votes", {"sealed": True}, "cannot vote on sealed"),
        ("votes", {"budget": 300}, "needs 301 credits, likely more, and the budget is 300"),
        ("exact", {"duration_ms": 1_000}, "23 s or more"),
        ("exact", {"requester": bytes(32)}, "0 are free"),
    ],
)
def test_a_refusal_says_why(mode, changes, said):
    with pytest.raises(Unfit, match=said):
        pick(Market(mode).way(), **changes)


def test_the_experiment_knows_a_right_result_in_every_mode():
    town = next(
        town
        for town in map(AskTown, range(100))
        if len(town.jobs[0].offered) == 4 and not any(a.cheats for a in town.agents.values())
    )
    job, request = town.jobs[0], replace(REQUEST, requester=town.requester)
    for name, policy in list_policies(RULES).items():
        assert town.run(job, request, *policy(town, job, request))[0], name


@pytest.mark.full
@pytest.mark.timeout(300)
def test_ask_is_as_right_as_a_panel_and_cheaper_than_votes_by_hand():
    def measure(name):
        runs = [run(list_policies(RULES)[name], seed, 50) for seed in range(6)]
        return [sum(column) / len(runs) for column in zip(*runs, strict=True)]

    (right, cost), (panel_right, _), (_, votes_cost) = map(measure, ("ask", "judged", "votes"))
    assert right >= panel_right - 0.03
    assert cost < votes_cost
