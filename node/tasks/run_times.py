"""Remembers how long this node's latest tasks ran, to choose how many inputs go into a job's next
pack (a task with many inputs)."""

from collections.abc import Iterable, Sequence

from crdt.facts import Accepted, Awarded, TaskOpened, WorkCommitted
from node.grants.purse import ASKER
from node.pbft.listeners import Woken
from node.place import Place
from node.tasks.schemas import PackSize
from protocols.bounded import put_newest
from protocols.step import BatchToStore
from protocols.tasks import pack_sizes
from protocols.tasks.forecast.history import cap_reported_run_us
from protocols.tasks.pack_sizes import MeasuredTask

KEPT_MAX = 4_096
"""The most tasks whose run times are kept, in memory."""


class RunTimes(Woken):
    """The run times that sellers report for this node's tasks in one committee."""

    def __init__(self, place: Place) -> None:
        super().__init__()
        self._place = place
        self._me = place.node.key.public
        self._tasks: dict[bytes, MeasuredTask] = {}

    def on_executed(self, executed: BatchToStore) -> None:
        for fact in executed.find(TaskOpened, Awarded, WorkCommitted, Accepted):
            match fact:
                case TaskOpened() if fact.requester == self._me:
                    measured = MeasuredTask(fact, fact.deadline_ms - executed.time_ms)
                    put_newest(self._tasks, fact.task, measured, KEPT_MAX)
                case Awarded() if fact.task in self._tasks:
                    measured = self._tasks[fact.task]
                    measured.executor = fact.winner
                    measured.awarded_ms = executed.time_ms
                case WorkCommitted() if fact.task in self._tasks:
                    measured = self._tasks[fact.task]
                    if measured.executor == fact.party:
                        measured.run_us = cap_reported_run_us(
                            fact, executed.time_ms - measured.awarded_ms
                        )
                case Accepted() if fact.task in self._tasks:
                    self._tasks[fact.task].output_bytes = fact.output_bytes

    def list_measurements(self, task_ids: Iterable[bytes]) -> list[MeasuredTask]:
        """The measurements of those tasks in `task_ids` that were opened in this committee."""
        return [self._tasks[task] for task in task_ids if task in self._tasks]

    def choose_size_from(self, earlier: Sequence[MeasuredTask], left: int | None) -> PackSize:
        """Choose how many inputs to put into a job's next pack. `earlier` holds the measurements of
        its earlier tasks, and `left` counts its remaining inputs, if that is known.
        """
        if not earlier:
            return PackSize(items=1, slots=0, why="this node remembers none of the job's tasks")
        state = self._place.chain.state
        asker = ASKER.get()
        credits = state.books.count_task_credits(self._me)
        if asker is not None and asker.grant is not None and asker.grant.limit is not None:
            credits = min(credits, max(0, asker.grant.limit - asker.grant.spent))
        size = pack_sizes.choose_pack_size(state, earlier, left, credits)
        return PackSize(
            items=size.items,
            slots=size.slots,
            why=size.why,
            measuring=size.is_measuring,
            run_us=pack_sizes.choose_run_us(earlier),
        )

    def choose_size(self, task_ids: Sequence[bytes], left: int | None) -> PackSize:
        """The size of a job's next pack. `task_ids` holds the ids of the job's earlier tasks, and
        `left` counts its remaining inputs."""
        return self.choose_size_from(self.list_measurements(task_ids), left)
