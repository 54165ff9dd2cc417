"""What cannot run is not offered, and is offered again once it is back."""

import socket
import sys

import pytest

from node.agents.work import health as capability_health
from node.agents.work.executor import CallLimits, CapabilityExecutor, FailedRun, FailureReason
from node.agents.work.health import FAILURES_MAX, PASSING_MAX, CapabilityHealth
from node.home.capability import CapabilitySpec
from node.machine.programs import find_fault, find_flaw
from tests.waiting import until

AWAY = FailedRun(FailureReason.UNREACHABLE, "away", is_passing=True)
BAD_INPUT = FailedRun(FailureReason.CRASHED, "bad input")


def _make(kind, target):
    return CapabilitySpec("cap", "1", kind, target)


@pytest.mark.parametrize(
    ("target", "fault"),
    [
        (("cat",), None),
        (("./own",), None),
        (("./other",), "there is no program"),
        (("no-such-program",), "there is no program no-such-program"),
        ("own:run", None),
        ("package.part:run", None),
        ("package.other:run", "there is no Python module package.other"),
        ("no_such_module:run", "there is no Python module no_such_module"),
        ("node.file_stats:compute", None),
        ("json.decoder:run", None),
    ],
)
def test_what_is_missing_is_seen_without_running_anything(tmp_path, target, fault):
    (tmp_path / "own").write_text("#!/bin/sh\n")
    (tmp_path / "own").chmod(0o700)
    (tmp_path / "own.py").write_text("raise SystemExit('imported')\n")
    (tmp_path / "package").mkdir()
    (tmp_path / "package" / "__init__.py").write_text("raise SystemExit('imported')\n")
    (tmp_path / "package" / "part.py").write_text("")
    found = find_fault(target, tmp_path)
    assert found is None if fault is None else found.startswith(fault)


@pytest.mark.parametrize(
    ("target", "flaw"),
    [
        ("own:run", None),
        ("own:walk", "own.py has no function walk"),
        ("own:quote", None),
        ("broken:run", "broken.py, line 2: "),
        ("lazy:anything", None),
        ("json.decoder:JSONDecoder", None),
        ("sys:exit", None),
        ("no_such_module:run", "there is no Python module no_such_module"),
        (("no-such-program",), "there is no program no-such-program"),
        ("http://127.0.0.1:1/", None),
    ],
)
def test_a_missing_function_is_seen_in_the_text_of_its_module(tmp_path, target, flaw):
    (tmp_path / "own.py").write_text("from shlex import quote\ndef run(data): exit(1)\nrun(0)\n")
    (tmp_path / "broken.py").write_text("def run(data):\nreturn data\n")
    (tmp_path / "lazy.py").write_text("def __getattr__(name): return bytes.upper\n")
    found = find_flaw(target, tmp_path)
    assert found is None if flaw is None else flaw in found


def test_a_function_that_was_added_is_seen(tmp_path):
    module = tmp_path / "growing.py"
    module.write_text("def run(data): ...\n")
    assert find_flaw("growing:walk", tmp_path)
    module.write_text("def run(data): ...\ndef walk(data): ...\n")
    assert find_flaw("growing:walk", tmp_path) is None


def test_a_python_that_was_upgraded_under_a_running_node_is_named(tmp_path, monkeypatch):
    assert find_fault(("cat",), tmp_path) is None
    (tmp_path / "python").symlink_to("/no/such/python3.11")
    monkeypatch.setattr(sys, "executable", str(tmp_path / "python"))
    assert "start it again" in find_fault(("cat",), tmp_path)


async def test_a_program_that_goes_is_offered_again_when_it_is_back(tmp_path, monkeypatch, nursery):
    monkeypatch.setattr(capability_health, "LOOK_SECONDS", 0.02)
    program = tmp_path / "own"
    program.write_text("#!/bin/sh\ncat\n")
    program.chmod(0o700)
    spec = _make("command", ("./own",))
    executor = CapabilityExecutor([spec], CallLimits(), 1, tmp_path / "scratch", tmp_path)
    health, changes = executor.health, []
    health.on_change.append(lambda: changes.append(health.can_run(spec.id)))
    await nursery.start(lambda task_status: executor.run(task_status=task_status))
    program.rename(tmp_path / "elsewhere")
    await until(lambda: changes == [False])
    (alarm,) = health.list_alarms()
    assert health.is_offered(spec.id)
    monkeypatch.setattr(capability_health, "OFFER_SECONDS", 0)
    assert not health.is_offered(spec.id)
    assert alarm.startswith("capability cap cannot run, so it gets no work: there is no program")
    (tmp_path / "elsewhere").rename(program)
    await until(lambda: changes == [False, True])
    assert not health.list_alarms()


async def test_a_service_is_offered_while_somebody_listens(tmp_path, monkeypatch, nursery):
    monkeypatch.setattr(capability_health, "LOOK_SECONDS", 0.02)
    monkeypatch.setattr(capability_health, "PAUSE_SECONDS_MIN", 0.05)
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        spec = _make("http", f"http://127.0.0.1:{server.getsockname()[1]}/run")
        health = CapabilityHealth([spec], tmp_path)
        nursery.start_soon(health.run)
        await until(lambda: "cannot be reached" in "".join(health.list_alarms()))
        server.listen()
        await until(lambda: health.can_run(spec.id))
        for _ in range(PASSING_MAX):
            health.note(spec.id, AWAY)
        assert not health.can_run(spec.id)
        await until(lambda: health.can_run(spec.id))
        health.note(spec.id, AWAY)  # once is enough now
        assert not health.can_run(spec.id)


async def test_a_name_of_no_host_is_told_and_ends_nothing(tmp_path, nursery):
    spec = _make("http", "http://a..b/run")
    executor = CapabilityExecutor([spec], CallLimits(), 1, tmp_path / "scratch", tmp_path)
    await nursery.start(lambda task_status: executor.run(task_status=task_status))
    await until(lambda: "cannot be reached" in "".join(executor.health.list_alarms()))
    assert (await executor.execute(spec.id, b"")).reason is FailureReason.UNREACHABLE


async def test_what_was_never_there_is_not_offered_at_all(tmp_path):
    spec = _make("command", ("no-such-program",))
    assert not CapabilityHealth([spec], tmp_path).is_offered(spec.id)


async def test_bad_inputs_alone_stop_nobody_for_long(tmp_path):
    spec = _make("command", ("cat",))
    health = CapabilityHealth([spec], tmp_path)
    for _ in range(FAILURES_MAX - 1):
        health.note(spec.id, BAD_INPUT)
    assert health.can_run(spec.id)
    health.note(spec.id, BAD_INPUT)
    assert not health.can_run(spec.id)
    health.note(spec.id, None)
    assert health.can_run(spec.id)
