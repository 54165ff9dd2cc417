"""Drawn bidders: who is invited, and that a task's cost does not grow with the agents."""

import dataclasses
import random
import sys
from collections import Counter
from statistics import fmean

import pytest
from msgspec import UNSET
from msgspec.structs import replace

from crdt import facts
from crdt.facts import OfferedQuote, TaskTerms
from crdt.facts.votes import VoteTerms
from crdt.tasks import fold_task
from devnet.sim.defects.patch import applied, make
from devnet.sim.market.cheats.grinding import try_grinding
from devnet.sim.market.cheats.keys import try_many_keys
from devnet.sim.market.crowd import BUDGET, CAPABILITY, HonestMarket
from devnet.sim.market.parties.party import CAPABILITIES, check_receipt
from identity import cbor
from identity.errors import InvalidSchema
from protocols.agents.plan_offer import plan_offer
from protocols.agents.strategies import (
    STRATEGIES,
    Cost,
    count_priced_units,
    get_price,
    make_offered_quote,
    underbid,
    view_duty,
)
from protocols.genesis import Parameters
from protocols.ledger import sellers
from protocols.ledger.availability import get_sellers
from protocols.ledger.operations.operation import (
    BidCommitment,
    Bond,
    CommitBids,
    Offer,
    OpenTasks,
    Operation,
    TaskSpec,
    Transfer,
    Unbond,
)
from protocols.ledger.roll import PERIOD_MS
from protocols.ledger.sellers import make_seller
from protocols.ledger.semantics import check_operation
from protocols.ledger.state import EconomyState
from protocols.ledger.task_rules import panel, room
from protocols.tasks.task_plan import TaskDemand, plan_tasks
from tests.ledger.rules import world
from tests.ledger.rules.town import Town
from tests.ledger.rules.voting import FORM


class Market(HonestMarket):
    """A crowd that keeps its facts. Its members ask more than any budget, so they only check."""

    def __init__(self, *workers, rules=None):
        super().__init__(rules)
        self.log = []
        self.run([(key, quoting(10**9)) for key in self.members])
        self.workers = self.hire(workers)
        self.enrol()
        self.on_facts = self.log.extend

    def of(self, kind):
        return [fact for fact in self.log if isinstance(fact, kind)]

    def sell(self, count, at_once=1, **more):
        for _ in range(count // at_once):
            self.open(at_once, **more)
            self.finish()
            self.run([])

    def count_invitations(self):
        return Counter(key for fact in self.of(facts.BiddingOpened) for key in fact.bidders)

    def load(self):
        data = self.state.dump()
        return EconomyState.load(data, self.genesis, self.state.committee, check_receipt)


def quoting(price, capability=CAPABILITY):
    return Offer((capability,), quotes=(OfferedQuote(capability.id, price, 0, 0, 0, 0),))


def count_lines(work):
    """The lines of Python that `work` executes."""
    lines = 0

    def trace(frame, event, arg):
        nonlocal lines
        lines += event == "line"
        return trace

    former = sys.gettrace()
    sys.settrace(trace)
    try:
        work()
    finally:
        sys.settrace(former)
    return lines


def mix(count):
    return [(10_000 + i * 104_729 % 90_000, 100 + i * 7_919 % 500) for i in range(count)]


# --- cost ---------------------------------------------------------------------------------------


@pytest.fixture(scope="module")
def sizes():
    return Market(*mix(60)), Market(*mix(1_500))


@pytest.mark.parametrize(
    "more",
    [{}, {"budget": 130}, {"budget": 50}, {"terms": TaskTerms(audit_ppm=200_000)}],
    ids=["all fit", "few quotes fit", "no quote fits", "few bonds fit"],
)
def test_a_task_costs_the_same_among_many_agents(sizes, more):
    costs = []
    for market in sizes:
        market.sell(1)
        market.log.clear()
        market.run([], wait_ms=60_000)  # posted prices move
        lines = count_lines(lambda market=market: market.sell(8, **more))
        assert len(market.of(facts.TaskOpened)) == 8
        assert not market.state.books.queue
        costs.append((lines, len(market.of(facts.BidCommitted))))
    (few_lines, few_bids), (many_lines, many_bids) = costs
    assert many_lines < 1.5 * few_lines
    assert many_bids <= 1.5 * few_bids


def test_an_offer_and_an_idle_batch_cost_the_same_among_many_agents(sizes):
    def work(market):
        market.hire(mix(20))
        get_sellers(market.state.books)
        market.run([], wait_ms=60_000)

    for market in sizes:
        while market.state.books.tasks:  # other tests leave some, and then no batch is idle
            market.run([], wait_ms=60_000)
        market.sell(1)
    few, many = (count_lines(lambda market=market: work(market)) for market in sizes)
    assert many < 1.2 * few


def test_many_open_tasks_cost_each_the_same():
    few, many = Market(*mix(100)), Market(*mix(100))
    each = count_lines(lambda: few.sell(32, at_once=32)) / 32
    assert count_lines(lambda: many.sell(256, at_once=256)) / 256 < 1.5 * each


@pytest.mark.parametrize("mode", ["votes", "judged"])
def test_voters_and_judges_are_drawn_without_a_look_at_all_agents(mode):
    offered = replace(CAPABILITIES[mode], answers=FORM) if mode == "votes" else CAPABILITIES[mode]
    terms = TaskTerms(verification="votes", votes=VoteTerms(form=FORM, seats=7, seats_max=7))
    costs = []
    for count in (100, 1_000):
        market = Market(*mix(count))
        market.run([(key, Offer((offered,))) for key in market.workers])
        blob, books = bytes(32), market.state.books
        spec = TaskSpec(offered.id, blob, 1, BUDGET, 600_000, terms)
        if mode == "judged":
            spec = replace(spec, terms=TaskTerms(verification="judged", panel=7))
        body = OpenTasks((spec,), tuple(cbor.encode([key, [blob]]) for key in market.members))
        get_sellers(books)

        def work(market=market, body=body, books=books):
            market.run([(market.buyer, body)])
            if mode == "judged":
                panel.draw(books, next(iter(books.tasks.values())), escalated=True)
                market.log += books.facts

        costs.append(count_lines(work))
        (drawn,) = market.of(facts.VerifiersDrawn)
        assert len(set(drawn.verifiers)) == 7
    assert costs[1] < 1.5 * costs[0]


# --- the draw -----------------------------------------------------------------------------------


def test_five_are_drawn_in_proportion_to_their_bonds():
    market = Market(*[(10_000, 100)] * 20, *[(15_000, 100)] * 20, *[(50_000, 100)] * 10)
    market.sell(400, at_once=8)
    assert {len(fact.bidders) for fact in market.of(facts.BiddingOpened)} == {5}
    invited = market.count_invitations()
    groups = (market.workers[:20], market.workers[20:40], market.workers[40:])
    shares = [sum(invited[key] for key in group) / invited.total() for group in groups]
    assert shares == pytest.approx([0.2, 0.3, 0.5], abs=0.03)


def test_more_keys_for_one_bond_buy_no_more_invitations():
    verdict = try_many_keys(1)
    assert not verdict.has_paid
    assert [verdict.with_one, verdict.with_many] == pytest.approx([0.5, 0.5], abs=0.08)


def test_the_trial_of_many_keys_finds_a_draw_that_ignores_bonds(monkeypatch):
    real = sellers.make_seller
    monkeypatch.setattr(
        "protocols.ledger.availability.make_seller", lambda key, _, *rest: real(key, 1_000, *rest)
    )
    assert try_many_keys(1, auctions=40).has_paid


def test_a_cheap_newcomer_wins_in_a_small_market_of_large_bonds():
    market = Market(*[(10**6, 300)] * 4, (1_000, 100))
    market.sell(10)
    assert {fact.winner for fact in market.of(facts.Awarded)} == {market.workers[-1]}


def test_the_cheapest_of_seven_mostly_wins_and_equal_newcomers_share_the_work():
    market = Market((10_000, 100), *[(10_000, 200)] * 6)
    market.sell(100)
    wins = Counter(fact.winner for fact in market.of(facts.Awarded))
    assert wins[market.workers[0]] > 55
    market.run([], wait_ms=60_000)
    newcomers = market.hire([(10_000, 100)] * 3)
    market.enrol()
    market.log.clear()
    market.sell(60)
    wins = Counter(fact.winner for fact in market.of(facts.Awarded))
    assert all(wins[key] >= 5 for key in newcomers)


def test_only_agents_with_enough_bond_are_drawn_for_a_sampled_task():
    market = Market(*[(17_000 + 1_000 * i, 100) for i in range(30)])
    market.sell(40, terms=TaskTerms(audit_ppm=500_000))
    assert set(market.count_invitations()) <= set(market.workers[16:])
    assert len(market.count_invitations()) > 5


def test_a_loaded_state_draws_what_the_running_one_draws():
    """Bonds, offers, pauses and stalls change the index in any order."""
    rng, market = random.Random(0), Market(*mix(24), rules=Parameters(awards_active_max=2))
    for _ in range(150):
        key = rng.choice(market.workers)
        price = market.prices[key]
        change = [Bond(30_000), Unbond(9_000), Offer(()), quoting(price), Offer((CAPABILITY,))]
        market.run([(key, rng.choice(change))], wait_ms=rng.choice([1, 1, 1_500, 9_000]))
        market.open(rng.randrange(4), budget=rng.choice([300, BUDGET]))
        market.answer(silent=[market.workers[0], *rng.sample(market.workers, 3)])
        loaded = market.load()
        assert loaded.books.agents == market.state.books.agents
        assert list_sellers(loaded) == list_sellers(market.state)
        assert list_roll(loaded) == list_roll(market.state)
        if rng.randrange(10) == 0:
            batch = (loaded.position + 1, loaded.time_ms + 1_000, rng.randbytes(32), ())
            assert loaded.execute(*batch) == market.state.execute(*batch)
    assert market.of(facts.Paused)
    assert len(market.of(facts.Settled)) > 20


def list_sellers(state):
    index = get_sellers(state.books)
    return [
        list(index.find(CAPABILITY.id, (status,), lambda *_: True, ()))
        for status in sellers.ELIGIBLE
    ]


def list_roll(state):
    return list(state.books.roll.sellers.find(CAPABILITY.id, ("free",), lambda *_: True, ()))


# --- grinding -----------------------------------------------------------------------------------


def test_a_primary_gains_nothing_by_varying_the_digest_or_its_bonds():
    for verdict in try_grinding(1, tasks=4):
        assert (verdict.gain, verdict.price) == (0, verdict.honest_price)


@pytest.mark.parametrize(
    ("edit", "paying"),
    [
        (("choose_bidders", "compute_seed(task)", "books.seed + task.id"), "digest"),
        (("_draw_bidders", "books.roll.sellers", "sellers"), "bond"),
    ],
    ids=["the seed is the batch's digest", "the line is the present one"],
)
def test_the_trial_of_grinding_finds_a_draw_that_the_primary_can_vary(edit, paying):
    with applied(make("grindable", "", (f"{room.__name__}:{edit[0]}", *edit[1:]))):
        (verdict,) = (each for each in try_grinding(1, tasks=4) if each.has_paid)
    assert verdict.lever == paying
    assert verdict.price > 1.1 * verdict.honest_price


def test_changes_of_bonds_and_offers_move_no_other_agents_seat():
    quiet, changed = Market(*mix(40)), Market(*mix(40))
    quiet.run([])
    quiet.open(1)
    (gone, *kept) = quiet.of(facts.BiddingOpened)[0].bidders
    others = [key for key in changed.workers if key not in (gone, *kept)]
    changed.run([(gone, Offer(())), (others[0], Bond(10**5)), (others[1], quoting(1))])
    changed.open(1)
    invited = set(changed.of(facts.BiddingOpened)[0].bidders)
    assert len(invited) == 5
    assert invited > set(kept)
    assert gone not in invited


def test_a_newcomer_is_drawn_after_one_whole_period_or_when_the_others_have_no_room():
    market = Market(*[(10_000, 100)] * 6)
    (newcomer,) = market.hire([(10**6, 100)])

    def is_invited(count):
        market.log.clear()
        market.sell(count, at_once=count)
        return newcomer in market.count_invitations()

    assert not is_invited(4)
    assert is_invited(64)
    market.run([], wait_ms=PERIOD_MS)
    assert not is_invited(4)
    market.run([], wait_ms=PERIOD_MS)
    assert is_invited(4)


def test_a_damaged_roll_is_refused_or_loads():
    market, rng = Market(*mix(6)), random.Random(0)
    for key in market.workers[:2]:
        market.run([(key, Bond(5)), (market.workers[2], quoting(key[0]))], wait_ms=PERIOD_MS)
    data, refused = market.state.dump(), 0
    for _ in range(300):
        state = cbor.decode(data, size_max=len(data))
        columns, index = rng.choice(state["roll"])[0], rng.randrange(3)
        column, at = columns[index], rng.randrange(len(columns[index]))
        columns[index] = column[:at] + rng.randbytes(rng.choice([0, 1, 1, 9])) + column[at + 1 :]
        try:
            EconomyState.load(cbor.encode(state), market.genesis, market.state.committee, dict)
        except InvalidSchema:
            refused += 1
    assert 0 < refused < 300
    state = cbor.decode(data, size_max=len(data))
    state["roll"][0][1][0] *= 2
    with pytest.raises(InvalidSchema, match="2 offers for 1 capabilities"):
        EconomyState.load(cbor.encode(state), market.genesis, market.state.committee, dict)


# --- quotes -------------------------------------------------------------------------------------


def test_agents_are_invited_where_their_quote_fits_or_they_have_none():
    market = Market((10_000, 200), (10_000, 201), (10_000, 150))
    fitting, _, unquoted = market.workers
    market.run([(unquoted, Offer((CAPABILITY,)))])
    market.sell(1, budget=200)
    assert set(market.count_invitations()) == {fitting, unquoted}


def test_a_bid_above_the_quote_at_the_invitation_does_not_count():
    market = Market((10_000, 100), (10_000, 300))
    greedy, other = market.workers
    market.open(1)
    assert [duty.budget for duty in market.state.duties(greedy)] == [100]
    market.prices[greedy] = 101
    market.run([(greedy, quoting(500))])
    market.finish()
    (award,) = market.of(facts.Awarded)
    assert (award.winner, award.price) == (other, 300)


def test_a_task_that_no_quote_fits_fails_at_once_for_lack_of_bids():
    market = Market((10_000, 100))
    free = market.state.stake.get(market.buyer, "free")
    market.open(1, budget=99)
    assert market.state.next_deadline_ms() == market.state.time_ms + 1
    market.run([])
    row = None
    for fact in market.log:
        row = fold_task(row, fact, 0) if fact.topic == "task" else row
    assert (row.state, row.reason) == ("failed", "no bid that counts")
    assert market.state.stake.get(market.buyer, "free") == free - 1


@pytest.mark.parametrize("returns", [True, False])
def test_queued_tasks_wait_two_looks_for_the_only_agent_whose_quote_fits(returns):
    market = Market((10_000, 100))
    market.open(20)
    while not market.of(facts.Awarded):
        market.answer()
    market.run([(market.workers[0], Offer(()))])
    market.finish()
    market.run([], wait_ms=60_000)
    assert len(market.state.books.tasks) == 12
    market.run([(market.workers[0], quoting(100 if returns else 2 * BUDGET))])
    market.finish()
    market.run([], wait_ms=60_000)
    assert len(market.of(facts.TaskEnded)) == 20
    assert len(market.of(facts.Unsold)) == (0 if returns else 12)


@pytest.mark.parametrize("strategy", STRATEGIES.values(), ids=STRATEGIES)
def test_an_agents_quote_is_what_its_strategy_bids(strategy):
    market, rng = Market((10_000, 100)), random.Random(1)
    market.open(1)
    (task,) = market.state.books.tasks.values()
    task.budget, task.quotes = 10**12, {}
    for _ in range(200):
        cost = Cost(*(rng.randrange(n) for n in (50, 3, 400_000, 5)), per_mib=rng.randrange(9))
        task.input_bytes = rng.choice([0, 1, 1_024, 1_025, 2**20, rng.randrange(2**26)])
        task.terms = TaskTerms(
            lease_ms=rng.choice([0, 15_000, 15_001, 90_000]),
            run_us=rng.choice([UNSET, 7, rng.randrange(10**9)]),
            items=rng.choice([UNSET, 2, 4_000]),
        )
        cost = dataclasses.replace(
            cost, second_price=rng.choice([0, 1, 123_456]) * (strategy is not underbid)
        )
        offered = replace(CAPABILITY, second_price=cost.second_price or UNSET)
        (duty,) = market.state.duties(market.workers[0])
        quote = make_offered_quote(CAPABILITY.id, cost, strategy)
        assert room.compute_quote(task, make_seller(b"", 1, offered, quote)) == count_priced_units(
            duty, cost
        ) * get_price(strategy.decide(view_duty(duty, cost), rng))


@pytest.mark.parametrize("semantics", [4, 5])
def test_an_agent_offers_again_when_its_price_changes_and_the_rules_know_quotes(semantics):
    town = Town(semantics=semantics)

    def plan():
        offered = town.state.get_offer(town.keys["m1"])
        return plan_offer(
            town.state, town.keys["m1"], offered, (), town.planners["m1"].list_quotes()
        )

    for price in (10, 12):
        town.ask("m1", price)
        if semantics == 5:
            (fact,) = town.run(town.sign("m1", plan()))
            assert fact.quotes == (OfferedQuote(world.CAPABILITY, price, 0, 0, 0, 0),)
        assert plan() is None


def test_quotes_are_refused_before_version_5_and_twice_for_one_capability():
    offer = quoting(1)
    with pytest.raises(InvalidSchema, match=r"offer\.quotes: since version 5"):
        check_operation(Operation(1, offer), 4)
    market = Market()
    market.run([(market.members[0], replace(offer, quotes=offer.quotes * 2))])
    assert [fact.reason for fact in market.log] == ["duplicate_capability"]


def test_a_plan_reckons_with_five_bidders_and_the_price_that_they_come_to():
    market = Market(*[(10_000, 100 + 10 * i) for i in range(50)])
    asks = tuple(market.prices[key] for key in market.workers)
    demand = TaskDemand(CAPABILITY.id, 1, BUDGET, 3_600_000, asks=asks)
    plan = plan_tasks(market.state, market.buyer, demand)
    market.sell(40)
    assert plan.price == pytest.approx(fmean(f.price for f in market.of(facts.Awarded)), rel=0.1)
    assert plan.operations_max < 20


# --- room ---------------------------------------------------------------------------------------


def test_as_many_auctions_are_open_as_there_is_room():
    market = Market(*mix(40))
    market.open(500)
    assert 300 <= len(market.state.books.bidding) <= 328  # 40 agents with room for 8
    market.finish()
    assert [fact.outcome for fact in market.of(facts.TaskEnded)] == ["settled"] * 500


def test_a_silent_agent_holds_up_only_the_auctions_that_invited_it():
    market = Market(*mix(40))
    slow, began_ms = market.workers[0], market.state.time_ms
    market.open(600)
    market.finish(silent=[slow])
    assert market.state.time_ms - began_ms < 1_000
    left = market.state.books.tasks.values()
    assert 0 < len(left) <= 40
    assert all(list(task.waiting) == [slow] for task in left)


def test_in_a_small_market_the_queue_passes_a_slow_agent_after_a_second():
    market = Market(*[(10_000, 100)] * 3)
    slow = market.workers[0]
    market.open(100)
    market.finish(silent=[slow])
    assert not market.of(facts.Settled)
    market.run([], wait_ms=market.state.next_deadline_ms() - market.state.time_ms)
    market.finish(silent=[slow])
    assert len(market.of(facts.Settled)) == 100 - 24
    market.finish()  # its answers are still in time
    assert len(market.of(facts.Settled)) == 100
    assert not market.of(facts.Paused)


def test_a_task_that_everybody_declines_ends_after_a_few_rounds():
    market = Market(*mix(300))
    market.open(1)
    while task := next(market.state.tasks(), None):
        passing = CommitBids((BidCommitment(task.task, task.round, None),))
        market.run([(key, passing) for key in task.waiting])
    assert len(market.of(facts.BiddingOpened)) == 16
    assert market.of(facts.TaskEnded)[0].outcome == "failed"


def test_agents_with_credits_for_few_deposits_lose_no_task():
    town = Town(run_ms=10)
    for name in ("m1", "m2", "m3"):
        free = town.state.stake.get(town.keys[name], "free")
        town.run(town.sign(name, Transfer(town.keys["alice"], free - 75)))
    town.submit(30)
    town.until()
    assert town.outcomes() == ["settled"] * 30
    assert all(fact.busy for fact in town.of(facts.Unsold))
