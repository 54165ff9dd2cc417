"""A function starts processes and programs if its seller agrees, and none outlives the call.

`test_walls.py` tries the walls and the limits on them.
"""

import gzip
import mmap
import os
import shutil
import signal
import subprocess
import sys
import threading
from contextlib import ExitStack
from pathlib import Path

import pytest

from node.native import child, process
from node.sandbox import group
from tests.functions.native.seller import SPEC, needs_landlock, read_result, selling
from tests.functions.native.wheels import write_wheel

pytestmark = [pytest.mark.networks, needs_landlock, pytest.mark.usefixtures("index")]
MIB = 1 << 20


def name_error(attempt):
    try:
        attempt()
    except (OSError, subprocess.TimeoutExpired) as error:
        return type(error).__name__
    return None


def run_fork(work):
    """The exit code of a fork that does `work`."""
    if not (pid := os.fork()):
        work()
        os._exit(0)
    return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])


def is_running(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().split(") ")[1][0] not in "ZX"
    except FileNotFoundError, ProcessLookupError:
        return False


@pytest.mark.usefixtures("landlock")
async def test_programs_run_and_signal_each_other(tmp_path):
    def work():
        def shell(line):
            return subprocess.run(line, shell=True, capture_output=True, text=True).stdout

        Path("words").write_text("b\nab\nc\n")
        return [
            gzip.decompress(subprocess.check_output(["gzip", "-n"], input=b"text")),
            shell("touch words && grep b words | sort >$TMPDIR/found; cat $TMPDIR/found"),
            os.waitstatus_to_exitcode(os.system("exit 3")),
            shell("python -c 'import greeting; print(greeting.VERSION)'"),
            name_error(lambda: subprocess.run(["sleep", "100"], timeout=0.01)),
            shell("timeout 0.01 sleep 100; echo $?"),
            run_fork(os.abort),
            run_fork(lambda: os.kill(os.getpid(), signal.SIGTERM)),
            name_error(lambda: subprocess.run(["no-such-program"])),
        ]

    async with selling(tmp_path) as seller:
        found = await seller.run(work, packages=["greeting"])
    assert found[:4] == [b"text", "ab\nb\n", 3, "1.0\n"]
    assert found[4:] == ["TimeoutExpired", "124\n", -6, -15, "FileNotFoundError"]


async def test_only_the_systems_and_the_packages_programs_run(tmp_path):
    def probe(foreign):
        with open(os.open("own", os.O_WRONLY | os.O_CREAT, 0o777), "w") as file:
            file.write("#!/bin/sh\n")
        errors = [
            name_error(lambda path=path: subprocess.run([path])) for path in (foreign, "./own")
        ]
        return errors, subprocess.check_output(["hello"])

    script = {"tool-1.data/scripts/hello": "#!/bin/sh\necho hello\n"}
    write_wheel(tmp_path / "wheels", "tool", "1", script)
    foreign = shutil.copy("/bin/true", tmp_path)
    async with selling(tmp_path) as seller:
        found = await seller.run(probe, foreign, packages=["tool"])
    assert found == (["PermissionError"] * 2, b"hello\n")


def try_to_start():
    attempts = (
        lambda: os.fork() or os._exit(0),
        lambda: subprocess.run(["true"]),
        lambda: os.execv("/bin/true", ["true"]),
        lambda: os.listdir("/usr/bin"),
        lambda: os.kill(os.getppid(), 0),
    )
    return {name_error(each) for each in attempts}


@pytest.mark.usefixtures("landlock")
async def test_without_consent_a_function_stays_one_process(tmp_path):
    async with selling(tmp_path, programs=False) as seller:
        assert await seller.run(try_to_start) == {"PermissionError"}


@pytest.mark.parametrize("landlock", [4], indirect=True)
async def test_no_process_starts_where_signals_cannot_be_confined(tmp_path, monkeypatch, landlock):
    """The sandbox starts under a seccomp listener, as some managers of containers have one."""
    listen = (
        "import os, sys; from node.sandbox import confinement as c, system_calls as s;"
        "c.call_libc('', 'prctl', 38, 1, 0, 0, 0);"
        "os.set_inheritable(c._add_filter(s.pack_steps([s.answer(s._ALLOW)]), 8), True);"
        "os.execv(sys.argv[1], sys.argv[1:])"
    )
    first = f"import sys; sys.path.insert(0, {str(Path(child.__file__).parents[2])!r});{listen}"
    make_command = process.make_command

    def wrap(*arguments, **more):
        return [sys.executable, "-c", first, *make_command(*arguments, **more)]

    monkeypatch.setattr(process, "make_command", wrap)
    async with selling(tmp_path) as seller:
        assert await seller.run(lambda: name_error(os.fork)) == "PermissionError"


def leave_orphan():
    return int(subprocess.check_output("sleep 100 >/dev/null & echo $!", shell=True))


async def test_no_process_is_left_for_the_next_call_of_a_turn(tmp_path):
    def work(_):
        return name_error(lambda: os.waitpid(-1, os.WNOHANG)), leave_orphan()

    async with selling(tmp_path) as seller:
        items = seller.make_items(work, [(1,), (2,)])
        done = await seller.executor.execute_items(SPEC.id, items, context=seller.make_context())
        errors, orphans = zip(*(read_result(output) for _, output in done.results), strict=True)
        assert errors == ("ChildProcessError",) * 2
        assert not any(map(is_running, orphans))


async def test_the_node_ends_a_process_that_the_function_hides(tmp_path, monkeypatch):
    def hide():
        sys.modules["__main__"]._has_children = lambda: False
        Path("out").write_text("first")
        return leave_orphan(), Path("out")

    async def call_and_check(sandbox, *arguments):
        replies = await call(sandbox, *arguments)
        running.extend(filter(is_running, sandbox._group.list_others()))
        return replies

    running, call = [], process.Sandbox.call
    monkeypatch.setattr(process.Sandbox, "call", call_and_check)
    async with selling(tmp_path) as seller:
        orphan, file = await seller.run(hide)
        assert (running, is_running(orphan)) == ([], False)
        assert seller.find(file).read_text() == "first"


async def test_a_sandbox_stays_warm_if_its_children_have_ended(tmp_path):
    def work():
        pid = os.fork() or os._exit(0)
        os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)
        return os.getpid()

    async with selling(tmp_path) as seller:
        assert await seller.run(work) == await seller.run(work)


async def test_many_forks_fit_although_the_node_has_many_open_files(tmp_path):
    def work():
        return len([os.fork() or signal.pause() for _ in range(32)])

    with ExitStack() as stack:
        for _ in range(600):
            stack.enter_context(open(os.devnull))
        async with selling(tmp_path) as seller:
            assert await seller.run(work) == 32


async def test_a_fork_that_leaves_the_function_does_not_reply(tmp_path):
    def work():
        codes = []
        for end in (lambda: "the fork's", lambda: sys.exit(3), sys.exit, lambda: 1 / 0):
            if not (pid := os.fork()):
                return end()
            codes.append(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
        return codes

    async with selling(tmp_path) as seller:
        assert await seller.run(work) == [0, 3, 0, 1]
        assert "ZeroDivisionError" in seller.read_log()


async def test_a_fork_is_refused_while_it_would_not_share_a_mapping(tmp_path):
    def work():
        with mmap.mmap(-1, MIB):
            refused = name_error(lambda: run_fork(int))
        return refused, run_fork(int)

    async with selling(tmp_path) as seller:
        assert await seller.run(work) == ("PermissionError", 0)


async def test_pages_that_forks_share_count_once(tmp_path, monkeypatch):
    def work(mark):
        held = b"x" * 150 * MIB
        forks = [os.fork() or signal.pause() for _ in range(3)]
        while not mark.exists():
            threading.Event().wait(0.01)
        for pid in forks:
            os.kill(pid, signal.SIGKILL)
            os.waitpid(pid, 0)
        return len(held)

    def measure_and_tell(processes):
        size = measure(processes)
        if len(processes.members) == 4:
            mark.touch()
        return size

    mark, measure = tmp_path / "measured", group.ProcessGroup.measure_shared
    monkeypatch.setattr(group.ProcessGroup, "measure_shared", measure_and_tell)
    async with selling(tmp_path) as seller:
        assert await seller.run(work, mark) == 150 * MIB
