"""Python workers that wait for their next call, with their modules imported."""

import trio

from node.machine.beat import await_beat
from node.machine.gpus import GIVEN_GPUS
from node.work.worker_process import WorkerProcess

IDLE_SECONDS_MAX = 60.0
"""A worker that waits longer is ended, unless it is among the last `kept` of its kind."""


class IdleWorkers:
    """Two kinds are kept apart, because their memory is limited differently: those of the built-in
    sandboxes, and those of the owner's functions."""

    def __init__(self) -> None:
        self._waiting: dict[bool, list[tuple[float, WorkerProcess]]] = {False: [], True: []}
        self.kept = 1

    def put(self, process: WorkerProcess, is_sandbox: bool) -> None:
        self._waiting[is_sandbox].append((trio.current_time(), process))

    def take(self, is_sandbox: bool) -> WorkerProcess | None:
        """The one that worked last, so that the others grow old when there is little to do.
        None for a run that was given GPUs: a process chooses its devices only once."""
        waiting = self._waiting[is_sandbox]
        return waiting.pop()[1] if waiting and not GIVEN_GPUS.get() else None

    async def run(self) -> None:
        """End workers that are not needed, until cancelled."""
        while True:
            await await_beat(IDLE_SECONDS_MAX / 4)
            for waiting in self._waiting.values():
                while (
                    len(waiting) > self.kept
                    and trio.current_time() - waiting[0][0] > IDLE_SECONDS_MAX
                ):
                    await waiting.pop(0)[1].close()

    async def close(self) -> None:
        async with trio.open_nursery() as nursery:
            for waiting in self._waiting.values():
                while waiting:
                    nursery.start_soon(waiting.pop()[1].close)
