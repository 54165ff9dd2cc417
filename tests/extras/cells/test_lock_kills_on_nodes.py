"""`econode lock` never runs two commands at once, whatever ends or stops it.

Each try is a fork of a process that has loaded the verb, and one node orders alone: that is cheap.
"""

import fcntl
import multiprocessing
import os
import random
import signal
import sys
import threading
from contextlib import suppress
from multiprocessing.connection import wait
from pathlib import Path

import pytest
import typer

from node.extras.cells.commands.lock import LOST, lock
from tests.extras.cells.test_recipes_on_nodes import occupy, on_all, read_fences
from tests.system.network import run_alone, wait_until

TRIES, LOCKS, CONTENDERS = 1_000, 10, 2
FATES = ["SIGKILL"] * 4 + ["SIGSTOP", "SIGTERM", "guard killed", "ends"]
CODES = {"ends": 0, "SIGKILL": -9, "SIGTERM": 143}
FORKS = multiprocessing.get_context("forkserver")
TURN = threading.Lock()
"""Starting a process reads the exit codes of all others."""


def run_lock(home, log, then, output):
    os.dup2(output.fileno(), 1)
    _, *command = map(str, occupy(log, f"echo $PPID; {then}"))
    try:
        lock(log.name, command, lasts="4s", home=home)
    except typer.Exit as end:
        sys.exit(end.exit_code)


def try_lock(home, log, fate):
    """Hold the lock once, and meet a fate. False if it was lost before the command ran."""
    reading, writing = FORKS.Pipe(duplex=False)
    then = "exit" if fate == "ends" else "wait"
    process = FORKS.Process(target=run_lock, args=(home, log, then, writing))
    with TURN, writing:
        process.start()
    try:
        assert wait([reading], 900)
        guard = int(os.read(reading.fileno(), 20) or 0)
        with suppress(ProcessLookupError):  # it has lost the lock already
            if guard and fate == "guard killed":
                os.kill(guard, signal.SIGKILL)
            elif guard and fate != "ends":
                os.kill(process.pid, signal.Signals[fate])
            if guard and fate == "SIGSTOP":
                wait_until(lambda: not lives(guard), "the command of a stopped lock ends")
                os.kill(process.pid, signal.SIGCONT)
        assert wait([process.sentinel], 90)
        with TURN:
            assert process.exitcode in (CODES.get(fate), LOST)
    finally:
        reading.close()
        process.kill()
    return bool(guard)


def lives(pid):
    with suppress(OSError):
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    return False


def is_free(path):
    with path.open("a") as file, suppress(BlockingIOError):
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        return True
    return False


@pytest.mark.full
@pytest.mark.timeout(3600)
def test_never_two_at_once(tmp_path):
    FORKS.set_forkserver_preload([__name__, "econode.connection", "httpcore", "node.machine.guard"])
    fates = iter(random.Random(0).choices(FATES, k=TRIES))
    logs = [tmp_path / f"lock-{number}" for number in range(LOCKS)]

    def contend(log):
        for fate in fates:
            assert any(try_lock(node.home.path, log, fate) for _ in range(10))

    with run_alone(tmp_path) as node:
        on_all(logs * CONTENDERS, contend)
    for log in logs:
        assert read_fences(log) == sorted(set(read_fences(log)) - {-1})
    assert sum(len(read_fences(log)) for log in logs) >= TRIES
    wait_until(lambda: all(map(is_free, logs)), "nothing is left running")
