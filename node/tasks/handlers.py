"""Handles the HTTP requests that submit, inspect, accept and cancel tasks."""

from typing import Annotated

import trio
from fastapi import Query, Request, Response
from msgspec.structs import replace

from econode.agents.runs import HIRER_HEADER
from econode.tasks.scheduler import TIMING_SAMPLES_MAX
from identity.schema import U63_MAX
from node.agents.ranking.book import CALL_PREFIX, RatingBook
from node.agents.ranking.words import make_headers
from node.agents.work.hirers import Hirers
from node.api.bodies import answer, give_bytes, parse
from node.api.checks import Amount, CommitteeName, HexCursor, PeerId, Prefix, Proof, TaskName
from node.api.committee_service import CommitteeService
from node.api.handlers.base import Handlers, handles
from node.schemas.task_options import TaskAnswer, TaskState
from node.schemas.tasks import TASKS_PER_PAGE_MAX, TaskBatch, TaskPage
from node.tasks import routes
from node.tasks.hurrier import Hurrier
from node.tasks.items import split_id
from node.tasks.planner import TaskPlanner
from node.tasks.ratings import rate_call
from node.tasks.schemas import HurryOrder, RatingOrder, TaskPlanOrder
from protocols.genesis import MAIN_COMMITTEE

_WAIT_SECONDS_MAX = 30
Anywhere = Annotated[
    bool,
    Query(
        description="For a batch in `main`: let the node use grown committees, too, if `[growth]"
        " buy` allows it."
    ),
]
_Judged = Annotated[
    int,
    Query(
        ge=0,
        description="The number of results that the buyer has judged. With 0, a payment in full"
        " rates nothing, and a smaller one rates all results.",
    ),
]


class TaskHandlers(Handlers):
    """Handles the HTTP requests that submit, inspect, accept and cancel tasks."""

    async def _locate(self, committee: str, name: str) -> CommitteeService:
        return self._node.at(await self._node.spreading.locate(committee, name))

    @handles(routes.SUBMIT)
    async def _submit(
        self,
        request: Request,
        committee: CommitteeName = MAIN_COMMITTEE,
        anywhere: Anywhere = False,
    ) -> Response:
        """Submit tasks whose inputs have already been uploaded. The response comes once the
        committee has recorded the tasks.

        With `anywhere`, the first tasks of a `paced` batch go to the committee with the shortest
        queue; submit the others again.
        """
        batch = parse(await request.body(), TaskBatch)
        with self._node.services[Hirers].ordering(request.headers.get(HIRER_HEADER, "")):
            if anywhere and committee == MAIN_COMMITTEE:
                return answer(await self._node.spreading.submit(batch))
            return answer(await self._node.at(committee).submit_tasks(batch))

    @handles(routes.LIST)
    async def _list(
        self,
        state: TaskState | None = None,
        limit: Annotated[int, Query(ge=1, le=TASKS_PER_PAGE_MAX)] = 100,
        cursor: HexCursor = None,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """List the tasks, sorted by id."""
        return answer(await self._node.at(committee).tasks(state, limit, cursor))

    @handles(routes.SHOW)
    async def _show(
        self,
        prefix: TaskName,
        proof: Proof = False,
        committee: CommitteeName = MAIN_COMMITTEE,
        paid: Annotated[bool, Query(description="Whether to say what an ended task cost.")] = False,
        changed_from: Annotated[
            TaskState | None, Query(description="Wait while the task has this state.")
        ] = None,
        seconds: Annotated[
            float, Query(ge=0, le=_WAIT_SECONDS_MAX, description="The longest such wait.")
        ] = 20,
    ) -> Response:
        """Get the state and details of one task.

        With `proof`, the response proves the latest events recorded about the task in the log.
        """
        actual_committee = await self._node.spreading.locate(committee, prefix)
        task_service = self._node.at(actual_committee)
        if changed_from is not None:
            with trio.move_on_after(seconds):
                await task_service.await_task_change(prefix.lower(), changed_from)
        task = await task_service.task(prefix.lower())
        task = replace(task, hires=await task_service.sum_hires(task.id))
        if paid:
            task = replace(task, paid=await task_service.read_cost(prefix.lower()))
        if proof:
            return answer(
                await self._node.proofs.prove(task_service.get_id(), "task", split_id(task.id)[0])
            )
        return answer(
            task if actual_committee == committee else replace(task, committee=actual_committee)
        )

    @handles(routes.RESULT)
    async def _result(
        self, prefix: TaskName, proof: Proof = False, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """Download the output of a task as raw bytes.

        With `proof`, the response proves the log record that names the output's SHA-256. Without
        it, the percent-encoded header Econode-Why says why this seller has got the task, and
        Econode-Warning is set if the seller is known for wrong answers.
        """
        task_service = await self._locate(committee, prefix)
        if proof:
            task = await task_service.task(prefix.lower())
            item = await task_service.prove_item(task.id)
            return answer(
                await self._node.proofs.prove(task_service.get_id(), "result", task.id, item)
            )
        output, why, warning = await task_service.explain_result(prefix.lower())
        response = give_bytes(output)
        response.headers.update(make_headers(why, warning))
        return response

    @handles(routes.LOGS)
    async def _logs(
        self,
        prefix: TaskName,
        agent: PeerId | None = None,
        offset: Amount = 0,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """Get a task's standard error output and progress from the node that runs it.

        Only the requester's node may read them. To continue, pass `agent` and `offset` from the
        previous response.
        """
        task_service = await self._locate(committee, prefix)
        return answer(await task_service.task_log(prefix.lower(), agent, offset))

    @handles(routes.ANSWER)
    async def _answer(
        self,
        request: Request,
        prefix: TaskName,
        judged: _Judged = 0,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """Accept a task's delivered result and pay all or part of its price. The response comes
        once the payment is settled."""
        body = parse(await request.body(), TaskAnswer)
        task_service = await self._locate(committee, prefix)
        return answer(await task_service.answer_task(prefix.lower(), body.paid_ppm, judged))

    @handles(routes.RATE)
    async def _rate(self, request: Request, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Rate the result of a call or a task as right or wrong. That changes no payment, and
        replaces an earlier rating of it.

        Ratings decide which sellers get this node's next orders. Other buyers hear only of those
        by the owner, and by tokens that may `operate`.
        """
        body = parse(await request.body(), RatingOrder)
        result = body.result.lower()
        if result.startswith(CALL_PREFIX):
            book = self._node.services[RatingBook]
            return answer(await rate_call(book, result, is_right=body.right))
        task_service = await self._locate(committee, result)
        return answer(await task_service.rate_task(result, body.right))

    @handles(routes.CANCEL)
    async def _cancel(
        self, prefix: TaskName, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """Cancel a task. This is free until a node has won the task's auction, and costs a share of
        the price afterwards."""
        task_service = await self._locate(committee, prefix)
        return answer(await task_service.cancel_task(prefix.lower()))

    @handles(routes.HURRY)
    async def _hurry(self, request: Request, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Give slow runs of these tasks a second copy at another agent, until the node restarts.

        If a copy wins, its task is cancelled, and that task's id then names the copy.
        """
        body = parse(await request.body(), HurryOrder)
        hurrier = self._node.at(committee).services[Hurrier]
        ids = [bytes.fromhex(task) for task in body.tasks]
        await hurrier.check_asker(ids)
        return answer(hurrier.watch(ids))

    @handles(routes.REJECTIONS)
    async def _rejections(
        self, prefix: Prefix, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """List the inputs of a finished pack (a task with many inputs) that were rejected."""
        task_service = await self._locate(committee, prefix)
        return answer(await task_service.list_rejections(prefix.lower()))

    @handles(routes.DISPUTE)
    async def _dispute(self, prefix: Prefix, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Show which results of a task that failed as not reproducible have no majority."""
        task_service = await self._locate(committee, prefix)
        return answer(await task_service.show_dispute(prefix.lower()))

    @handles(routes.DISPUTED_RESULT)
    async def _disputed_result(
        self, prefix: TaskName, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """Download the executor's output of a task that failed as not reproducible. It may be
        wrong."""
        task_service = await self._locate(committee, prefix)
        return give_bytes(await task_service.fetch_disputed(prefix.lower()))

    @handles(routes.ITEMS)
    async def _items(self, prefix: Prefix, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Show every input of a pack (a task with many inputs) as a task of its own, in order."""
        actual_committee = await self._node.spreading.locate(committee, prefix)
        items = await self._node.at(actual_committee).list_items(prefix.lower())
        if actual_committee != committee:
            items = [replace(item, committee=actual_committee) for item in items]
        return answer(TaskPage(tasks=tuple(items), next=None))

    @handles(routes.PACK_SIZE)
    async def _pack_size(
        self,
        like: Annotated[
            str,
            Query(
                pattern=f"^[0-9a-f]{{64}}(,[0-9a-f]{{64}}){{0,{TIMING_SAMPLES_MAX - 1}}}$",
                description="The ids of the job's latest tasks, separated by commas.",
            ),
        ],
        left: Annotated[
            int | None,
            Query(ge=0, le=U63_MAX, description="How many inputs the job has left, if known."),
        ] = None,
        committee: CommitteeName = MAIN_COMMITTEE,
        anywhere: Anywhere = False,
    ) -> Response:
        """Get the number of inputs to put into a job's next task, from the run times of its
        earlier tasks, the sellers' capacity and the account's credits."""
        tasks = [bytes.fromhex(task) for task in like.split(",")]
        if anywhere and committee == MAIN_COMMITTEE:
            return answer(self._node.spreading.choose_pack_size(tasks, left))
        return answer(self._node.at(committee).choose_pack_size(tasks, left))

    @handles(routes.PLAN_TASKS)
    async def _plan_tasks(
        self,
        request: Request,
        committee: CommitteeName = MAIN_COMMITTEE,
        presence: Annotated[bool, Query(description="Whether to name absent bidders.")] = False,
    ) -> Response:
        """Estimate what tasks would cost and how they would be auctioned (body: TaskPlanOrder).
        Nothing is submitted."""
        body = parse(await request.body(), TaskPlanOrder)
        planner = self._node.at(committee).services[TaskPlanner]
        plan = await planner.plan_tasks(body)
        return answer(await planner.add_absent(plan) if presence else plan)
