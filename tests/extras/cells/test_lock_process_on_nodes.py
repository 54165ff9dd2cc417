"""`econode lock` treats signals, the terminal and descriptors as `flock` does; many may wait."""

import asyncio
import os
import pty
import signal
import subprocess
import sys
from contextlib import contextmanager, suppress

import httpx
import pytest

import econode
from node.extras.cells.commands.lock import LOST
from tests.extras.cells.test_lock_kills_on_nodes import lives
from tests.system.network import make_environment, run_alone, wait_until

pytestmark = pytest.mark.full

ENTRY = (sys.executable, "-c", "from node.entry import main; main()")
COUNTING = """
import os, signal, sys, time
def say(number, _): os.write(1, b"%d\\n" % number)
for number in (signal.SIGINT, signal.SIGTERM, signal.SIGQUIT, signal.SIGUSR1):
    signal.signal(number, say)
signal.signal(signal.SIGUSR2, lambda *_: sys.exit(5))
print("ready", flush=True)
while True: time.sleep(0.01)  # pause() would miss a signal that comes just before it
"""


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with run_alone(tmp_path_factory.mktemp("alone")) as node:
        yield node


def heed_signals():
    """A shell's background job ignores these, and `lock` would go on ignoring them."""
    for number in (signal.SIGINT, signal.SIGQUIT):
        signal.signal(number, signal.SIG_DFL)


@contextmanager
def lock(node, name, *command, before=(), lasts="30s", **options):
    words = [*before, *ENTRY, "lock", "--home", node.home.path, "--lasts", lasts, name, "--"]
    usual = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "start_new_session": True}
    usual["preexec_fn"] = heed_signals
    with subprocess.Popen([*words, *command], env=make_environment(), **usual | options) as process:
        try:
            yield process
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


def test_the_command_reads_and_writes_the_terminal(node):
    ours, theirs = pty.openpty()
    taking = ("sh", "-c", f'exec "$@" <{os.ttyname(theirs)}', "sh")  # makes it the session's
    asking = "read word </dev/tty; echo got $word"
    with lock(node, "terminal", "sh", "-c", asking, before=taking) as process:
        os.write(ours, b"secret\n")
        assert (process.stdout.read(), process.wait()) == (b"got secret\n", 0)
    for each in (ours, theirs):
        os.close(each)


def test_descriptors_and_ignored_signals_are_inherited_and_nothing_else(node):
    reading, writing = os.pipe()
    ignoring = ("sh", "-c", 'trap "" HUP INT; exec "$@"', "sh")
    # The last digits of a mask are signals 1 to 28; the C library keeps some others to itself.
    script = r"sed -nE 's/^Sig(Ign|Blk).*(.{7})$/\2/p' /proc/self/status; ls /proc/self/fd"
    command, options = ("sh", "-c", script), {"pass_fds": [writing], "stdin": subprocess.DEVNULL}
    plain = subprocess.check_output([*ignoring, *command], preexec_fn=heed_signals, **options)
    with lock(node, "inherits", *command, before=ignoring, **options) as process:
        assert process.stdout.read() == plain
    assert b"%d" % writing in plain.split()
    for each in (reading, writing):
        os.close(each)


@pytest.mark.parametrize("first", ["", "import os; os.setpgid(0, 0)"])
@pytest.mark.parametrize("send", [os.kill, os.killpg])
def test_each_signal_reaches_the_command_once(node, send, first):
    numbers = (signal.SIGINT, signal.SIGTERM, signal.SIGQUIT, signal.SIGUSR1)
    with lock(node, send.__name__, sys.executable, "-c", first + COUNTING) as process:
        assert process.stdout.readline() == b"ready\n"
        for number in numbers:
            send(process.pid, number)
            assert int(process.stdout.readline()) == number
        os.kill(process.pid, signal.SIGUSR2)  # behind all that `lock` may still pass on
        assert (process.stdout.read(), process.wait()) == (b"", 5)


@pytest.mark.parametrize("fate", ["killed", "group killed", "guard killed", "stopped", "ends"])
def test_orphans_of_the_command_do_not_outlive_the_lock(node, fate):
    script = "(timeout 600 sleep 600 & echo $! $PPID); read word"  # in a process group of its own
    name, options = fate.replace(" ", "-"), {"lasts": "4s", "stdin": subprocess.PIPE}
    with lock(node, name, "sh", "-c", script, **options) as process:
        orphan, guard = map(int, process.stdout.readline().split())
        assert lives(orphan)
        if fate == "ends":
            process.stdin.close()
        elif fate == "group killed":
            wait_until(lambda: os.getpgid(orphan) != process.pid, "the orphan has left it")
            os.killpg(process.pid, signal.SIGKILL)
        elif fate == "stopped":
            os.kill(process.pid, signal.SIGSTOP)
        else:
            os.kill(process.pid if fate == "killed" else guard, signal.SIGKILL)
        wait_until(lambda: not lives(orphan), "the orphan has ended")
        process.send_signal(signal.SIGCONT)
        assert process.wait(30) == {"killed": -9, "group killed": -9, "ends": 1}.get(fate, LOST)


def test_hundreds_wait_in_turn_while_the_holder_renews(node):
    async def main():
        async with econode.connect(node.home.path) as client:

            async def wait(number):
                async with client.lock("stock"):
                    order.append(number)

            async with client.lock("stock", seconds=4) as lease:
                waiting = [asyncio.create_task(wait(number)) for number in range(300)]
                renewals = 0
                while renewals < 2:
                    left_s = lease.left_s
                    await asyncio.sleep(0.05)
                    renewals += lease.left_s > left_s
                for each in waiting[5:-1]:
                    each.cancel()
            await asyncio.wait(waiting)

    order = []
    asyncio.run(main())
    assert order == [0, 1, 2, 3, 4, 299]


def test_waiters_of_other_processes_leave_the_holder_its_places(tmp_path):
    async def main(url, headers):
        async with httpx.AsyncClient(base_url=url, headers=headers, trust_env=False) as http:
            asked = {"name": "a", "changed_from": 0, "seconds": 20}
            waits = [http.get("/v1/cells/value", params=asked, timeout=30) for _ in range(5)]
            first, *others = asyncio.as_completed(waits)
            assert (await first).status_code == 429
            written = await http.put("/v1/cells/value", params={"name": "a"}, content=b"1")
            assert [written.status_code, *[(await each).status_code for each in others]] == [
                200
            ] * 5

    with run_alone(tmp_path, {("api", "requests_under_way_max"): 4}) as node:
        token = (node.home.path / "api.token").read_text().strip()
        asyncio.run(main(node.home.load_info().api_url, {"authorization": f"Bearer {token}"}))
