"""Sends the scheduler's packs (batches of calls) straight to sellers, and reports how they end.

Sellers are paid for their run time through a payment channel (a tab). All packs travel on one
WebSocket to the buyer's node, called the line. See docs/adr/0092-direct-calls-of-functions.md.
"""

import secrets
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import cast

from econode.client.caller import ApiCaller
from econode.errors import Error, NotRunning, Refused
from econode.formats.direct_packs import (
    ALLOWANCE_MS_MIN,
    DIRECT_BYTES_MAX,
    MS_MAX,
    RUN_TERMS,
    SUBPROTOCOL,
    PackHead,
    encode_input,
)
from econode.formats.pack_format import InvalidPack
from econode.functions.calls import FunctionCall, SellerResult
from econode.functions.capture.offer import FileSupplier
from econode.functions.dispatcher import Dispatcher
from econode.functions.remote.line import PackEnding, PackLine
from econode.functions.remote.market import TaskMarket
from econode.functions.remote.packs import CallResponse, decode_responses
from econode.functions.remote.partners import PATH, PartnerUpdates
from econode.functions.remote.purse import ExecutorPurse
from econode.functions.remote.runs import PackRequest, PackRequests
from econode.functions.remote.suspensions import PackProgress
from econode.functions.results.cache import ResultCache
from econode.functions.scheduling.actions import CancelPack, SendPack
from econode.functions.scheduling.events import (
    LineChanged,
    PackFailed,
    PackFault,
    Returned,
    TaskDelivered,
)
from econode.functions.scheduling.model import DirectPack
from econode.functions.scheduling.sending import PACK_BYTES
from econode.functions.termination import start_thread
from econode.tasks.feeder import is_unanswered
from econode.tasks.record import InputLocation, JobAttempt

_CALL_BYTES_MAX = DIRECT_BYTES_MAX - 2 * PACK_BYTES
_WATCH_SECONDS = 5.0
"""A job that has lasted this long follows the sellers even if it sends them nothing, so that it can
say why they were idle."""
_FAULTS = {"seller-failed": PackFault.LEFT, "cancelled": PackFault.CANCELLED}
_LOSS_WARNING_SECONDS = 5.0
_RUN_PREFIX = "run-"
"""In the cache, a run is noted like a task with the id `run-SELLER-ID`."""


class DirectSender:
    """Sends and cancels direct packs for the scheduler.

    Unless it `is_enabled`, the line is never opened, and all calls go into tasks.
    """

    def __init__(
        self,
        caller: ApiCaller,
        market: TaskMarket,
        dispatcher: Dispatcher,
        purse: ExecutorPurse,
        record: JobAttempt,
        offer: FileSupplier,
        is_enabled: bool,
        cache: ResultCache | None = None,
    ) -> None:
        self._caller = caller
        self._market = market
        self._dispatcher = dispatcher
        self._purse = purse
        self._record = record
        self._offer = offer
        self._is_enabled = is_enabled
        self.partners = PartnerUpdates(caller, market, dispatcher)
        self._cache = cache
        self.runs = PackRequests()
        self._requests: dict[DirectPack, PackRequest] = {}
        self._adopted: dict[FunctionCall, PackRequest] = {}
        dispatcher.on(SendPack, self._start_sending)
        dispatcher.on(CancelPack, lambda action: self._cancel(action.pack))

    @property
    def is_busy(self) -> bool:
        return bool(self._dispatcher.scheduler.state.packs)

    @property
    def is_connected(self) -> bool:
        return self.runs.is_connected

    # --- for the thread that opens tasks ----------------------------------------------------------

    async def refresh(self, report: Callable[[], Awaitable[None]]) -> None:
        """Refresh the list of sellers, and open the line, once there are calls to send.

        `report` tells the node the job's progress. Raises Error while the node is unreachable.
        """
        scheduler = self._dispatcher.scheduler
        self._dispatcher.tell(LineChanged(self.is_connected))
        with self._dispatcher.changed:
            outbound = scheduler.list_sendable()
        is_watching = self._record.status or scheduler.idleness.seconds > _WATCH_SECONDS
        for call in [call for call in list(self._adopted) if call.future.checks]:
            self._cancel_adopted(call)
        if self.runs.needs_line:
            await self.partners.refresh()
            await self._connect(report)
        if (
            outbound
            or scheduler.records.has_unreported_checks
            or (is_watching and self._dispatcher.has_calls)
        ):
            await self.partners.refresh()
        if outbound and self._is_enabled and self.partners.has_available and not self.is_connected:
            self._record.order["name"] = self._record.order["name"] or outbound[0].name
            await self._connect(report)

    async def has_sellers(self) -> bool:
        """Whether some seller takes direct calls now."""
        with suppress(Error):  # the error is reported when the first call is sent
            await self.partners.refresh()
        return self._is_enabled and self.partners.has_available

    async def _connect(self, report: Callable[[], Awaitable[None]]) -> None:
        try:
            await self._record.open()
            self._record.make_report_due()  # the node divides a budget among the reported calls
            await report()
            params = {"run": self._record.run, "capability": self._market.capability}
            connection = await self._caller.open_socket(PATH, params, SUBPROTOCOL)
        except Refused as refused:
            if is_unanswered(refused):
                raise
            if refused.type == "unknown-capability":  # a node that has just started knows no offers
                return
            self._is_enabled = False
            self.runs.close()
            warning = f"calls are slow, since the node or a proxy refuses a WebSocket: {refused}"
            self._dispatcher.warn(warning)
        else:
            self.runs.connect(
                PackLine(connection, self._dispatcher.on_fault, self._dispatcher.warn)
            )
            self._dispatcher.tell(LineChanged(True))

    def cancel_all(self) -> None:
        for pack in list(self._requests):
            self._cancel(pack)
        for call in list(self._adopted):
            self._cancel_adopted(call)

    def close_line(self) -> None:
        """Close the line. That cancels the packs under way, except those that the cache knows."""
        self.runs.close()

    async def close(self) -> None:
        """Close the line, and report the last results of checks to the node."""
        self.close_line()
        if self._dispatcher.scheduler.records.has_unreported_checks:
            # If the report fails, the node only misses this job's checks of the sellers.
            with suppress(Error):
                await self.partners.refresh(is_due=True)

    # --- runs of an earlier program ---------------------------------------------------------------

    def adopt(self, call: FunctionCall, location: InputLocation) -> bool:
        """Wait for the run that an earlier program began. Returns False if it opened a task."""
        if not location.task.startswith(_RUN_PREFIX):
            return False
        seller, _, run_id = location.task.removeprefix(_RUN_PREFIX).partition("-")
        self._record.order["name"] = self._record.order["name"] or call.program.name
        terms = RUN_TERMS.pack(bytes.fromhex(run_id), 0, True)
        request = PackRequest(seller, 0, terms, b"", partial(self._end_adopted, call, seller))
        needs_checks = self._dispatcher.scheduler.state.policy.checks == "all"
        is_avoided = seller in self._market.terms.get("avoid", ())
        request.is_cancelled = needs_checks or is_avoided or not self._is_enabled
        self._adopted[call] = request
        self.runs.send(request)
        return True

    def _cancel_adopted(self, call: FunctionCall) -> None:
        if request := self._adopted.get(call):
            self.runs.cancel(request)

    def _end_adopted(self, call: FunctionCall, seller: str, ending: PackEnding) -> None:
        del self._adopted[call]
        answers = _decode_output(ending.output, 1, seller)
        if isinstance(answers, list) and isinstance(answers[0], SellerResult):
            self._dispatcher.tell(TaskDelivered(seller, {call: answers[0]}, "", ending.billed_s))
        else:
            self._dispatcher.tell(Returned(call))

    # --- packs ------------------------------------------------------------------------------------

    def complete_input(self, call: FunctionCall) -> None:
        """Complete a call's input, once for each attempt: its checks must get the same input."""
        with call.supplying:
            if call.supplied_attempt != (attempt := call.attempt):
                call.has_run_beside |= call.run is not None
                self._offer.supply(call)
                call.supplied_attempt = attempt

    def _start_sending(self, action: SendPack) -> None:
        if all(self._offer.needs_no_io(cast(FunctionCall, item)) for item in action.pack.items):
            self._send(action)
        else:
            start_thread(self._send, action)

    def _send(self, action: SendPack) -> None:
        progress = PackProgress(action)
        with self._ending_on_error(progress):
            for call in progress.calls:
                self.complete_input(call)
            if len(progress.calls[-1].data) > _CALL_BYTES_MAX:
                raise Error("too-large", "the call is too large for a direct pack")
            self._send_request(progress)

    def _resume(self, progress: PackProgress, name: str, answer: CallResponse) -> None:
        with self._ending_on_error(progress):
            if self._offer.supply_awaited(progress.calls[0], name):
                self._send_request(progress)
            else:  # the review of the answer tells the user why
                self._dispatcher.tell(progress.end([answer]))

    @contextmanager
    def _ending_on_error(self, progress: PackProgress) -> Iterator[None]:
        try:
            yield
        except Exception as error:  # the calls then go into tasks, which report the error
            if isinstance(error, Error) and is_unanswered(error):
                self._handle_node_unreachable(progress)
            else:
                self._dispatcher.tell(progress.end(PackFailed(PackFault.UNFIT, str(error))))
        except BaseException:  # a notebook may keep using the Executor after Ctrl-C
            self._dispatcher.tell(progress.end(PackFailed(PackFault.CANCELLED)))
            raise

    def _send_request(self, progress: PackProgress) -> None:
        pack, *limits_s = progress.action
        seller = pack.account.seller
        allowance_ms, timeout_ms, least_ms = map(_to_ms, limits_s)
        if progress.billed_s:
            allowance_ms = max(
                ALLOWANCE_MS_MIN, min(allowance_ms, self._count_remaining_ms(progress))
            )
            timeout_ms = max(timeout_ms, _to_ms(progress.billed_s))
        head = PackHead(allowance_ms, timeout_ms, len(progress.calls), *self.partners.needs)
        data = encode_input(
            head, [self._offer.make_input(call, seller.peer) for call in progress.calls]
        )
        if not self.is_connected:
            raise NotRunning("not-running", "the line to the node has closed")
        terms = self._register_durable_run(progress)
        request = PackRequest(
            seller.peer, least_ms, terms, data, partial(self._handle_ending, progress)
        )
        self._requests[pack] = request
        self.runs.send(request)
        if pack.is_cancelled:
            self._cancel(pack)

    def _count_remaining_ms(self, progress: PackProgress) -> int:
        left_s = self._dispatcher.scheduler.state.policy.seconds_max - progress.billed_s
        return _to_ms(left_s)

    def _register_durable_run(self, progress: PackProgress) -> bytes:
        pack = progress.action.pack
        calls = progress.calls
        run_id = secrets.token_bytes(16)
        policy = self._dispatcher.scheduler.state.policy
        is_single_unchecked = len(calls) == 1 and policy.checks != "all" and not pack.checks
        is_cached = self._cache is not None and is_single_unchecked and not calls[0].future.checks
        if self._cache is not None and is_cached:
            task = f"{_RUN_PREFIX}{pack.account.seller.peer}-{run_id.hex()}"
            self._cache.record_task(calls[0], InputLocation(task, 0, 1))
        return RUN_TERMS.pack(run_id, self._count_remaining_ms(progress), is_cached)

    def _cancel(self, pack: DirectPack) -> None:
        if request := self._requests.get(pack):
            self.runs.cancel(request)

    def _handle_node_unreachable(self, progress: PackProgress) -> None:
        self._dispatcher.tell(LineChanged(False))
        self.partners.drop_all()
        self._dispatcher.tell(progress.end(PackFailed(PackFault.CANCELLED)))

    def _handle_ending(self, progress: PackProgress, ending: PackEnding) -> None:
        pack = progress.action.pack
        progress.add_bill(ending)
        del self._requests[pack]
        self._purse.note_billed(ending.price)
        if isinstance(ending.output, NotRunning):
            self._handle_node_unreachable(progress)
            return
        peer = pack.account.seller.peer
        answers = _decode_output(ending.output, len(progress.calls), peer)
        is_wanted = not pack.is_cancelled and getattr(ending.output, "type", "") != "job-cancelled"
        if (
            is_wanted
            and progress.billed_s >= _LOSS_WARNING_SECONDS
            and (reason := _explain_loss(answers))
        ):
            warning = f"worker {peer} was paid for a part of a call, whose work is lost: {reason}"
            self._dispatcher.warn(warning, f"{peer} lost")
        may_resume = is_wanted and self._count_remaining_ms(progress) > 0
        if (
            may_resume
            and isinstance(answers, list)
            and (awaited := progress.advance_to_suspended(answers))
        ):
            start_thread(self._resume, progress, *awaited)
        else:
            self._dispatcher.tell(progress.end(answers))


def _to_ms(seconds: float) -> int:
    return int(min(1_000 * seconds, MS_MAX))


def _explain_loss(answers: list[CallResponse] | PackFailed) -> str:
    if isinstance(answers, PackFailed):
        if answers.fault in (PackFault.LEFT, PackFault.REFUSED):
            return answers.detail
        return ""
    return "" if any(answers) else "its owner needed the machine"


def _decode_output(
    output: memoryview | Error, count: int, seller: str
) -> list[CallResponse] | PackFailed:
    if isinstance(output, Error):
        return PackFailed(_FAULTS.get(output.type, PackFault.REFUSED), output.detail)
    try:
        return decode_responses(output, count, seller)
    except InvalidPack as error:
        return PackFailed(PackFault.GARBLED, str(error))
