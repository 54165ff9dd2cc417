"""The context of a run: its buyer, its task's terms, and access to the task's files."""

import math
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field, replace
from pathlib import Path

import trio

from crdt.facts.tasks import TaskTerms
from econode.agents.calling import RunFailed
from econode.formats.file_list import NamedFile
from node.machine.turn import PackTurns

NO_FILE = "file"
"""The failure reason of a run that cannot get or store a file. Such a failure does not count
against the capability's health.
"""
Emit = Callable[[bytes], Awaitable[None]]
"""A callback that receives a run's output as it is produced. It must never raise, not even
Cancelled: that would leave the generators of an HTTP response unclosed.
"""


async def _refuse_fetch(file: NamedFile) -> Path:
    raise RunFailed(NO_FILE, f"this run belongs to no task, so it cannot get {file.name}")


async def _refuse_keep(path: Path) -> NamedFile:
    raise RunFailed(NO_FILE, f"this run belongs to no task, so it cannot return {path.name}")


@dataclass(frozen=True, slots=True)
class RunContext:
    """The task that a run belongs to.

    `fetch` returns the path of a read-only copy of a file that the task names; it stays until the
    task has ended. `keep` stores a file that the run wrote, and may move it away. Both raise
    RunFailed. `emit` gets the output as it comes, from a capability that streams. `turn` meters a
    run that is paid by time. `is_owed` marks a run that recomputes a result whose hash this node
    has already committed to: the node is fined if it cannot reveal that result.
    """

    buyer: bytes = b""
    terms: TaskTerms = field(default_factory=TaskTerms)
    fetch: Callable[[NamedFile], Awaitable[Path]] = _refuse_fetch
    keep: Callable[[Path], Awaitable[NamedFile]] = _refuse_keep
    emit: Emit | None = None
    turn: PackTurns | None = None
    is_owed: bool = False

    def with_untimed_fetch(self, timer: trio.CancelScope) -> RunContext:
        """A copy of this context whose `fetch` pauses `timer`, so that downloads cost no
        run time.
        """

        async def fetch(file: NamedFile) -> Path:
            left_s = timer.deadline - trio.current_time()
            timer.deadline = math.inf
            try:
                return await self.fetch(file)
            finally:
                timer.deadline = trio.current_time() + left_s

        return replace(self, fetch=fetch)


NO_TASK = RunContext()
