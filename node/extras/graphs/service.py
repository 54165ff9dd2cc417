"""Implements the API for graphs: jobs of several tasks that use one another's results."""

from collections.abc import Callable
from functools import partial

import msgspec
import trio

from econode.errors import MORE_CREDITS
from node.agents.fit import check_fit
from node.agents.supply import gather_supply, quote_task
from node.extras.graphs.opener import compute_cost, make_options, make_wanted
from node.extras.graphs.receipts import make_receipt
from node.extras.graphs.run import GraphRun
from node.extras.graphs.schemas import (
    GraphOrder,
    Graphs,
    GraphShown,
    GraphStep,
    GraphTask,
)
from node.extras.graphs.walker import Walker
from node.grants.makers import check_maker
from node.grants.purse import ASKER
from node.ledger.graph_notes import GraphState, StepCapability, StoredGraphOrder
from node.pbft.driver import read_clock_ms
from node.place import Place
from node.problem import Problem, not_found
from node.schemas.refusals import explain_reason
from node.services import once
from node.services.orders import explained
from node.tasks.capability_names import choose_capability
from node.tasks.specs import make_checked_terms
from protocols.extras.graphs.graph import GraphError, Step, choose_budget, count_most, read_graph
from protocols.extras.graphs.inputs import GraphWithFiles, join, read_piece
from protocols.extras.graphs.receipt import BLOB_BYTES_MAX, GraphReceipt, list_blobs
from protocols.extras.graphs.walk import FEES, GraphWalk
from protocols.ledger.task_terms import check_terms
from protocols.tasks.quotes import TaskQuote
from protocols.tasks.task_plan import make_demand, plan_tasks

LEFT = "the node was restored from a backup: `econode task list` shows what was done since"
"""The reason shown for a graph that was running at a backup, and is not resumed after the restore.
"""
CERTIFIED_LOOKS = 20
CERTIFIED_PAUSE_SECONDS = 0.25
CHECKED_LATER = ("insufficient_credits", "too_many_tasks")
"""Reasons for refusing a task that are ignored when a step is priced, because they are temporary or
are checked later for the whole graph.
"""


class GraphService:
    """Starts, shows and cancels the graphs (jobs of dependent tasks) that this node runs in one
    committee.

    Methods may raise `Problem`, and may be cancelled; the conventions of `NodeService` apply.
    """

    def __init__(self, place: Place, walker: Walker) -> None:
        self._place = place
        self._walker = walker

    async def submit(self, wanted: GraphOrder) -> GraphShown:
        """Check and store a graph; the node then runs it, even after a restart.

        Problems: invalid-graph, not-found (a blob), unknown-capability, those of tasks,
        insufficient-credits, too-many-graphs.
        """
        try:
            graph = read_graph(wanted.graph)
            job = GraphWithFiles(graph, dict(wanted.files))
            id_ = once.name_request(b"econode/graph")
            # Look for a repeated request first. If one of the checks below refused the repetition,
            # the client would wrongly believe that no graph is running and spending its credits.
            for order, state in await self._walker.store.find(id_.hex()):
                if order.job != job:
                    detail = "this Idempotency-Key was used for another graph"
                    raise Problem("key-reused", detail, where="Idempotency-Key", status=422)
                return self._describe(order, state)
            counts = count_most(graph, wanted.files)
            quoted = {name: await self._quote(name, step) for name, step in graph.step.items()}
            works = {name: work for name, (work, _) in quoted.items()}
            fee = self._place.chain.state.parameters.operation_fee
            costs = {
                name: compute_cost(self._place, graph.step[name], work.verification, quote)
                + fee * (FEES + graph.step[name].retries)
                for name, (work, quote) in quoted.items()
            }
            budget = choose_budget(graph, counts, costs)
        except GraphError as error:
            raise Problem(
                "invalid-graph", error.detail, where=error.where, remedy=error.remedy
            ) from None
        self._check_means(max(costs.values()), sum(counts[name] * costs[name] for name in costs))
        for file in (file for found in wanted.files.values() for file in found):
            if not self._place.node.blobs.store.store.has(bytes.fromhex(file.digest)):
                remedy = "upload its content first (PUT /v1/blobs)"
                raise not_found("blob", file.digest, remedy)
        asker = ASKER.get()
        order = StoredGraphOrder(
            id=id_,
            committee=self._place.id,
            job=job,
            works=works,
            created_ms=read_clock_ms(),
            grant=None if asker is None else asker.grant.id,
        )
        run = await self._walker.begin(order, budget)
        return self._describe(run.order, run.state)

    async def _quote(self, name: str, step: Step) -> tuple[StepCapability, TaskQuote]:
        """Resolve a step's capability, and quote its price for a small input.

        Raises Problem if its tasks would be refused.
        """
        place = self._place
        where = f"step.{name}"
        state = place.chain.state
        me = place.node.key.public
        try:
            chosen = choose_capability(state, step.name_work(), step.verification, me)
            work = StepCapability(chosen.id, chosen.verification, chosen.tolerance)
            if step.as_files and not chosen.takes_files:
                detail = f"{step.capability} is not a command with files"
                raise Problem("invalid-graph", detail, remedy="leave out `as_files`")
            make_checked_terms(place, chosen, make_options(step, work))
            wanted = make_wanted(step, work, 1)
            supply = await gather_supply(place, chosen.id, chosen.verification, wanted.terms)
            check_fit(place, chosen.id, wanted.terms)
            quote = quote_task(place, supply, wanted)
            with explained():
                check_terms(state.parameters, quote.terms, quote.duration_ms, quote.budget)
            plan = plan_tasks(place.chain.state, me, make_demand(chosen.id, 1, quote))
            obstacles = [each for each in plan.obstacles if each not in CHECKED_LATER]
            if not plan.bidders:
                obstacles.append("not_offered")
            if obstacles:
                raise explain_reason(obstacles[0])
        except Problem as problem:
            if problem.where and problem.where.startswith(("needs", "avoid")):
                problem.where = f"{where}.{problem.where}"
            else:
                problem.where = f"{where}.capability" if step.capability else where
            raise
        return work, quote

    def _check_means(self, dearest: int, needed: int) -> None:
        """Raise Problem if the account or the API token cannot afford the graph.

        The account needs only the escrow of the `dearest` task, since tasks are opened as credits
        become free. The token's limit must cover all `needed` credits.
        """
        place = self._place
        asker = ASKER.get()
        owned = place.chain.state.books.count_task_credits(place.node.key.public)
        if dearest > owned:
            raise Problem(
                "insufficient-credits",
                f"one task of this job can cost {dearest} credits, and the account has {owned} in"
                f" committee {place.name}",
                remedy=MORE_CREDITS,
                status=409,
            )
        if asker is not None:
            asker.book.reserve(asker.grant, needed)
            asker.book.release(asker.grant, needed)  # only a test: operations reserve later

    async def list(self, limit: int, cursor: str | None) -> Graphs:
        """A list of graphs, newest first."""
        before = int(cursor) if cursor else None
        await self._place.node.ledger.flush()
        found, following = await self._walker.store.read_page(limit, before)
        shown = [self._describe(*each) for each in found if each[0].committee == self._place.id]
        return Graphs(graphs=tuple(shown), next=None if following is None else str(following))

    async def show(self, prefix: str) -> GraphShown:
        """Describe the graph whose id begins with `prefix`. Problems: not-found, ambiguous."""
        order, state = await self._find(prefix)
        walk = _open_walk(order, state)
        steps = tuple(
            GraphStep(
                name=name,
                capability=order.job.graph.step[name].name_work(),
                sources=order.job.graph.step[name].list_sources(),
                tasks=_describe_items(walk, name),
                verification=order.works[name].verification,
            )
            for name in order.job.graph.list_order()
        )
        return msgspec.structs.replace(self._describe(order, state), steps=steps)

    async def result(self, prefix: str, step: str | None) -> bytes:
        """Return a step's result as later steps receive it; by default the final step's.

        Problems: not-found, ambiguous, no-result.
        """
        order, state = await self._find(prefix)
        graph = order.job.graph
        walk = _open_walk(order, state)
        final = graph.list_final()
        if step is None and len(final) != 1:
            detail = (
                f"{len(final)} steps give final results in this graph of tasks, so it is unclear"
                " which result to fetch"
            )
            remedy = f"name one of them: {', '.join(final)}"
            raise Problem("ambiguous", detail, where="step", remedy=remedy)
        name = final[0] if step is None else step
        if name not in graph.step:
            raise not_found("step", name, f"the steps are: {', '.join(graph.step)}")
        if not walk.has_ended(name):
            detail = f"step {name} has no result: the graph is {walk.state}"
            remedy = "`econode graph show` shows its progress"
            raise Problem("no-result", detail, remedy=remedy, status=409)
        run = GraphRun(self._place.node, self._walker.store, order, state)
        pieces = run.inputs.list_results(name)
        try:
            contents = await run.read({piece.digest for piece in pieces})
        except GraphError as error:
            raise Problem("result-unavailable", error.detail, status=503) from None
        finally:
            run.unpin_all()
        return join([read_piece(piece, contents) for piece in pieces])

    async def receipt(self, prefix: str) -> bytes:
        """Return a finished graph's receipt, which `econode proof verify` checks offline.

        Problems: not-found, ambiguous, no-result, not-certified, not-held, not-provable, too-large.
        """
        order, state = await self._find(prefix)
        walk = _open_walk(order, state)
        place = self._place
        if walk.state != "done":
            detail = f"the graph of tasks has no results: it is {walk.state}"
            raise Problem("no-result", detail, status=409)
        if place.id != place.node.main_id or any(item.committee for _, item in walk.list_items()):
            detail = (
                "a receipt can be written only for tasks of the founding committee (`main`), whose"
                " members the network's genesis file names"
            )
            raise Problem("not-provable", detail, status=409)
        run = GraphRun(place.node, self._walker.store, order, state)
        items = state.progress.items
        counts = {name: len(found) for name, found in items.items()}
        try:
            contents = await run.read(list_blobs(order.job, run.inputs, counts))
            leaves = await run.list_leaves()
        except GraphError as error:
            raise Problem("result-unavailable", error.detail, status=503) from None
        finally:
            run.unpin_all()
        if sum(map(len, contents.values())) > BLOB_BYTES_MAX:
            detail = (
                f"the receipt would be too large: more than {BLOB_BYTES_MAX} bytes passed between"
                " the steps of the graph"
            )
            remedy = "prove each task: econode proof get result TASK"
            raise Problem("too-large", detail, remedy=remedy, status=409)
        where = (place.node.home.ledger_path, place.node.network, place.id)
        make = partial(make_receipt, *where, order.job, items, contents.values(), leaves)
        return msgspec.json.encode(await self._make_certified(make))

    async def _make_certified(self, make: Callable[[], GraphReceipt]) -> GraphReceipt:
        """Call `make`, retrying briefly until a quorum has certified the tasks that just ended."""
        for _ in range(CERTIFIED_LOOKS):
            try:
                return await trio.to_thread.run_sync(make)
            except Problem as problem:
                if problem.type != "not-certified":
                    raise
            await trio.sleep(CERTIFIED_PAUSE_SECONDS)
        return await trio.to_thread.run_sync(make)

    async def cancel(self, prefix: str) -> GraphShown:
        """Stop opening a graph's tasks, and cancel the open ones where possible.

        Problems: not-found, ambiguous, not-own-work, graph-ended.
        """
        order, state = await self._find(prefix)
        check_maker(order.grant, f"graph {order.id.hex()[:16]}")
        run = self._walker.get(order.id)
        if run is None:
            detail = f"the graph has ended: it is {self._describe(order, state).state}"
            raise Problem("graph-ended", detail, remedy="nothing is left to do", status=409)
        await self._walker.cancel(run)
        return self._describe(run.order, run.state)

    async def _find(self, prefix: str) -> tuple[StoredGraphOrder, GraphState]:
        await self._place.node.ledger.flush()
        found = await self._walker.store.find(prefix)
        if not found or found[0][0].committee != self._place.id:
            raise not_found("graph", prefix, "`econode graph list` shows all graphs")
        if len(found) > 1:
            detail = f"the ids of several graphs of tasks begin with {prefix}"
            raise Problem("ambiguous", detail, remedy="give more digits")
        run = self._walker.get(found[0][0].id)
        return found[0] if run is None else (run.order, run.state)

    def _describe(self, order: StoredGraphOrder, state: GraphState) -> GraphShown:
        run = self._walker.get(order.id)
        walk = _open_walk(order, state)
        items = [item for _, item in walk.list_items()]
        progress = state.progress
        is_left = run is None and state.ended_ms is None
        return GraphShown(
            id=order.id.hex(),
            name=order.job.graph.name,
            state="failed" if is_left else walk.state,
            committee=self._place.name,
            budget=progress.budget,
            paid=progress.spent,
            held=walk.held,
            tasks=len(items),
            done=sum(item.state == "done" for item in items),
            created_ms=order.created_ms,
            ended_ms=state.ended_ms,
            reason=LEFT if is_left else progress.failure,
            waiting="" if run is None else run.waiting,
        )


def _open_walk(order: StoredGraphOrder, state: GraphState) -> GraphWalk:
    return GraphWalk(order.job.graph, {}, state.progress)


def _describe_items(walk: GraphWalk, name: str) -> tuple[GraphTask, ...]:
    return tuple(
        GraphTask(
            state=item.state,
            tries=item.tries,
            paid=item.paid,
            id=item.task.hex() + ("" if item.number is None else f".{item.number}") or None,
            input=item.input.hex() or None,
            output=item.output.hex() or None,
            reason=item.reason,
        )
        for item in walk.progress.items.get(name, ())
    )
