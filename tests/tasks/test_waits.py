"""A task says what it waits for, by the state that the committee agreed on."""

from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from crdt.directory import Register
from crdt.facts import OutputHeld, TaskOpened
from crdt.tasks import fold_task
from node.machine.local_time import tell_clock
from node.tasks.descriptions import describe_task
from node.tasks.waits import NO_BID, Waits
from protocols.agents.price_list import encode_prices
from protocols.agents.strategies import Cost
from protocols.ledger.availability import count_awards_max
from protocols.ledger.operations.operation import Offer
from protocols.ledger.task_rules.prices import note_award, pass_time
from tests.ledger.rules.town import Town
from tests.ledger.rules.world import CAPABILITY, World


class Market:
    """A world whose first task goes by its facts."""

    def __init__(self, **parameters):
        self.world = World(**parameters)
        self.world.run(*self.world.offer(*self.world.members))
        chain = SimpleNamespace(
            state=self.world.state, get_position=lambda: self.world.state.position
        )
        prices = Register(encode_prices({CAPABILITY: Cost(500)}), 0, 0)
        directory = SimpleNamespace(get_data=lambda *_: prices, get_card=lambda _: None)
        self.waits = Waits(chain, directory)

    def read_task(self):
        opened = next(each for each in self.world.log if isinstance(each, TaskOpened))
        row = None
        for fact in self.world.log:
            if getattr(fact, "task", None) == opened.task:
                row = fold_task(row, fact, self.world.time_ms)
        return row

    def halt(self):
        """Awards far off the mean, until the market stands still; its end."""
        books = self.world.state.books
        for price in (10, 10, 10_000, 10_000):
            books.time_ms += 2_000
            pass_time(books)
            note_award(books, CAPABILITY, price)
        self.world.time_ms = books.time_ms
        until_ms = books.markets[CAPABILITY].halted_until_ms
        assert until_ms is not None
        return until_ms


def test_a_halted_market_is_told_with_its_end_wherever_work_waits():
    market = Market(halt_awards_min=2, halt_after_ms=1_000, halt_ms=60_000)
    until_ms = market.halt()
    market.world.run(market.world.open("alice"))
    row = market.read_task()
    assert row.state == "opened"
    assert market.waits.explain(row) == ("its market is halted", until_ms)
    (halt,) = market.waits.list_halts()
    assert (halt.capability, halt.until_ms) == ("stats", until_ms)
    market.world.run(wait_ms=60_001)
    row = market.read_task()
    assert market.waits.list_halts() == ()
    assert "halted" not in market.waits.explain(row)[0]


def test_without_agents_and_below_the_price_a_task_says_so():
    market = Market()
    market.world.run(market.world.open("alice", budget=20))
    said, until_ms = market.waits.explain(market.read_task())
    assert (said, until_ms) == ("its budget of 20 is below the lowest ask, 500", None)
    unsold = describe_task(replace(market.read_task(), reason=NO_BID), market.waits).reason
    assert "agents ask 500 credits for this input" in unsold
    assert "the budget is 20; leave the budget out, or give 500 or more" in unsold
    nothing = [(name, Offer(())) for name in market.world.members]
    market.world.run(*market.world.sign_all(nothing))
    row = market.read_task()
    said, _ = market.waits.explain(row)
    assert said == ("" if row.state == "failed" else "no agent offers its capability now")


@pytest.mark.parametrize("time_ms", [0, 1_700_000_000_000])
def test_a_time_of_another_day_has_its_date(time_ms):
    assert len(tell_clock(time_ms, time_ms).split(" ")) == 2
    assert len(tell_clock(time_ms, time_ms + 172_800_000).split(" ")) == 3


@pytest.mark.parametrize("is_blocked", [False, True])
def test_a_task_names_the_unanswered_results_that_block_its_seller(is_blocked):
    town = Town(("m1",), verification="accepted", accept_phase_ms=600_000, awards_active_max=2)
    count = count_awards_max(town.state.books, town.keys["m1"]) - (not is_blocked)
    town.submit(count)
    while len(town.of(OutputHeld)) < count:
        town.until(OutputHeld)
    opened = next(fact for fact in town.submit() if isinstance(fact, TaskOpened))
    said, _ = Waits(SimpleNamespace(state=town.state)).explain(fold_task(None, opened, 0))
    assert (f"{count} of its results are unanswered" in said) is is_blocked
