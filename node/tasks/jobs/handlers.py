"""Handlers of the routes about jobs."""

from typing import Annotated

from fastapi import Query, Request, Response

from econode.schemas.jobs import JobOrder, JobReport, State
from node.api.bodies import answer, parse
from node.api.checks import Prefix
from node.api.handlers.base import Handlers, handles
from node.tasks.jobs import routes
from node.tasks.jobs.service import Jobs

Limit = Annotated[int, Query(ge=1, le=1_000)]
Before = Annotated[
    str | None,
    Query(
        pattern="^[0-9]{1,18}$",
        description="The `next` of the previous page; omit it for the first page.",
    ),
]
_SweepKey = Annotated[
    str | None,
    Query(
        pattern="^[0-9a-f]{64}$",
        description="For a sweep, a digest of its command, folder and inputs.",
    ),
]


class JobHandlers(Handlers):
    """Handles the HTTP requests about jobs."""

    @handles(routes.OPEN)
    async def _open(self, request: Request, sweep: _SweepKey = None) -> Response:
        """Begin a job, or resume an earlier one."""
        order = parse(await request.body(), JobOrder)
        return answer(await self._node.services[Jobs].open(order, sweep))

    @handles(routes.REPORT)
    async def _report(self, request: Request) -> Response:
        """Report a job's progress, as its program counts it."""
        report = parse(await request.body(), JobReport)
        jobs = self._node.services[Jobs]
        job = jobs.report(report)
        return answer(await jobs.show(job.id) if report.closed else job)

    @handles(routes.LIST)
    async def _list(
        self,
        limit: Limit = 100,
        cursor: Before = None,
        state: State | None = None,
        unfetched: Annotated[bool, Query(description="Only jobs with unfetched results.")] = False,
    ) -> Response:
        """List this node's jobs of the last 30 days, the newest first: all, or those in `state`."""
        jobs = self._node.services[Jobs]
        return answer(await jobs.list_jobs(limit, cursor, state, unfetched))

    @handles(routes.SHOW)
    async def _show(self, prefix: Prefix) -> Response:
        """Get the progress and the cost of a job."""
        return answer(await self._node.services[Jobs].show(prefix.lower()))

    @handles(routes.TASKS)
    async def _tasks(
        self,
        prefix: Prefix,
        limit: Limit = 100,
        cursor: Before = None,
        resumable: Annotated[
            bool, Query(description="Only tasks that a later attempt should use, with their marks.")
        ] = False,
    ) -> Response:
        """List the tasks of a job, the oldest first."""
        jobs = self._node.services[Jobs]
        return answer(await jobs.list_tasks(prefix.lower(), limit, cursor, resumable))

    @handles(routes.CANCEL)
    async def _cancel(self, prefix: Prefix) -> Response:
        """Cancel a job: refuse its further tasks, and cancel the open ones where possible."""
        return answer(await self._node.services[Jobs].cancel(prefix.lower()))
