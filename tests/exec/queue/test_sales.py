"""Stored runs keep their place and their bill through crashes, pauses and a week's absence."""

import random
import signal

import msgspec
import pytest

from econode.exec.formats.messages import Outcome
from econode.exec.formats.queue_messages import WAITING_MAX
from econode.exec.formats.states import FRESH_STARTS_MAX, RunState
from node.calls import stored_calls
from node.calls.buyer import Buyer
from node.calls.seller import CallSeller
from node.exec.queue import attempt, cover
from node.exec.queue.cover import COVERED_MS, RunCover
from node.exec.queue.records import RunRecord
from node.home.config import Config
from node.home.config_calls import CallsConfig
from node.machine.beat import read_trio_ms
from protocols.exec.series import list_busy_cores
from tests.calls.test_worlds import repeatable  # noqa: F401
from tests.calls.world import pass_time
from tests.exec.queue.world import CORES, DAY_S, JOB, Lab
from tests.functions.runs_world import virtual_clocks  # noqa: F401

CORE_SECOND = 100_000


@pytest.fixture(autouse=True)
def virtual_machine(monkeypatch):
    monkeypatch.setattr(stored_calls, "read_elapsed_ms", read_trio_ms)
    monkeypatch.setattr(cover, "describe_trading", lambda place: place.describe_trading())
    monkeypatch.setattr(attempt, "count_cores", lambda: CORES)


@pytest.fixture
async def lab(tmp_path, nursery):
    return await Lab(1, tmp_path, nursery).open()


@pytest.mark.parametrize(("cores", "threads", "paid"), [(0, 0, 1), (0, 3, 3), (2, 0, 2)])
async def test_a_borrower_pays_for_its_use_and_others_for_their_cores(
    lab, cores, threads, paid, autojump_clock
):
    await lab.detach(1, 50, cores, threads)
    outcome, price = await lab.collect(1)
    assert (outcome.exit_code, price) == (0, pytest.approx(50 * paid * CORE_SECOND, rel=0.03))
    assert list_busy_cores(outcome.usage)[:45] == pytest.approx([threads] * 45, abs=0.01)
    (usage,) = lab.job.record.machines.values()
    assert usage.run_ms == pytest.approx(50_000, rel=0.03)


@pytest.mark.parametrize(("threads", "started"), [(1, 3), (CORES, 1)])
async def test_borrowers_start_only_while_the_measured_load_leaves_room(
    lab, threads, started, autojump_clock
):
    for number in (1, 2, 3):
        await lab.detach(number, 100, threads=threads)
    await pass_time(15)
    assert len(lab.starts) == started


@pytest.mark.parametrize("seed", range(6))
async def test_through_crashes_none_is_lost_or_starts_twice_unasked(
    tmp_path, nursery, seed, autojump_clock
):
    lab, chance = await Lab(seed, tmp_path, nursery).open(), random.Random(seed)
    for number in range(1, 6):
        await lab.detach(number, chance.uniform(10, 50), chance.randint(0, 4), retry=number % 2)
    for _ in range(4):
        await lab.crash(chance.choice(["m1", "m1", "alice"]), chance.choice([0.1, 20]))
        await pass_time(chance.uniform(0, 15))
    prices = 0
    for number in range(1, 6):
        outcome, price = await lab.collect(number)
        prices += price
        assert outcome.exit_code == 0 if number % 2 else lab.starts[number] == 1
    await pass_time(5)
    assert lab.read_signed("alice") == lab.read_signed("m1") == prices
    assert all(lab.get_run(number).is_paid() for number in range(1, 6))
    assert lab.sales._sales == {}


async def test_an_isolated_run_begins_anew_a_few_times_unless_its_buyer_has_reached_it(
    lab, autojump_clock
):
    lab.is_isolated = True
    for number in (1, 2):
        await lab.detach(number, 999, 1)
    await lab.get_run(2).forbid_repeat()
    for _ in range(FRESH_STARTS_MAX + 1):
        await lab.crash("m1", 1)
        await pass_time(5)
    assert lab.starts == {1: FRESH_STARTS_MAX, 2: 1}
    assert [(await lab.collect(number))[0].is_lost for number in (1, 2)] == [True, True]


async def test_a_restart_hands_out_no_unpaid_result(lab, autojump_clock):
    await lab.detach(1, 60, CORES)
    lab.sim.kill("alice")
    await pass_time(70)
    await lab.crash("m1", 1)
    assert (lab.get_run(1).state, lab.get_run(1).is_paid()) == (RunState.ENDED, False)


@pytest.mark.parametrize("has_payment_arrived", [True, False])
async def test_a_last_payment_that_the_record_misses_still_counts(
    lab, has_payment_arrived, autojump_clock
):
    seller = lab.sim.nodes["m1"].services[CallSeller]
    await lab.detach(1, 8, CORES)
    # The seller stops between its bill and the buyer's answer, or just after that answer.
    lab.sales._forget_if_released = lambda _: None
    seller._handle_payment = (
        seller.billing.apply_payment if has_payment_arrived else lambda *_: None
    )
    await lab.collect(1)
    lab.sales.find(lab.get_run(1).buyer, lab.get_run(1).id).tick = lambda: None
    await pass_time(3)
    await lab.crash("m1", 1)
    assert lab.get_run(1).is_paid() == has_payment_arrived
    suppliers = lab.alice[Buyer].suppliers
    suppliers.begin(suppliers.get(lab.sim.world.keys["m1"]))
    await pass_time(5)
    assert (lab.sales._sales, lab.get_run(1).is_paid()) == ({}, True)


async def test_nothing_starts_in_a_pause_or_a_drain_and_a_withdrawn_run_never_does(
    lab, autojump_clock
):
    lab.obstacle = "closed hours"
    for number in (1, 2):
        await lab.detach(number, 99, 1)
    ids, alice = (lab.get_run(1).id, lab.get_run(2).id), lab.get_run(1).buyer
    assert lab.sales.explain_wait(lab.get_run(1)) == "closed hours"
    assert await lab.sales.withdraw(alice, JOB, ids[:1]) == [ids[0]]
    await lab.crash("m1", 1)
    lab.sales.drain()
    lab.obstacle = None
    await pass_time(8)
    assert not lab.starts
    await pass_time(5)
    assert (list(lab.starts), await lab.sales.withdraw(alice, JOB, ids)) == ([2], [ids[0]])


async def test_term_comes_a_minute_before_the_kill(lab, autojump_clock):
    await lab.detach(1, 999, 1, limit_s=10)
    await pass_time(60)
    assert (lab.signals, lab.get_run(1).state) == ([signal.SIGTERM], RunState.RUNNING)
    outcome, price = await lab.collect(1)
    assert "time limit of 10s" in outcome.failure
    assert price == pytest.approx(70 * CORE_SECOND, rel=0.03)


async def test_a_run_that_has_passed_a_wide_one_is_frozen_for_it_at_no_cost(lab, autojump_clock):
    await lab.detach(1, 20, 1)
    await lab.detach(2, 30, CORES)
    await lab.detach(3, 3_700, 1)
    await pass_time(20)
    assert list(lab.starts) == [1, 3]
    await lab.skip_hours(1)
    assert (lab.get_run(2).state, lab.get_run(3).state) == (RunState.RUNNING, RunState.FROZEN)
    assert (await lab.collect(3))[1] == pytest.approx(3_700 * CORE_SECOND, abs=2 * CORE_SECOND)


@pytest.mark.parametrize(
    ("is_covered", "is_founder"), [(True, False), (True, True), (False, False)]
)
async def test_a_week_with_the_buyer_off(tmp_path, nursery, is_covered, is_founder, autojump_clock):
    lab = Lab(1, tmp_path, nursery, rate=1)
    lab.sim.configs["m1"] = Config(calls=CallsConfig(on_account_max=0))
    await lab.open()
    await lab.detach(1, 6.9 * DAY_S, CORES, retry=True)
    if is_covered:
        assert await lab.alice[RunCover].arrange(lab.sim.world.keys["m1"]) > 0.99 * COVERED_MS
    lab.sim.kill("alice")
    lab.sim._is_ordering = not is_founder
    await lab.skip_hours(50)
    if not is_covered:
        assert lab.get_run(1).state is RunState.FROZEN
        assert lab.sales.list_queue(None).free_cores == CORES
        return
    await lab.crash("m1", 1)
    await lab.skip_hours(118)
    assert lab.get_run(1).record.outcome == Outcome(0)
    lab.sim._is_ordering = True
    nursery.start_soon(lab.sim._run_node, "alice", 0)
    await pass_time(1)
    _, price = await lab.collect(1)
    await pass_time(2)
    assert (lab.sim.read_tab("m1")[0], lab.sim.read_account("m1").amount) == (price, 0)
    assert price == pytest.approx(6.9 * DAY_S * CORES * 1_000, rel=0.02)


async def test_ten_thousand_wait_through_a_crash_and_more_are_refused(lab, autojump_clock):
    lab.obstacle = "closed hours"
    await lab.detach(1, 99, 1)
    (sale,) = lab.sales.list_unfinished()
    ids = [number.to_bytes(16) for number in range(1, WAITING_MAX)]
    assert not lab.sales.find_refusal(sale.call.buyer, len(ids))
    await lab.sales.add(sale, {x: RunRecord(JOB, b"/p", (), sale=sale.call.id) for x in ids}, True)
    assert "10,000" in lab.sales.find_refusal(sale.call.buyer, 1)
    lab.obstacle = None
    await lab.crash("m1", 1)
    await pass_time(2)
    (entry,) = lab.sales.list_queue(b"other").entries
    assert (entry.tally.waiting, entry.tally.started) == (WAITING_MAX - CORES, CORES)
    own, by_token = (lab.sales.list_queue(entry.buyer, job=x).entries[0] for x in (JOB, b"other"))
    assert (entry.command, own.command, by_token.command) == ("", "work", "")


async def test_frozen_runs_go_on_before_further_ones_start(lab, autojump_clock):
    await lab.detach(1, 999, 1)
    (sale,) = lab.sales.list_unfinished()
    members = {bytes([x]) * 16: RunRecord(JOB, b"/p", (), sale=sale.call.id) for x in range(2, 20)}
    await lab.sales.add(sale, members, True)
    for _ in range(3):
        await pass_time(2)
        assert sale.tally().started == CORES
        sale.set_frozen("payment", True)


async def test_the_records_of_release_0_4_open(lab, tmp_path, autojump_clock):
    ended = {"outcome": {"exit_code": 3, "changes": b"recipe"}}
    for number, fields in enumerate([ended, ended | {"is_fetched": True}, {}], 1):
        run = f"{lab.sim.world.keys['alice'].hex()}/runs/{(bytes([number]) * 16).hex()}"
        (folder := tmp_path / "m1/commands" / run).mkdir(parents=True)
        record = {"job": JOB, "path": b"/p", "manifests": [b""]} | fields
        (folder / "record").write_bytes(msgspec.msgpack.encode(record))
    await lab.crash("m1", 1)
    assert [lab.get_run(x).state for x in (1, 2, 3)] == ["ended", "released", "ended"]
    assert lab.get_run(1).record.outcome == Outcome(3, "", b"recipe")
    assert "has stopped" in lab.get_run(3).record.outcome.failure
