"""The pure queue gives fair turns, fills gaps, sells the next turn, and starves nobody."""

import random
from statistics import mean

import pytest

from crdt.facts.resources import Amounts, is_within
from devnet.sim.queues.machine import DAY_S, ArrivalQueue
from devnet.sim.queues.weeks import simulate_week
from protocols.sharing.queue import (
    GRACE_SECONDS,
    OVERDUE_SECONDS,
    FairQueue,
    QueueObstacle,
    ResourceClaim,
)


class Machine(FairQueue):
    now = 0

    def ask(self, buyer, cores=1, memory=0, gpus=0, **more):
        claim = ResourceClaim(buyer, Amounts(memory, cores, gpus), **{"may_suspend": True} | more)
        self.add(claim, self.now)
        self.decide(self.now)
        return claim

    def end(self, *claims, after=1):
        self.now += after
        for claim in claims:
            self.remove(claim)
        return self.decide(self.now)


@pytest.mark.parametrize("past_use", [0, 1e9])
def test_a_lone_command_waits_for_one_input_of_a_sweep_and_not_for_all(past_use):
    machine = Machine(Amounts(0, 4, 0))
    machine.use.by_buyer[b"cy"] = past_use
    sweep = [machine.ask(b"ann", is_bulk=True) for _ in range(99)]
    lone = machine.ask(b"cy")
    assert machine.end(sweep[0]) == [lone]
    own = machine.ask(b"ann")
    assert own in machine.end(*sweep[1:3])


def test_small_jobs_pass_a_wide_one_until_only_they_are_in_its_way():
    machine = Machine(Amounts(0, 4, 0))
    serial, wide, small = machine.ask(b"bob"), machine.ask(b"bob", 4), machine.ask(b"bob")
    assert (wide.has_cores, small.has_cores) == (False, True)
    assert machine.end(serial) == []
    late = machine.ask(b"bob")
    assert (machine.end(after=GRACE_SECONDS), small.has_cores) == ([small, wide], False)
    assert machine.end(wide) == [small, late]


def test_a_passer_leaves_the_memory_and_gpus_that_it_could_not_give_back():
    machine = Machine(Amounts(100, 4, 2))
    first = machine.ask(b"a", gpus=1)
    large = machine.ask(b"a", memory=80, gpus=2)
    later = [machine.ask(b"a", **x) for x in ({"gpus": 1}, {"memory": 30}, {"memory": 20})]
    assert [claim.has_cores for claim in later] == [False, False, True]
    assert machine.end(first) == [large]


def test_a_frozen_run_is_in_the_way_only_by_its_memory_or_gpu():
    machine = Machine(Amounts(100, 4, 1))
    frozen = machine.ask(b"a", 4, gpus=1)
    machine.suspend(frozen)
    assert (machine.ask(b"b").has_cores, machine.is_in_the_way(frozen)) == (True, False)
    assert (machine.ask(b"b", gpus=1).has_cores, machine.is_in_the_way(frozen)) == (False, True)


def test_a_greedy_borrower_keeps_only_its_own_buyer_waiting():
    machine = Machine(Amounts(0, 8, 0))
    first, second = (machine.ask(b"a", borrows=True) for _ in range(2))
    first.used_cores = 8
    assert machine.find_obstacle(second, machine.count_free()) is QueueObstacle.LOAD
    assert machine.ask(b"b", borrows=True).has_cores


@pytest.mark.parametrize(
    ("others", "price"), [([], 100), ([100], 125), ([100, 150, 200], 200), ([300], 300)]
)
def test_the_highest_bid_is_next_at_the_second_price(others, price):
    machine = Machine(Amounts(0, 1, 0))
    running = machine.ask(b"x")
    urgent, _ = machine.ask(b"cy", bid=300), machine.ask(b"cy", bid=290)
    for number, bid in enumerate(others):
        machine.ask(bytes([number]), bid=bid)
    assert running.has_cores
    assert (machine.end(running), urgent.price) == ([urgent], pytest.approx(price, abs=1))


def test_endless_bids_starve_nobody():
    machine = Machine(Amounts(0, 1, 0))
    bids = [machine.ask(b"rich", bid=1_000) for _ in range(9)]
    plain = machine.ask(b"poor")
    assert machine.end(bids[0]) == [bids[1]]
    assert (machine.end(bids[1], after=OVERDUE_SECONDS), plain.price) == ([plain], 100)


@pytest.mark.parametrize("seed", range(30))
def test_any_mix_stays_within_the_machine_and_is_served(seed):
    chance, machine, left = random.Random(seed), Machine(Amounts(100, 8, 2)), set()
    for step in range(400):
        if step < 100:
            amounts = chance.choice([1, 1, 2, 8]), chance.choice([0, 30, 100]), chance.randint(0, 2)
            flags = {"may_suspend": chance.random() < 0.8, "bid": chance.choice([100, 100, 200])}
            left.add(machine.ask(bytes([chance.randrange(4)]), *amounts, **flags))
        running = [claim for claim in machine.started if claim.has_cores]
        assert min(machine.count_free()) >= 0
        assert running or not left
        ended = chance.sample(running, min(len(running), chance.randint(0, 1)))
        machine.end(*ended, after=chance.choice([1, 999, 99_999]))
        left -= set(ended)
    assert not left
    assert is_within(machine.capacity, machine.count_unclaimed())


def test_weeks_with_a_backlog_and_restarts():
    fair = [simulate_week(seed) for seed in range(12)]
    assert all(week.busy > 0.9 and week.wait_s < 3 * DAY_S for week in fair)
    assert not any(week.lost or week.repeated for week in fair)
    control = [simulate_week(seed, ArrivalQueue) for seed in range(12)]
    assert mean(x.share_gap for x in fair) < 0.1 < mean(x.share_gap for x in control)
