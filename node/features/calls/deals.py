"""The buyer's sessions: one for each seller, with the calls under way and their bills.

A deal is a session together with its tab: the payment channel to that seller. The tab's cover is
the credits that the buyer has prepaid.

After each call the seller sends a bill, and the buyer pays by signing the tab's new total. An
exchange is one call within a session.
"""

import logging
import secrets
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Literal

import trio

from identity.errors import InvalidBytes, InvalidSchema
from identity.keys import compute_peer_id
from node.features.calls.market import Market, make_plain
from node.features.calls.totals import Totals
from node.features.calls.wire import Wire
from node.logger.lines import about
from node.machine.beat import read_trio_ms
from node.place import NodeContext
from protocols.calls import messages
from protocols.calls.buying import Tab
from protocols.calls.metering import ByteMeter
from protocols.calls.rates import Rates

logger = logging.getLogger("econode.calls")

IDLE_SECONDS = 300.0
"""A session without a call for this long is dropped."""
PING_SECONDS, SILENCE_SECONDS = 2.0, 10.0
"""The interval between pings, and a timeout: a seller has failed if it is silent for that long, or
takes that long to end a cancelled call.
"""
OUTPUT_BYTES_HELD_MAX = 1 << 30
"""The most output that may wait for slow readers, over all calls."""
_PIECE_BYTES = 64
"""The memory that a piece of output takes beside its bytes."""
_RETRY_SECONDS = 0.05


@dataclass(frozen=True, slots=True)
class Paid:
    """The end of a call that was billed. `price` is in millionths of a credit. `report` is the
    token usage that the seller's model server has reported, which the buyer cannot verify.
    """

    price: int
    inputs: int
    outputs: int
    report: bytes = b""


@dataclass(frozen=True, slots=True)
class Unpaid:
    """The end of a call without a bill. `may_repeat` is true if the seller is not at fault, so that
    the call may be sent to it again.
    """

    detail: str
    rejection: str | None = None
    """The rejection code, if the input is at fault."""
    may_repeat: bool = False
    report: bytes = b""
    """The error response of the seller's model server, which the buyer cannot verify."""


@dataclass(slots=True, eq=False)
class Exchange:
    """One call at one seller. It lasts until the seller ends it, even if the caller has left."""

    meter: ByteMeter
    rates: Rates
    on_end: Callable[[Paid | Unpaid], None]
    pieces: list[bytes] = field(default_factory=list)
    held_bytes: int = 0
    is_sent: bool = False
    """Whether any part of the call has been sent to the seller."""
    is_started: bool = False
    """Whether a model's server has accepted the call."""
    is_overdue: bool = False
    """Whether the call was given up because no output came."""
    first_at: float | None = None
    cancelled_at: float | None = None
    end: Paid | Unpaid | None = None
    news: trio.Event = field(default_factory=trio.Event)


@dataclass(slots=True, eq=False)
class Deal:
    """The tab at one seller, and its session."""

    tab: Tab
    session: int | None = None
    is_ready: bool = False
    exchanges: dict[int, Exchange] = field(default_factory=dict)
    used: float = field(default_factory=trio.current_time)
    heard: float = field(default_factory=trio.current_time)


class Deals:
    """Holds this buyer's deals, by seller. Their tabs are in the network's first committee."""

    def __init__(self, node: NodeContext, markets: dict[bytes, Market]) -> None:
        self._node, self._wire, self._totals = node, node.services[Wire], node.services[Totals]
        self._markets = markets
        self.all: dict[bytes, Deal] = {}
        self._held_bytes = 0
        self.nursery: trio.Nursery | None = None

    def get(self, seller: bytes) -> Deal:
        """Return the deal with a seller, creating it if needed. Its cover is updated from the
        committee's log, and may be 0.
        """
        key, deal = self._node.key, self.all.get(seller)
        cover = self._totals.read_cover(key.public, seller)
        if deal is None or deal.tab.terms.tab != cover.tab:
            if deal is not None:
                self._break(deal, "the tab has ended", "well")
            terms = self._totals.make_terms(key.public, seller, cover.tab)
            deal = self.all[seller] = Deal(Tab(terms, key))
            if stored := self._totals.get(terms):
                deal.tab.adopt(stored)
        deal.tab.cover = cover.credits
        return deal

    def quotes_wide_tabs(self, seller: bytes) -> bool:
        """Whether a seller has said that it honours any unspent cover in escrow."""
        records = (market.records.get(seller) for market in self._markets.values())
        return any(record and record.has_wide_tabs for record in records)

    def wake(self) -> None:
        """Wake the calls that wait for a seller, so that they choose again."""
        for market in self._markets.values():
            market.lot.unpark_all()

    def begin(self, deal: Deal) -> None:
        """Begin a session with the deal's seller, if its tab has cover and no session
        exists yet.
        """
        if deal.session is None and deal.tab.cover:
            deal.session = secrets.randbits(63)
            deal.heard = deal.used = trio.current_time()
            self._send_begin(deal, deal.session)

    def _send_begin(self, deal: Deal, session: int) -> None:
        tab = deal.tab
        if deal.session == session and not deal.is_ready and self.get(tab.terms.seller) is deal:
            cover = self._totals.read_cover(tab.terms.buyer, tab.terms.seller)
            self._totals.put(tab.terms, tab.begin(cover.claimed, cover.escrowed))
            self._wire.send(tab.terms.seller, messages.BeginSession(session, tab.signed))

    async def _begin_later(self, deal: Deal, session: int) -> None:
        await trio.sleep(_RETRY_SECONDS)
        self._send_begin(deal, session)

    def handle(self, peer: bytes, message: messages.ToBuyer) -> None:
        assert not isinstance(message, messages.Quote)
        deal = self.all.get(peer)
        if deal is None or deal.session != message.session:
            return
        if isinstance(message, messages.Gone):
            self._on_gone(deal, message)
            return
        if deal.is_ready or isinstance(message, messages.Ready):
            deal.heard = trio.current_time()
        try:
            if isinstance(message, messages.Ready):
                self._on_ready(deal, message)
            elif (exchange := deal.exchanges.get(message.call)) is not None:
                self._take(deal, exchange, message)
        except InvalidBytes as error:
            why = f"it broke the protocol: {make_plain(str(error))}"
            self._break(deal, why, "cheated")
            logger.warning(
                "a seller gets no calls for a day: %s",
                why,
                extra=about("seller_cheated", seller=compute_peer_id(peer)),
            )

    def _on_ready(self, deal: Deal, ready: messages.Ready) -> None:
        if not deal.is_ready:
            deal.tab.adopt(ready.total or b"")
            self._totals.put(deal.tab.terms, deal.tab.signed)
            deal.is_ready = True
            self.wake()

    def _take(
        self,
        deal: Deal,
        exchange: Exchange,
        message: messages.Started | messages.Output | messages.Bill | messages.Fail,
    ) -> None:
        if isinstance(message, messages.Started):
            exchange.is_started = exchange.meter.has_limits
            exchange.news.set()
        elif isinstance(message, messages.Output):
            if not message.data:
                raise InvalidSchema("an empty piece of output")
            pieces = exchange.meter.feed(message.data)
            exchange.first_at = exchange.first_at or trio.current_time()
            deal.tab.has_answered = True
            if exchange.meter.is_timed:
                self._wire.note_paid(deal.tab.terms.seller, len(message.data))
            if exchange.cancelled_at is None:
                exchange.pieces += pieces
                size = len(message.data) + _PIECE_BYTES * max(1, len(pieces))
                exchange.held_bytes += size
                self._held_bytes += size
                exchange.news.set()
                if self._held_bytes > OUTPUT_BYTES_HELD_MAX:
                    self.cancel(deal, message.call)
        elif isinstance(message, messages.Fail):
            code = make_plain(message.code) if message.failure == "rejected" else None
            detail = make_plain(message.detail) or "it gave no reason"
            is_well = exchange.cancelled_at is not None or message.failure == "repriced"
            self._end(deal, message.call, Unpaid(detail, code, is_well, message.report or b""))
        else:
            if exchange.cancelled_at is None and not exchange.meter.is_answer:
                raise InvalidSchema("it billed a call without an answer")
            price = deal.tab.pay(message, exchange.rates, exchange.meter)
            paid = Paid(price, message.inputs, message.outputs, message.report or b"")
            self._end(deal, message.call, paid)
            self._pay(deal.tab, message.session)
            run_ms = message.outputs if exchange.meter.is_timed else 0
            self._wire.on_billed(deal.tab.terms.buyer, deal.tab.terms.seller, run_ms, price)
            if exchange.meter.is_timed:
                self._wire.note_paid(deal.tab.terms.seller, 0, messages=2)

    def _pay(self, tab: Tab, session: int) -> None:
        self._totals.put(tab.terms, tab.signed)
        self._wire.send(tab.terms.seller, messages.Pay(session, tab.signed))

    def _on_gone(self, deal: Deal, gone: messages.Gone) -> None:
        if gone.reason == "unknown" and not deal.is_ready and self.nursery is not None:
            self.nursery.start_soon(self._begin_later, deal, gone.session)
            return
        detail = make_plain(gone.detail) or "it has lost the session"
        self._break(
            deal,
            detail,
            "well" if deal.is_ready and (deal.exchanges or self._is_over(deal)) else "failed",
        )

    def _is_over(self, deal: Deal) -> bool:
        return self._totals.is_over(deal.tab.terms.buyer, deal.tab.terms.seller)

    def on_away(self, peer: bytes) -> None:
        if (deal := self.all.get(peer)) is not None:
            is_busy = deal.exchanges or not deal.is_ready
            self._break(deal, "the connection was lost", "failed" if is_busy else "well")

    def _break(self, deal: Deal, why: str, verdict: Literal["well", "failed", "cheated"]) -> None:
        """End a session and its calls. Unless the verdict is "well", a failure is recorded against
        the seller; "cheated" means that it broke the protocol.
        """
        if deal.session is None:
            return
        deal.session, deal.is_ready = None, False
        for market in self._markets.values():
            if verdict != "well" and (record := market.records.get(deal.tab.terms.seller)):
                record.note_failure(why, read_trio_ms(), has_cheated=verdict == "cheated")
        for call in list(deal.exchanges):
            self._end(deal, call, Unpaid(why, may_repeat=verdict == "well"))
        self.wake()

    def _end(self, deal: Deal, call: int, end: Paid | Unpaid) -> None:
        exchange = deal.exchanges.pop(call)
        deal.tab.drop(call)
        deal.used, exchange.end = trio.current_time(), end
        exchange.on_end(end)
        exchange.news.set()

    def take_pieces(self, exchange: Exchange) -> list[bytes]:
        """Remove and return the output that has arrived since the last take."""
        pieces, exchange.pieces = exchange.pieces, []
        self._held_bytes -= exchange.held_bytes
        exchange.held_bytes = 0
        return pieces

    def cancel(self, deal: Deal, call: int) -> None:
        exchange = deal.exchanges.get(call)
        if exchange is not None and exchange.cancelled_at is None and deal.session is not None:
            exchange.cancelled_at = trio.current_time()
            if exchange.is_sent:
                self._wire.send(deal.tab.terms.seller, messages.Cancel(deal.session, call))
            else:
                self._end(deal, call, Unpaid("it was cancelled", may_repeat=True))

    def look(self) -> None:
        """Ping the sellers that owe an answer, and drop idle sessions."""
        now = trio.current_time()
        for seller, deal in list(self.all.items()):
            if deal.session is not None and (deal.exchanges or not deal.is_ready):
                self._watch(deal, deal.session, now)
            elif now - deal.used > IDLE_SECONDS:
                del self.all[seller]

    def _watch(self, deal: Deal, session: int, now: float) -> None:
        cancelled = (each.cancelled_at or now for each in deal.exchanges.values())
        if now - min(deal.heard, min(cancelled, default=now)) > SILENCE_SECONDS:
            self._break(deal, f"it was silent for {SILENCE_SECONDS:.0f} s", "failed")
        elif deal.is_ready:
            self._wire.send(deal.tab.terms.seller, messages.Ping(session))
