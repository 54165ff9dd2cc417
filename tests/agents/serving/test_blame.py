"""Whose fault a failure is, and that the answer does not depend on how the code is offered."""

import sys
import threading
from contextlib import ExitStack, closing
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
import trio
from hypothesis import given
from hypothesis import strategies as st

from econode.agents import offering
from econode.agents.calling import classify_exit, make_rejection_code
from econode.agents.functions import TaskFunction
from econode.agents.serving import FunctionServer
from econode.agents.workers import Workers
from econode.errors import Error
from node.agents.offers.commands.program import _open_services
from node.agents.work.executor import CallLimits, CapabilityExecutor, Completed, FailureReason
from node.agents.work.health import FAILURES_MAX
from node.agents.work.runners import functions, sandboxed
from node.home.capability import CapabilitySpec
from tests.agents.serving import picky
from tests.agents.serving.test_asked_by_a_node import lend
from tests.agents.work.test_capabilities import gone, pids
from tests.waiting import until

HERE = Path(__file__).parent
CODES = dict.fromkeys(picky.WAYS) | {
    "key": "KeyError",
    "own": "_berraschung",
    "file": "FileNotFoundError",
    "unfit": "StatusError",
    "grouped": "BadInput",
    "leave": "SystemExit",
    "die": "exit 7",
    "child fails": "CalledProcessError",
}
SMALL = CallLimits(memory_bytes=256 << 20)


def configure(kind, target):
    return CapabilitySpec("configured", "1", kind, target)


@pytest.fixture
def start(tmp_path, nursery):
    async def start(*specs, limits=SMALL, workers=1):
        executor = CapabilityExecutor(specs, limits, workers, tmp_path / "scratch", HERE)
        await nursery.start(lambda task_status: executor.run(task_status=task_status))
        return executor

    return start


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


def host_function(stack, name, limits=None):
    workers = stack.enter_context(closing(Workers(f"picky:{name}", HERE, 1, 60, limits)))
    return stack.enter_context(closing(FunctionServer(workers.run)))


def host_thread(stack, function):
    return stack.enter_context(
        closing(FunctionServer(partial(offering._call_until_cancelled, TaskFunction(function))))
    )


def host_command(stack, command):
    program = _open_services(stack, "command", [command], 1, SMALL)
    return stack.enter_context(closing(FunctionServer(program.run)))


@pytest.mark.parametrize("way", ["config", "serve", "offered"])
async def test_a_function_rejects_with_the_same_code_however_it_is_offered(start, stack, way):
    spec, codes = configure("python", "picky:picky"), CODES
    executor = await start(spec)
    if way == "serve":
        spec = lend(executor, host_function(stack, "picky", {"memory_bytes": 256 << 20}))
    elif way == "offered":
        spec = lend(executor, host_thread(stack, picky.picky))
        codes = {text: CODES[text] for text in CODES if text not in ("die", "signal", "large")}
    found = {text: await executor.execute(spec.id, text.encode()) for text in codes}
    assert {text: each.rejection for text, each in found.items()} == codes
    assert found["key"].detail.startswith("KeyError: 'temp' (picky.py:")
    if "large" in found:
        assert found["large"].detail == "out of memory (limit memory_bytes = 268435456)"
    assert (await executor.execute(spec.id, b"\xff")).rejection == "UnicodeDecodeError"
    assert await executor.execute(spec.id, "für".encode()) == Completed("FÜR".encode())


SCRIPTS = {
    "echo no column >&2; exit 2": "exit 2",
    "exit 183": "exit 183",
    f"{sys.executable} -c 'int(\"No space left on device\")'": "exit 1",
    "no-such-program": None,
    "/dev/null": None,
    "sh -c 'kill -9 $$'": None,
    "kill -11 $$": None,
    "cat /etc/passwd > /dev/full": None,
    f"{sys.executable} -c 'bytearray(1 << 30)'": None,
    f"{sys.executable} -c 'import no_such_module'": None,
}


@pytest.mark.parametrize("way", ["config", "serve"])
async def test_a_command_rejects_with_its_exit_code(start, stack, way):
    spec = configure("command", ("sh",))
    executor = await start(spec)
    if way == "serve":
        spec = lend(executor, host_command(stack, "sh"))
    found = {text: await executor.execute(spec.id, text.encode()) for text in SCRIPTS}
    assert {text: each.rejection for text, each in found.items()} == SCRIPTS
    assert next(iter(found.values())).detail == "exit code 2: no column"


class Answering(BaseHTTPRequestHandler):
    def do_POST(self):
        self.send_response(int(self.rfile.read(int(self.headers["Content-Length"]))))
        self.end_headers()
        self.wfile.write(b"the body")

    def log_message(self, *_):
        pass


@pytest.mark.parametrize("way", ["config", "serve"])
async def test_a_service_rejects_with_four_statuses(start, stack, way):
    server = stack.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Answering))
    threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
    stack.callback(server.shutdown)
    spec = configure("http", f"http://127.0.0.1:{server.server_port}/")
    executor = await start(spec)
    if way == "serve":
        program = _open_services(stack, "http", [spec.target], 1, SMALL)
        spec = lend(executor, stack.enter_context(closing(FunctionServer(program.run))))
    for status in (400, 401, 404, 413, 415, 422, 429, 500, 503):
        failed = await executor.execute(spec.id, b"%d" % status)
        is_rejected = status in (400, 413, 415, 422)
        assert failed.rejection == (f"http {status}" if is_rejected else None)
        assert ("the body" in failed.detail) == is_rejected


async def test_an_exception_of_a_sandboxs_host_is_no_rejection(start, monkeypatch):
    monkeypatch.setattr(sandboxed, "FUELLED", {"picky:picky"})
    spec = configure("python", "picky:picky")
    failed = await (await start(spec, limits=CallLimits())).execute(spec.id, b"key")
    assert (failed.reason, failed.rejection) == (FailureReason.CRASHED, None)


@given(st.text(), st.integers() | st.none(), st.text())
def test_a_code_is_always_a_name(name, code, errors):
    for made in filter(
        None,
        (make_rejection_code(name), classify_exit(code if code is None else code % 256, errors)[0]),
    ):
        assert 1 <= len(made.encode()) <= 64
        assert made.isprintable()
    assert make_rejection_code(make_rejection_code(name)) == make_rejection_code(name) != ""


@pytest.mark.parametrize("data", [b"key", b"too much output"])
async def test_a_buyer_cannot_take_a_capability_off_the_market(start, data):
    spec = configure("python", "picky:picky")
    executor = await start(spec, limits=CallLimits(output_bytes_max=8))
    for _ in range(FAILURES_MAX + 1):
        assert not isinstance(await executor.execute(spec.id, data), Completed)
    assert executor.health.can_run(spec.id)
    for _ in range(FAILURES_MAX):
        await executor.execute(spec.id, b"disk")
    assert not executor.health.can_run(spec.id)


@pytest.mark.parametrize("way", ["function", "command"])
async def test_a_cancelled_run_ends_at_the_served_program(start, stack, tmp_path, way):
    executor, notes = await start(), tmp_path / "pids"
    script = "sh -c 'read to; [ $to = quick ] || { sleep 1000 & echo $$ $! > $to; wait; }'"
    host = host_function(stack, "spin") if way == "function" else host_command(stack, script)
    spec = lend(executor, host)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(executor.execute, spec.id, bytes(notes))
        await until(lambda: len(pids(notes)) == 2)
        nursery.cancel_scope.cancel()
    await until(lambda: all(map(gone, pids(notes))))
    assert isinstance(await executor.execute(spec.id, b"quick"), Completed)


async def test_a_thread_that_runs_past_its_own_limit_is_interrupted(start, stack):
    def spin(data):
        while data == b"spin":
            pass
        return data

    executor, host = await start(), host_thread(stack, spin)
    spec = lend(executor, host)
    executor.lend(spec, 1, CallLimits(wall_s=0.3, input_bytes_max=5))
    assert (await executor.execute(spec.id, b"spin")).limit == "wall_s"
    assert (await executor.execute(spec.id, b"larger")).limit == "input_bytes_max"
    executor.lend(spec, 1)
    assert await executor.execute(spec.id, b"next") == Completed(b"next")


def test_a_thread_cannot_have_the_limits_of_a_process():
    with pytest.raises(Error, match="got 'memory_bytes'"):
        offering.capability(limits={"wall_s": 5, "memory_bytes": 1 << 30})


async def test_reserved_address_space_is_no_memory(start):
    spec = configure("python", "picky:reserve")
    assert await (await start(spec)).execute(spec.id, b"") == Completed(b"reserved")


async def test_workers_start_when_needed_and_end_when_idle(start, tmp_path, monkeypatch):
    def count():
        return len(list((tmp_path / "scratch").iterdir()))

    monkeypatch.setattr(functions, "IDLE_SECONDS_MAX", 0.4)
    spec = configure("python", "picky:picky")
    executor = await start(spec, workers=64)
    assert count() == 1
    async with trio.open_nursery() as nursery:
        for _ in range(3):
            nursery.start_soon(executor.execute, spec.id, b"")
        await until(lambda: count() == 3)
    await until(lambda: count() == 1)


async def test_each_run_has_its_own_standard_error(start):
    spec = configure("python", "picky:complain")
    executor = await start(spec)
    for name in (b"first", b"second"):
        await executor.execute(spec.id, name * 20_000, name)
    for name in (b"first", b"second"):
        offset, text = executor.logs.get(name).errors.read(0)
        assert (offset, text) == (len(name) * 20_000 - 65_536, (name * 20_000)[-65_536:])


@pytest.mark.parametrize("way", ["config", "serve", "command", "offered"])
async def test_standard_error_and_progress_reach_the_node_as_they_come(start, stack, tmp_path, way):
    spec, go = configure("python", "picky:narrate"), tmp_path / "go"
    executor = await start(spec)
    if way == "serve":
        spec = lend(executor, host_function(stack, "narrate"))
    elif way == "command":
        wait = "read f; until [ -e $f ]; do sleep 0.01; done"
        script = f"sh -c 'echo begun >&2; echo 40 > $TMPDIR/progress; {wait}; printf done >&2'"
        spec = lend(executor, host_command(stack, script))
    elif way == "offered":
        stack.enter_context(offering._tee_stderr())
        spec = lend(executor, host_thread(stack, picky.narrate))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(executor.execute, spec.id, bytes(go), b"task")
        await until(lambda: executor.read_progress(b"task") == 400_000)
        await until(lambda: executor.logs.get(b"task").errors.read(0) == (0, b"begun\n"))
        go.touch()
    assert executor.logs.get(b"task").errors.read(0) == (0, b"begun\ndone")


@pytest.mark.parametrize(
    "errors",
    [
        'Exception in thread "main" java.lang.OutOfMemoryError: Java heap space\n\tat Main.main',
        "fatal error: runtime: out of memory\n\ngoroutine 1 [running]:\nmain.main()",
        "memory allocation of 8000000000 bytes failed\nnote: run with `RUST_BACKTRACE=1`",
    ],
)
def test_a_lack_of_memory_is_no_rejection_although_a_stack_follows(errors):
    assert classify_exit(1, errors) == (None, "memory_bytes")
