"""Sweeps without nodes: the placing under accidents, consent, and the project's history."""

import signal
import subprocess
import sys
import time
from collections import Counter, defaultdict
from contextlib import closing
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import msgspec
import pytest

from devnet.sim.queues import sweeps as simulation
from econode.exec.describe.options import Options
from econode.exec.folders import history as history_module
from econode.exec.folders.baseline import note_unfetched
from econode.exec.folders.history import ProjectHistory
from econode.exec.folders.project import Project
from econode.exec.folders.scope import Extra, ExtraKind
from econode.exec.folders.sending.consent import FolderConsent
from econode.exec.folders.sending.shipment import pack
from econode.exec.formats.messages import Outcome
from econode.exec.formats.queue_messages import Pause, StageCounts
from econode.exec.formats.sweep_rules import deal
from econode.exec.pack.approval import Approver
from node.exec.buyer.supervisor import SweepSupervisor
from node.exec.buyer.sweeps import Sweeps
from node.exec.commands.own_processes import supervise
from protocols.exec.pausing import FAULTS_MAX, Brake
from protocols.exec.placing import SlotView, SweepPlacement
from protocols.exec.sweeps import FORGOTTEN, Array, SweepRecord

FULL_DISK = Outcome(failure="its disk is full", has_begun=False)
LOST = Outcome(failure="its node has stopped", is_lost=True)


@pytest.mark.parametrize("simulate", [simulation.simulate_accidents, simulation.simulate_attended])
def test_no_input_is_lost_or_starts_twice_despite_accidents(simulate):
    results = {seed: simulate(seed) for seed in range(30)}
    assert {seed: x for seed, x in results.items() if x.lost or x.repeated} == {}
    assert sum(x.done for x in results.values()) > 2 * sum(x.failed for x in results.values())


def test_an_input_whose_last_place_is_abandoned_returns_to_the_machine_that_failed_it():
    two = Two(may_repeat=True)
    two.views[two.good] = SlotView()
    two.sweep.note_outcomes(two.bad, {0: LOST})
    two.look().decide()
    assert two.sweep.unplaced == [0]
    two.views[two.good].unreachable_s = 600
    two.look().decide()
    assert (two.good.is_abandoned, 0 in two.bad.inputs) == (True, True)


def test_a_lost_request_to_close_is_repeated_although_an_input_is_unplaced():
    two = Two(unplaced=[40])
    two.good.is_closed = True
    assert (two.look().may_close(two.good), two.look().may_close(two.bad)) == (True, False)


def test_the_simulation_notices_a_repeated_start(monkeypatch):
    monkeypatch.setattr(SweepRecord, "_may_go_on", lambda self, index, *_: index not in self.moves)
    assert any(simulation.simulate_accidents(seed).repeated for seed in range(30))


def test_a_seller_that_fails_everything_takes_few_inputs():
    assert simulation.simulate_failing_seller(1).failed <= 50
    assert simulation.simulate_failing_seller(1, is_control=True).failed > 333


class Two:
    """A detached sweep with twenty inputs at each of two busy sellers."""

    def __init__(self, **fields):
        self.bad, self.good = arrays = [Array(name, bytes(16), ()) for name in (b"bad", b"good")]
        self.sweep = SweepRecord(bytes(32), b"", 40, 1, 40, arrays, set(), **fields)
        self.views = defaultdict(lambda: SlotView(is_reachable=True, cores=2, has_files=True))
        for array, inputs in zip(arrays, (range(20), range(20, 40)), strict=True):
            array.inputs = list(inputs)
            array.tally = StageCounts(waiting=18, started=2)

    def look(self, now_s=0):
        return SweepPlacement(self.sweep, self.views, now_s)

    def withdraw(self):
        self.sweep.note_withdrawn(self.bad, set(map(self.sweep.compute_run_id, self.bad.leaving)))
        self.look().decide()


@pytest.mark.parametrize(
    ("outcome", "may_repeat", "goes_on"),
    [
        (Outcome(1), True, False),
        (Outcome(failure="time", has_met_limit=True), True, False),
        (FULL_DISK, False, True),
        (LOST, False, False),
        (LOST, True, True),
    ],
)
def test_only_a_machines_failure_is_tried_elsewhere(outcome, may_repeat, goes_on):
    two = Two(may_repeat=may_repeat)
    two.sweep.note_outcomes(two.bad, {0: outcome})
    two.look().decide()
    assert (0 in two.good.inputs, 0 in two.sweep.endings) == (goes_on, not goes_on)


def test_a_machine_with_a_fault_loses_its_queue_and_gets_one_input_until_it_has_recovered():
    two = Two()
    two.views[two.bad].pause = Pause.FAULT
    two.views[two.bad].reason = "its disk is full"
    two.look().decide()
    assert two.look().explain_standstill(two.bad) == "its disk is full"
    two.withdraw()
    assert (two.bad.inputs, len(two.good.inputs)) == ([], 40)
    two.good.unsent = []
    two.good.tally = StageCounts(waiting=38, started=2)
    two.bad.tally = StageCounts()
    two.views[two.bad] = SlotView(is_reachable=True, cores=2, free_cores=2, has_files=True)
    two.look().decide()
    assert len(two.good.leaving) == 1
    two.good.leaving = []
    two.bad.inputs = [0]
    two.sweep.note_outcomes(two.bad, {0: Outcome(0)})
    two.look(now_s=60).decide()
    assert len(two.good.leaving) == 19


def test_a_failing_seller_stays_paused_until_another_has_a_verdict():
    two = Two()
    two.bad.tally = StageCounts(waiting=10, failed=10)
    two.views[two.bad].pause = Pause.FAILURES
    two.look().decide()
    assert (two.bad.leaving, two.look().choose_pause_s(two.bad)) == ([], 60)
    two.good.tally = StageCounts(waiting=8, started=2, failed=10)
    assert two.look().choose_pause_s(two.bad) is None
    two.good.tally = StageCounts(waiting=17, started=2, done=1)
    two.look().decide()
    two.withdraw()
    assert (two.bad.inputs, two.bad.remark[:21]) == ([], "10 inputs have failed")


@pytest.mark.parametrize(
    ("may_repeat", "seconds", "left"), [(False, 10**6, 20), (True, 599, 20), (True, 600, 0)]
)
def test_inputs_leave_an_unreachable_machine_only_with_retry(may_repeat, seconds, left):
    two = Two(may_repeat=may_repeat)
    two.views[two.bad] = SlotView(unreachable_s=seconds)
    two.look().decide()
    assert (len(two.bad.inputs), two.bad.is_abandoned) == (left, not left)


@pytest.mark.parametrize(
    ("before", "is_line_up", "counts"), [(0, True, False), (3, False, False), (3, True, True)]
)
def test_the_laptops_sleep_counts_only_against_a_seller_that_was_gone_before_and_after(
    before, is_line_up, counts
):
    two = Two()
    clock = SimpleNamespace(now=0)
    supervisor = SweepSupervisor(two.sweep, None, None, lambda: clock.now)
    supervisor.views[two.good].is_reachable = is_line_up
    supervisor._count_time(two.bad, True)
    for seconds in [*[1] * before, 3_600, *[1] * 30]:
        clock.now += seconds
        supervisor._count_time(two.bad, False)
    assert (supervisor.views[two.bad].unreachable_s >= 600) == counts


def test_a_seller_pauses_once_for_failures_and_gives_up_after_an_hour_of_faults():
    brake = Brake()
    brake.note_totals(done=0, failed=9, now_s=0)
    assert brake.find_pause(0) is None
    brake.note_totals(done=0, failed=10, now_s=0)
    assert [brake.find_pause(59), brake.find_pause(60)] == [Pause.FAILURES, None]
    brake.note_totals(done=0, failed=20, now_s=60)
    assert brake.find_pause(60) is None
    for minute in range(1, FAULTS_MAX + 2):
        assert not brake.is_hopeless
        brake.note_fault("full", 60 * minute)
        brake.note_fault("full", 60 * minute + 1)
    assert brake.is_hopeless


def test_a_record_of_release_0_5_0_is_read():
    array = {"seller": b"a", "sale": bytes(16), "manifests": [], "inputs": [0, 1, 2]}
    array |= {"tally": {"done": 2, "failed": 1}, "has_ended": True}
    stored = {"job": bytes(32), "folder": b"", "count": 3, "cores": 1, "batch_size": 9}
    sweep = msgspec.convert(stored | {"arrays": [array], "pinned": []}, SweepRecord)
    assert (sweep.count_results(), sweep.may_repeat) == ((2, 1), False)
    sweep.note_outcomes(sweep.arrays[0], {0: FORGOTTEN, 1: FORGOTTEN, 2: Outcome(1)})
    assert sweep.count_results() == (2, 1)


def test_an_absent_seller_that_has_done_its_share_ends_with_the_others():
    two = Two()
    two.views[two.bad] = SlotView(unreachable_s=60)
    for array in two.sweep.arrays:
        assert not two.bad.is_abandoned
        two.sweep.note_outcomes(array, dict.fromkeys(array.inputs, Outcome(0)))
        two.look().decide()
    assert (two.bad.is_abandoned, two.good.is_abandoned) == (True, False)


def test_inputs_that_no_seller_takes_name_the_one_that_they_wait_for():
    two = Two()
    two.sweep.note_outcomes(two.good, dict.fromkeys(two.good.inputs, Outcome(0)))
    two.good.tally = StageCounts(done=20)
    two.views[two.good].has_files = None
    two.bad.has_ended = True
    two.sweep.note_outcomes(two.bad, {0: FULL_DISK})
    two.look().decide()
    assert two.look().explain_standstill(two.good) == "it takes no further inputs now"


async def test_a_sweep_cancels_no_sale_of_another_job():
    two = Two()
    two.bad.is_abandoned = True
    runs = Mock(find=lambda _: SimpleNamespace(job=b"another", is_cancelled=False))
    sweeps = Sweeps(SimpleNamespace(services=defaultdict(lambda: Mock(runs=runs))))
    await sweeps._follow_sale(AsyncMock(sweep=two.sweep), two.bad)
    assert (runs.cancel.called, two.bad.has_ended) == (False, True)


def test_inputs_are_dealt_by_weight_as_far_as_there_is_room():
    assert Counter(deal(52, [32, 8, 64], [99, 99, 2])) == {0: 40, 1: 10, 2: 2}


@pytest.mark.parametrize(
    ("code", "limits", "ending"),
    [
        ("x = b'x' * (80 << 20); time.sleep(600)", (0, 40 << 20), "memory"),
        ("os.fork() or (x := b'x' * (80 << 20)); time.sleep(600)", (0, 40 << 20), "memory"),
        ("time.sleep(600)", (1, 0), "time limit"),
        ("os.kill(os.getpid(), 9)", (600, 1 << 30), 128 + signal.SIGKILL),
    ],
)
def test_limits_hold_on_the_own_machine(code, limits, ending):
    command = [sys.executable, "-c", f"import os, time; {code}"]
    with subprocess.Popen(command, start_new_session=True, stdin=subprocess.DEVNULL) as process:
        outcome = supervise(process, *limits)
    assert not outcome.is_machines_failure
    assert ending == outcome.exit_code or ending in outcome.failure


def test_an_unfetched_job_outlasts_the_history_of_others(tmp_path, monkeypatch):
    with closing(ProjectHistory(str(tmp_path))) as history:
        for topic in ("job aaaa", "job aaaa results", "job bbbb"):
            history.put(topic, {b"": b""})
        note_unfetched(history, "aaaa")
    later = SimpleNamespace(time=lambda: time.time() + 380 * 86_400)
    monkeypatch.setattr(history_module, "time", later)
    with closing(ProjectHistory(str(tmp_path))) as history:
        assert history.list_topics("job *") == ["job aaaa", "job aaaa results", "job unfetched"]


def test_a_late_seller_joins_only_if_all_files_may_go_there(tmp_path):
    (folder := tmp_path / "project").mkdir()
    consent = FolderConsent(bytes(folder))
    hidden = Extra(ExtraKind.HIDDEN, bytes(folder / ".data"))
    consent.record(["agreed", "new"], [hidden], is_agreed=True)
    with closing(Project(str(folder))) as project:
        project.history.put("sellers", {b"agreed": b"", b"less": b""})
        shipment = pack(project, consent.make_scope([hidden]), None)
        link, system = SimpleNamespace(display=None), SimpleNamespace(is_agreed=lambda _: False)
        for is_typed, expected in ((None, ["agreed"]), (True, [])):
            options = Options(argv=[], system=is_typed)
            approver = Approver(options, link, consent, None, None, system, None)
            peers = "agreed", "new", "less"
            assert [x for x in peers if approver.is_agreed(shipment, x)] == expected
