"""Transfers blobs (tasks' inputs and results) between peers.

Runs the state machine of `protocols/network/blobs.py` with the blob store and the connections. A
sender offers a blob, and the receiver requests its chunks with "want" messages. Peers' messages
wait in a bounded queue for one task, so a slow disk delays blobs but never consensus.

A small blob is sent right after its offer, which saves the receiver's want. A receiver that has
already sent the want ignores the second copy.

A peer gets only the blobs that the `RecipientBook` grants it. One that offers a blob of others must
send it all the same, and so becomes a recipient.
"""

import contextlib
import logging
import math
from collections.abc import Callable, Iterable, Sequence

import trio

from identity.errors import EconodeError
from identity.keys import compute_peer_id
from node.logger.lines import about
from node.machine.beat import await_beat
from node.network.replication.async_blob_store import SMALL_BYTES, AsyncBlobStore
from node.network.replication.blob_store import (
    BlobAbsent,
    BlobCorrupt,
    BlobError,
    BlobWriter,
    StoreFull,
)
from node.network.replication.recipients import RecipientBook
from protocols.bounded import put_newest
from protocols.network.blob_messages import (
    Action,
    BeginBlob,
    BlobChunk,
    BlobFetchFailed,
    BlobOffer,
    BlobOfferAnswer,
    BlobWant,
    Complete,
    Lookup,
    Measure,
    Message,
    Misbehaved,
    OfferEnded,
    ReadBlobPart,
    SendBlobMessage,
    Supplied,
    WriteBlobPart,
)
from protocols.network.blobs import BlobTransfers

logger = logging.getLogger("econode.blobs")

WORK_WAITING_MAX = 4_096
"""The length of the queue at which peers' messages are dropped."""
WORK_AT_ONCE = 16
OFFERS_AT_ONCE = 16
"""The most offers pending at one peer. A peer accepts at most twice as many."""
TIMER_SECONDS = 1.0
REFUSE_AFTER_MS = 3_000
"""A want without a right waits this long, since the peer's ledger may be ahead of this node's."""
FAILED_KEPT_MAX = 1_024
"""The number of reasons for failed fetches that are kept for the waiting callers."""

Work = Callable[[], list[Action]]


class BlobUnavailable(EconodeError):
    """No holder delivered the blob."""


class _PendingOffer:
    """An offer of a blob to one peer, and its outcome once it has `ended`."""

    def __init__(self) -> None:
        self.ended = trio.Event()
        self.peer_has_blob = False


class BlobExchange:
    """All blob transfers of a node. `send` hands a message to the links."""

    def __init__(
        self,
        store: AsyncBlobStore,
        send: Callable[[bytes, Message], None],
        clock_ms: Callable[[], int],
    ) -> None:
        self.store = store
        self._send = send
        self._clock_ms = clock_ms
        self.recipients = RecipientBook()
        self._transfers = BlobTransfers()
        self._held_back: dict[ReadBlobPart, int] = {}
        """The reads that wait for their right, each with the time of its refusal."""
        self._writers: dict[bytes, BlobWriter] = {}
        self._fully_received: list[BlobWriter] = []
        """Blobs whose last chunk has come; they are finished together."""
        self._delayed_wants: dict[bytes, SendBlobMessage] = {}
        """Requests ("wants") for small blobs. They are delayed briefly, because the blob usually
        arrives unasked right after its offer.
        """
        self._fetch_events: dict[bytes, trio.Event] = {}
        self._failure_reasons: dict[bytes, str] = {}
        self._offers: dict[tuple[bytes, bytes], _PendingOffer] = {}
        self._limiters: dict[bytes, trio.CapacityLimiter] = {}
        self._connected: set[bytes] = set()
        self._work_sender, self._work_receiver = trio.open_memory_channel[Work](math.inf)

    async def run(self) -> None:
        """Serve peers until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._tick)
            try:
                async for work in self._work_receiver:
                    await self._perform_all(work())
                    waiting = self._work_receiver.statistics().current_buffer_used
                    for _ in range(min(waiting, WORK_AT_ONCE)):  # their answers share a write
                        next_work = self._work_receiver.receive_nowait()
                        await self._perform_all(next_work())
                    while self._fully_received:
                        await self._perform_all(await self._store_received())
                    wants = self._delayed_wants
                    self._delayed_wants = {}
                    for want in wants.values():
                        self._send(want.peer, want.message)
            finally:
                for writer in (*self._writers.values(), *self._fully_received):
                    writer.abort()

    def handle(self, peer: bytes, message: Message) -> None:
        """Queue a peer's message. A full queue drops it, and the peer asks again."""
        self._enqueue_or_drop(lambda: self._transfers.handle(peer, message, self._clock_ms()))

    def retry_reads(self) -> None:
        """Serve the peers that have got their right meanwhile, and refuse the overdue ones."""
        if self._held_back:
            self._enqueue_or_drop(lambda: list(self._held_back))

    def note_link(self, peer: bytes, is_up: bool) -> None:
        """Record that the connection to `peer` came up or went down."""
        if is_up:
            self._connected.add(peer)
        else:
            self._connected.discard(peer)
            self._enqueue_or_drop(lambda: self._transfers.peer_away(peer, self._clock_ms()))

    async def push(
        self,
        digest: bytes,
        size: int,
        peers: Iterable[bytes],
        enough: int,
        seconds: float = math.inf,
    ) -> set[bytes]:
        """Offer a stored blob to `peers`; return those that hold it, as soon as `enough` do, all
        have answered, or `seconds` have passed. The other offers continue."""
        holders: set[bytes] = set()
        done = trio.Event()
        waiting = set(peers)

        async def offer(peer: bytes) -> None:
            if await self._offer(peer, digest, size):
                holders.add(peer)
            waiting.discard(peer)
            if len(holders) >= enough or not waiting:
                done.set()

        async with trio.open_nursery() as nursery:
            for peer in list(waiting):
                nursery.start_soon(offer, peer)
            if waiting:
                with trio.move_on_after(seconds):
                    await done.wait()
            nursery.cancel_scope.cancel()
        return holders

    async def fetch(self, digest: bytes, size: int, holders: Sequence[bytes]) -> bytes:
        """The blob's bytes, from the store or from `holders`, connected ones first. Raises
        BlobUnavailable, StoreFull. Cancelling leaves the transfer to end by itself."""
        now = self._clock_ms
        ranked = sorted(holders, key=lambda peer: peer not in self._connected)
        return await self._get_or_fetch(
            digest, lambda: self._transfers.fetch(digest, size, ranked, now())
        )

    async def seek(self, digest: bytes, holder: bytes) -> bytes:
        """Like `fetch`, for a blob of unknown size: `holder` is asked for the size."""
        now = self._clock_ms
        return await self._get_or_fetch(digest, lambda: self._transfers.seek(digest, holder, now()))

    async def fetch_with_untrusted_size(
        self, digest: bytes, size: int, holders: Sequence[bytes]
    ) -> bytes:
        """Like `fetch`, for a `size` that may be wrong. If the fetch fails, it is retried with the
        size that each holder states.
        """
        try:
            return await self.fetch(digest, size, holders)
        except BlobUnavailable:
            for holder in holders:
                with contextlib.suppress(BlobUnavailable):
                    return await self.seek(digest, holder)
            raise

    async def _get_or_fetch(self, digest: bytes, begin: Work) -> bytes:
        if self.store.store.has(digest):
            with contextlib.suppress(BlobAbsent):  # lost on disk: fetch it from others
                return await self.store.get(digest)
        event = self._fetch_events.setdefault(digest, trio.Event())
        self._enqueue_own(begin)
        await event.wait()
        try:
            return await self.store.get(digest)
        except BlobAbsent:
            reason = self._failure_reasons.get(digest, "it left the store again")
            raise BlobUnavailable(
                f"blob {digest.hex()[:16]} (a task's input or result) cannot be fetched: {reason}"
            ) from None

    async def _offer(self, peer: bytes, digest: bytes, size: int) -> bool:
        limiter = self._limiters.setdefault(peer, trio.CapacityLimiter(OFFERS_AT_ONCE))
        self.recipients.note_offer(digest, peer)
        async with limiter:
            offer = self._offers.get((peer, digest))
            if offer is None:
                offer = self._offers[peer, digest] = _PendingOffer()
                now = self._clock_ms
                self._enqueue_own(lambda: self._transfers.offer(peer, digest, size, now()))
            await offer.ended.wait()
            return offer.peer_has_blob

    def _enqueue_own(self, work: Work) -> None:
        """Queue this node's own fetch or offer. It is never dropped, because its caller would wait
        forever.
        """
        self._work_sender.send_nowait(work)

    def _enqueue_or_drop(self, work: Work) -> None:
        if self._work_sender.statistics().current_buffer_used < WORK_WAITING_MAX:
            self._work_sender.send_nowait(work)
        else:
            logger.warning(
                "too many transfers of task inputs and results are waiting, so one request was"
                " dropped; peers will ask again",
                extra=about("blobs_busy"),
            )

    async def _tick(self) -> None:
        while True:
            await await_beat(TIMER_SECONDS)
            self._enqueue_or_drop(lambda: self._transfers.on_timer(self._clock_ms()))
            self.retry_reads()

    async def _perform_all(self, actions: list[Action]) -> None:
        todo = list(reversed(actions))
        while todo:
            todo.extend(reversed(await self._perform(todo.pop())))

    async def _perform(self, action: Action) -> list[Action]:
        match action:
            case SendBlobMessage():
                await self._send_or_delay(action)
            case Lookup():
                is_known = self.recipients.has(action.digest, action.peer)
                is_held = is_known and self.store.store.has(action.digest)
                answer = BlobOfferAnswer.HELD if is_held else BlobOfferAnswer.WANTED
                return self._transfers.looked_up(
                    action.peer, action.digest, answer, self._clock_ms()
                )
            case ReadBlobPart():
                return await self._read(action)
            case Measure():
                size = self.store.store.size(action.digest) if self._may_serve(action) else None
                return self._transfers.measured(action.peer, action.digest, size)
            case BeginBlob():
                return await self._begin(action)
            case WriteBlobPart():
                return await self._write(action)
            case Complete():
                if action.digest in self._writers:
                    self._fully_received.append(self._writers.pop(action.digest))
            case BlobFetchFailed():
                self._fail_fetch(action.digest, action.reason)
            case OfferEnded():
                self._end_offer(action)
            case Supplied():
                self.recipients.add([(action.digest, action.peer)])
            case Misbehaved():
                logger.warning(
                    "peer %s broke the protocol for transferring task inputs and results: %s",
                    compute_peer_id(action.peer)[-8:],
                    action.reason,
                    extra=about("blob_fault", peer=compute_peer_id(action.peer)),
                )
        return []

    async def _send_or_delay(self, send: SendBlobMessage) -> None:
        peer = send.peer
        message = send.message
        if type(message) is BlobWant and message.offset == 0 and message.size <= SMALL_BYTES:
            self._delayed_wants[message.digest] = send
            return
        self._send(peer, message)
        is_pushed = (peer, message.digest) in self._offers
        if type(message) is BlobOffer and is_pushed and 0 < message.size <= SMALL_BYTES:
            # If the blob cannot be read, the peer asks for it and is told that it is missing.
            with contextlib.suppress(BlobAbsent, BlobError):
                data = await self.store.read(message.digest, 0, message.size)
                self._send(peer, BlobChunk(digest=message.digest, offset=0, data=data))

    def _may_serve(self, action: ReadBlobPart | Measure) -> bool:
        is_stored = self.store.store.has(action.digest)
        return is_stored and self.recipients.may_get(action.digest, action.peer)

    async def _read(self, action: ReadBlobPart) -> list[Action]:
        data = b""
        if self._may_serve(action):
            with contextlib.suppress(BlobAbsent, BlobError):
                data = await self.store.read(action.digest, action.offset, action.size)
        elif self.store.store.has(action.digest):
            now_ms = self._clock_ms()
            if now_ms < self._held_back.setdefault(action, now_ms + REFUSE_AFTER_MS):
                return []
        self._held_back.pop(action, None)
        return self._transfers.read_done(
            action.peer, action.digest, action.offset, action.size, data or None
        )

    async def _begin(self, action: BeginBlob) -> list[Action]:
        writer = self._writers.pop(action.digest, None)
        if writer is not None:
            writer.abort()
        try:
            self._writers[action.digest] = await self.store.begin(action.digest, action.size)
        except (BlobError, StoreFull) as error:
            return self._give_up(action.digest, str(error))
        return []

    async def _write(self, action: WriteBlobPart) -> list[Action]:
        self._delayed_wants.pop(action.digest, None)
        writer = self._writers.get(action.digest)
        if writer is None:
            return []
        try:
            await self.store.write(writer, action.offset, action.data)
        except (BlobError, StoreFull) as error:
            return self._give_up(action.digest, str(error))
        return []

    async def _store_received(self) -> list[Action]:
        failed = await self.store.finish_all(self._fully_received)
        writers = self._fully_received
        self._fully_received = []
        actions: list[Action] = []
        for writer in writers:
            error = failed.get(writer)
            if error is None:
                self._wake_fetchers(writer.digest)
                actions += self._transfers.stored(writer.digest)
            elif isinstance(error, BlobCorrupt):
                actions += self._transfers.corrupt(writer.digest, self._clock_ms())
            else:
                writer.abort()
                actions += self._give_up(writer.digest, str(error))
        return actions

    def _give_up(self, digest: bytes, reason: str) -> list[Action]:
        self._fail_fetch(digest, reason)
        return self._transfers.cancel(digest)

    def _fail_fetch(self, digest: bytes, reason: str) -> None:
        writer = self._writers.pop(digest, None)
        if writer is not None:
            writer.abort()
        if digest in self._fetch_events:
            put_newest(self._failure_reasons, digest, reason, FAILED_KEPT_MAX)
        self._wake_fetchers(digest)

    def _wake_fetchers(self, digest: bytes) -> None:
        event = self._fetch_events.pop(digest, None)
        if event is not None:
            event.set()

    def _end_offer(self, ended: OfferEnded) -> None:
        offer = self._offers.pop((ended.peer, ended.digest), None)
        if offer is not None:
            offer.peer_has_blob = ended.held
            offer.ended.set()
