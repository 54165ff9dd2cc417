"""Collects the results of the tasks of a graph (a job of dependent tasks).

It also accepts results that need the buyer's approval, and withdraws the tasks of a cancelled
graph. A pack is one task with many inputs, its items.
"""

from collections.abc import Callable

import trio

from crdt.tasks import ENDED_STATES, TaskRow, find_failure_code
from econode.formats import failure_codes
from econode.formats.file_calls import find_files
from econode.formats.pack_format import (
    LEFT_OUT,
    OUTPUT,
    InvalidPack,
    compute_price_share,
    decode_results,
)
from identity.errors import EconodeError
from node.extras.graphs.run import GraphRun
from node.grants import purse
from node.grants.book import GrantBook
from node.ledger.history import read_cost
from node.pbft.account import SubmittedOperation
from node.place import NodeContext, Place
from node.problem import Problem
from node.tasks.files.schemas import FetchRequest
from node.tasks.files.service import FileService
from node.tasks.items import Items
from node.tasks.jobs.service import CANCELLABLE_STAGES, Jobs
from protocols.extras.graphs.graph import GraphError
from protocols.extras.graphs.inputs import Place as At
from protocols.extras.graphs.inputs import read_printed
from protocols.extras.graphs.receipt import share_cost
from protocols.extras.graphs.walk import StepItem
from protocols.genesis import PPM
from protocols.ledger.operations.tasks import AcceptWork, CancelTask

ATTEMPTS = 10
"""How often a result is requested from its holders; each attempt takes at most a minute."""
PAUSE_SECONDS = 2.0


class ResultTaker:
    """Collects the results of the tasks of a graph (a job of dependent tasks).

    `wake` is called after each change.
    """

    def __init__(
        self, node: NodeContext, wake: Callable[[], None], grants: GrantBook | None = None
    ) -> None:
        self._node = node
        self._wake = wake
        self._grants = grants

    def has_ended(self, place: Place, item: StepItem) -> bool:
        chain = place.chain
        return chain.get_position() >= item.opened and chain.state.get_task(item.task) is None

    def choose_word(
        self, run: GraphRun, place: Place, item: StepItem
    ) -> AcceptWork | CancelTask | None:
        """The operation that an open task needs from its buyer now: accept, cancel, or None."""
        task = place.chain.state.get_task(item.task)
        if task is None or item.is_asked:
            return None
        # If the task's terms ask for checks, another service of this node (its agent) accepts or
        # rejects the result, so this method does not.
        is_compared = place.chain.state.books.tasks[task.task].terms.checks
        if task.stage == "acceptance" and not is_compared:
            return AcceptWork(task.task, task.round, PPM)
        if run.state.progress.is_cancelled and task.stage in CANCELLABLE_STAGES:
            return CancelTask(task.task)
        return None

    async def say(self, run: GraphRun, place: Place, at: At, word: AcceptWork | CancelTask) -> None:
        """Submit an acceptance or a cancellation at most once, even across a restart.

        If the operation is lost, the task ends without it.
        """
        fee = place.chain.state.parameters.operation_fee
        run.keep()
        await self._node.ledger.flush()
        try:
            ordered = await self._submit(run, place, word)
            await ordered.wait()
        except EconodeError:
            return  # it came too late
        if isinstance(word, AcceptWork) and place.committee.rules.free_answers:
            run.walk.refund(at, fee)

    async def _submit(
        self, run: GraphRun, place: Place, word: AcceptWork | CancelTask
    ) -> SubmittedOperation:
        if isinstance(word, CancelTask) and self._grants:
            place.services[Jobs].note_fee(place, word.task)
            return await purse.cancel(place, word, self._grants, run.order.grant)
        return await purse.submit(place, word)

    async def take(self, run: GraphRun, place: Place, at: At) -> None:
        """Record the result or failure of a task that has ended, and its cost."""
        item = run.walk.get(at)
        await place.flush()
        row = await self._node.ledger.get_task(place.id, item.task)
        if row is None or row.state not in ENDED_STATES:
            reason = (
                "this node skipped the task's end by fetching a state: see the log of another node"
            )
            for each in run.walk.list_fellows(at):
                run.walk.fail(each, max(run.walk.get(each).held, 0), reason, is_final=True)
        else:
            paid = await trio.to_thread.run_sync(
                read_cost, self._node.home.ledger_path, place.id, row
            )
            data = await self._fetch(run, row)
            fault = _find_fault(run, at, row, data)
            if data is not None and run.order.job.graph.step[at[0]].as_files:
                data = None if (fault := await self._fetch_files(row, data)) else data
            if item.number is not None:
                await _take_pack(run, place, row, paid, data, fault)
            elif fault is None and row.output is not None:
                run.walk.end(at, paid, row.output)
            else:
                # No retry: a script's failure or a rejected input would repeat at any seller, and a
                # cancelled task is not wanted.
                is_rejected = find_failure_code(row) == failure_codes.INPUT_REJECTED
                is_final = row.state in ("settled", "cancelled") or is_rejected
                run.walk.fail(at, paid, fault or "it has no result", is_final=is_final)
        run.ending.discard(at)
        run.keep()
        self._wake()

    async def _fetch_files(self, row: TaskRow, data: bytes) -> str | None:
        """Download the files that a task returned, which the next step needs. Returns the reason if
        that failed, and None on success.
        """
        try:
            results = decode_results(data, row.items) if row.items > 1 else [(OUTPUT, data)]
            for files in (find_files(payload) for status, payload in results if status == OUTPUT):
                if len(files) != 1:
                    return f"expected one file as its result, got {len(files)}"
                wanted = FetchRequest(files[0].root.hex(), files[0].size, row.task.hex())
                while not (await FileService(self._node).fetch(wanted)).whole:
                    await trio.lowlevel.checkpoint()
        except (InvalidPack, Problem) as error:
            return str(error)
        return None

    async def _fetch(self, run: GraphRun, row: TaskRow) -> bytes | None:
        if row.state != "settled":
            return None
        for _ in range(ATTEMPTS):
            data = await run.fetch(row)
            if data is not None:
                return data
            await trio.sleep(PAUSE_SECONDS)
        return None


async def _take_pack(
    run: GraphRun, place: Place, row: TaskRow, paid: int, data: bytes | None, fault: str | None
) -> None:
    """Give each item of a pack that has ended its own result or error, and its part of the cost."""
    walk = run.walk
    pack = run.state.progress.packs[row.task]
    count = len(pack.places)
    try:
        results = [] if data is None else decode_results(data, count)
    except InvalidPack as error:
        results = []
        fault = f"the result of its pack is invalid: {error}"
    if not results:
        for number, at in enumerate(pack.places):
            part = compute_price_share(paid, count, number)
            if row.state == "failed":
                walk.leave_out(at, part)
            else:
                walk.fail(at, part, fault or "it has no result", is_final=True)
        return

    async def get_output(_: TaskRow) -> bytes:
        return data or b""

    reasons = await Items(place, get_output).list_rejections(row)
    pack.output = row.output or b""
    parts = share_cost(paid, [status for status, _ in results])
    for number, (at, (status, payload)) in enumerate(zip(pack.places, results, strict=True)):
        if status == OUTPUT:
            walk.end(at, parts[number], run.note_packed(row.task, number, payload))
        elif status == LEFT_OUT:
            walk.leave_out(at, parts[number])
        else:
            walk.fail(at, parts[number], reasons[number], is_final=True)


def _find_fault(run: GraphRun, at: At, row: TaskRow, data: bytes | None) -> str | None:
    """Say why a task has no usable result; None if it has one."""
    if row.state != "settled":
        return row.reason or f"it was {row.state}"
    if data is None:
        return "no node that has its result provides it"
    if run.order.job.graph.step[at[0]].script:
        try:
            _, code, errors = read_printed(data)
        except GraphError as error:
            return error.detail
        return f"the script exited with {code}: {errors}" if code else None
    return None
