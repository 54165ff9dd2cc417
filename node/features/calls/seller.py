"""The selling side of direct calls: quotes rates, runs calls, and bills them.

Calls are billed to the buyer's tab (a payment channel), up to its cover (the prepaid credits). A
`Till` keeps the seller's account of one tab. A window is the number of calls that one buyer may
have running or unpaid. A ware is a capability or model on sale.

A buyer begins a session, sends calls in it, and pays each bill by signing the tab's new total.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import partial

import trio
from msgspec import UNSET

from econode.formats.direct_packs import read_head
from econode.formats.pack_format import InvalidPack
from identity.errors import InvalidBytes, InvalidSchema
from node.features.calls.totals import Totals
from node.features.calls.wares import CallFailed, Ware, Wares, Work
from node.features.calls.wire import Wire, split
from node.machine.beat import await_beat, read_trio_ms
from node.place import NodeContext
from node.service_set import Sample
from protocols.calls import messages
from protocols.calls.messages import DETAIL_CHARS_MAX, PIECE_BYTES_MAX, Failure
from protocols.calls.metering import BODY_BYTES_MAX, ByteMeter, Limits
from protocols.calls.rates import MICRO, Rates, compute_most
from protocols.calls.selling import Debtors, Till, choose_window
from protocols.calls.tabs import read_total
from protocols.economy.tabs.rules import GRACE_MS

LOOK_SECONDS = 1.0
SILENCE_SECONDS, IDLE_SECONDS = 15.0, 600.0
"""A session ends after this long without a message from its buyer: the first limit applies if work
is unpaid, the second otherwise."""
COVER_SECONDS = 8.0
"""The longest time that a call waits for this node's log to show a prepayment that the buyer has
already seen."""
INPUT_BYTES_HELD_MAX = 512 << 20
"""The most input held for all calls together; one buyer may use a quarter."""
_COVER_PAUSE_SECONDS = 0.02
_OVER = "the tab's term is over"


@dataclass(slots=True, eq=False)
class _Run:
    capability: bytes
    rates: Rates
    limits: Limits | None
    pieces: list[bytes] = field(default_factory=list)
    size: int = 0
    work: Work | None = None
    failed: CallFailed | None = None
    scope: trio.CancelScope = field(default_factory=trio.CancelScope)


@dataclass(slots=True, eq=False)
class Sale:
    """The session with one buyer."""

    till: Till
    session: int
    windows: dict[bytes, int] = field(default_factory=dict)
    """By capability: the largest window that has applied in this session. The seller keeps
    honouring it, because the buyer may not know yet that the window has shrunk.
    """
    runs: dict[int, _Run] = field(default_factory=dict)
    held_bytes: int = 0
    heard: float = field(default_factory=trio.current_time)

    @property
    def is_owed(self) -> bool:
        return bool(self.runs) or self.till.billed > self.till.amount


def _make_bill(session: int, number: int, work: Work) -> messages.Bill:
    """Make a call's bill. If the call came without token limits, the bill has no discount and no
    usage report: such a buyer may run an earlier release, which always signs for the full price.
    """
    units = work.count_units()
    if not work.meter.has_limits:
        return messages.Bill(session, number, *units)
    return messages.Bill(session, number, *units, work.discount or UNSET, work.report or UNSET)


class Seller:
    """Serves calls, which are paid in the network's first committee. `sales` holds the session with
    each buyer."""

    def __init__(self, node: NodeContext) -> None:
        self._node, self._wire, self._wares = node, node.services[Wire], node.services[Wares]
        self._wire.seller, self._totals = self, node.services[Totals]
        self.sales: dict[bytes, Sale] = {}
        self._held_bytes = 0
        self._debtors = Debtors()
        self._nursery: trio.Nursery | None = None
        self.calls = self.earned = self.lost = 0
        """Counters since the node started; the amounts are in millionths of a credit."""

    async def run(self) -> None:
        async with trio.open_nursery() as self._nursery:
            try:
                while True:
                    await await_beat(LOOK_SECONDS)
                    for buyer, sale in list(self.sales.items()):
                        silent_s = trio.current_time() - sale.heard
                        if silent_s > (SILENCE_SECONDS if sale.is_owed else IDLE_SECONDS):
                            self._end_session(buyer, "the buyer was silent")
                        elif self._totals.is_over(buyer, sale.till.terms.seller, GRACE_MS // 2):
                            self._end_session(buyer, _OVER)
            finally:
                self._nursery = None
                for buyer in list(self.sales):
                    self._end_session(buyer)

    def end_if_idle(self, buyer: bytes) -> bool:
        """End the session with a buyer whose tab is about to be closed. Returns False, and keeps
        the session, while calls are running or unpaid.
        """
        if buyer in self.sales and not self.sales[buyer].is_owed:
            self._end_session(buyer, _OVER)
        return buyer not in self.sales

    def list_samples(self) -> Iterator[Sample]:
        yield "econode_calls_total", ("sold",), self.calls
        yield "econode_call_credits_total", ("sold",), self.earned / MICRO
        yield "econode_call_credits_total", ("unpaid",), self.lost / MICRO

    # --- messages -----------------------------------------------------------------------------

    def handle(self, peer: bytes, message: messages.ToSeller) -> None:
        if isinstance(message, messages.Ask):
            self._wire.send(peer, self._quote(peer, message.capability))
        elif isinstance(message, messages.BeginSession):
            self._begin(peer, message)
        elif (sale := self.sales.get(peer)) is None or sale.session != message.session:
            self._wire.send(peer, messages.Gone(message.session, "lost"))
        else:
            sale.heard = trio.current_time()
            if isinstance(message, messages.Call):
                self._receive(sale, message)
            elif isinstance(message, messages.Pay):
                self._take(sale.till, message.total)
            elif isinstance(message, messages.Ping):
                self._wire.send(peer, messages.Ready(message.session))
            elif (run := sale.runs.get(message.call)) is not None:
                run.scope.cancel()
                if run.work is None:
                    self._fail(sale, message.call, "cancelled", "")

    def on_away(self, peer: bytes) -> None:
        self._end_session(peer)

    def _offer(self, buyer: bytes, capability: bytes) -> Ware | str:
        if self._totals.trouble or self._nursery is None:
            return "its node cannot take calls now"
        if pause_ms := self._debtors.get_pause_ms(buyer, read_trio_ms()):
            return (
                f"this account left calls unpaid, and is served again in {pause_ms // 1000 + 1} s"
            )
        return self._wares.find(capability, buyer)

    def _quote(self, buyer: bytes, capability: bytes) -> messages.Quote:
        ware = self._offer(buyer, capability)
        if isinstance(ware, str):
            return messages.Quote(capability, None, 1, ware, wide_tabs=True)
        is_timed = self._wares.is_timed(capability)
        slots = min(ware.jobs, messages.WINDOW_MAX) if is_timed else UNSET
        model, window = self._wares.models.get(capability), choose_window(ware.jobs)
        context = UNSET if model is None else model.context
        return messages.Quote(
            capability,
            ware.rates,
            window,
            slots=slots,
            context=context,
            wide_tabs=True,
            per_core=is_timed or UNSET,
        )

    def _begin(self, buyer: bytes, begin: messages.BeginSession) -> None:
        node, totals = self._node, self._totals
        cover = totals.read_cover(buyer, node.key.public)
        total = read_total(begin.total, node.network, node.main_id)[1]
        terms = totals.make_terms(buyer, node.key.public, total.tab)
        is_current = cover.credits and cover.tab == total.tab and not totals.is_superseded(terms)
        is_over = totals.is_expired(buyer, node.key.public)
        if not is_current or is_over or total.amount < cover.total_min:
            self._wire.send(buyer, messages.Gone(begin.session, "unknown"))
            return
        self._end_session(buyer)
        till = Till(terms)
        if stored := totals.get(terms):
            till.take(stored)
        self._take(till, begin.total)
        self.sales[buyer] = Sale(till, begin.session)
        self._wire.send(buyer, messages.Ready(begin.session, till.signed))

    def _take(self, till: Till, statement: bytes) -> None:
        """Accept and store a signed total. Only the part within the tab's cover counts as
        earned."""
        before, amount = till.signed, till.amount
        till.take(statement)
        if till.signed != before:
            self._totals.put(till.terms, statement)
        if before and (paid := min(till.amount, self._read_cover(till) * MICRO) - amount) > 0:
            self.earned += paid
            self._debtors.note_payment(till.terms.buyer, paid)

    def _read_cover(self, till: Till) -> int:
        cover = self._totals.read_cover(till.terms.buyer, till.terms.seller)
        return cover.credits if cover.tab == till.terms.tab else 0

    # --- calls --------------------------------------------------------------------------------

    def _receive(self, sale: Sale, call: messages.Call) -> None:
        if call.more and len(call.data) < PIECE_BYTES_MAX:
            raise InvalidSchema("a short piece before the end of an input")
        run = sale.runs.setdefault(
            call.call, _Run(call.capability, call.rates, call.limits or None)
        )
        if run.work is not None:
            raise InvalidSchema("input for a call that has started")
        run.pieces.append(call.data)
        run.size += len(call.data)
        sale.held_bytes += len(call.data)
        self._held_bytes += len(call.data)
        is_full = max(4 * sale.held_bytes, self._held_bytes) > INPUT_BYTES_HELD_MAX
        if run.size > BODY_BYTES_MAX or is_full:
            self._end_session(sale.till.terms.buyer, "the seller has no room for so much input")
        elif not call.more:
            self._start(sale, call.call, run)

    def _start(self, sale: Sale, number: int, run: _Run) -> None:
        buyer, capability, data = sale.till.terms.buyer, run.capability, b"".join(run.pieces)
        run.pieces.clear()
        ware = self._offer(buyer, capability)
        if isinstance(ware, str):
            self._fail(sale, number, "failed", ware)
            return
        window = max(sale.windows.get(capability, 0), choose_window(ware.jobs))
        sale.windows[capability] = window
        taken = sum(each.capability == capability for each in sale.runs.values())
        if not self._accepts_rates(run, ware, data) or taken > window:
            self._wire.send(buyer, self._quote(buyer, capability))
            self._fail(sale, number, "repriced", "its rates or its window have changed")
            return
        if taken + sale.till.count_unpaid(capability) > window:
            self._end_session(buyer, "more calls are unpaid than the seller allows")
            return
        try:
            meter = ware.make_meter(data)
            if run.limits is not None:
                meter.narrow(run.limits)
        except InvalidBytes as error:
            self._fail(sale, number, "rejected", str(error))
            return
        assert self._nursery is not None
        emit = partial(self._emit, buyer, (sale.session, number), run, meter)
        run.work = Work(buyer, data, meter, emit)
        if meter.has_limits:
            run.work.announce = partial(self._announce, buyer, sale.session, number)
        self._nursery.start_soon(self._work, sale, number, run, ware)

    def _accepts_rates(self, run: _Run, ware: Ware, data: bytes) -> bool:
        """Whether a call names the ware's rates, or those for all the cores that it reserves.
        Buyers of release 0.3.0 always name the rates of one core."""
        if run.rates == ware.rates:
            return True
        try:
            cores = read_head(data).cores if self._wares.is_timed(run.capability) else 1
        except InvalidPack:
            return False
        return run.rates == ware.rates.scale_to_cores(cores)

    async def _announce(self, buyer: bytes, session: int, number: int) -> None:
        self._wire.send(buyer, messages.Started(session, number))

    async def _emit(
        self, buyer: bytes, ids: tuple[int, int], run: _Run, meter: ByteMeter, data: bytes
    ) -> None:
        for piece, _ in split(data) if data else ():
            with trio.CancelScope(shield=True):
                await self._wire.wait_room(buyer, len(piece), run.scope)
            if run.scope.cancel_called:
                return
            try:
                meter.feed(piece)
            except InvalidBytes as error:
                run.failed = CallFailed("failed", f"its output cannot be passed on: {error}")
                run.scope.cancel()
                return
            self._wire.send(buyer, messages.Output(*ids, piece))

    async def _admit(self, till: Till, number: int, most: int) -> None:
        """Wait until the tab covers a call that may cost `most`. Raises CallFailed on timeout."""
        until = trio.current_time() + COVER_SECONDS
        while not till.admit(number, most, self._read_cover(till)):
            if trio.current_time() > until:
                raise CallFailed("failed", "its log shows too little prepayment for this call")
            await trio.sleep(_COVER_PAUSE_SECONDS)

    async def _work(self, sale: Sale, number: int, run: _Run, ware: Ware) -> None:
        work = run.work
        assert work is not None
        with run.scope:
            try:
                await self._admit(sale.till, number, compute_most(run.rates, work.meter))
                await ware.run(work)
            except CallFailed as error:
                run.failed = error
        if sale.runs.get(number) is not run:
            return
        if (failed := run.failed) is not None:
            self._fail(sale, number, failed.failure, failed.detail, failed.code, failed.report)
        elif run.scope.cancel_called and not work.has_begun:
            self._fail(sale, number, "cancelled", "")
        else:
            bill = _make_bill(sale.session, number, work)
            price = run.rates.compute_price(bill.inputs, bill.outputs) - (bill.discount or 0)
            sale.till.bill(number, run.capability, price)
            self.calls += 1
            self._forget(sale, number)
            self._wire.send(work.buyer, bill)
            run_ms = bill.outputs if work.meter.is_timed else 0
            self._wire.on_billed(work.buyer, self._node.key.public, run_ms, price)
            if work.meter.is_timed:  # the call's input and its payment
                self._wire.note_paid(work.buyer, run.size, messages=2)

    def _fail(
        self,
        sale: Sale,
        number: int,
        failure: Failure,
        detail: str,
        code: str = "",
        report: bytes = b"",
    ) -> None:
        self._forget(sale, number)
        sale.till.drop(number)
        detail = detail[:DETAIL_CHARS_MAX]
        message = messages.Fail(sale.session, number, failure, detail, code, report or UNSET)
        self._wire.send(sale.till.terms.buyer, message)

    def _forget(self, sale: Sale, number: int) -> None:
        if (run := sale.runs.pop(number, None)) is not None:
            sale.held_bytes -= run.size
            self._held_bytes -= run.size

    def _end_session(self, buyer: bytes, why: str = "") -> None:
        """End a session and its calls without a bill, and count the loss against the buyer. If
        `why` is given, it is sent to the buyer."""
        sale, begun = self.sales.pop(buyer, None), 0
        if sale is None:
            return
        for number, run in list(sale.runs.items()):
            run.scope.cancel()
            self._forget(sale, number)
            if run.work is not None and run.work.has_begun:
                begun += run.rates.compute_price(*run.work.count_units())
        lost = sale.till.write_off(begun)
        self.lost += lost
        self._debtors.note_loss(buyer, lost, read_trio_ms())
        if why:
            self._wire.send(buyer, messages.Gone(sale.session, "lost", why))
