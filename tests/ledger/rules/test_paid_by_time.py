"""Payment for the time used, on the ordered rules with a node's default terms and bids."""

import pytest
from msgspec import UNSET
from msgspec.structs import replace

from crdt.facts import AgreementCancelled, Metered, Offered, Settled, TaskTerms, VerifiersDrawn
from crdt.facts.tasks import Meter
from devnet.sim.market import times
from devnet.sim.market.referee.fold import Breach
from devnet.sim.market.times import CHEATS, TimedMarket, TimingCheat, run_cheat
from devnet.vectors.scenarios import payments
from identity.errors import InvalidSchema
from protocols.genesis import PPM
from protocols.ledger import statefile
from protocols.ledger.operations.operation import Offer, OpenTasks, Operation
from protocols.ledger.operations.tasks import CancelTask
from protocols.ledger.refused import OperationRefused
from protocols.ledger.semantics import check_operation
from protocols.ledger.task_rules import metering
from protocols.ledger.task_terms import check_terms
from protocols.tasks import meters
from protocols.tasks.quotes import compute_max_cost

TEN = (10 * PPM,) * 4
FIRST_WINS = (9 * PPM, *TEN[1:])
CUTS = [(1, 1), (12, 1), (120, 1), pytest.param(600, 1, marks=pytest.mark.full), (1, 600), (12, 50)]


def find(market, kind):
    return [fact for fact in market.facts if isinstance(fact, kind)]


def buy_a_minute(rates, tasks, items, way="exact", semantics=7):
    """What the executors are paid."""
    market = TimedMarket(rates, way, semantics=semantics)
    for _ in range(tasks):
        market.buy(60_000 // tasks, items)
    return sum(fact.price for fact in find(market, Settled))


@pytest.mark.parametrize(("tasks", "items"), CUTS)
@pytest.mark.parametrize(("rate", "way"), [(times.DEFAULT_RATE, "exact"), (10 * PPM, "accepted")])
def test_a_minute_costs_the_same_however_it_is_cut(rate, way, tasks, items):
    # Each of the four sellers may carry up to a credit on to its next task.
    paid, due = buy_a_minute((rate,) * 4, tasks, items, way), 60 * rate // PPM
    assert due - 3 <= paid <= due * 1.02


def test_version_6_prices_that_minute_by_its_tasks():
    rates = (times.DEFAULT_RATE,) * 4
    one, many = (buy_a_minute(rates, tasks, 1, semantics=6) for tasks in (1, 120))
    assert many > 10 * one


def test_a_long_task_after_short_ones_pays_its_time_and_so_do_the_next():
    market = TimedMarket(TEN)
    for run_ms in [50] * 4 + [10_000] + [50] * 5:
        market.buy(run_ms)
    prices = [fact.price for fact in find(market, Settled)]
    assert prices[4] in (100, 101)
    assert sum(prices[5:]) <= 5


def test_the_default_reserve_pays_half_an_hour_that_nobody_foresaw():
    market = TimedMarket()
    for run_ms in (10, 10, 10, 1_800_000):
        market.buy(run_ms)
    assert [fact.price for fact in find(market, Metered)[-2:]] == [180, 180]


def test_a_named_budget_bounds_the_executor_and_not_its_checker():
    market = TimedMarket(TEN)
    market.buy(10_000, budget=30)
    assert [fact.price for fact in find(market, Metered)] == [30, 100]


def test_reserves_leave_half_of_the_credits_and_never_hold_a_task_back():
    market = TimedMarket()
    state, buyer = market.state, market.crowd.buyer
    first = market.quote()
    bare = replace(
        first, terms=replace(first.terms, meter=replace(first.terms.meter, price_max=0, fee_max=0))
    )
    least = compute_max_cost(state, bare.terms, bare.budget)
    for count in (1, 256):
        specs = meters.add_reserves(
            state, buyer, [bare] * count, meters.count_spare_credits(state, buyer)
        )
        assert (
            count * least < sum(compute_max_cost(state, x.terms, x.budget) for x in specs) <= 50_000
        )
    (limited,) = meters.add_reserves(state, buyer, [bare], 50_000, 1_000)
    assert least + 150 < compute_max_cost(state, limited.terms, limited.budget) <= least + 200
    (poor,) = meters.add_reserves(state, buyer, [bare], -5)
    assert compute_max_cost(state, poor.terms, poor.budget) == least


def test_a_dear_seller_cannot_hide_behind_bids_that_round_to_one_credit():
    market = TimedMarket((100 * times.DEFAULT_RATE, *(times.DEFAULT_RATE,) * 3), "accepted")
    for _ in range(30):
        market.buy(10)
    assert market.crowd.members[0] not in {fact.executor for fact in find(market, Settled)}


def test_a_seller_that_changes_its_price_after_the_award_gets_the_former_one():
    market = TimedMarket(TEN, "accepted")
    market.open(market.quote())
    (task,) = market.state.books.tasks.values()
    while task.executor is None:
        market.step(100)
    (offered,) = market.state.get_offer(task.executor)
    market.crowd.run([(task.executor, Offer((replace(offered, second_price=UNSET),)))])
    while market.state.books.tasks:
        market.step(100)
    assert not find(market, Offered)[-1].capabilities[0].second_price
    assert find(market, Settled)[0].price == 1


def test_one_checker_cannot_cut_an_executors_time_but_three_do():
    low = TimedMarket((10 * PPM, *FIRST_WINS[:3]), cheat=TimingCheat("low", says=0))
    for _ in range(12):
        low.buy(10_000)
    assert any(fact.escalated for fact in find(low, VerifiersDrawn))
    assert min(fact.price for fact in find(low, Settled)) >= 90
    idle = TimedMarket(FIRST_WINS, cheat=TimingCheat("idle", waits=10, says=10))
    idle.buy(10_000)
    assert find(idle, Metered)[0].run_us == 21_000_000


def test_a_cancelled_run_is_paid_for_the_time_that_passed():
    market = TimedMarket(TEN)
    market.open(market.quote())
    (task,) = market.state.books.tasks.values()
    while task.executor is None or market.state.time_ms < task.awarded_ms + 6_000:
        market.step(60_000)
    market.crowd.on_facts = market.facts.extend
    market.crowd.run([(market.crowd.buyer, CancelTask(task.id))])
    assert find(market, AgreementCancelled)[0].paid == 60
    assert market.state.stake.get_total("escrow") == 0


def test_a_claim_raises_what_a_lie_would_cost_and_readings_outlast_a_restart():
    market = TimedMarket(TEN)
    market.buy(50)
    market.open(market.quote())
    state, stakes = market.state, set()
    while state.books.tasks:
        market.step(9_950)
        dumped = state.dump()
        carried = {key: agent.carried for key, agent in state.books.agents.items()}
        readings = [task.readings for task in state.books.tasks.values()]
        state.restore(dumped, state.position)
        assert carried == {key: agent.carried for key, agent in state.books.agents.items()}
        assert any(carried.values()) or not state.books.tasks
        for task in state.books.tasks.values():
            assert (
                [task.readings]
                == [statefile.load_task(statefile.dump_task(task)).readings]
                == readings
            )
            stakes.add(task.price)
    assert stakes == {0, 10, 100}


def test_samples_and_checks_within_a_tolerance_are_paid_for_their_own_time():
    facts = [fact for _, step in payments.time_used().steps for fact in step]
    bills = [(fact.run_us, fact.price) for fact in facts if isinstance(fact, Metered)]
    assert bills[6:] == [(1_000_000, 2), (6_000_000, 15), (4_000_000, 10), (6_000_000, 15)]


def test_a_meter_needs_version_7_and_a_stated_time():
    market = TimedMarket()
    with pytest.raises(InvalidSchema, match="meter: since version 7"):
        check_operation(Operation(0, OpenTasks((market.quote(),), ())), 6)
    with pytest.raises(OperationRefused, match="meter_without_time"):
        check_terms(market.state.parameters, TaskTerms(meter=Meter(9, 9, 1, 1)), 600_000, 5)


@pytest.mark.parametrize("cheat", CHEATS, ids=lambda each: f"{each.name}-{each.way}")
def test_no_cheat_gains_more_than_its_bound(cheat):
    report = run_cheat(0, cheat)
    assert (report.violation, report.price > 0) == ("", True)


@pytest.mark.parametrize(
    ("name", "defect", "cheat", "told"),
    [
        ("CLOCK_SLACK_MS", 10**6, CHEATS[1], "are billed instead of"),
        ("SLOWER_MAX", 100, CHEATS[2], "it may gain"),
        (
            "_are_enough",
            lambda books, task, found: bool(found),
            CHEATS[-1],
            "are billed instead of",
        ),
    ],
)
def test_the_referee_finds_a_bound_that_is_wrong(monkeypatch, name, defect, cheat, told):
    monkeypatch.setattr(metering, name, defect)
    assert told in run_cheat(0, cheat).violation


def test_the_referee_finds_a_wrong_bill(monkeypatch):
    monkeypatch.setattr(metering, "_compute_pay_micro", lambda reading, _: reading.agreed * PPM)
    with pytest.raises(Breach, match="bills sum to"):
        TimedMarket(TEN).buy(50)
