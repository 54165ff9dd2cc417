"""The past of the fake node: what its tasks are, and nothing more."""

from collections import Counter
from collections.abc import Collection, Iterable

from node.extras.auctions.schemas import AuctionState
from node.pages import parse_place
from node.problem import not_found
from node.schemas.task_options import TaskState
from node.schemas.tasks import Task
from node.tasks.history import schemas
from tests.extras.auctions.fake import FakeAuctions


class FakeHistory:
    """Stands for the node's HistoryService, over the tasks of the fake node."""

    def __init__(self, tasks: Iterable[Task], auctions: FakeAuctions) -> None:
        self._oldest_first = tasks
        self._auctions = auctions

    @property
    def _tasks(self) -> tuple[Task, ...]:
        return tuple(self._oldest_first)[::-1]

    async def tasks(
        self, states: Collection[TaskState], limit: int, cursor: str | None, mine: bool
    ) -> schemas.TaskHistory:
        chosen = [task for task in self._tasks if not states or task.state in states]
        counts = Counter(task.state for task in self._tasks)
        start = 0 if cursor is None else parse_place(cursor)[0]
        page, end = tuple(chosen[start : start + limit]), start + limit
        following = f"{end}.0" if end < len(chosen) else None
        return schemas.TaskHistory(counts=dict(counts), tasks=page, next=following)

    async def auctions(
        self, state: AuctionState | None, limit: int, cursor: str | None, mine: bool
    ) -> schemas.AuctionHistory:
        page = await self._auctions.list(state, mine, limit, None)
        return schemas.AuctionHistory(counts={}, auctions=page.auctions, next=None)

    async def story(self, subject: bytes, limit: int, cursor: str | None) -> schemas.Story:
        return schemas.Story(id=subject.hex(), facts=(), next=None)

    async def find(self, text: str) -> schemas.Found:
        found = (
            schemas.FoundThing(kind="task", id=task.id)
            for task in self._tasks
            if task.id.startswith(text)
        )
        return schemas.Found(found=tuple(found))

    async def prove_entry(self, position: int) -> bytes:
        raise not_found("position", str(position))
