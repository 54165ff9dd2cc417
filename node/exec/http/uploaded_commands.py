"""Starts a detached command for a caller of the API, with that caller's uploaded files."""

import hashlib
import os
import re
import secrets
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, suppress
from functools import partial

import trio
from msgspec.structs import asdict

from crdt.facts.tasks import FileRef
from econode.exec import transfer
from econode.exec.describe.interfaces import describe_workspace, read_options, word_problem
from econode.exec.describe.option import Interface
from econode.exec.describe.options import Options
from econode.exec.describe.packages import solve_tools
from econode.exec.environments.conda.program_packages import explain_missing, suggest_option
from econode.exec.formats.messages import (
    OFFSET_PAST_LOG_END,
    PRODUCT,
    Done,
    Poll,
    Probe,
    Progress,
    RefusalCause,
)
from econode.exec.formats.steps import WORKSPACE_ARGV
from econode.exec.link import SellerFailed
from econode.exec.pack.environment import Environment
from econode.exec.pack.includes import read_time_zone, read_zone_rule
from econode.exec.place.auction import RankedBids, Ties
from econode.exec.place.refusals import explain_no_seller
from econode.exec.place.vetting import read_target, vet_seller
from econode.exec.run.orders import CommandSite, Zone, count_cores_to_buy, make_order
from econode.exec.run.remote_command import encode_purchase
from econode.schemas.commands import CommandBid
from econode.schemas.jobs import NAME_CHARS_MAX, REASON_CHARS_MAX, JobOrder, JobReport, JobShown
from econode.text.json_text import name_command
from node.calls.buyer import Buyer
from node.exec.buyer.asked_seller import AskedSeller
from node.exec.buyer.bids import BidRequest, Bids
from node.exec.buyer.purchases import CommandPurchases
from node.exec.http.archives import UploadedFolder
from node.exec.http.followers import UploadedChains
from node.exec.schemas import StepOrder, UploadedCommand
from node.functions.purchases import PackPurchase
from node.grants.purse import ASKER
from node.place import NodeContext
from node.problem import Problem, not_found
from node.services.files import Files
from node.services.once import ASKED
from node.tasks.jobs.service import Jobs
from node.tasks.jobs.store import TrackedJob

UPLOADS_FOLDER = "/econode-uploads/"
"""Where uploaded projects lie in their containers."""
_POLL_SECONDS = 0.05
_ZONE_NAME = re.compile(r"[\w+-]+(/[\w+-]+)*")


class CommandOrders:
    """Methods raise Problem."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._jobs = node.services[Jobs]
        self._purchases = node.services[CommandPurchases]
        self._links = UploadedChains(node)
        # Uploads may last for hours, and must not use up the node's other threads.
        self._threads = trio.CapacityLimiter(4)

    async def start(self, order: UploadedCommand) -> JobShown:
        """Return once a seller has the command."""
        try:
            return await self._start(order, _describe(order))
        except Problem as problem:
            raise word_problem(Interface.HTTP, problem) from None

    async def _start(self, order: UploadedCommand, options: Options) -> JobShown:
        with ExitStack() as opened:
            folder = await self.read_folder(order, opened)
            job = await self._open_job(order, options)
            if not self._has_begun(job):
                self._jobs.report(JobReport(job.record.order.run))
                try:
                    await self._place(options, _locate(order), job, folder)
                except (Problem, trio.Cancelled) as error:
                    if not self._has_begun(job):  # else its outcome is recorded
                        self._note_failure(job, error)
                    raise
        if options.after and not job.record.after:
            with trio.CancelScope(shield=True):  # else the bought follower would wait for ever
                await self._links.link(job, options.after[0])
        await self._jobs.flush()
        return await self._jobs.show(job.record.id.hex())

    def _note_failure(self, job: TrackedJob, error: BaseException) -> None:
        detail = "its request was interrupted"
        if isinstance(error, Problem):
            detail = word_problem(Interface.HTTP, error).detail
        job.record.command = None
        job.record.is_detached = False
        reason = detail[:REASON_CHARS_MAX]
        self._jobs.report(JobReport(job.record.order.run, failed=1, closed=True, reason=reason))

    async def read_folder(
        self, order: UploadedCommand | StepOrder, opened: ExitStack, deleted: Sequence[str] = ()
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

    async def _open_job(self, order: UploadedCommand, options: Options) -> TrackedJob:
        """A request that is repeated under its idempotency key gets its first job."""
        key = asked.key if (asked := ASKED.get()) else secrets.token_hex()
        # Omitted options do not count, so that a new one leaves the digests of old requests alone.
        given = sorted((name, x) for name, x in asdict(order).items() if x is not None)
        attempt = hashlib.sha256(ascii((_locate(order), key, given)).encode()).hexdigest()[:32]
        name = name_command(order.argv or WORKSPACE_ARGV, NAME_CHARS_MAX)
        await self._jobs.open(JobOrder(attempt, name, "exec", total=1, budget=options.budget))
        return self._jobs.get_run(attempt)

    def _has_begun(self, job: TrackedJob) -> bool:
        runs = self._node.services[Buyer].suppliers.runs.records.values()
        return bool(job.record.machines) or any(run.job == job.record.id for run in runs)

    async def _place(
        self, options: Options, path: bytes, job: TrackedJob, folder: UploadedFolder
    ) -> None:
        seller, bid, terms, tools = await self._choose_seller(options, path, job)
        recipe = await trio.to_thread.run_sync(
            transfer.upload, seller, folder.entries, lambda _: folder, None, limiter=self._threads
        )
        site = CommandSite(path, Environment(tools=tools), _choose_zone(options.variables))
        fields = {"manifests": (recipe,), "follows": bool(options.after), "is_detached": True}
        order = make_order(options, job.record.id, bid, terms, site, options.argv, {}, **fields)
        cores = count_cores_to_buy(options, bid)
        data, limit_ms = encode_purchase(order, cores, options.memory_bytes, options.budget)
        run = secrets.token_bytes(16)
        attempt = job.record.order.run
        purchase = PackPurchase(attempt, PRODUCT, seller.key, data, 0, run, limit_ms, is_kept=True)
        await self.buy_detached(purchase, seller)

    async def _choose_seller(
        self, options: Options, path: bytes, job: TrackedJob
    ) -> tuple[AskedSeller, CommandBid, Done, bytes]:
        """The best seller that can run the command: its bid, its terms, and its tools."""
        bids = self._node.services[Bids]
        wish = BidRequest(options.cores or 1, False, job.record.order.name, path.decode())
        found = await (
            bids.collect_named(options.on, wish) if options.on else bids.collect(None, wish)
        )
        only_seller = (
            await self._links.find_seller(options.after[0], job, path) if options.after else ""
        )
        problems: list[Problem] = []
        for bid in RankedBids(options, found, Ties()).bids:
            seller = AskedSeller(self._purchases, job, bid.peer)
            if only_seller not in ("", bid.peer):
                problems.append(seller.make_problem("it lacks the files of the job before it"))
                continue
            try:
                return seller, bid, *await self._check(options, path, seller, bid)
            except Problem as problem:
                problems.append(problem)
        refusal = explain_no_seller(problems)
        raise Problem(refusal.type, refusal.texts.detail, remedy=refusal.texts.remedy, status=409)

    async def _check(
        self, options: Options, path: bytes, seller: AskedSeller, bid: CommandBid
    ) -> tuple[Done, bytes]:
        """A seller's terms, and its tools' description. Raises Problem if it does not suit."""
        if objection := vet_seller(options, bid):
            raise seller.make_problem(*objection)
        may_bring_program = options.tools or options.idle_s or "/" in options.argv[0]
        program = "" if may_bring_program else options.argv[0]
        try:
            terms = await seller.request(Probe(program.encode(), path, "", b""), Done)
        except SellerFailed as refusal:
            if refusal.cause != RefusalCause.NO_PROGRAM:
                raise
            raise seller.make_problem(explain_missing(program, suggest_option(program))) from None
        if objection := vet_seller(options, bid, terms):
            raise seller.make_problem(*objection)
        target = read_target(bid.machine, terms)
        solve = partial(solve_tools, options.tools, target)
        return terms, await trio.to_thread.run_sync(solve, limiter=self._threads)

    async def buy_detached(self, purchase: PackPurchase, seller: AskedSeller) -> None:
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


def _describe(order: UploadedCommand) -> Options:
    idle_s = order.workspace_idle_s
    fixed = describe_workspace(idle_s) if idle_s else {"argv": order.argv}
    return read_options(Interface.HTTP, asdict(order), is_detached=True, **fixed)


def _choose_zone(variables: Mapping[str, str]) -> Zone:
    """The caller's zone, or else this node's. A caller's path is never looked up."""
    if (given := variables.get("TZ")) is None:
        return Zone(*read_time_zone(os.environ.get("TZ")))
    return Zone(given, read_zone_rule(given) if _ZONE_NAME.fullmatch(given) else "")


def _locate(order: UploadedCommand) -> bytes:
    """The project's path in its container, by which the seller also finds its cache."""
    owner = asker.grant.id if (asker := ASKER.get()) else "owner"
    return f"{UPLOADS_FOLDER}{owner}/{order.project}".encode()
