"""Transfers blobs (tasks' inputs and results) between peers in chunks. This is a state machine
without I/O, for both sending and receiving; its caller is called the host.

The receiver controls the transfer. It asks one holder (a peer that has the blob) after another for
chunks, a window at a time. A sender may start a transfer with an offer, which the receiver answers
with BlobHave once the blob is stored. A node that needs a blob calls `fetch`, or `seek` if it does
not know the size. After a timeout, a fetch goes on with the next holder and keeps its chunks. If
the complete blob does not match its digest and came from one source, that source is blamed. If it
came from several, the fetch starts again with one source at a time, to find the liar.

Inputs are messages (`handle`), the host's answers (`looked_up`, `read_done`, `measured`, `stored`,
`corrupt`) and time (`on_timer`, at `next_ms`). Each returns the actions for the host to perform, in
order. The messages are unsigned and may have unknown fields; the connection identifies `peer` (any
hashable bytes).
"""

from collections.abc import Iterable
from dataclasses import dataclass, field

from protocols.ledger.operations.operation import BLOB_BYTES_MAX
from protocols.network.blob_messages import (
    CHUNK_BYTES,
    Action,
    BeginBlob,
    BlobChunk,
    BlobFetchFailed,
    BlobHave,
    BlobMissing,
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

WINDOW_CHUNKS = 8
CHUNK_TIMEOUT_MS = 10_000  # the longest wait for any requested chunk from a holder
STRIKES_MAX = 3  # timeouts in a row before a holder is given up
TIMEOUTS_MAX = 64  # timeouts in total before a fetch is given up
FETCHES_MAX = 64
HOLDERS_MAX = 16
OFFERS_MAX = 256  # own offers under way
OFFERS_PEER_MAX = 32  # a peer's offers that wait for the host or are being fetched
OFFER_TIMEOUT_MS = 5_000
OFFER_ATTEMPTS_MAX = 5
READS_PEER_MAX = 2 * WINDOW_CHUNKS


@dataclass(slots=True)
class _Fetch:
    digest: bytes
    size: int
    holders: list[bytes]  # the first one is asked
    missing: list[int] = field(default_factory=list)  # offsets, the next one last
    waiting: dict[int, tuple[bytes, int]] = field(default_factory=dict)  # offset -> peer, deadline
    strikes: dict[bytes, int] = field(default_factory=dict)
    offered_by: set[bytes] = field(default_factory=set)
    sources: set[bytes] = field(default_factory=set)
    is_single_source: bool = False  # all bytes from one source, to find a liar
    complete: bool = False
    timeouts: int = 0

    def chunk_size(self, offset: int) -> int:
        return min(CHUNK_BYTES, self.size - offset)


@dataclass(slots=True)
class _Offer:
    size: int
    deadline_ms: int
    attempts: int = 1
    highest_offset: int = -1  # highest offset that was asked for


@dataclass(slots=True)
class _SizeQuery:
    holder: bytes  # who is asked how large the blob is
    deadline_ms: int
    attempts: int = 1


class BlobTransfers:
    """All transfers of one node. See the module's docstring for the rules."""

    def __init__(self) -> None:
        self._fetches: dict[bytes, _Fetch] = {}
        self._size_queries: dict[bytes, _SizeQuery] = {}
        self._offers: dict[tuple[bytes, bytes], _Offer] = {}
        self._lookups: dict[tuple[bytes, bytes], int] = {}
        self._reads: dict[bytes, set[tuple[bytes, int, int]]] = {}

    @property
    def next_ms(self) -> int | None:
        """The earliest time at which `on_timer` must be called, or None."""
        deadlines = [offer.deadline_ms for offer in self._offers.values()]
        deadlines += [search.deadline_ms for search in self._size_queries.values()]
        for fetch in self._fetches.values():
            deadlines.extend(deadline for _, deadline in fetch.waiting.values())
        return min(deadlines, default=None)

    # --- requests of the host -----------------------------------------------------------------

    def fetch(
        self, digest: bytes, size: int, holders: Iterable[bytes], now_ms: int
    ) -> list[Action]:
        """Pull a blob, or add holders to its fetch. Ends with Complete or Failed."""
        if not 0 <= size <= BLOB_BYTES_MAX:
            return [BlobFetchFailed(digest, f"a blob of {size} bytes, at most {BLOB_BYTES_MAX}")]
        fetch = self._fetches.get(digest)
        if fetch is not None:
            self._add_holders(fetch, holders)
            return []
        if len(self._fetches) >= FETCHES_MAX:
            return [BlobFetchFailed(digest, f"{FETCHES_MAX} blobs are being fetched already")]
        self._size_queries.pop(digest, None)
        fetch = self._fetches[digest] = _Fetch(digest, size, [])
        self._add_holders(fetch, holders)
        return [*self._restart(fetch), *self._request_chunks(fetch, now_ms)]

    def seek(self, digest: bytes, holder: bytes, now_ms: int) -> list[Action]:
        """Pull a blob of unknown size from a peer that may hold it. Ends as `fetch` does."""
        if digest in self._size_queries:
            return []
        if digest in self._fetches:
            return self.fetch(digest, self._fetches[digest].size, [holder], now_ms)
        if len(self._size_queries) >= FETCHES_MAX:
            return [BlobFetchFailed(digest, f"{FETCHES_MAX} blobs are being sought already")]
        self._size_queries[digest] = _SizeQuery(holder, now_ms + OFFER_TIMEOUT_MS)
        return [_ask_size(digest, holder)]

    def cancel(self, digest: bytes) -> list[Action]:
        """Give up a fetch: no longer needed, or the store is full. Peers that offered the blob are
        told."""
        fetch = self._fetches.pop(digest, None)
        peers = sorted(fetch.offered_by) if fetch else []
        return [SendBlobMessage(peer, BlobMissing(digest=digest)) for peer in peers]

    def offer(self, peer: bytes, digest: bytes, size: int, now_ms: int) -> list[Action]:
        """Push a blob that the host holds. Ends with OfferEnded."""
        if (peer, digest) in self._offers:
            return []
        if len(self._offers) >= OFFERS_MAX:
            return [OfferEnded(peer, digest, held=False)]
        self._offers[peer, digest] = _Offer(size, now_ms + OFFER_TIMEOUT_MS)
        return [SendBlobMessage(peer, BlobOffer(digest=digest, size=size))]

    # --- responses of the host ----------------------------------------------------------------

    def looked_up(
        self, peer: bytes, digest: bytes, answer: BlobOfferAnswer, now_ms: int
    ) -> list[Action]:
        """Take the host's answer to a `Lookup` action: whether it holds, wants or refuses the
        blob."""
        size = self._lookups.pop((peer, digest), None)
        if size is None:
            return []  # the peer has left meanwhile
        if answer is BlobOfferAnswer.HELD:
            return [SendBlobMessage(peer, BlobHave(digest=digest))]
        if answer is BlobOfferAnswer.REFUSED:
            return [SendBlobMessage(peer, BlobMissing(digest=digest))]
        existing = self._fetches.get(digest)
        if existing is None and len(self._fetches) >= FETCHES_MAX:
            return []  # the peer offers again
        if existing is not None and existing.size != size:
            return []  # one of the two sizes is a lie; the honest peer offers again
        actions = self.fetch(digest, size, [peer], now_ms)
        self._fetches[digest].offered_by.add(peer)
        return actions

    def read_done(
        self, peer: bytes, digest: bytes, offset: int, size: int, data: bytes | None
    ) -> list[Action]:
        """Take the host's answer to a `ReadBlobPart` action, and send the chunk. `data` is None if
        it is missing."""
        reads = self._reads.get(peer, set())
        if (digest, offset, size) not in reads:
            return []  # the peer has left meanwhile
        reads.remove((digest, offset, size))
        if not reads:
            del self._reads[peer]
        if data is None:
            return [SendBlobMessage(peer, BlobMissing(digest=digest))]
        return [SendBlobMessage(peer, BlobChunk(digest=digest, offset=offset, data=data))]

    def measured(self, peer: bytes, digest: bytes, size: int | None) -> list[Action]:
        """Take the host's answer to a `Measure` action. `size` is None if the host lacks the
        blob."""
        if size is None:
            return [SendBlobMessage(peer, BlobMissing(digest=digest))]
        return [SendBlobMessage(peer, BlobOffer(digest=digest, size=size))]

    def stored(self, digest: bytes) -> list[Action]:
        """Take the host's answer to a `Complete` action: the blob is verified and stored
        durably. The host decides anew on the offers of those who have not supplied it."""
        if (fetch := self._fetches.pop(digest, None)) is None:
            return []
        actions: list[Action] = []
        for peer in sorted(fetch.offered_by):
            if fetch.sources <= {peer}:
                actions += [Supplied(peer, digest), SendBlobMessage(peer, BlobHave(digest=digest))]
            else:
                self._lookups[peer, digest] = fetch.size
                actions.append(Lookup(peer, digest, fetch.size))
        return actions

    def corrupt(self, digest: bytes, now_ms: int) -> list[Action]:
        """Take the host's answer to a `Complete` action: the bytes do not match the digest. Fetch
        again."""
        fetch = self._fetches.get(digest)
        if fetch is None:
            return []
        actions: list[Action] = []
        if len(fetch.sources) == 1:
            (liar,) = fetch.sources
            actions.append(Misbehaved(liar, "its bytes are not the blob it named"))
            self._drop_holder(fetch, liar)
        fetch.is_single_source = True
        return [*actions, *self._restart(fetch), *self._request_chunks(fetch, now_ms)]

    # --- messages, connections and timers -----------------------------------------------------

    def handle(self, peer: bytes, message: Message, now_ms: int) -> list[Action]:
        """Handle one message from `peer`. The caller has already validated it against its
        schema."""
        match message:
            case BlobOffer():
                search = self._size_queries.get(message.digest)
                if search is not None and peer == search.holder:
                    return self.fetch(message.digest, message.size, [peer], now_ms)
                return self._on_offer(peer, message)
            case BlobWant():
                return self._on_want(peer, message, now_ms)
            case BlobChunk():
                return self._on_chunk(peer, message, now_ms)
            case BlobHave():
                offer = self._offers.pop((peer, message.digest), None)
                return [OfferEnded(peer, message.digest, held=True)] if offer else []
            case BlobMissing():
                if self._offers.pop((peer, message.digest), None):
                    return [OfferEnded(peer, message.digest, held=False)]
                search = self._size_queries.get(message.digest)
                if search is not None and peer == search.holder:
                    del self._size_queries[message.digest]
                    return [BlobFetchFailed(message.digest, "it does not hold it")]
                return self._continue_without(peer, self._fetches.get(message.digest), now_ms)

    def peer_away(self, peer: bytes, now_ms: int) -> list[Action]:
        """The connection to `peer` broke: request its outstanding chunks from the next holder.
        Without another holder the fetch waits, since `peer` may reconnect.
        """
        actions: list[Action] = []
        for fetch in list(self._fetches.values()):
            has_outstanding = any(asked_peer == peer for asked_peer, _ in fetch.waiting.values())
            if has_outstanding and peer in fetch.holders and len(fetch.holders) > 1:
                self._requeue_chunks(fetch, peer)
                fetch.holders.remove(peer)
                fetch.holders.append(peer)
                actions += self._request_chunks(fetch, now_ms)
        return actions

    def on_timer(self, now_ms: int) -> list[Action]:
        """Repeat overdue offers and requests, and give up those that have no attempts left."""
        actions: list[Action] = []
        for (peer, digest), offer in list(self._offers.items()):
            if offer.deadline_ms > now_ms:
                continue
            if offer.attempts >= OFFER_ATTEMPTS_MAX:
                del self._offers[peer, digest]
                actions.append(OfferEnded(peer, digest, held=False))
                continue
            offer.attempts += 1
            offer.deadline_ms = now_ms + OFFER_TIMEOUT_MS
            actions.append(SendBlobMessage(peer, BlobOffer(digest=digest, size=offer.size)))
        for digest, search in list(self._size_queries.items()):
            if search.deadline_ms > now_ms:
                continue
            if search.attempts >= STRIKES_MAX:
                del self._size_queries[digest]
                actions.append(BlobFetchFailed(digest, "it does not answer"))
                continue
            search.attempts += 1
            search.deadline_ms = now_ms + OFFER_TIMEOUT_MS
            actions.append(_ask_size(digest, search.holder))
        for fetch in list(self._fetches.values()):
            late = {peer for peer, deadline in fetch.waiting.values() if deadline <= now_ms}
            for peer in sorted(late):
                self._count_timeout(fetch, peer)
            if late:
                actions += self._request_chunks(fetch, now_ms)
        return actions

    def _on_offer(self, peer: bytes, offer: BlobOffer) -> list[Action]:
        fetch = self._fetches.get(offer.digest)
        if fetch is not None and fetch.size == offer.size and peer in fetch.offered_by:
            return []  # a repeated offer: the blob is being fetched
        fetch_count = sum(peer in fetch.offered_by for fetch in self._fetches.values())
        lookup_count = sum(sender == peer for sender, _ in self._lookups)
        if (peer, offer.digest) in self._lookups or fetch_count + lookup_count >= OFFERS_PEER_MAX:
            return []
        self._lookups[peer, offer.digest] = offer.size
        return [Lookup(peer, offer.digest, offer.size)]

    def _on_want(self, peer: bytes, want: BlobWant, now_ms: int) -> list[Action]:
        if want.offset == BLOB_BYTES_MAX:  # no chunk starts there: this asks for the size
            return [Measure(peer, want.digest)]
        offer = self._offers.get((peer, want.digest))
        if offer is not None and want.offset > offer.highest_offset:  # the transfer makes progress
            offer.highest_offset = want.offset
            offer.attempts = 1
            offer.deadline_ms = now_ms + OFFER_TIMEOUT_MS
        read = (want.digest, want.offset, want.size)
        reads = self._reads.setdefault(peer, set())
        if read in reads or len(reads) >= READS_PEER_MAX:
            return []
        reads.add(read)
        return [ReadBlobPart(peer, *read)]

    def _on_chunk(self, peer: bytes, chunk: BlobChunk, now_ms: int) -> list[Action]:
        fetch = self._fetches.get(chunk.digest)
        if fetch is None or chunk.offset not in fetch.waiting:
            return []  # late: nobody needs it any more
        holder, _ = fetch.waiting[chunk.offset]
        if holder != peer:
            return []  # late: it was asked of somebody else
        if len(chunk.data) != fetch.chunk_size(chunk.offset):
            blame = Misbehaved(peer, "a chunk of another size than asked for")
            return [blame, *self._continue_without(peer, fetch, now_ms)]
        del fetch.waiting[chunk.offset]
        fetch.sources.add(peer)
        fetch.strikes.pop(peer, None)
        for offset, (asked_peer, _) in fetch.waiting.items():
            if asked_peer == peer:  # the peer delivers, if slowly
                fetch.waiting[offset] = (peer, now_ms + CHUNK_TIMEOUT_MS)
        write = WriteBlobPart(chunk.digest, chunk.offset, chunk.data)
        return [write, *self._request_chunks(fetch, now_ms)]

    # --- one fetch ----------------------------------------------------------------------------

    def _add_holders(self, fetch: _Fetch, holders: Iterable[bytes]) -> None:
        for peer in holders:
            if peer not in fetch.holders and len(fetch.holders) < HOLDERS_MAX:
                fetch.holders.append(peer)

    def _restart(self, fetch: _Fetch) -> list[Action]:
        fetch.missing = list(range(0, fetch.size, CHUNK_BYTES))[::-1]
        fetch.waiting.clear()
        fetch.sources.clear()
        fetch.complete = False
        return [BeginBlob(fetch.digest, fetch.size)]

    def _request_chunks(self, fetch: _Fetch, now_ms: int) -> list[Action]:
        """Request chunks until WINDOW_CHUNKS are outstanding, or end a fetch that is complete or
        hopeless."""
        if fetch.complete:
            return []
        if not fetch.missing and not fetch.waiting:
            fetch.complete = True
            return [Complete(fetch.digest)]
        if not fetch.holders or fetch.timeouts >= TIMEOUTS_MAX:
            failed = BlobFetchFailed(fetch.digest, "no holder delivers it")
            return [failed, *self.cancel(fetch.digest)]
        peer = fetch.holders[0]
        actions: list[Action] = []
        if fetch.is_single_source and fetch.sources - {peer}:
            actions += self._restart(fetch)
        while fetch.missing and len(fetch.waiting) < WINDOW_CHUNKS:
            offset = fetch.missing.pop()
            fetch.waiting[offset] = (peer, now_ms + CHUNK_TIMEOUT_MS)
            size = fetch.chunk_size(offset)
            actions.append(
                SendBlobMessage(peer, BlobWant(digest=fetch.digest, offset=offset, size=size))
            )
        return actions

    def _count_timeout(self, fetch: _Fetch, peer: bytes) -> None:
        """Count a timeout of `peer`, and leave its outstanding chunks to the next holder."""
        fetch.timeouts += 1
        fetch.strikes[peer] = fetch.strikes.get(peer, 0) + 1
        self._requeue_chunks(fetch, peer)
        if fetch.strikes[peer] >= STRIKES_MAX:
            self._drop_holder(fetch, peer)
        elif peer in fetch.holders:
            fetch.holders.remove(peer)
            fetch.holders.append(peer)

    def _continue_without(self, peer: bytes, fetch: _Fetch | None, now_ms: int) -> list[Action]:
        if fetch is None or peer not in fetch.holders:
            return []
        self._drop_holder(fetch, peer)
        return self._request_chunks(fetch, now_ms)

    def _drop_holder(self, fetch: _Fetch, peer: bytes) -> None:
        if peer in fetch.holders:
            fetch.holders.remove(peer)
        fetch.strikes.pop(peer, None)
        self._requeue_chunks(fetch, peer)

    def _requeue_chunks(self, fetch: _Fetch, peer: bytes) -> None:
        outstanding = [
            offset for offset, (asked_peer, _) in fetch.waiting.items() if asked_peer == peer
        ]
        for offset in sorted(outstanding, reverse=True):
            del fetch.waiting[offset]
            fetch.missing.append(offset)


def _ask_size(digest: bytes, peer: bytes) -> SendBlobMessage:
    return SendBlobMessage(peer, BlobWant(digest=digest, offset=BLOB_BYTES_MAX, size=1))
