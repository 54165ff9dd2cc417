"""Starts a detached command for a caller of the API, with that caller's uploaded files."""

import hashlib
import secrets
import shlex
from collections.abc import Sequence
from contextlib import ExitStack, suppress

import trio

from crdt.facts.tasks import FileRef
from econode.environments.conda_solving import describe_tools
from econode.environments.program_packages import add_linker
from econode.errors import Error
from econode.exec import transfer
from econode.exec.describe.interfaces import Door, rename_options
from econode.exec.pack.environment import read_target
from econode.exec.place import award
from econode.exec.place.auction import find_obstacle, make_offer
from econode.exec.place.candidates import explain_no_seller
from econode.exec.run.remote_command import encode_purchase
from econode.formats.commands.messages import (
    OFFSET_PAST_LOG_END,
    WARE,
    Done,
    Order,
    Poll,
    Probe,
    Progress,
)
from econode.formats.commands.revisions import REVISION, SellerAbilities
from econode.formats.commands.steps import WORKSPACE_ARGV
from econode.schemas.commands import CommandBid
from econode.schemas.jobs import NAME_CHARS_MAX, REASON_CHARS_MAX, JobOrder, JobReport, JobShown
from econode.text.json_text import make_printable
from node.features.calls.calls.buyer import Buyer
from node.features.pooling.exec.buyer.asked_seller import AskedSeller
from node.features.pooling.exec.buyer.bids import Bids, Wish
from node.features.pooling.exec.buyer.purchases import CommandPurchases
from node.features.pooling.exec.http.archives import UploadedFolder
from node.features.pooling.exec.schemas import CommandOrder, StepOrder
from node.features.pooling.functions.purchases import Purchase
from node.features.tasks.jobs.service import Jobs
from node.features.tasks.jobs.store import Job
from node.grants.purse import ASKER
from node.place import NodeContext
from node.problem import Problem, not_found
from node.services.files import Files
from node.services.once import ASKED

UPLOADS_FOLDER = "/econode-uploads/"
"""Where uploaded projects lie in their containers."""
_POLL_SECONDS = 0.05


class CommandOrders:
    """Methods raise Problem."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._jobs = node.services[Jobs]
        self._purchases = node.services[CommandPurchases]
        # Uploads may last for hours, and must not use up the node's other threads.
        self._threads = trio.CapacityLimiter(4)

    async def start(self, order: CommandOrder) -> JobShown:
        """Return once a seller has the command."""
        with ExitStack() as opened:
            folder = await self.read_folder(order, opened)
            job = await self._open_job(order)
            if not self._has_begun(job):
                self._jobs.report(JobReport(job.record.order.run))
                try:
                    await self._place(order, job, folder)
                except (Problem, trio.Cancelled) as error:
                    if not self._has_begun(job):  # else its outcome is recorded
                        self._note_failure(job, error)
                    raise
        await self._jobs.flush()
        return await self._jobs.show(job.record.id.hex())

    def _note_failure(self, job: Job, error: BaseException) -> None:
        detail = error.detail if isinstance(error, Problem) else "its request was interrupted"
        job.record.command = None
        job.record.is_detached = False
        reason = detail[:REASON_CHARS_MAX]
        self._jobs.report(JobReport(job.record.order.run, failed=1, closed=True, reason=reason))

    async def read_folder(
        self, order: CommandOrder | StepOrder, opened: ExitStack, deleted: Sequence[str] = ()
    ) -> UploadedFolder:
        archive = None
        if order.archive is not None:
            file = FileRef(bytes.fromhex(order.archive.root), order.archive.size_bytes)
            if (path := self._node.services[Files].store.find(file)) is None:
                raise not_found("archive", order.archive.root, "upload it: PUT /v1/files/content")
            archive = opened.enter_context(path.open("rb"))
        return await trio.to_thread.run_sync(
            UploadedFolder, archive, order.files, deleted, limiter=self._threads
        )

    async def _open_job(self, order: CommandOrder) -> Job:
        """A request that is repeated under its idempotency key gets its first job."""
        key = asked.key if (asked := ASKED.get()) else secrets.token_hex()
        attempt = hashlib.sha256(ascii((_locate(order), key, order)).encode()).hexdigest()[:32]
        name = make_printable(shlex.join(order.argv or WORKSPACE_ARGV)[:NAME_CHARS_MAX])
        await self._jobs.open(JobOrder(attempt, name, "exec", total=1, budget=order.budget))
        return self._jobs.get_run(attempt)

    def _has_begun(self, job: Job) -> bool:
        runs = self._node.services[Buyer].deals.runs.records.values()
        return bool(job.record.machines) or any(run.job == job.record.id for run in runs)

    async def _place(self, order: CommandOrder, job: Job, folder: UploadedFolder) -> None:
        seller, bid, tools = await self._choose_seller(order, job)
        recipe = await trio.to_thread.run_sync(
            transfer.upload, seller, folder.entries, lambda _: folder, None, limiter=self._threads
        )
        variables = {"PYTHONUNBUFFERED": "1"} | order.env
        message = Order(
            job=job.record.id,
            argv=tuple(map(str.encode, order.argv or WORKSPACE_ARGV)),
            idle_s=order.workspace_idle_s or 0,
            path=_locate(order),
            manifests=(recipe,),
            environment=b"",
            variables={name.encode(): value.encode() for name, value in variables.items()},
            revision=REVISION,
            tools=tools,
            borrows=order.cores is None,
            gpus=order.gpus,
            time_limit_s=order.time_limit_s or 0,
            rate=round(1_000 * bid.rate),
        )
        cores = order.cores or bid.cores
        data, limit_ms = encode_purchase(message, cores, order.memory_bytes or 0, order.budget)
        run = secrets.token_bytes(16)
        attempt = job.record.order.run
        purchase = Purchase(attempt, WARE, seller.key, data, 0, run, limit_ms, is_kept=True)
        await self.buy_detached(purchase, seller)

    async def _choose_seller(
        self, order: CommandOrder, job: Job
    ) -> tuple[AskedSeller, CommandBid, bytes]:
        """The best seller that can run the command, its bid, and the description of its tools."""
        bids = self._node.services[Bids]
        wish = Wish(order.cores or 1, False, job.record.order.name, _locate(order).decode())
        found = await (bids.collect_named(order.on, wish) if order.on else bids.collect(None, wish))
        demand = award.Demand(found.core_s, order.cores or found.busy_cores)

        def score(bid: CommandBid) -> float:
            return award.compute_score(make_offer(bid, order.cores), demand)

        problems = []
        for bid in sorted(found.bids, key=score):
            seller = AskedSeller(self._purchases, job, bid.peer)
            try:
                return seller, bid, await self._check(order, seller, bid)
            except Problem as problem:
                problems.append(problem)
        refusal = explain_no_seller(problems)
        refusal.status = 409
        refusal.detail = rename_options(refusal.detail, Door.HTTP)
        refusal.remedy = rename_options(refusal.remedy, Door.HTTP)
        raise refusal

    async def _check(self, order: CommandOrder, seller: AskedSeller, bid: CommandBid) -> bytes:
        """Raise Problem if the command cannot run at a seller. Returns its tools' description."""
        if obstacle := find_obstacle(bid, order.cores, order.memory_bytes or 0):
            raise seller.make_problem(obstacle)
        may_bring_program = order.tools or not order.argv or "/" in order.argv[0]
        program = b"" if may_bring_program else order.argv[0].encode()
        terms = await seller.request(Probe(program, _locate(order), "", b""), Done)
        if not SellerAbilities.from_revision(terms.revision).has_queue:
            raise seller.make_problem("its release is too old for this route")
        if not (order.argv or SellerAbilities.from_revision(terms.revision).takes_steps):
            raise seller.make_problem("its release is too old for a workspace")
        if order.gpus > terms.gpus:
            raise seller.make_problem(f"it gives you {terms.gpus} of {order.gpus} GPUs")
        if (order.time_limit_s or 0) > terms.time_limit_s > 0:
            raise seller.make_problem(f"it stops a command after {terms.time_limit_s} seconds")
        if not order.tools:
            return b""
        target = read_target(bid.machine, terms)
        try:
            return await trio.to_thread.run_sync(
                describe_tools, add_linker(order.tools), target, limiter=self._threads
            )
        except Error as error:
            raise Problem(error.type, error.detail, remedy=error.remedy) from None

    async def buy_detached(self, purchase: Purchase, seller: AskedSeller) -> None:
        """Attend a purchase until its seller has it. `CommandPurchases` then waits for its end."""

        async def await_arrival() -> None:
            poll = Poll(purchase.id, OFFSET_PAST_LOG_END)
            with suppress(Problem):  # the purchase itself outlasts an outage, or says why not
                while not (await seller.request(poll, Progress)).is_known:
                    await trio.sleep(_POLL_SECONDS)
            while self._node.services[Buyer].runs.find(purchase.id) is None:
                await trio.sleep(_POLL_SECONDS)
            nursery.cancel_scope.cancel()

        failure = None
        output_bytes = None
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(await_arrival)
                try:
                    await self._purchases.buy(purchase)
                except Problem as problem:  # a nursery would wrap it
                    failure = problem
                output_bytes = 0
                nursery.cancel_scope.cancel()
        finally:
            self._purchases.finish(purchase, output_bytes)
        if failure is not None:
            raise failure


def _locate(order: CommandOrder) -> bytes:
    """The project's path in its container, by which the seller also finds its cache."""
    owner = asker.grant.id if (asker := ASKER.get()) else "owner"
    return f"{UPLOADS_FOLDER}{owner}/{order.project}".encode()
