"""Runs graphs (jobs of dependent tasks): submits each task once its inputs are ready, collects the
results, and resumes after a restart.

Each signed operation is stored before it is sent. After a restart the log shows its outcome, so no
task is opened twice. protocols/extras/graphs/walk.py decides which tasks may be opened, and what
follows when one fails.
"""

import logging
from collections import Counter
from contextlib import suppress
from functools import partial
from secrets import token_hex

import trio

from crdt.facts import OutputHeld, TaskEnded
from econode.schemas.jobs import NAME_CHARS_MAX, JobOrder, JobReport
from identity.errors import InvalidBytes
from node.extras.graphs.opener import TaskOpener
from node.extras.graphs.results import ResultTaker
from node.extras.graphs.run import GraphRun
from node.grants.book import GrantBook
from node.ledger.graph_notes import GraphState, GraphStore, StoredGraphOrder
from node.logger.lines import about
from node.pbft.driver import read_clock_ms
from node.place import NodeContext, Place
from node.problem import Problem
from node.services.once import Begun
from node.tasks.jobs.service import Jobs
from node.text.causes import name_cause
from protocols.extras.graphs.graph import GraphError
from protocols.extras.graphs.walk import WalkProgress
from protocols.ledger.requests import parse_request
from protocols.step import BatchToStore, Certified, Transferred

logger = logging.getLogger("econode.graphs")

OPEN_MAX = 64
"""The most graphs that one node runs at once."""
LOOK_SECONDS = 1.0
"""The longest time between two polls of a graph."""
PATIENCE_SECONDS = 600.0
"""A graph is stopped if its next tasks cannot be opened for this long."""


class Walker:
    """A background service that runs this node's graphs (jobs of dependent tasks) to their end, in
    every committee."""

    def __init__(self, node: NodeContext, grants: GrantBook) -> None:
        self._node = node
        self.store = GraphStore(node.ledger)
        self._runs: dict[bytes, GraphRun] = {}
        self._started: set[bytes] = set()
        self._news = trio.Event()
        self._opener = TaskOpener(node, grants, self._wake)
        self._results = ResultTaker(node, self._wake, grants)

    # --- events from the consensus driver -----------------------------------------------------

    def on_executed(self, executed: BatchToStore) -> None:
        if self._runs and any(isinstance(f, TaskEnded | OutputHeld) for f in executed.facts):
            self._wake()

    def on_transferred(self, transferred: Transferred) -> None:
        self._wake()

    def on_certified(self, certified: Certified) -> None:
        """Nothing to do: only executed batches advance a graph."""

    def _wake(self) -> None:
        self._news.set()
        self._news = trio.Event()

    # --- calls from other services ------------------------------------------------------------

    def get(self, id_: bytes) -> GraphRun | None:
        """The current state of a running graph; None if it is not running."""
        return self._runs.get(id_)

    async def begin(self, order: StoredGraphOrder, budget: int) -> GraphRun:
        """Start a graph, and return once it is stored. Raises Problem."""
        if len(self._runs) >= OPEN_MAX:
            raise Problem(
                "too-many-graphs",
                f"{OPEN_MAX} graphs (jobs of dependent tasks) of this node are running, which is"
                " the limit",
                remedy="wait until one has ended, or cancel one: econode graph list",
                status=409,
            )
        run = GraphRun(self._node, self.store, order, GraphState(WalkProgress(budget)))
        run.pin_all()
        self.store.begin(order, run.state)
        self._add(run)
        await self._node.ledger.flush()
        self._wake()
        return run

    def _add(self, run: GraphRun) -> None:
        """Track a running graph, and register it as a job with the same id.

        The graph runs even if the record of jobs is damaged.
        """
        order = run.order
        jobs = self._node.services[Jobs]
        self._runs[order.id], graph = run, order.job.graph
        name = graph.name or ", ".join(graph.step)[:NAME_CHARS_MAX]
        with suppress(Problem):
            wanted = JobOrder(token_hex(16), name, "graph", budget=graph.budget)
            run.job = jobs.begin(order.id, order.grant, wanted)
        jobs.cancellers[order.id] = partial(self.cancel, run)

    def _report(self, run: GraphRun) -> None:
        if run.job is not None:
            record = run.job.record
            progress = run.state.progress
            record.is_cancelled = progress.is_cancelled
            record.reason = progress.failure or record.reason
            states = Counter(item.state for _, item in run.walk.list_items())
            counts = (
                states.total(),
                states["done"],
                max(states["failed"], int(bool(progress.failure))),
            )
            self._node.services[Jobs].report(JobReport(record.order.run, *counts, run.has_ended))

    async def cancel(self, run: GraphRun) -> None:
        """Mark a graph as cancelled: it opens no more tasks, and cancels open ones if it can."""
        run.walk.cancel()
        run.keep()
        await self._node.ledger.flush()
        self._wake()

    # --- running ------------------------------------------------------------------------------

    async def load(self) -> None:
        """Resume unfinished graphs, before any other operation is signed. Raises LedgerError."""
        pending = []
        for found in await self.store.read_open():
            if found is None:
                logger.error(
                    "a stored record of a graph (a job of dependent tasks) is damaged",
                    extra=about("graph_note_damaged"),
                )
                continue
            run = GraphRun(self._node, self.store, *found)
            run.walk.resume()
            self._add(run)
            run.pin_all()
            for each in run.state.progress.openings:
                if place := self._node.places.get(each.committee or run.order.committee):
                    pending.append((place, each.statement))
        for place, statement in sorted(pending, key=lambda each: _get_nonce(*each)):
            place.account.resume(statement)

    async def run(self) -> None:
        """Run all graphs until cancelled. Raises LedgerError.

        A graph that raises an error sets an alarm and is restarted, while the others go on.
        """
        self._started.clear()
        contain = self._node.ledger.troubles.supervise
        async with trio.open_nursery() as nursery:
            while True:
                news = self._news
                for id_ in self._runs.keys() - self._started:
                    self._started.add(id_)
                    nursery.start_soon(contain, self._take_up, self._runs[id_])
                await news.wait()

    async def _take_up(self, run: GraphRun) -> None:
        """Run one graph. If an earlier attempt ended with an error, first reset the work that it
        left half done.
        """
        run.walk.resume()
        run.ending.clear()
        run.waiting = ""
        try:
            await self._walk(run)
        except Exception as error:  # the graph stays open, and shows why it waits
            run.wait(f"a fault of this node: {name_cause(error)}")
            logger.error("%s", run.waiting, extra=about("graph_fault", graph=run.order.id))
            raise

    async def _walk(self, run: GraphRun) -> None:
        used = {item.committee for _, item in run.walk.list_items() if item.state == "open"}
        used |= {run.order.committee, *(each.committee for each in run.state.progress.openings)}
        while used - {b"", *self._node.places}:
            await trio.sleep(LOOK_SECONDS)
        place = self._node.places[run.order.committee]
        async with trio.open_nursery() as nursery:
            for opening in run.state.progress.openings:
                there = run.locate(opening.committee)
                begun = Begun(there.id, opening.position, opening.statement)
                nursery.start_soon(self._opener.recall, run, there, opening, begun)
            while not run.has_ended:
                news = self._news
                await self._look(run, place, nursery)
                self._report(run)
                with trio.move_on_after(LOOK_SECONDS):
                    await news.wait()
        await self._finish(run)

    async def _look(self, run: GraphRun, place: Place, nursery: trio.Nursery) -> None:
        """Poll a graph once: collect ended tasks, accept or cancel open ones, and open new ones."""
        try:
            await place.refresh_market(LOOK_SECONDS)
        except Problem as problem:
            run.wait(problem.detail)
            return
        for at, item in list(run.walk.list_items()):
            if item.state == "open" and item.speaks_for_task and at not in run.ending:
                if self._results.has_ended(there := run.locate(item.committee), item):
                    run.ending.add(at)
                    nursery.start_soon(self._results.take, run, there, at)
                elif word := self._results.choose_word(run, there, item):
                    run.walk.ask(at, there.chain.state.parameters.operation_fee)
                    nursery.start_soon(self._results.say, run, there, at, word)
        try:
            await self._count(run)
        except GraphError as error:
            run.walk.stop(f"{error.where}: {error.detail}".removeprefix(": "))
        for taken, room in self._opener.take_operations(run, place):
            nursery.start_soon(self._opener.open, run, place, taken, room)
        is_held = run.walk.lacking and any(
            task.requester == self._node.key.public
            for task in place.chain.state.books.tasks.values()
        )
        if run.walk.is_working() or is_held:  # running tasks will free credits
            run.waiting_since = trio.current_time()
        elif run.waiting and trio.current_time() - run.waiting_since > PATIENCE_SECONDS:
            run.walk.stop(run.waiting)

    async def _count(self, run: GraphRun) -> None:
        """Count the inputs of each step whose input list has become available.

        Raises GraphError.
        """
        while lists := run.walk.grow():
            for name in lists:
                contents = await run.read(run.inputs.list_blobs((name, 0)))
                run.walk.set_count(name, len(run.inputs.take_apart(name, contents)))

    async def _finish(self, run: GraphRun) -> None:
        self._report(run)
        run.state.ended_ms = read_clock_ms()
        run.waiting = ""
        run.keep()
        await self._node.ledger.flush()
        run.unpin_all()
        del self._runs[run.order.id], self._node.services[Jobs].cancellers[run.order.id]
        self._started.discard(run.order.id)
        logger.info(
            "graph %s: %s %s",
            run.order.id.hex()[:8],
            run.walk.state,
            run.state.progress.failure,
            extra=about("graph_ended", graph=run.order.id, state=run.walk.state),
        )


def _get_nonce(place: Place, statement: bytes) -> int:
    try:
        return parse_request(statement, place.committee)[0].operation.nonce
    except InvalidBytes:
        return 0
