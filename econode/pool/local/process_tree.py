"""Ends the programs that a worker process has started.

Workers have no process group of their own, since their programs could then not use the terminal.
"""

import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path


def freeze_descendants(pid: int) -> set[int]:
    """Stop all descendants of a process, so that they start no further ones, and return them."""
    frozen: set[int] = set()
    while (
        children := {
            child for child, parent in _list_pids_with_parents() if parent in (pid, *frozen)
        }
        - frozen
    ):
        send_signal(children, signal.SIGSTOP)
        frozen |= children
    return frozen


def send_signal(pids: set[int], signal_number: int) -> None:
    for pid in pids:
        with suppress(ProcessLookupError, PermissionError):
            os.kill(pid, signal_number)


def _list_pids_with_parents() -> Iterator[tuple[int, int]]:
    if not os.path.exists("/proc/self/stat"):  # macOS
        for line in subprocess.check_output(["ps", "-A", "-o", "pid=,ppid="]).splitlines():
            pid, parent = line.split()
            yield int(pid), int(parent)
        return
    for name in filter(str.isdecimal, os.listdir("/proc")):
        with suppress(OSError, IndexError):  # the process has ended
            fields = Path("/proc", name, "stat").read_bytes().rpartition(b")")[2].split()
            yield int(name), int(fields[1])  # the file reads "PID (COMMAND) STATE PARENT_PID ..."
