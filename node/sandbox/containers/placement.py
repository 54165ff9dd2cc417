"""Keeps a container's threads on its CPUs, and lets them bind themselves to some of those.

See docs/adr/0144-a-containers-cpus-and-shared-memory.md.
"""

import ctypes
import errno
import os
import re
import threading
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress

from econode.machine.process_stat import read_proc_file
from node.machine.held_time import HeldTime
from node.machine.process_accounting import PROCESS_GONE_ERRORS
from node.sandbox.containers.cores import CpuLease, has_own_cpus, render_cpu_files
from node.sandbox.containers.spec import Spec

_INIT_PID = 1
_MASK_BYTES = 1_024
"""Linux supports 8,192 CPUs, and ignores the rest of a mask."""
_MOVE_ROUNDS = 8
_INNERMOST_ID = re.compile(rb"\nNSpid:.*\t(\d+)\n")


def fit_binding(wanted: Collection[int], cpus: frozenset[int]) -> frozenset[int]:
    """Those of `cpus` that a thread gets if it asks for `wanted`; none only if it asks for none.

    Scripts count CPUs from 0, so the container's higher ones stand in for the low ones that it
    lacks. A binding to other CPUs alone, such as one that was taken back, keeps its width.
    """
    ordered = sorted(cpus)
    lacking = [cpu for cpu in range(len(cpus)) if cpu not in cpus]
    stand_ins = dict(zip(lacking, ordered[len(cpus) - len(lacking) :], strict=True))
    fitted = cpus.intersection(stand_ins.get(cpu, cpu) for cpu in wanted)
    first = min(wanted, default=0)
    return fitted or frozenset(ordered[(first + n) % len(cpus)] for n in range(len(wanted)))


class CpuPlacement:
    """The CPUs on which one container runs, and those that its system's files list."""

    def __init__(self, spec: Spec, lease: CpuLease) -> None:
        self._spec = spec
        self._lease = lease
        self.cpus = lease.read_cpus() if spec.is_pinned else frozenset(os.sched_getaffinity(0))
        self.init_pid = 0
        """The host's id of process 1. It is set before the command starts."""
        self.displaced_to: frozenset[int] | None = None
        """The CPUs that replace those of the lease, while the owner needs some of them."""
        self._count_min = 0 if spec.borrows_up_to and has_own_cpus(spec) else spec.cores
        self._listed = self.cpus
        self._bindings: dict[int, set[int]] = {}
        """What each bound thread had before it was first moved, so that it gets that back."""
        self._lock = threading.Lock()  # a binding must not undo a move

    def render_files(self) -> dict[str, str]:
        return render_cpu_files(max(self._count_min, len(self._listed)), sorted(self._listed))

    def follow(self) -> None:
        """Move the threads if the container's CPUs have changed.

        A CPU is listed before any thread gets it, and until the call after the one that takes it
        away. So a program that reads its mask and then the files finds all its CPUs there.
        """
        if not self._spec.is_pinned:
            return
        cpus = self.displaced_to or self._lease.read_cpus()
        self._list(cpus | self.cpus)
        if cpus == self.cpus:
            return
        with self._lock:
            before, self.cpus = self.cpus, cpus
            moved = set[int]()
            for _ in range(_MOVE_ROUNDS):  # processes may fork meanwhile
                if not (threads := set(self._list_threads()) - moved):
                    break
                for thread in threads:
                    with suppress(OSError):  # it may have ended, or its CPUs have gone offline
                        self._move(thread, before, is_late=bool(moved))
                moved |= threads
            self._bindings = {x: mask for x, mask in self._bindings.items() if x in moved}

    def _move(self, thread: int, before: frozenset[int], is_late: bool) -> None:
        """Give a thread all the new CPUs, unless it has bound itself to a part."""
        mask = os.sched_getaffinity(thread)
        if is_late and mask == self.cpus:  # inherited from a thread that has been moved
            return
        if not mask >= before:
            self._bindings.setdefault(thread, mask)
        os.sched_setaffinity(thread, fit_binding(self._bindings.get(thread, self.cpus), self.cpus))

    def _list(self, cpus: frozenset[int]) -> None:
        if cpus == self._listed:
            return
        before, self._listed = self._listed, cpus
        try:
            for target, text in self.render_files().items():
                # In place, since the file is mounted, and without a moment at which it is empty.
                with open(self._spec.scratch / os.path.basename(target), "r+b") as file:
                    file.write(text.encode())
                    file.truncate()
        except OSError:  # a full disk must not keep a CPU from being taken back
            self._listed = before

    def _list_threads(self) -> list[int]:
        return HeldTime(self.init_pid, 1).list_thread_ids()

    def bind(self, caller: int, arguments: Sequence[int], is_waiting: Callable[[], bool]) -> int:
        """Carry out a thread's `sched_setaffinity`, and return its errno or 0. Blocks.

        The kernel gets the node's copy of the mask, since the caller could still change its own.
        """
        target, size = ctypes.c_int(arguments[0]).value, ctypes.c_uint(arguments[1]).value
        try:
            wanted = _read_mask(caller, arguments[2], min(size, _MASK_BYTES))
        except PermissionError:  # its program's file is unreadable
            return 0
        except OSError, OverflowError:
            return errno.EFAULT
        if target == _INIT_PID:
            return errno.EPERM
        try:
            thread = self._find_thread(caller, target) if target else caller
            if thread is None or not is_waiting():  # else the ids may be others' by now
                return errno.ESRCH
            with self._lock:
                os.sched_setaffinity(thread, fit_binding(wanted, self.cpus))
                self._bindings.pop(thread, None)
        except OSError as error:
            return error.errno or errno.EINVAL
        return 0

    def _find_thread(self, caller: int, inner_id: int) -> int | None:
        """The host's id of the thread that has `inner_id` in the container."""

        def list_likeliest_first() -> Iterator[int]:
            yield caller
            yield from map(int, reversed(os.listdir(f"/proc/{caller}/task")))
            yield from self._list_threads()

        for thread in list_likeliest_first():
            with suppress(*PROCESS_GONE_ERRORS):
                found = _INNERMOST_ID.search(read_proc_file(f"/proc/{thread}/status"))
                if found and int(found[1]) == inner_id:
                    return thread
        return None


def _read_mask(thread: int, address: int, size: int) -> list[int]:
    with open(f"/proc/{thread}/mem", "rb", buffering=0) as memory:
        mask = int.from_bytes(os.pread(memory.fileno(), size, address), "little")
    return [cpu for cpu in range(mask.bit_length()) if mask >> cpu & 1]
