"""Posted prices and halts over long times, under both versions of the rules."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from crdt.facts import MarketHalted, PricePosted, decode_fact, encode_fact
from identity.schema import U63_MAX
from protocols.ledger.market_model import Market
from protocols.ledger.state import EconomyState
from protocols.ledger.task_rules.prices import bound_price, note_award, pass_time
from tests.ledger.rules.world import CAPABILITY, World, check_receipt

BUDGET = 1_000
INTERVALS = 500
"""At full use: more than an eighth for each passes 64 bits."""


def make_busy_market(**rules) -> World:
    """A task waits, and all room is used in each interval."""
    world = World(awards_active_max=1, **rules)
    world.run(*world.offer(*world.members))
    world.run(world.open("alice", budget=BUDGET, duration_ms=30 * 24 * 3_600_000))
    return world


def use_fully(world: World, intervals: int) -> None:
    books = world.state.books
    for _ in range(intervals):
        for _ in world.members:
            note_award(books, CAPABILITY, 100)
        books.time_ms += books.parameters.price_interval_ms
        pass_time(books)


def reload(world: World) -> None:
    data = world.state.dump()
    world.state = EconomyState.load(data, world.genesis, world.committee, check_receipt)
    assert world.state.dump() == data


def test_price_stops_at_the_largest_budget():
    world = make_busy_market(semantics=2)
    use_fully(world, INTERVALS)
    assert world.state.get_market(CAPABILITY).price == BUDGET
    reload(world)


def test_price_of_version_1_knows_no_bound_and_its_state_loads_all_the_same():
    world = make_busy_market()
    use_fully(world, INTERVALS)
    assert world.state.get_market(CAPABILITY).price > 1 << 64
    reload(world)


def test_price_without_bound_comes_back_after_the_switch():
    world = make_busy_market(semantics=2)
    books = world.state.books
    interval = books.time_ms // books.parameters.price_interval_ms
    books.markets[CAPABILITY] = Market(CAPABILITY, 1 << 80, interval, 0)
    use_fully(world, INTERVALS)
    assert world.state.get_market(CAPABILITY).price == BUDGET
    posted = [fact for fact in books.facts if isinstance(fact, PricePosted)]
    assert max(fact.former for fact in posted) == U63_MAX
    assert all(len(encode_fact(fact)) < 200 for fact in posted)


@given(st.integers(1, U63_MAX), st.integers(1, U63_MAX), st.integers(1, U63_MAX))
def test_bounded_price_goes_towards_the_budgets_by_an_eighth_at_most(price, former, budget_max):
    after = bound_price(price, former, budget_max)
    if price <= budget_max:
        assert after == price
    else:
        assert budget_max <= after <= max(budget_max, former)
        assert after >= min(budget_max, former - former // 8)


@pytest.mark.parametrize(
    ("rules", "halts"),
    [
        ({}, True),
        ({"semantics": 2}, False),
        ({"semantics": 2, "halt_markets": True}, True),
        ({"semantics": 2, "halt_awards_min": 8}, True),
        ({"semantics": 2, "halt_awards_min": 8, "halt_markets": False}, False),
    ],
)
def test_files_of_mixed_sizes_halt_nothing_unless_a_network_asks_for_it(rules, halts):
    world = make_busy_market(**rules)
    books = world.state.books
    for size in (1, 9) * 40:
        books.time_ms += 1_000
        note_award(books, CAPABILITY, 100 * size)
    assert any(isinstance(fact, MarketHalted) for fact in books.facts) == halts
    reload(world)


def test_a_halt_among_prices_near_the_whole_supply_is_told():
    world = make_busy_market(semantics=2, halt_markets=True, halt_awards_min=2, halt_after_ms=1)
    books = world.state.books
    for price in (U63_MAX, U63_MAX, U63_MAX, 1, 1, 1):
        books.time_ms += 10
        note_award(books, CAPABILITY, price)
    (halt,) = [fact for fact in books.facts if isinstance(fact, MarketHalted)]
    assert decode_fact(encode_fact(halt)).total == U63_MAX
    reload(world)
