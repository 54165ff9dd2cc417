"""Adopts, lists and kills the processes that descend from this one."""

import ctypes
import os
import signal
import subprocess
import sys
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator

from econode.machine.process_stat import list_pids_with_parents

_PR_SET_CHILD_SUBREAPER = 36


def adopt_orphans(is_wanted: bool = True) -> None:
    """Become the parent of any descendant whose own parent ends.

    This works only on Linux. Elsewhere such processes stop being descendants.
    """
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(_PR_SET_CHILD_SUBREAPER, *map(ctypes.c_ulong, (is_wanted, 0, 0, 0)))


def list_descendants(spared: Collection[int] = ()) -> list[int]:
    """The ids of all descendants, parents first, except those in `spared` and their descendants."""
    children = defaultdict(list)
    for pid, parent in _list_processes():
        if pid not in spared:
            children[parent].append(pid)
    pids = [os.getpid()]
    for pid in pids:
        pids += children.pop(pid, ())
    return pids[1:]


def signal_each(pids: Collection[int], signum: int, is_target: Callable[[int], bool]) -> bool:
    """Send the signal `signum` to each of `pids` for which `is_target` is true.

    Returns whether any was signalled or had just ended. Other users' processes are skipped.
    """
    has_signalled = False
    for pid in pids:
        try:
            if is_target(pid):
                os.kill(pid, signum)
                has_signalled = True
        except ProcessLookupError:  # it just ended, and may have left a child
            has_signalled = True
        except PermissionError:
            continue
    return has_signalled


def kill_descendants(
    is_target: Callable[[int], bool] = lambda _: True, spared: Collection[int] = ()
) -> None:
    """Kill all descendants for which `is_target` is true, including any that start meanwhile."""
    seen: set[int] = set()
    while new := [pid for pid in list_descendants(spared) if pid not in seen]:
        seen.update(new)
        if not signal_each(new, signal.SIGKILL, is_target):
            return


def _list_processes() -> Iterator[tuple[int, int]]:
    """(id, parent's id) of all processes."""
    if sys.platform != "linux":
        with subprocess.Popen(["ps", "-A", "-o", "pid=,ppid="], stdout=subprocess.PIPE) as ps:
            rows = [tuple(map(int, line.split())) for line in ps.communicate()[0].splitlines()]
        yield from ((pid, parent) for pid, parent in rows if pid != ps.pid)
        return
    yield from list_pids_with_parents()
