"""Passes signed address records between connected peers.

A record says at which addresses a node can be reached. It is "confirmed" once its signer is known
to have an account. Each side sends all its confirmed records when a connection begins, and later
each one that changes. The records travel on a stream of their own, which peers of earlier releases
decline.
"""

import math
from dataclasses import dataclass
from itertools import islice
from typing import Any
from weakref import WeakKeyDictionary

import trio

from node.network.links.address_book import AddressBook
from node.network.links.rate import RateLimiter
from node.network.links.transport import Transport
from protocols.network.addresses import FEATURE, RECORD_BYTES_MAX

RECORDS_PER_SEND_MAX = 64
"""The most records that one call of `send` sends to one peer."""
VERIFIED_PER_SECOND_MAX = 256
"""The most received records that are verified per second, from all peers together that are not
committee members. Records from members are not limited.
"""
PAUSE_SECONDS_MIN, PAUSE_SECONDS_MAX = 1.0, 120.0
"""The pause after a peer declined or ended the stream. It doubles each time."""


@dataclass(slots=True)
class _Progress:
    """How far the sending of records over one connection has come: the last version of the address
    book that was sent, and the backoff after a failed stream.
    """

    version: int = 0
    resume_at: float = -math.inf
    pause_s: float = PAUSE_SECONDS_MIN


class AddressExchange:
    """Sends and receives address records. The caller runs `streams.run`, and calls `send`
    periodically."""

    def __init__(self, transport: Transport, book: AddressBook) -> None:
        self._transport = transport
        self._book = book
        self._progress: WeakKeyDictionary[Any, _Progress] = WeakKeyDictionary()
        self._pace = RateLimiter(VERIFIED_PER_SECOND_MAX)
        self.streams = transport.open_side(
            FEATURE, RECORD_BYTES_MAX, self._on_record, self._on_stream_ended
        )

    def send(self) -> None:
        """Send each connected peer the next records that it has not been sent."""
        now = trio.current_time()
        for peer, connection in self._transport.list_connected().items():
            progress = self._progress.setdefault(connection, _Progress())
            is_due = progress.version < self._book.version and now >= progress.resume_at
            if not is_due or self.streams.count_waiting(peer):
                continue
            for version, _, entry in islice(
                self._book.list_confirmed(progress.version), RECORDS_PER_SEND_MAX
            ):
                if not self.streams.send(peer, entry.data):
                    break
                progress.version = version

    async def _on_record(self, peer: bytes, frame: bytes) -> int:
        if self._transport.is_member(peer):
            await trio.lowlevel.checkpoint()
        else:
            await self._pace.wait(1)
        self._book.add_record(frame)
        return 0  # the stream's usual window is enough

    def _on_stream_ended(self, peer: bytes) -> None:
        """After a stream has ended, send all records again: any of them may have been lost."""
        connection = self._transport.list_connected().get(peer)
        if connection is not None and (progress := self._progress.get(connection)) is not None:
            progress.version, progress.resume_at = 0, trio.current_time() + progress.pause_s
            progress.pause_s = min(2 * progress.pause_s, PAUSE_SECONDS_MAX)
