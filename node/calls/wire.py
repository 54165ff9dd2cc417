"""Carries the messages of calls between this node and its peers.

A call goes straight from a buyer to a seller, within a session between the two. Its input and
output (its bodies) travel in pieces. The seller then sends a bill, and the buyer pays with a signed
total.
"""

from collections.abc import Callable, Iterator
from typing import Protocol, TypeVar

import trio

from identity import schema
from node.calls.roles import BillListener
from node.place import NodeContext
from protocols.calls.messages import (
    FEATURE,
    MESSAGE_BYTES_MAX,
    PIECE_BYTES_MAX,
    CallMessage,
    Pay,
    ToBuyer,
    ToSeller,
    decode_call_message,
)

SHORT_WAITING_MAX = 1_024
"""A short piece of a body waits while this many frames are queued for the peer. That
keeps space in the queue for bills and signed totals.
"""
_SHORT_BYTES = 4_096
_URGENT_BYTES = 1 << 20
_PAUSE_SECONDS = 0.002
_IN_FLIGHT_BYTES = 4 << 20
_M_contra = TypeVar("_M_contra", contravariant=True)


class Side(Protocol[_M_contra]):
    """The buying or the selling side of a node. `handle` raises InvalidBytes."""

    def handle(self, peer: bytes, message: _M_contra) -> None: ...

    def on_away(self, peer: bytes) -> None:
        """End the session with a peer whose connection was lost."""


class CallWire:
    """Sends call messages, and passes received ones to the buying or the selling side.

    A lost frame ends all sessions with that peer, so no session has a gap. The next session
    resumes their runs.
    """

    buyer: Side[ToBuyer]
    seller: Side[ToSeller]

    def __init__(self, node: NodeContext) -> None:
        self._streams = node.transport.open_side(
            FEATURE, MESSAGE_BYTES_MAX, self._on_frame, self._end_sessions
        )
        self.can_reach: Callable[[bytes], bool] = self._streams.can_reach
        self._bill_listeners = node.services.list_of(BillListener)
        self._node = node
        self._streams.look_up_peer = self._look_up_account
        self._is_ending_sessions = False

    def call_after_messages(self, finish: Callable[[], None]) -> None:
        """Have `finish` called after the messages that have arrived together, before any other task
        runs."""
        self._streams.after_frames = finish

    async def _look_up_account(self, peer: bytes) -> None:
        """On a light node (one without a ledger) that sells, ask the committee's members whether a
        newly connected peer has an account.
        """
        main = self._node.places.get(self._node.main_id)
        if main and main.light and main.chain.state.get_standing_bond(self._node.key.public):
            await main.light.look_up_peer(peer)

    def on_billed(self, buyer: bytes, seller: bytes, run_ms: int, price: int) -> None:
        for listener in self._bill_listeners:
            listener.note_bill(buyer, seller, run_ms, price)

    async def run(self) -> None:
        await self._streams.run()

    def send(self, peer: bytes, message: CallMessage) -> bool:
        """Send a message. Returns False, and ends the peer's sessions, if it is unreachable."""
        if self._streams.send(peer, schema.encode(message), is_patient=isinstance(message, Pay)):
            return True
        self._end_sessions(peer)
        return False

    def grant_read_allowance(self, peer: bytes, size: int, messages: int = 0) -> None:
        """Raise the limit on the rate at which this node reads from a peer that is not a committee
        member, by `size` bytes and `messages` messages. This is for the traffic of calls that are
        paid by time.
        """
        self._streams.refund_requested_data(peer, size, messages)

    async def wait_until_sendable(
        self,
        peer: bytes,
        size: int,
        scope: trio.CancelScope | None = None,
        *,
        is_urgent: bool = False,
    ) -> None:
        """Wait until a piece of this size may be sent, or its call's `scope` is cancelled."""
        if size > _SHORT_BYTES:
            await self._streams.wait_turn(peer, is_urgent, scope)
            return
        while self._streams.count_waiting(peer) >= SHORT_WAITING_MAX:
            if scope is not None and scope.cancel_called:
                return
            await trio.sleep(_PAUSE_SECONDS)

    async def _on_frame(self, peer: bytes, frame: bytes) -> int:
        """Dispatch a message, and return the bytes that the peer may have in flight."""
        message = decode_call_message(frame)
        if isinstance(message, ToSeller):
            self.seller.handle(peer, message)
        else:
            self.buyer.handle(peer, message)
        return _IN_FLIGHT_BYTES

    def _end_sessions(self, peer: bytes) -> None:
        if not self._is_ending_sessions:
            self._is_ending_sessions = True
            try:
                self.buyer.on_away(peer)
                self.seller.on_away(peer)
            finally:
                self._is_ending_sessions = False


def is_interactive(body_bytes: int, is_timed: bool) -> bool:
    """Whether a body is sent before bulk data: it is small and not paid by time, like a chat."""
    return not is_timed and body_bytes <= _URGENT_BYTES


def split(data: bytes) -> Iterator[tuple[bytes, bool]]:
    """The pieces of a body, at least one, and for each whether more follow."""
    for start in range(0, len(data) or 1, PIECE_BYTES_MAX):
        yield data[start : start + PIECE_BYTES_MAX], start + PIECE_BYTES_MAX < len(data)
