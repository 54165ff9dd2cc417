"""Ends the programs that a worker process has started.

Workers have no process group of their own, since their programs could then not use the terminal.
"""

import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import suppress

from econode.machine.process_stat import list_pids_with_parents


def freeze_descendants(pid: int) -> set[int]:
    """Stop all descendants of a process, so that they start no further ones, and return them."""
    frozen: set[int] = set()
    while (
        children := {child for child, parent in _list_processes() if parent in (pid, *frozen)}
        - frozen
    ):
        send_signal(children, signal.SIGSTOP)
        frozen |= children
    return frozen


def send_signal(pids: set[int], signal_number: int) -> None:
    for pid in pids:
        with suppress(ProcessLookupError, PermissionError):
            os.kill(pid, signal_number)


def _list_processes() -> Iterator[tuple[int, int]]:
    """(id, parent's id) of all processes."""
    if not os.path.exists("/proc/self/stat"):  # macOS
        for line in subprocess.check_output(["ps", "-A", "-o", "pid=,ppid="]).splitlines():
            pid, parent = line.split()
            yield int(pid), int(parent)
        return
    yield from list_pids_with_parents()
