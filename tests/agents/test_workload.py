"""An agent bids only for what it can finish, and ends runs that nobody waits for."""

from dataclasses import replace
from types import SimpleNamespace

import pytest
import trio

from crdt.facts import Awarded, BidRevealed, BidsClosed, TaskTerms
from node.agents.runs import ActiveRuns
from node.agents.work.pace import RunTracker
from node.agents.work.patience import repeat
from protocols.agents.findings import HeldOutput, RunFailure
from protocols.agents.plan_offer import make_offer
from protocols.agents.strategies import Cost, view_duty
from protocols.agents.workload import CapabilityLoad, assess
from protocols.genesis import Parameters
from protocols.tasks.leases import choose_terms
from tests.ledger.rules.town import Town
from tests.ledger.rules.world import CAPABILITY, World, digest


def make_duty(semantics, kind="bid", **terms):
    world = World(semantics=semantics)
    world.run(*world.offer("m1", "m2"))
    fee = {"check_fee": 200} if semantics >= 5 else {}
    world.run(world.open("alice", **fee, **terms))
    while not (found := [d for d in world.state.duties(world.keys["m1"]) if d.kind == kind]):
        world.run(*world.sign_all(world.plan({"m1": "right", "m2": "right"})))
    return world, found[0]


@pytest.mark.parametrize(
    ("load", "slots"),
    [
        (CapabilityLoad(1), 1),
        (CapabilityLoad(4, (5_000,)), 4),
        (CapabilityLoad(1, (900, 1_100)), 3),
        (CapabilityLoad(2, (0, 0)), 64),
    ],
)
def test_slots_are_the_workers_and_more_where_runs_are_short(load, slots):
    assert load.slots == slots


@pytest.mark.parametrize(
    ("load", "open_bids", "fit"),
    [
        (CapabilityLoad(1), 0, "fits"),
        (CapabilityLoad(1, (60_000,)), 0, "fits"),  # one long run says little about this input
        (CapabilityLoad(1, (60_000,) * 4), 0, "never"),
        (CapabilityLoad(1, input_bytes_max=1_999), 0, "never"),
        (CapabilityLoad(1, (3_000,), held=1, backlog_ms=3_000), 0, "fits"),
        (CapabilityLoad(1, (3_000,), held=1, backlog_ms=3_000), 1, "busy"),
        (CapabilityLoad(1, (3_000,), held=4, backlog_ms=12_000), 0, "busy"),
        (CapabilityLoad(8, (3_000,), held=4, backlog_ms=12_000), 3, "fits"),
    ],
)
def test_a_lease_of_15_seconds_fits_by_queue_and_run_times(load, open_bids, fit):
    assert assess(load, make_duty(4)[1], open_bids) == fit


def test_an_agent_with_a_long_queue_leaves_only_the_first_round_to_others():
    duty, load = make_duty(5)[1], CapabilityLoad(1, held=1, backlog_ms=300_000)
    assert (assess(load, duty, 0), assess(load, replace(duty, round=2), 0)) == ("busy", "fits")


def test_nobody_bids_on_a_lease_too_short_to_report_a_failure():
    assert assess(CapabilityLoad(1), make_duty(5, lease_ms=200)[1], 0) == "never"


@pytest.mark.parametrize("semantics", [4, 5])
def test_a_lease_that_the_node_chose_adds_nothing_to_the_price(semantics):
    terms = choose_terms(Parameters(), semantics, TaskTerms(), 600_000)
    chosen = make_duty(semantics, lease_ms=terms.lease_ms, heartbeat_ms=terms.heartbeat_ms)[1]
    named = make_duty(semantics, lease_ms=115_000)[1]
    assert chosen.run_ms > 290_000
    asks = [view_duty(duty, Cost(10, per_second=1)).worth[0].amount for duty in (chosen, named)]
    assert asks == [10, 110]


def test_a_restarted_agent_finds_what_it_sealed_among_its_blobs():
    world, duty = make_duty(5, "reveal_work")
    blobs = [(digest("other"), 7), (digest("right"), 8), (digest("right"), 7)]
    assert world.planners["m1"].find_sealed(duty, blobs) == HeldOutput(digest("right"), 7)
    assert world.planners["m1"].find_sealed(duty, blobs[:2]) is None


async def test_the_backlog_counts_other_capabilities_and_runs_that_outlast_the_mean(autojump_clock):
    pace, pool = RunTracker(), trio.CapacityLimiter(2)
    with pace.hold(CAPABILITY, pool) as run:
        run.began_s = trio.current_time()
        await trio.sleep(4)
        pace.record_run_time(run)
    with pace.hold(CAPABILITY, pool), pace.hold(digest("other"), pool) as other:
        other.began_s = trio.current_time()
        await trio.sleep(30)
        assert pace.get_load(CAPABILITY, pool, 9) == CapabilityLoad(2, (4_000,), 2, 34_000, 9)
        assert pace.get_load(CAPABILITY, trio.CapacityLimiter(1), 9).held == 0
    await trio.sleep(600)
    assert pace.get_load(CAPABILITY, pool, 9) == CapabilityLoad(2, (), 0, 0, 9)


async def test_a_service_that_stays_away_does_not_hold_a_long_lease(autojump_clock):
    async def run():
        return "failed", True

    began_s = trio.current_time()
    await repeat(run, lambda: 86_400, patience_s=15)
    assert 5 < trio.current_time() - began_s <= 15


async def start_endless_run(nursery, monkeypatch):
    world, duty = make_duty(5, "work", lease_ms=20_000)
    monkeypatch.setattr("node.agents.work.patience.read_clock_ms", lambda: world.time_ms)
    place, kept = SimpleNamespace(chain=SimpleNamespace(state=world.state)), []
    runs = ActiveRuns(place, lambda *_: None, lambda: None, 4)
    assert runs.start(nursery, duty, lambda _: trio.sleep_forever(), lambda _, it: kept.append(it))
    return runs, duty, kept


async def test_a_run_is_ended_in_time_to_report_its_failure(autojump_clock, monkeypatch):
    began_s = trio.current_time()
    async with trio.open_nursery() as nursery:
        _, _, kept = await start_endless_run(nursery, monkeypatch)
    assert (kept, round(trio.current_time() - began_s)) == ([RunFailure("deadline")], 19)


async def test_a_run_whose_round_is_over_is_dropped(autojump_clock, monkeypatch):
    began_s = trio.current_time()
    async with trio.open_nursery() as nursery:
        runs, duty, kept = await start_endless_run(nursery, monkeypatch)
        runs.cancel_unneeded([duty])
        await trio.sleep(1)
        runs.cancel_unneeded([replace(duty, round=2)])
    assert (kept, trio.current_time() - began_s) == ([], 1)
    assert (duty.task, duty.round) not in runs


@pytest.mark.parametrize(("semantics", "price"), [(4, 10), (5, 10), (5, 12_000)])
@pytest.mark.parametrize("changed", [3, 1_000_000, None])
def test_a_bid_is_opened_although_its_owner_has_changed_the_price(semantics, price, changed):
    town = Town(sellers=(), semantics=semantics, run_ms=0)
    for name in ("m1", "m2", "m3"):
        town.ask(name, price)
        offer = make_offer(town.state, (town.offered,), town.planners[name].list_quotes())
        town.run(town.sign(name, offer))
    town.submit(budget=price * 3 // 2, **({"check_fee": price} if semantics == 5 else {}))
    town.until(BidsClosed)
    costs = {} if changed is None else {CAPABILITY: Cost(changed)}
    town.planners["m1"] = replace(town.planners["m1"], costs=costs)
    town.until(Awarded)
    assert ([fact.price for fact in town.of(BidRevealed)], town.burned()) == ([price] * 3, 0)
