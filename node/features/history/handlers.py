"""The local API's routes about the past: newest tasks and auctions, stories, proofs of entries."""

from typing import Annotated

from fastapi import Path, Query, Response

from identity.schema import U63_MAX
from node.api.bodies import answer, give_bytes
from node.api.checks import CommitteeName, Cursor
from node.api.handlers.base import Handlers, handles
from node.features.auctions.schemas import AuctionState
from node.features.history import routes, schemas
from node.schemas.service import PREFIX_MIN, TASK_STATES
from node.schemas.task_options import TaskState
from protocols.genesis import MAIN_COMMITTEE

_Limit = Annotated[int, Query(ge=1, le=schemas.HISTORY_PER_PAGE_MAX)]
_States = Annotated[
    tuple[TaskState, ...],
    Query(max_length=len(TASK_STATES), description="Only these states; repeatable."),
]
_Id = Annotated[str, Path(pattern="^[0-9a-f]{64}$", description="The full id.")]
_Text = Annotated[str, Query(min_length=PREFIX_MIN, max_length=schemas.FIND_CHARS_MAX)]
_Position = Annotated[int, Path(ge=0, le=U63_MAX)]


class HistoryHandlers(Handlers):
    """Answers the routes of this feature's routes.py."""

    @handles(routes.TASKS)
    async def _tasks(
        self,
        state: _States = (),
        limit: _Limit = 100,
        cursor: Cursor = None,
        mine: bool = False,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """List tasks, newest first, with counts by state. `mine`: only those that this node's
        account opened."""
        return answer(await self._node.at(committee).history.tasks(state, limit, cursor, mine))

    @handles(routes.AUCTIONS)
    async def _auctions(
        self,
        state: AuctionState | None = None,
        limit: _Limit = 100,
        cursor: Cursor = None,
        mine: bool = False,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """List general auctions, newest first, with counts by state. `mine`: only those that this
        node's account opened."""
        return answer(await self._node.at(committee).history.auctions(state, limit, cursor, mine))

    @handles(routes.STORY)
    async def _story(
        self,
        id: _Id,
        limit: _Limit = 100,
        cursor: Cursor = None,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """Get the facts about a task, an auction, a variable or a capability's market."""
        subject = bytes.fromhex(id)
        return answer(await self._node.at(committee).history.story(subject, limit, cursor))

    @handles(routes.FIND)
    async def _find(self, text: _Text, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Search tasks, auctions, variables and accounts by id prefix, name, or a PeerId or its
        end."""
        return answer(await self._node.at(committee).history.find(text))

    @handles(routes.PROVE)
    async def _prove(
        self, position: _Position, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """A light proof of all facts of an entry of the committee's log."""
        return give_bytes(await self._node.at(committee).history.prove_entry(position))
