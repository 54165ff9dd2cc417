"""The local API's routes about graphs of tasks."""

from typing import Annotated

from fastapi import Query, Request, Response

from node.api.bodies import answer, give_bytes, parse
from node.api.checks import NAME_CHARS_MAX, CommitteeName, Prefix
from node.api.handlers.base import Handlers, handles
from node.features.graphs import routes
from node.features.graphs.schemas import (
    GRAPHS_PER_PAGE_MAX,
    GraphOrder,
)
from protocols.genesis import MAIN_COMMITTEE

Before = Annotated[
    str | None,
    Query(
        pattern="^[0-9]{1,18}$",
        description="The `next` of the page before; without it the first page.",
    ),
]
StepName = Annotated[
    str | None,
    Query(
        min_length=1,
        max_length=NAME_CHARS_MAX,
        description="A step; without it the only one that no other takes from.",
    ),
]


class GraphHandlers(Handlers):
    """Answers the routes of this feature's routes.py."""

    @handles(routes.SUBMIT)
    async def _submit(
        self, request: Request, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """Walk a graph of tasks; answers once it is stored. The node then opens its tasks, also
        after a restart, and never pays more than its budget."""
        wanted = parse(await request.body(), GraphOrder)
        return answer(await self._node.at(committee).graphs.submit(wanted))

    @handles(routes.LIST)
    async def _list(
        self,
        limit: Annotated[int, Query(ge=1, le=GRAPHS_PER_PAGE_MAX)] = GRAPHS_PER_PAGE_MAX,
        cursor: Before = None,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """This node's graphs, the newest first."""
        return answer(await self._node.at(committee).graphs.list(limit, cursor))

    @handles(routes.SHOW)
    async def _show(self, prefix: Prefix, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """A graph with its steps and their tasks."""
        return answer(await self._node.at(committee).graphs.show(prefix.lower()))

    @handles(routes.RESULT)
    async def _result(
        self,
        prefix: Prefix,
        step: StepName = None,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """What a step gave, as raw bytes: of several tasks one after the other, of a script what it
        printed."""
        return give_bytes(await self._node.at(committee).graphs.result(prefix.lower(), step))

    @handles(routes.RECEIPT)
    async def _receipt(self, prefix: Prefix, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Proves which tasks made the results, from what, and for how much: `econode proof verify`
        checks it without a node. It holds what passed between the steps."""
        return give_bytes(await self._node.at(committee).graphs.receipt(prefix.lower()))

    @handles(routes.CANCEL)
    async def _cancel(self, prefix: Prefix, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Begin no more tasks, and take back those that can be."""
        return answer(await self._node.at(committee).graphs.cancel(prefix.lower()))
