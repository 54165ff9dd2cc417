"""Handles the HTTP requests that list and search past tasks and auctions, show the events of each,
and prove entries of the committee's log."""

from typing import Annotated

from fastapi import Path, Query, Response

from identity.schema import U63_MAX
from node.api.bodies import answer, give_bytes
from node.api.checks import CommitteeName, Cursor
from node.api.handlers.base import Handlers, handles
from node.schemas.auction_summary import AuctionState
from node.schemas.task_options import TaskState
from node.schemas.tasks import PREFIX_MIN, TASK_STATES
from node.tasks.history import routes, schemas
from node.tasks.history.service import HistoryService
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
    """Handles the HTTP requests that list and search past tasks and auctions, show the events of
    each, and prove entries of the committee's log."""

    def _get_history(self, committee: str) -> HistoryService:
        return self._node.at(committee).services[HistoryService]

    @handles(routes.TASKS)
    async def _tasks(
        self,
        state: _States = (),
        limit: _Limit = 100,
        cursor: Cursor = None,
        mine: bool = False,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """List tasks, newest first, with the number of tasks in each state.

        With `mine`, only those that this node's account opened are included.
        """
        return answer(await self._get_history(committee).tasks(state, limit, cursor, mine))

    @handles(routes.AUCTIONS)
    async def _auctions(
        self,
        state: AuctionState | None = None,
        limit: _Limit = 100,
        cursor: Cursor = None,
        mine: bool = False,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """List the auctions that users opened, newest first, with the number in each state.

        With `mine`, only those that this node's account opened are included.
        """
        return answer(await self._get_history(committee).auctions(state, limit, cursor, mine))

    @handles(routes.STORY)
    async def _story(
        self,
        id: _Id,
        limit: _Limit = 100,
        cursor: Cursor = None,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """List the events that the committee's log records about one subject, such as a task or an
        auction.

        The subject may also be a variable, or the market of a capability.
        """
        subject = bytes.fromhex(id)
        return answer(await self._get_history(committee).story(subject, limit, cursor))

    @handles(routes.FIND)
    async def _find(self, text: _Text, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Find tasks and auctions by the start of their id, accounts by the end of their PeerId,
        and shared settings (variables) by name.

        A whole PeerId matches, too.
        """
        return answer(await self._get_history(committee).find(text))

    @handles(routes.PROVE)
    async def _prove(
        self, position: _Position, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """Get a proof of all events in one entry of the committee's log. The proof can be checked
        without a copy of the log."""
        return give_bytes(await self._get_history(committee).prove_entry(position))
