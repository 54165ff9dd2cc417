"""Which signals end a node."""

import os
import signal
import subprocess
import sys

import pytest
import trio

import node.main
from node.machine.interrupts import Hangup
from node.main import _StopSignals


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
async def test_a_node_ends_when_it_is_told_to(nursery, number):
    stop = _StopSignals()
    await nursery.start(stop.watch)
    os.kill(os.getpid(), number)
    with trio.fail_after(5):
        await stop.asked.wait()
    assert stop.is_by_ctrl_c == (number == signal.SIGINT)


@pytest.mark.parametrize("should_stop", [True, False])
async def test_a_hangup_stops_the_node_or_reopens_its_log(nursery, monkeypatch, should_stop):
    reopened = trio.Event()
    monkeypatch.setattr(Hangup, "should_stop", lambda _: should_stop)
    monkeypatch.setattr(node.main, "reopen_log", reopened.set)
    stop = _StopSignals()
    await nursery.start(stop.watch)
    os.kill(os.getpid(), signal.SIGHUP)
    with trio.fail_after(5):
        await (stop.asked if should_stop else reopened).wait()
    assert stop.asked.is_set() == should_stop


DECIDING = """
import os, signal, sys
from node.machine.interrupts import Hangup
hangup = Hangup()
signal.signal(signal.SIGHUP, signal.SIG_DFL)
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGHUP])
os.write(int(sys.argv[1]), b"ready")
signal.sigwait([signal.SIGHUP])
os.write(int(sys.argv[1]), str(hangup.should_stop()).encode())
"""


@pytest.mark.parametrize(
    ("line", "closes", "stops"),
    [
        ('exec "$@"', True, True),
        ('exec "$@"', False, True),
        ('exec "$@" >/dev/null 2>&1', True, True),
        ('exec "$@" >/dev/null 2>&1', False, False),  # as logrotate signals it
        ('exec nohup "$@"', True, False),
    ],
)
def test_what_a_hangup_means_on_a_real_terminal(tmp_path, line, closes, stops):
    ours, theirs = os.openpty()
    reading, writing = os.pipe()
    script = f"exec <>{os.ttyname(theirs)} >&0 2>&0; {line}"
    command = ["sh", "-c", script, "sh", sys.executable, "-c", DECIDING, str(writing)]
    with (
        open(ours, "rb") as terminal,
        open(theirs, "rb"),
        open(reading, "rb", 0) as answers,
        subprocess.Popen(command, pass_fds=[writing], cwd=tmp_path, start_new_session=True) as node,
    ):
        os.close(writing)
        assert answers.read(5) == b"ready"
        if closes:
            terminal.close()
        else:
            node.send_signal(signal.SIGHUP)
        assert answers.read(5) == str(stops).encode()
