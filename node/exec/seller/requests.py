"""Answers a buyer's requests about its folders and commands (`econode.exec.formats`)."""

import math
import os
import platform
import signal

import trio
from msgspec.structs import replace

from econode.exec.formats import messages
from econode.exec.formats.container_paths import find_mount_obstacle
from econode.exec.formats.manifest import CHUNK_BYTES_MAX, count_bytes, split_keys
from econode.exec.formats.messages import (
    BATCH_BYTES,
    PIECES_AT_ONCE,
    Chunks,
    Collect,
    Collected,
    Done,
    Expect,
    Fetched,
    FilePiece,
    Forget,
    Get,
    Input,
    Interrupt,
    Leftovers,
    Offer,
    Poll,
    Probe,
    Progress,
    Refusal,
    RefusalCause,
    Request,
    Response,
    RunStatus,
    Surveyed,
)
from econode.exec.formats.queue_messages import (
    Add,
    Follow,
    Inspect,
    Inspection,
    ListQueue,
    SetPause,
    Survey,
    Withdraw,
    Withdrawn,
)
from econode.exec.formats.revisions import REVISION
from econode.exec.formats.states import RunState
from econode.exec.formats.steps import (
    FeedStep,
    PollStep,
    Signal,
    StartStep,
    StepProgress,
    StepRequest,
)
from econode.exec.formats.streams import Open, Segment, StreamRequest
from econode.exec.formats.system_messages import Stock, SystemRequest
from identity.errors import InvalidBytes, InvalidSchema
from node.agents.capabilities import SoldCapabilities
from node.calls.products import Products
from node.exec.channel import Channel
from node.exec.environments.building import can_start
from node.exec.queue.hosted import HostedRun
from node.exec.queue.pricing import Pricing
from node.exec.queue.selling import HostedSales
from node.exec.queue.store import RunStore
from node.exec.queue.streams import RunStreams
from node.exec.seller.execution import CommandRunner
from node.exec.seller.followers import WaitingFollowers
from node.exec.seller.product import CommandSales
from node.exec.seller.rights import LOST_MACHINE, ContainerRights
from node.exec.seller.steps.step_requests import CommandEnded, StepServer
from node.exec.seller.storage import BuyerStorage, CommandStorage
from node.exec.seller.system_requests import SystemServer
from node.exec.seller.uploads import UploadServer
from node.place import NodeContext

_LONG_POLL_SECONDS = 10.0
_ARRIVAL_SECONDS = 1.0
"""How long a request waits for its command's order or payment. Those travel on another stream, so
the request may overtake them."""
_PAYMENT_POLL_SECONDS = 0.05
_INPUT_WAIT_SECONDS = 6 * _LONG_POLL_SECONDS
_SURVEYED_CHARS_MAX = 300
_UNPAID = "the command's time has not been paid for"
_to_thread = trio.to_thread.run_sync


class CommandServer:
    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._storage = node.services[CommandStorage]
        self._sales = node.services[HostedSales]
        self._runner = node.services[CommandRunner]
        self._steps = node.services[StepServer]
        self._systems = node.services[SystemServer]
        self._uploads = node.services[UploadServer]
        self._channel = node.services[Channel]
        self._channel.serve = self._serve

    async def _serve(self, buyer: bytes, job: bytes, data: bytes) -> bytes:
        if buyer in self._node.lost_machines:  # its folders and results here are the owner's
            return messages.encode(Refusal(LOST_MACHINE))
        try:
            request: Request = messages.decode(data, Request)
            if isinstance(request, Probe | Offer | Expect | Chunks):
                response = await self._handle_upload(buyer, request)
            elif isinstance(request, SystemRequest):
                response = await self._handle_system_request(buyer, job, request)
            elif isinstance(request, Forget):
                response = await self._forget(buyer, request)
            elif isinstance(request, Add | Withdraw | ListQueue | SetPause | Follow):
                response = await self._handle_queue_request(buyer, job, request)
            elif isinstance(request, Inspect):
                run = self._sales.find_run(buyer, job, request.run)
                response = Inspection(run.state, run.record.usage) if run else Inspection()
            elif isinstance(request, Survey):
                response = await self._survey(buyer, job, request)
            elif isinstance(request, Get):
                return await self._handle_download(buyer, request)
            else:
                response = await self._handle_command_request(buyer, job, request)
        except InvalidBytes as error:
            response = Refusal(str(error)[:500])
        except CommandEnded as ended:
            response = Refusal(str(ended), RefusalCause.HAS_ENDED)
        except OSError as error:
            response = Refusal(str(error.strerror))
        if not isinstance(response, Refusal):
            self._channel.exempt_from_rate_limit(buyer, len(data))
        return messages.encode(response)

    # --- folders ----------------------------------------------------------------------------------

    async def _handle_upload(
        self, buyer: bytes, request: Probe | Offer | Expect | Chunks
    ) -> Response:
        if isinstance(refusal := self._node.services[Products].find(messages.PRODUCT, buyer), str):
            return Refusal(refusal)
        if isinstance(request, Probe):
            self._uploads.note_probe(buyer, request.path)
            return await self._find_obstacle(request) or await self._describe(buyer, request)
        return await self._uploads.handle(buyer, request)

    async def _handle_system_request(
        self, buyer: bytes, job: bytes, request: SystemRequest
    ) -> Response:
        """A command that has begun gets its files even while the owner takes no new ones."""
        products = self._node.services[Products]
        if isinstance(request, Stock) and isinstance(
            no := products.find(messages.PRODUCT, buyer), str
        ):
            return Refusal(no)
        await self._channel.wait_for_send_capacity(buyer)
        return await self._systems.handle(buyer, job, request)

    async def _forget(self, buyer: bytes, request: Forget) -> Done:
        if (space := self._storage.spaces.get(buyer)) is None:
            return Done()
        if request.is_cache_only:
            await space.caches.clear(request.path, request.cache)
            return Done()
        return Done(await space.forget(request.path))

    async def _describe(self, buyer: bytes, probe: Probe) -> Done:
        rights = self._node.services[ContainerRights]
        grants = rights.read_grants(buyer)
        target = await self._runner.builder.describe_target(probe.environment, grants)
        return Done(
            gpus=len(grants.gpus),
            time_limit_s=math.ceil(self._runner.time_limit_s),
            revision=REVISION,
            glibc=target.glibc,
            has_gpu=target.has_gpu,
            channels=target.channels,
            lacking=target.lacking,
            has_folders=bool(grants.folders),
            has_network=grants.has_network,
            cuda=rights.cuda if grants.gpus else None,
            linux=target.linux,
            microarchitecture=target.microarchitecture,
            fuse_obstacle=await self._systems.find_fuse_obstacle(),
            room_bytes=self._storage.count_room_bytes(),
        )

    async def _find_obstacle(self, probe: Probe) -> Refusal | None:
        program = os.fsdecode(probe.program)
        if probe.machine not in ("", arch := platform.machine()):
            remedy = "build it there, as by `econode exec -- make -B`"
            detail = f"the program is built for {probe.machine}, and it has Linux on {arch}"
            return Refusal(f"{detail}; {remedy}"[:2_000])
        obstacle = find_mount_obstacle(os.fsdecode(probe.path))
        if obstacle := obstacle or await self._runner.builder.find_obstacle(probe.environment):
            return Refusal(obstacle[:2_000])
        if can_start(probe.environment, program):
            return None
        return Refusal(f"the seller has no program {program!r}"[:2_000], RefusalCause.NO_PROGRAM)

    async def _handle_download(self, buyer: bytes, request: Get) -> bytes:
        space = self._storage.spaces.get(buyer)
        if space is None or count_bytes(request.recipe) > BATCH_BYTES + CHUNK_BYTES_MAX:
            raise InvalidSchema("it has no such files")
        async with space.lock:
            await self._channel.wait_for_send_capacity(buyer)
            chunks = await _to_thread(space.store.get, split_keys(request.recipe))
            response = await _to_thread(messages.encode, Chunks(chunks))
        self._channel.exempt_from_rate_limit(buyer, len(response))
        return response

    # --- commands ---------------------------------------------------------------------------------

    async def _handle_queue_request(
        self, buyer: bytes, job: bytes, request: Add | Withdraw | ListQueue | SetPause | Follow
    ) -> Response:
        if isinstance(request, Withdraw):
            return Withdrawn(tuple(await self._sales.withdraw(buyer, job, request.runs)))
        if isinstance(request, ListQueue):
            has_account = self._node.main.light or self._node.main.chain.state.stake.has(buyer)
            if not (has_account and self._node.services[SoldCapabilities].serves_functions(buyer)):
                return Refusal("it serves other buyers only")
            await self._channel.wait_for_send_capacity(buyer)
            prices = self._node.services[Pricing].list_prices() if request.wants_prices else ()
            return replace(self._sales.list_queue(buyer, request.is_own_only, job), prices=prices)
        with trio.move_on_after(_ARRIVAL_SECONDS):
            while (sale := self._sales.find(buyer, request.sale)) is None:
                await self._sales.arrival.wait()
        if sale is None or sale.record.job != job:
            return Done(is_taken=False)
        match request:
            case Follow():
                return await self._node.services[WaitingFollowers].handle(sale, request)
            case SetPause():
                sale.set_pause(request.seconds)
            case Add():
                await self._node.services[CommandSales].add_members(sale, request)
        return Done()

    async def _survey(self, buyer: bytes, job: bytes, request: Survey) -> Surveyed:
        await self._channel.wait_for_send_capacity(buyer)
        runs = [self._sales.find_run(buyer, job, id_) for id_ in request.runs]
        statuses = tuple(_describe_status(run) if run else RunStatus() for run in runs)
        # The buyer may start a run elsewhere on this word, so no crash may take the word back.
        if any(x.outcome and x.outcome.is_machines_failure for x in statuses):
            await self._node.services[RunStore].flush()
        return Surveyed(statuses)

    async def _handle_command_request(
        self,
        buyer: bytes,
        job: bytes,
        request: Poll | Input | Interrupt | Collect | Fetched | StreamRequest | StepRequest,
    ) -> Response:
        with trio.move_on_after(_ARRIVAL_SECONDS):
            while (command := self._sales.find_run(buyer, job, request.run)) is None:
                await self._sales.arrival.wait()
            while not command.is_paid():
                await trio.sleep(_PAYMENT_POLL_SECONDS)
        if command is None:
            return _answer_unknown(request)
        if isinstance(request, Open | StartStep | Signal | Interrupt):
            await command.forbid_repeat()
        if isinstance(request, StreamRequest):
            return await self._handle_stream_request(command, request)
        if isinstance(request, StepRequest):
            return await self._handle_step_request(command, request)
        space = self._storage.open_space(buyer)
        match request:
            case Poll():
                return await self._poll(buyer, command, request)
            case Input():
                return await self._handle_input(space, command, request)
            case Collect():
                if not command.is_paid():
                    return Refusal(_UNPAID)
                return Collected(await self._storage.collect(space, command))
            case Interrupt():
                if command.container is None or command.state is RunState.FROZEN:
                    return Done(is_taken=command.state.is_over)
                if not (command.is_interrupted or self._steps.close_workspace(command)):
                    command.is_interrupted = True
                    command.container.send_signal(signal.SIGINT)
            case Fetched() if command.state is RunState.ENDED:
                command.change_state(RunState.RELEASED)
        return Done()

    async def _handle_stream_request(self, command: HostedRun, request: StreamRequest) -> Response:
        response = await self._node.services[RunStreams].handle(command, request)
        if isinstance(response, Segment):
            self._channel.exempt_from_rate_limit(command.buyer, len(response.data))
        return response

    async def _handle_step_request(self, command: HostedRun, request: StepRequest) -> Response:
        await self._channel.wait_for_send_capacity(command.buyer)
        response = await self._steps.handle(command, request)
        if isinstance(response, StepProgress):
            self._channel.exempt_from_rate_limit(command.buyer, len(response.log))
        return response

    async def _poll(self, buyer: bytes, command: HostedRun, poll: Poll) -> Progress:
        offset = command.record.tail_offset if poll.offset is None else poll.offset
        with trio.move_on_after(_LONG_POLL_SECONDS):
            while (
                offset >= command.log_bytes
                and poll.phase is not None
                and not (command.state.is_over or _list_new_pieces(command, poll))
            ):
                if self._sales.explain_wait(command) != poll.phase:
                    # Most phases pass at once, and each response costs a round trip.
                    with trio.move_on_after(_ARRIVAL_SECONDS) as timeout:
                        await command.news.wait()
                    if timeout.cancelled_caught:
                        break
                else:
                    await command.news.wait()
        await self._channel.wait_for_send_capacity(buyer)
        if not command.is_paid():
            return Progress(True, _UNPAID, is_withheld=True)
        log, is_last = command.read_log(offset)
        outcome = command.describe_outcome() if is_last else None
        chunks = []
        if poll.wants_chunks and outcome is not None and outcome.changes:
            chunks = await self._storage.open_space(buyer).read_if_small(outcome.changes)
        phase = self._sales.explain_wait(command)
        return Progress(
            True,
            phase,
            log,
            outcome,
            is_queued=command.state is RunState.QUEUED,
            chunks=chunks,
            revision=REVISION,
            phase_kind=command.phase_kind if phase == command.phase else "",
            pieces=_list_new_pieces(command, poll),
        )

    async def _handle_input(self, space: BuyerStorage, command: HostedRun, request: Input) -> Done:
        with trio.move_on_after(_INPUT_WAIT_SECONDS) as waiting:
            while not (command.state.is_over or command.wants_input(request)):
                await command.news.wait()
        if waiting.cancelled_caught:
            return Done(is_taken=False)
        await self._storage.ensure_free_bytes(space, len(request.data))
        command.append_input(request)
        if request.is_last:
            await command.close_input()
        return Done()


def _list_new_pieces(command: HostedRun, poll: Poll) -> tuple[FilePiece, ...]:
    if poll.known_pieces is None:
        return ()
    return tuple(command.pieces[poll.known_pieces : poll.known_pieces + PIECES_AT_ONCE])


def _answer_unknown(request: Request) -> Response:
    """The response about a run that this seller lacks. Its order may still be under way."""
    if isinstance(request, Poll):
        return Progress(is_known=False)
    if isinstance(request, StartStep):
        return StepProgress(has_started=False, is_known=False)
    if isinstance(request, Collect | StreamRequest | PollStep | FeedStep):
        return Refusal("it no longer has this command")
    return Done(is_taken=False)


def _describe_status(run: HostedRun) -> RunStatus:
    outcome = run.describe_outcome()
    if outcome is None or not run.is_paid():
        return RunStatus(run.state)
    failure = outcome.failure[:_SURVEYED_CHARS_MAX]
    return RunStatus(
        run.state, replace(outcome, failure=failure, changes=None, leftovers=Leftovers())
    )
