"""HTTP handlers of the local API for graphs: jobs of several tasks that use one another's
results."""

from typing import Annotated

from fastapi import Query, Request, Response

from node.api.bodies import answer, give_bytes, parse
from node.api.checks import NAME_CHARS_MAX, CommitteeName, Prefix
from node.api.handlers.base import Handlers, handles
from node.extras.graphs import routes
from node.extras.graphs.schemas import (
    GRAPHS_PER_PAGE_MAX,
    GraphOrder,
)
from node.extras.graphs.service import GraphService
from node.tasks.jobs.handlers import Before
from protocols.genesis import MAIN_COMMITTEE

StepName = Annotated[
    str | None,
    Query(
        min_length=1,
        max_length=NAME_CHARS_MAX,
        description="A step's name; defaults to the only step that no other depends on.",
    ),
]


class GraphHandlers(Handlers):
    """Handles the API requests that submit, show and cancel graphs (jobs of dependent tasks), and
    that fetch their results."""

    def _get_graphs(self, committee: str) -> GraphService:
        return self._node.at(committee).services[GraphService]

    @handles(routes.SUBMIT)
    async def _submit(
        self, request: Request, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """Start a graph: a job of several tasks that use one another's results.

        Responds once the graph is stored. The node then opens its tasks, even after a restart, and
        never exceeds the graph's budget.
        """
        wanted = parse(await request.body(), GraphOrder)
        return answer(await self._get_graphs(committee).submit(wanted))

    @handles(routes.LIST)
    async def _list(
        self,
        limit: Annotated[int, Query(ge=1, le=GRAPHS_PER_PAGE_MAX)] = GRAPHS_PER_PAGE_MAX,
        cursor: Before = None,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """List the graphs (jobs of dependent tasks) that were submitted to this node, newest
        first."""
        return answer(await self._get_graphs(committee).list(limit, cursor))

    @handles(routes.SHOW)
    async def _show(self, prefix: Prefix, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Get the progress of a graph (a job of dependent tasks), with each of its steps and
        tasks."""
        return answer(await self._get_graphs(committee).show(prefix.lower()))

    @handles(routes.RESULT)
    async def _result(
        self,
        prefix: Prefix,
        step: StepName = None,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """Download the result of one step of a graph (a job of dependent tasks), as raw bytes.

        The results of several tasks are concatenated; a script's result is its standard output.
        """
        return give_bytes(await self._get_graphs(committee).result(prefix.lower(), step))

    @handles(routes.RECEIPT)
    async def _receipt(self, prefix: Prefix, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Get a receipt for a graph (a job of dependent tasks) that proves which tasks produced the
        results, from which inputs, at what cost.

        It includes the data passed between steps; `econode proof verify` checks it offline.
        """
        return give_bytes(await self._get_graphs(committee).receipt(prefix.lower()))

    @handles(routes.CANCEL)
    async def _cancel(self, prefix: Prefix, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Cancel a graph (a job of dependent tasks): start no more of its tasks, and cancel the
        running ones where possible."""
        return answer(await self._get_graphs(committee).cancel(prefix.lower()))
