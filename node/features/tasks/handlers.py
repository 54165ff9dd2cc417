"""Handles the HTTP requests that submit, inspect, accept and cancel tasks."""

from typing import Annotated

from fastapi import Query, Request, Response

from node.api.bodies import answer, give_bytes, parse
from node.api.checks import Amount, CommitteeName, HexCursor, PeerId, Prefix, Proof
from node.api.handlers.base import Handlers, handles
from node.features.tasks import routes
from node.schemas import service
from node.schemas.task_options import TaskState
from protocols.genesis import MAIN_COMMITTEE


class TaskHandlers(Handlers):
    """Handles the HTTP requests that submit, inspect, accept and cancel tasks."""

    @handles(routes.SUBMIT)
    async def _submit(
        self, request: Request, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """Submit tasks whose inputs have already been uploaded. The response comes once the
        committee has recorded the tasks."""
        batch = parse(await request.body(), service.TaskBatch)
        return answer(await self._node.at(committee).submit_tasks(batch))

    @handles(routes.LIST)
    async def _list(
        self,
        state: TaskState | None = None,
        limit: Annotated[int, Query(ge=1, le=service.TASKS_PER_PAGE_MAX)] = 100,
        cursor: HexCursor = None,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """List the tasks, sorted by id."""
        return answer(await self._node.at(committee).tasks(state, limit, cursor))

    @handles(routes.SHOW)
    async def _show(
        self, prefix: Prefix, proof: Proof = False, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """Get the state and details of one task.

        With `proof`, the response proves the latest events recorded about the task in the log.
        """
        node = self._node.at(committee)
        task = await node.task(prefix.lower())
        if proof:
            return answer(await self._node.proofs.prove(node.get_id(), "task", task.id))
        return answer(task)

    @handles(routes.RESULT)
    async def _result(
        self, prefix: Prefix, proof: Proof = False, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """Download the output of a task as raw bytes.

        With `proof`, the response proves the log record that names the output's SHA-256.
        """
        if proof:
            node = self._node.at(committee)
            task = await node.task(prefix.lower())
            return answer(await self._node.proofs.prove(node.get_id(), "result", task.id))
        return give_bytes(await self._node.at(committee).result(prefix.lower()))

    @handles(routes.LOGS)
    async def _logs(
        self,
        prefix: Prefix,
        agent: PeerId | None = None,
        offset: Amount = 0,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """Get a task's standard error output and progress from the node that runs it.

        Only the requester's node may read them. To continue, pass `agent` and `offset` from the
        previous response.
        """
        return answer(await self._node.at(committee).task_log(prefix.lower(), agent, offset))

    @handles(routes.ANSWER)
    async def _answer(
        self, request: Request, prefix: Prefix, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """Accept a task's delivered result and pay all or part of its price. The response comes
        once the payment is settled."""
        wanted = parse(await request.body(), service.TaskAnswer)
        node = self._node.at(committee)
        return answer(await node.answer_task(prefix.lower(), wanted.paid_ppm))

    @handles(routes.CANCEL)
    async def _cancel(self, prefix: Prefix, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Cancel a task. This is free until a node has won the task's auction, and costs a share of
        the price afterwards."""
        return answer(await self._node.at(committee).cancel_task(prefix.lower()))
