"""Passes the steps of a caller of the API to a running command's seller. It stores nothing."""

import hashlib
import secrets
from contextlib import ExitStack

import trio

from econode.exec import transfer
from econode.exec.formats.messages import OFFSET_PAST_LOG_END, Done
from econode.exec.formats.steps import FeedStep, PollStep, Signal, StartStep, StepProgress
from econode.exec.place.vetting import vet_release
from node.calls.market import replace_unprintable
from node.exec.buyer.asked_seller import AskedSeller
from node.exec.http.archives import read_path
from node.exec.http.outputs import CommandResults, decode_log, poll_paid
from node.exec.http.uploaded_commands import UPLOADS_FOLDER, CommandOrders
from node.exec.schemas import StepOrder, StepOutput
from node.machine.clock import read_clock_ms
from node.place import NodeContext
from node.problem import Problem
from node.services.once import ASKED
from node.tasks.jobs.service import Jobs

_STEP_BYTES = 7


class CommandSteps:
    """Methods raise Problem."""

    def __init__(self, node: NodeContext) -> None:
        self._orders = node.services[CommandOrders]
        self._results = node.services[CommandResults]
        self._jobs = node.services[Jobs]
        self._threads = trio.CapacityLimiter(4)

    async def _find(self, prefix: str) -> tuple[AskedSeller, bytes]:
        seller, command = self._results.find(prefix)
        progress = await poll_paid(seller, command, OFFSET_PAST_LOG_END)
        if objection := vet_release(progress.revision):
            raise seller.make_problem(*objection)
        if progress.outcome is not None:
            reason = self._jobs.get_own(prefix).describe(read_clock_ms()).reason
            reason = replace_unprintable(reason or progress.outcome.failure)
            detail = f"this job has ended: {reason}".removesuffix(": ")
            remedy = "GET /v1/jobs/ID/output has its log, and /files its files"
            raise Problem("not-running", detail, remedy=remedy, status=409)
        return seller, bytes.fromhex(command.run)

    async def start(self, prefix: str, order: StepOrder) -> StepOutput:
        """Return once the step has started. Under one idempotency key, it starts only once."""
        seller, run = await self._find(prefix)
        key = asked.key if (asked := ASKED.get()) else secrets.token_hex()
        digest = hashlib.sha256(ascii((run, key, order)).encode()).digest()
        request = StartStep(
            run,
            int.from_bytes(digest[:_STEP_BYTES]),
            tuple(map(str.encode, order.argv)),
            {name.encode(): value.encode() for name, value in order.env.items()},
            has_input=bool(order.input),
            is_text=True,
            edits=await self._upload_edits(prefix, seller, order),
            is_whole_folder=order.archive is not None,
            overwrites=order.overwrite,
            named=tuple(map(read_path, order.files)) if order.archive else (),
        )
        while not (progress := await seller.request(request, StepProgress)).has_started:
            _refuse_if_hopeless(progress, seller)
        if order.input:
            feed = FeedStep(run, request.step, 0, order.input.encode(), is_last=True)
            while not (await seller.request(feed, Done)).is_taken:
                await trio.lowlevel.checkpoint()
        return _describe(request.step, 0, progress)

    async def _upload_edits(self, prefix: str, seller: AskedSeller, order: StepOrder) -> bytes:
        if order.archive is None and not order.files and not order.deleted:
            return b""
        if not self._results.find(prefix)[1].folder.startswith(UPLOADS_FOLDER):
            detail = "this job takes its edits from the project in which it began"
            raise Problem("invalid-request", detail, remedy="leave out archive, files and deleted")
        with ExitStack() as opened:
            folder = await self._orders.read_folder(order, opened, order.deleted)
            return await trio.to_thread.run_sync(
                transfer.upload,
                seller,
                folder.entries,
                lambda _: folder,
                None,
                limiter=self._threads,
            )

    async def read(self, prefix: str, step: str, offset: int) -> StepOutput:
        seller, command = self._results.find(prefix)
        poll = PollStep(bytes.fromhex(command.run), int(step, 16), offset)
        return _describe(poll.step, offset, await seller.request(poll, StepProgress))

    async def kill(self, prefix: str, step: str) -> None:
        seller, run = await self._find(prefix)
        request = Signal(run, int(step, 16), secrets.randbits(60), "SIGKILL")
        if not (await seller.request(request, Done)).is_taken:
            raise Problem("not-running", "this step is unknown, or its job is frozen", status=409)


def _refuse_if_hopeless(progress: StepProgress, seller: AskedSeller) -> None:
    if not progress.is_known:
        raise seller.make_problem("it no longer has this command")
    if progress.conflicts:
        names = ", ".join(path[:200].decode(errors="replace") for path in progress.conflicts[:10])
        detail = f"the workspace has changed these, too: {replace_unprintable(names)}"
        remedy = (
            'nothing was done. GET /v1/jobs/ID/files has its versions; then add "overwrite": true'
        )
        raise Problem("conflict", detail, remedy=remedy, status=409)


def _describe(step: int, offset: int, progress: StepProgress) -> StepOutput:
    pieces, _ = decode_log(progress.log, {}, is_last=True)
    return StepOutput(
        step.to_bytes(_STEP_BYTES).hex(),
        pieces,
        offset + len(progress.log),
        replace_unprintable(progress.phase),
        ended=progress.exit_code is not None,
        exit_code=progress.exit_code,
        note=replace_unprintable(progress.failure or progress.remark),
    )
