"""When a machine works for others, for whom, and how its owner comes first."""

import os
import subprocess
import sys
import time
from contextlib import ExitStack
from datetime import datetime
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest
import trio
import typer
from trio.testing import wait_all_tasks_blocked

from identity.keys import PrivateKey, compute_peer_id
from node.agents.work import guests
from node.agents.work.admission import RunAdmission
from node.agents.work.context import RunContext
from node.agents.work.guests import Guests, Visit
from node.home.config import AgentConfig, Config, SharingConfig
from node.machine import priority
from node.machine.held_time import HeldTime
from node.machine.turn import PackTurns
from node.sharing import schedule
from node.sharing.blocking import AccountBlocks
from node.sharing.commands import _read_hours
from tests.waiting import wait_until

GIB = 1 << 30


@pytest.mark.parametrize(
    ("typed", "working"),
    [
        ("22-7", {*range(7), 22, 23}),
        ("8:30 - 17", set(range(9, 17))),
        ("18-24", set(range(18, 24))),
        ("0-24", set(range(24))),
        ("Always", set(range(24))),
    ],
)
def test_the_machine_works_only_in_its_hours(typed, working):
    settings = SharingConfig(hours=_read_hours(typed))
    clock = (datetime(2030, 1, 1, hour) for hour in range(24))
    assert {x.hour for x in clock if not schedule.find_absence(settings, x, False)} == working


@pytest.mark.parametrize("typed", ["7", "7-7", "10pm-7am", "25-3", "8:60-9", "24:01-3", "٢-٣"])
def test_unclear_hours_are_refused(typed):
    with pytest.raises(typer.BadParameter, match="24-hour clock"):
        _read_hours(typed)


def test_a_pause_ends_at_its_time():
    now = datetime(2030, 1, 1)
    ends = [0, int(now.timestamp()) + 1, int(now.timestamp())]
    found = [
        schedule.find_absence(SharingConfig(paused=True, resume_at=x), now, False) for x in ends
    ]
    assert [each[:6] for each in found] == ["paused", "paused", ""]


@pytest.mark.parametrize(
    ("supplies", "expected"),
    [
        ([], None),
        ([{"type": "Battery", "scope": "Device", "status": "Discharging"}], None),
        ([{"type": "Battery", "status": "Discharging"}, {"type": "Mains", "online": "0"}], True),
        ([{"type": "Battery", "status": "Discharging"}, {"type": "USB", "online": "1"}], False),
        ([{"type": "Battery", "status": "Full"}], False),
    ],
)
def test_only_the_machines_own_battery_counts(tmp_path, monkeypatch, supplies, expected):
    for number, files in enumerate(supplies):
        lay_out(tmp_path / str(number), files)
    monkeypatch.setattr(schedule, "SUPPLIES", tmp_path)
    assert schedule.read_on_battery() is expected
    absence = schedule.find_absence(SharingConfig(on_battery=False), datetime.now(), bool(expected))
    assert absence == ("on battery" if expected else "")


def lay_out(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(f"{text}\n")


@pytest.mark.parametrize(
    ("membership", "files", "expected"),
    [
        ("0::/", {"cgroup.subtree_control": "cpu"}, None),
        ("0::/a/b", {"a/cgroup.subtree_control": "memory cpu"}, "a"),
        ("0::/a/b", {"a/cgroup.subtree_control": "memory cpuset"}, None),
        ("0::/a/b", {"cgroup.subtree_control": "cpu", "a/memory.max": "max"}, "."),
        ("0::/a/b", {"cgroup.subtree_control": "cpu", "a/memory.max": "4096"}, None),
        ("0::/a/b.service", {"a/cgroup.subtree_control": "cpu"}, None),
        ("0::/a/b.scope", {"cgroup.subtree_control": "cpu"}, None),
        ("1:cpu,cpuacct:/a/b\n0::/", {"cpu/a/cpu.cfs_quota_us": "50000"}, "cpu/a"),
    ],
)
def test_guests_rise_to_the_highest_group_but_leave_no_limit(
    tmp_path, monkeypatch, membership, files, expected
):
    members = {f"{folder}/cgroup.procs": "" for folder in (".", "a", "cpu", "cpu/a")}
    lay_out(tmp_path, {"self": membership, **members, **files})
    monkeypatch.setattr(priority, "CGROUPS", tmp_path)
    monkeypatch.setattr(priority, "MEMBERSHIP", tmp_path / "self")
    assert priority.find_parent_group() == (expected and tmp_path / expected)
    assert priority.yields_to_all_programs() == (expected == "." or membership == "0::/")
    lay_out(tmp_path, {"cgroup.type": "domain"})
    assert not priority.yields_to_all_programs()


@pytest.mark.parametrize("delegated", ["a.service", "other.service"])
def test_only_a_delegated_unit_gets_groups_and_they_lie_inside(tmp_path, monkeypatch, delegated):
    unit = tmp_path / "a.service"
    lay_out(
        tmp_path, {"self": "0::/a.service", "cgroup.subtree_control": "cpu", "cgroup.procs": ""}
    )
    written = {"econode-node/cgroup.procs": "", "cgroup.subtree_control": ""}
    lay_out(unit, {"cgroup.procs": "7", "cgroup.controllers": "cpu memory", **written})
    monkeypatch.setattr(priority, "CGROUPS", tmp_path)
    monkeypatch.setattr(priority, "MEMBERSHIP", tmp_path / "self")
    monkeypatch.setenv("DELEGATED_UNIT", delegated)
    priority.enter_delegated_group()
    texts = [(unit / name).read_text().strip() for name in written]
    assert texts == (["7", "+cpu"] if delegated == unit.name else ["", ""])
    lay_out(tmp_path, {"self": "0::/a.service/econode-node"})
    lay_out(unit, {"cgroup.subtree_control": "cpu"})
    assert priority.find_parent_group() == unit
    assert not priority.yields_to_all_programs()


def test_only_the_wait_for_the_processor_is_held_time():
    def start(code):
        process = stack.enter_context(subprocess.Popen([sys.executable, "-S", "-c", code]))
        stack.callback(process.kill)
        os.sched_setaffinity(process.pid, {min(os.sched_getaffinity(0))})
        return process.pid

    with ExitStack() as stack:
        sleeper = start("import signal; signal.pause()")
        wait_until(lambda: read_state(sleeper) == "S", "a sleeping process", 60)
        sleeping, contested = HeldTime(sleeper, 1), HeldTime(start("while True: pass"), 1)
        start("while True: pass")
        wait_until(lambda: contested.read_s() > 0.5, "held time", 60)
        assert sleeping.read_s() < contested.read_s()


def test_work_in_short_lived_threads_is_no_held_time():
    code = """
import threading, time
def wait():
    while True: threading.Event().wait(0.005)
for _ in range(12): threading.Thread(target=wait, daemon=True).start()
input()
while time.process_time() < 1:
    (thread := threading.Thread(target=sum, args=[range(300_000)])).start()
    thread.join()
print(flush=True), input()
"""
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "bufsize": 0}
    with subprocess.Popen([sys.executable, "-S", "-c", code], **pipes) as process:
        os.sched_setaffinity(process.pid, {min(os.sched_getaffinity(0))})
        began_s, meter = time.monotonic(), HeldTime(process.pid, 1)
        process.stdin.write(b"\n")
        process.stdout.readline()
        held_s = meter.read_s()
        process.kill()
    assert time.monotonic() - began_s - held_s > 0.5


def read_state(pid):
    with open(f"/proc/{pid}/stat") as file:
        return file.read().rpartition(")")[2].split()[0]


@pytest.fixture
def machine(monkeypatch):
    """Runs on a machine of 16 GiB, each of which is held back for a second."""
    found = SimpleNamespace(available=8 * GIB, slots=trio.CapacityLimiter(3), ended=[])
    monkeypatch.setattr(guests, "read_memory_bytes", lambda: 16 * GIB)
    monkeypatch.setattr(guests, "read_available_bytes", lambda: found.available)
    meter = SimpleNamespace(read_s=lambda _: 1.0, cpu_s=0.0, list_thread_ids=list)
    monkeypatch.setattr(guests, "HeldTime", lambda *_: meter)
    found.throttle = MagicMock(is_machine_full=False, assign_cpus=lambda usual: usual)
    monkeypatch.setattr(guests, "Throttle", lambda *_: found.throttle)
    monkeypatch.setattr(guests, "yields_to_all_programs", lambda: False)
    found.guests = Guests(found.slots)
    found.guests.owner = b"owner"
    found.guests.configure(
        Config(sharing=SharingConfig(priority="idle"), agent=AgentConfig(workers=3))
    )

    async def run(context, memory_bytes=0):
        visit = Visit(context)
        with found.guests.receive(visit), found.guests.watch(visit, 0, lambda: memory_bytes):
            await trio.sleep(10)  # simulated work
        found.ended.append((context.buyer, bool(visit.ended_by)))

    found.run = run
    return found


async def test_the_newest_run_makes_room(machine, nursery, autojump_clock):
    nursery.start_soon(machine.guests.run)
    for buyer in (b"a", b"b", b"c"):
        nursery.start_soon(machine.run, RunContext(buyer), 3 * GIB)
        await trio.sleep(1)
    assert (machine.ended, machine.slots.total_tokens) == ([(b"c", True)], 2)
    machine.available = GIB
    await trio.sleep(1)
    assert machine.ended[1:] == [(b"b", True), (b"a", True)]
    assert "memory" in machine.guests.find_refusal(RunContext(b"a"))
    await trio.sleep(guests.SHORTAGE_SECONDS + 1)
    assert (machine.guests.find_refusal(RunContext(b"a")), machine.slots.total_tokens) == ("", 3)


async def test_a_pause_spares_own_runs_and_those_whose_loss_is_fined(machine, autojump_clock):
    contexts = RunContext(b"guest"), RunContext(b"owner"), RunContext(b"owed", is_owed=True)
    async with trio.open_nursery() as nursery:
        for context in contexts:
            nursery.start_soon(machine.run, context)
        await trio.sleep(1)
        machine.guests.pause("paused")
    assert sorted(machine.ended) == [(b"guest", True), (b"owed", False), (b"owner", False)]
    assert list(map(machine.guests.find_refusal, contexts)) == ["paused", "", ""]


async def test_a_starved_run_is_handed_back(machine, nursery, monkeypatch, autojump_clock):
    monkeypatch.setattr(guests, "STARVED_SECONDS", 0.5)
    nursery.start_soon(machine.guests.run)
    await machine.run(RunContext(b"guest"))
    assert machine.ended == [(b"guest", True)]


def start_turn(machine, nursery, buyer, used_s=60, may_freeze=True):
    turn = PackTurns(3_600)
    turn.may_freeze = may_freeze
    turn.rewind(used_s)
    nursery.start_soon(machine.run, RunContext(buyer, turn=turn), GIB)
    return turn


async def test_guests_freeze_while_the_owner_needs_every_core(
    machine, nursery, monkeypatch, autojump_clock
):
    monkeypatch.setattr(guests, "STARVED_SECONDS", 2)
    nursery.start_soon(machine.guests.run)
    turns = [
        start_turn(machine, nursery, b"long"),
        start_turn(machine, nursery, b"short", used_s=0),
        start_turn(machine, nursery, b"task", may_freeze=False),
        start_turn(machine, nursery, b"owner"),
    ]
    machine.throttle.is_machine_full = True
    await trio.sleep(1)
    assert [turn.is_frozen for turn in turns] == [True, True, False, False]
    await trio.sleep(2)
    assert sorted(machine.ended) == [(b"short", True), (b"task", True)]
    machine.throttle.is_machine_full = False
    await trio.sleep(1)
    assert not any(turn.is_frozen for turn in turns)


async def test_a_pause_freezes_long_runs_whose_buyers_wait(machine, nursery, autojump_clock):
    turns = [start_turn(machine, nursery, buyer) for buyer in (b"long", b"capped", b"owner")]
    start_turn(machine, nursery, b"short", used_s=9)
    start_turn(machine, nursery, b"old", may_freeze=False)
    await wait_all_tasks_blocked()
    turns[1].set_frozen("ceiling", True)
    machine.guests.pause("paused")
    await wait_all_tasks_blocked()
    assert sorted(machine.ended) == [(b"old", True), (b"short", True)]
    assert [each.is_frozen for each in turns] == [True, True, False]
    machine.guests.resume()
    assert [each.is_frozen for each in turns] == [False, True, False]


@pytest.mark.parametrize("level", ["idle", "normal"])
async def test_a_frozen_run_gives_up_needed_memory(machine, nursery, autojump_clock, level):
    machine.guests.configure(Config(sharing=SharingConfig(priority=level)))
    nursery.start_soon(machine.guests.run)
    turn = start_turn(machine, nursery, b"long")
    await wait_all_tasks_blocked()
    machine.guests.pause("paused")
    await trio.sleep(1)
    assert (machine.ended, turn.used_s) == ([], 60)
    machine.available = GIB
    await trio.sleep(1)
    assert (machine.ended, turn.is_frozen) == ([(b"long", True)], False)


async def test_a_long_starved_run_goes_on(machine, nursery, monkeypatch, autojump_clock):
    monkeypatch.setattr(guests, "STARVED_SECONDS", 0.5)
    nursery.start_soon(machine.guests.run)
    async with trio.open_nursery() as runs:
        turn = start_turn(machine, runs, b"long")
    assert machine.ended == [(b"long", False)]
    assert turn.read_clock_s() == trio.current_time() - 1


def test_a_block_stops_no_run_that_is_owed():
    admission = RunAdmission(serves=lambda *_: False)
    contexts = RunContext(b"guest"), RunContext(b"guest", is_owed=True)
    assert [bool(admission.find_refusal(b"", each)) for each in contexts] == [True, False]


async def test_held_time_is_not_billed(machine, autojump_clock):
    turn = PackTurns(60)
    with turn.measure():
        await machine.run(RunContext(b"guest", turn=turn))
    assert turn.read_ms() == 9_000


def test_a_block_reaches_the_invited_only_if_asked(tmp_path):
    me, ann, passing, bob, cy, new = (PrivateKey(bytes([n]) * 32) for n in range(6))
    node = SimpleNamespace(key=me, config=Config(), home=SimpleNamespace(path=tmp_path))
    node.main = MagicMock()  # its ledger has every account
    node.services = MagicMock()
    blocking, named = AccountBlocks(node), (compute_peer_id(ann.public),)
    pairs = ((me, ann), (passing, ann), (bob, passing))
    blocking.payers = {x.public: y.public for x, y in pairs} | {ann.public: None, cy.public: None}
    found = []
    for settings in (
        SharingConfig(),
        SharingConfig(blocked=named),
        SharingConfig(blocked_with_invited=named),
    ):
        blocking.configure(settings)
        found.append([x for x in (me, ann, bob, cy, new) if blocking.is_blocked(x.public)])
    assert found == [[], [ann], [ann, bob, new]]
