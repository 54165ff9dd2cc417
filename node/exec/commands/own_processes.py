"""Runs one input on the user's own machine, under the limits that a seller would enforce."""

import os
import signal
import subprocess
import sys
import time
from contextlib import suppress

from econode.agents.rlimits import list_processes
from econode.exec.formats.messages import TERM_SECONDS, TIMED_OUT, Outcome
from econode.machine.process_stat import read_stat
from econode.text.memory_sizes import format_memory_size
from node.machine.process_accounting import count_private_share, read_sizes

_POLL_SECONDS = 1.0
_LIMITED_POLL_SECONDS = 0.1
_POLL_SHARE = 0.02
"""Measuring reads all of /proc, and may take this share of a core."""


def supervise(process: subprocess.Popen[bytes], time_limit_s: int, memory_bytes: int) -> Outcome:
    """Wait for a process that leads a session of its own. A limit of 0 is none."""
    began_s = time.monotonic()
    peak_bytes = 0
    failure = ""
    pause_s = _LIMITED_POLL_SECONDS
    while not (failure or _has_ended(process, pause_s)):
        polled_s = time.thread_time()
        peak_bytes = max(peak_bytes, _measure_session(process.pid))
        pause_s = _LIMITED_POLL_SECONDS if memory_bytes else min(2 * pause_s, _POLL_SECONDS)
        pause_s = max(pause_s, (time.thread_time() - polled_s) / _POLL_SHARE)
        if peak_bytes > memory_bytes > 0:
            failure = f"it used more than its {format_memory_size(memory_bytes)} of memory"
            _end(process, signal.SIGKILL)
        elif time.monotonic() - began_s >= time_limit_s > 0:
            failure = TIMED_OUT
            _end(process, signal.SIGTERM)
            _end(process, signal.SIGKILL)
    code = process.wait()
    return Outcome(
        # Shells report a signal as 128 plus its number.
        exit_code=None if failure else code if code >= 0 else 128 - code,
        failure=failure,
        has_met_limit=bool(failure),
        run_ms=round(1_000 * (time.monotonic() - began_s)),
        memory_bytes=peak_bytes,
    )


def _has_ended(process: subprocess.Popen[bytes], timeout_s: float) -> bool:
    with suppress(subprocess.TimeoutExpired):
        process.wait(timeout_s)
    return process.returncode is not None


def _end(process: subprocess.Popen[bytes], number: int) -> None:
    with suppress(ProcessLookupError, PermissionError):  # macOS refuses a group of zombies
        os.killpg(process.pid, number)
    _has_ended(process, TERM_SECONDS)


def _measure_session(leader: int) -> int:
    """The memory of a session's processes. As at a seller, pages that forks share count once."""
    if sys.platform != "linux":
        return sum(kib for group, kib in list_processes("pgid", "rss") if group == leader) << 10
    total = 0
    for name in filter(str.isdecimal, os.listdir("/proc")):
        with suppress(OSError):  # the process has ended, or is another user's
            if read_stat(f"/proc/{name}").session == leader:
                total += count_private_share(read_sizes(f"/proc/{name}/smaps_rollup"))
    return total
