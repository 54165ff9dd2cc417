"""Sends the scheduler's packs (batches of calls) straight to sellers, and reports how they end.

Sellers are paid for their run time through a payment channel (a tab). All packs travel on one
WebSocket to the buyer's node, called the line. See docs/adr/0092-direct-calls-of-functions.md.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import cast

from econode.client.caller import Caller
from econode.errors import Error, NotRunning, Refused
from econode.formats.direct_packs import (
    DIRECT_BYTES_MAX,
    MICRO,
    MS_MAX,
    SUBPROTOCOL,
    Head,
    encode_input,
)
from econode.formats.pack_format import InvalidPack
from econode.jobs.feeder import is_away
from econode.jobs.record import Record
from econode.pool.calls import Call
from econode.pool.capture.offer import Offer
from econode.pool.dispatcher import Dispatcher
from econode.pool.remote.line import Ending, Line
from econode.pool.remote.market import Market
from econode.pool.remote.packs import Given, read_given
from econode.pool.remote.partners import PATH, Partners
from econode.pool.remote.purse import Purse
from econode.pool.scheduling.actions import CancelPack, SendPack
from econode.pool.scheduling.events import Failed, Fault, LineChanged, PackEnded
from econode.pool.scheduling.model import Pack
from econode.pool.scheduling.sending import PACK_BYTES
from econode.pool.termination import start_thread

_CALL_BYTES_MAX = DIRECT_BYTES_MAX - 2 * PACK_BYTES
_WATCH_SECONDS = 5.0
"""A job that has lasted this long follows the sellers even if it sends them nothing, so that it can
say why they were idle."""
_FAULTS = {"seller-failed": Fault.LEFT, "cancelled": Fault.CANCELLED}


class Direct:
    """Unless it `is_enabled`, the line is never opened, and all calls go into tasks."""

    def __init__(
        self,
        caller: Caller,
        market: Market,
        dispatcher: Dispatcher,
        purse: Purse,
        record: Record,
        offer: Offer,
        is_enabled: bool,
    ) -> None:
        self._caller = caller
        self._market = market
        self._dispatcher = dispatcher
        self._purse = purse
        self._record = record
        self._offer = offer
        self._is_enabled = is_enabled
        self.partners = Partners(caller, market, dispatcher)
        self._line: Line | None = None
        self._cancels: dict[Pack, Callable[[], None]] = {}
        """For each pack on the line, the function that cancels it."""
        dispatcher.on(SendPack, self._start_sending)
        dispatcher.on(CancelPack, lambda action: self._cancel(action.pack))

    @property
    def is_busy(self) -> bool:
        return bool(self._dispatcher.scheduler.state.packs)

    @property
    def is_connected(self) -> bool:
        return self._line is not None and self._line.is_open

    # --- for the thread that opens tasks ----------------------------------------------------------

    async def look(self, report: Callable[[], Awaitable[None]]) -> None:
        """Refresh the list of sellers, and open the line, once there are calls to send.

        `report` tells the node the job's progress. Raises Error while the node is unreachable.
        """
        scheduler = self._dispatcher.scheduler
        self._dispatcher.tell(LineChanged(self.is_connected))
        with self._dispatcher.changed:
            leaving = scheduler.list_leaving()
        is_watching = self._record.shown or scheduler.idleness.seconds > _WATCH_SECONDS
        if leaving or scheduler.records.has_news or (is_watching and self._dispatcher.has_calls):
            await self.partners.look()
        if leaving and self._is_enabled and self.partners.has_able and not self.is_connected:
            self._record.order["name"] = self._record.order["name"] or leaving[0].name
            await self._connect(report)

    async def has_sellers(self) -> bool:
        """Whether some seller takes direct calls now."""
        with suppress(Error):  # the error is reported when the first call is sent
            await self.partners.look()
        return self._is_enabled and self.partners.has_able

    async def _connect(self, report: Callable[[], Awaitable[None]]) -> None:
        try:
            await self._record.open()
            self._record.make_report_due()  # the node divides a budget among the reported calls
            await report()
            params = {"run": self._record.run, "capability": self._market.capability}
            opened = await self._caller.open_socket(PATH, params, SUBPROTOCOL)
        except Refused as refused:
            if is_away(refused):
                raise
            self._is_enabled = False
            told = f"calls are slow, since the node or a proxy refuses a WebSocket: {refused}"
            self._dispatcher.warn(told)
        else:
            self._line = Line(opened, self._dispatcher.on_fault)
            self._dispatcher.tell(LineChanged(True))

    def cancel_all(self) -> None:
        for pack in list(self._cancels):
            self._cancel(pack)

    def hang_up(self) -> None:
        """Close the line, which cancels the packs that are under way."""
        if self._line is not None:
            self._line.close()

    async def close(self) -> None:
        """Close the line, and report the last results of checks to the node."""
        self.hang_up()
        if self._dispatcher.scheduler.records.has_news:
            # If the report fails, the node only misses this job's checks of the sellers.
            with suppress(Error):
                await self.partners.look(is_due=True)

    # --- packs ------------------------------------------------------------------------------------

    def supply(self, call: Call) -> None:
        """Complete a call's input, once for each attempt: its checks must get the same input."""
        with call.supplying:
            if call.supplied_attempt != (attempt := call.attempt):
                call.has_run_beside |= call.run is not None
                self._offer.supply(call)
                call.supplied_attempt = attempt

    def _start_sending(self, action: SendPack) -> None:
        if all(self._offer.is_quick(cast(Call, item)) for item in action.pack.items):
            self._send(action)
        else:
            start_thread(self._send, action)

    def _send(self, action: SendPack) -> None:
        pack = action.pack
        calls = cast(list[Call], pack.items)
        try:
            for call in calls:
                self.supply(call)
            if len(calls[-1].data) > _CALL_BYTES_MAX:
                raise Error("too-large", "the call is too large for a direct pack")
            self._write(action, calls)
        except Exception as error:  # the calls then go into tasks, which report the error
            if isinstance(error, Error) and is_away(error):
                self._note_node_away(pack)
            else:
                self._dispatcher.tell(PackEnded(pack, Failed(Fault.UNFIT, str(error))))
        except BaseException:  # a notebook may keep using the Executor after Ctrl-C
            self._dispatcher.tell(PackEnded(pack, Failed(Fault.CANCELLED)))
            raise

    def _write(self, action: SendPack, calls: list[Call]) -> None:
        pack, *seconds = action
        allowance_ms, patience_ms, least_ms = (int(min(1_000 * x, MS_MAX)) for x in seconds)
        head = Head(allowance_ms, patience_ms, len(calls), *self.partners.needs)
        data = encode_input(head, [call.data for call in calls])
        line = self._line
        assert line is not None
        number = line.send(pack.account.seller.peer, least_ms, data, partial(self._end, pack))
        if number is None:
            raise NotRunning("not-running", "the line to the node has closed")
        self._cancels[pack] = partial(line.cancel, number)
        if pack.is_cancelled or pack not in self._dispatcher.scheduler.state.packs:
            self._cancel(pack)

    def _cancel(self, pack: Pack) -> None:
        if cancel := self._cancels.pop(pack, None):
            cancel()

    def _note_node_away(self, pack: Pack) -> None:
        self._dispatcher.tell(LineChanged(False))
        self.partners.drop_all()
        self._dispatcher.tell(PackEnded(pack, Failed(Fault.CANCELLED)))

    def _end(self, pack: Pack, ending: Ending) -> None:
        self._purse.note_billed(ending.price)
        if isinstance(ending.output, NotRunning):
            self._note_node_away(pack)
        else:
            bill = ending.price / MICRO, ending.billed_s, ending.allowance_s
            self._dispatcher.tell(PackEnded(pack, _read_answers(pack, ending.output), *bill))
        self._cancels.pop(pack, None)


def _read_answers(pack: Pack, output: memoryview | Error) -> list[Given] | Failed:
    if isinstance(output, Error):
        return Failed(_FAULTS.get(output.type, Fault.REFUSED), output.detail)
    try:
        return read_given(output, len(pack.items), pack.account.seller.peer)
    except InvalidPack as error:
        return Failed(Fault.GARBLED, str(error))
