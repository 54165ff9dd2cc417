"""Measures a container's System V shared memory, which outlasts the processes that made it."""

import os
import socket
import subprocess
import sys
from collections.abc import Callable
from contextlib import ExitStack
from io import FileIO

from econode.agents.calling import RunFailed
from node.sandbox.containers import namespace_tool

_TABLE = "/proc/sysvipc/shm"
"""It lists the segments of the namespace in which it was opened, whoever reads it."""
_SEGMENT_BYTES = 4_096
"""Stands for the kernel's records of one segment."""
_OPENING_TRIES = 10
_OPENING_SECONDS = 10.0


class Segments:
    """The segments of one IPC namespace. The open table keeps them alive until `cleanup`."""

    def __init__(self, open_namespace: Callable[[], int], cleanup: ExitStack) -> None:
        self._open_namespace = open_namespace
        self._cleanup = cleanup
        self._table: FileIO | None = None
        self._failures = 0

    def measure(self) -> int:
        """Their bytes in memory and in swap. Blocks. Raises RunFailed and OSError.

        The first call opens the table, so a container's start does not wait for that.
        """
        if self._table is None and os.path.exists(_TABLE):  # a kernel may lack System V
            try:
                self._table = self._cleanup.enter_context(FileIO(self._open_table()))
            except (OSError, subprocess.TimeoutExpired) as error:  # the container may be ending
                self._failures += 1
                if self._failures >= _OPENING_TRIES:
                    detail = f"the container's shared memory cannot be measured: {error}"
                    raise RunFailed("crashed", detail) from error
        if self._table is None:
            return 0
        self._table.seek(0)
        rows = map(bytes.split, self._table.readall().splitlines()[1:])
        return sum(_SEGMENT_BYTES + int(resident) + int(swapped) for *_, resident, swapped in rows)

    def _open_table(self) -> int:
        ours, theirs = socket.socketpair()
        with ours, theirs, FileIO(self._open_namespace()) as namespace:
            done = subprocess.run(
                [sys.executable, "-IS", namespace_tool.__file__, str(namespace.fileno()), _TABLE],
                stdin=theirs.fileno(),
                capture_output=True,
                check=False,
                pass_fds=[namespace.fileno()],
                timeout=_OPENING_SECONDS,
            )
            if done.returncode:
                raise OSError(done.stderr.decode(errors="replace").strip())
            descriptors = socket.recv_fds(ours, 1, 1)[1]
        if not descriptors:
            raise OSError("the seller has too many open files")
        os.set_inheritable(descriptors[0], False)
        return descriptors[0]
