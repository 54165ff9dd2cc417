"""Fetches files in proven chunks from several holders at once: a state machine without I/O.

The receiver controls the transfer. It asks every possible holder how much it has, and then each for
the lowest chunks that nobody was asked for. So a file grows from its start, and a node can pass on
what it has while it fetches the rest. A peer that sends a chunk with a bad Merkle path is dropped
from that fetch. Sellers that share a buyer choose their chunks as `swapping` describes.

Consensus shares the connection, and waits behind the chunks in flight. So each peer's window of
outstanding chunks grows only while their delay stays near the lowest that was seen.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field

from crdt.facts.tasks import FileRef
from protocols.tasks.files.messages import (
    GROUP_MAX,
    FileAsk,
    FileChunk,
    FileHave,
    FileWant,
    SwapGroup,
)
from protocols.tasks.files.swapping import Swap
from protocols.tasks.files.tree import CHUNK_BYTES, count_chunks, is_chunk

HOLDERS_MAX = 32
WINDOW_CHUNKS_MAX = 16
_QUEUE_MS_MIN, QUEUE_MS_MAX = 30, 150
"""Chunks in flight may double a connection's least delay, within these bounds. With less, the
jitter of a long line would keep it half empty."""
SLOW_MS = 600
"""If even a peer's fastest chunk took longer than this, its window may shrink to one chunk."""
LATE_MS = 1_000
"""After this time an idle holder is asked for a chunk that another one has not delivered."""
CHUNK_TIMEOUT_MS = 20_000
ASK_MS_MIN, ASK_MS_MAX = 50, 1_000
"""The pause between two queries to holders that lack chunks; it doubles each time."""
SEARCH_MS_MAX = 10_000
STALL_MS_MAX = 60_000
COMING_MS_MAX = 600_000
"""How long a fetch goes on without a new chunk: SEARCH_MS_MAX while nobody has the file,
STALL_MS_MAX once somebody had it, and COMING_MS_MAX while a member says that it is about to get it.
The time in which a file waits for its turn does not count.
"""


@dataclass(frozen=True, slots=True)
class SendFileMessage:
    peer: bytes
    message: FileAsk | FileWant


@dataclass(frozen=True, slots=True)
class WriteFileChunk:
    """Store this verified chunk. The fetch is complete once all chunks have been written."""

    chunk: FileChunk


@dataclass(frozen=True, slots=True)
class FileFetchFailed:
    file: FileRef
    reason: str


@dataclass(frozen=True, slots=True)
class Lied:
    """`peer` sent a chunk that is not the file's."""

    peer: bytes
    file: FileRef


Action = SendFileMessage | WriteFileChunk | FileFetchFailed | Lied


@dataclass(slots=True)
class _Fetch:
    file: FileRef
    have: bytearray
    """One flag for each chunk: 1 if it has been received."""
    missing_count: int
    last_progress_ms: int
    deadline_ms: int
    next_query_ms: int
    query_interval_ms: int = ASK_MS_MIN
    is_patient: bool = False
    was_found: bool = False
    first_missing: int = 0
    """No chunk below this index is missing."""
    holders: dict[bytes, int] = field(default_factory=dict)
    """By peer, how many leading chunks it says that it has."""
    liars: set[bytes] = field(default_factory=set)
    timeouts: dict[bytes, int] = field(default_factory=dict)
    """How often each holder's requests have timed out since the last chunk arrived."""
    asked: dict[int, dict[bytes, int]] = field(default_factory=dict)
    """By index and peer, when the chunk was asked for."""
    swap: Swap | None = None
    """Set once there are co-sellers. They stand in `holders` with 0 chunks."""

    def is_co_seller(self, peer: bytes) -> bool:
        return self.swap is not None and peer in self.swap.held

    def is_withheld(self) -> bool:
        """Whether every peer with a missing chunk keeps timing out. Other files then go first."""
        offering = (
            peer for peer, available in self.holders.items() if available > self.first_missing
        )
        return bool(self.timeouts) and all(map(self.is_overdue, offering))

    def is_overdue(self, peer: bytes) -> bool:
        """Whether the peer has timed out more than once; once may be a network hiccup."""
        return self.timeouts.get(peer, 0) > 1


@dataclass(slots=True)
class _FlowControl:
    """Flow control for one peer, over all files."""

    window: int = 2
    in_flight: int = 0
    min_delay_ms: int = CHUNK_TIMEOUT_MS
    last_delay_ms: int = 0
    shrunk_ms: int = 0
    last_chunk_ms: int = 0
    """When the last verified chunk from this peer arrived."""

    def note_delay(self, asked_ms: int, now_ms: int) -> None:
        delay_ms = now_ms - asked_ms
        self.last_delay_ms = delay_ms
        self.min_delay_ms = min(self.min_delay_ms, delay_ms)
        allowed_queue_ms = min(max(_QUEUE_MS_MIN, self.min_delay_ms), QUEUE_MS_MAX)
        if delay_ms <= self.min_delay_ms + allowed_queue_ms:
            self.window = min(self.window + 1, WINDOW_CHUNKS_MAX)
        elif asked_ms >= self.shrunk_ms:  # one lost packet delays a whole window of chunks
            self.shrunk_ms = now_ms
            window_min = 1 if self.min_delay_ms > SLOW_MS else 2
            self.window = max(self.window * 3 // 4, window_min)


class Fetches:
    """All fetches of one node. Each method returns the actions to do, in order. Call `on_timer`
    every ASK_MS_MIN while there is a fetch."""

    def __init__(self) -> None:
        self._fetches: dict[FileRef, _Fetch] = {}
        self._flows: dict[bytes, _FlowControl] = {}

    def __len__(self) -> int:
        return len(self._fetches)

    def has_chunks_in_flight(self, peer: bytes) -> bool:
        """Whether the peer was asked for chunks that have not come."""
        return peer in self._flows and self._flows[peer].in_flight > 0

    def begin(self, file: FileRef, have: Iterable[int], now_ms: int) -> None:
        """Begin to fetch a file. `have` lists the chunks that this node has; some must be
        missing.
        """
        flags = bytearray(count_chunks(file.size))
        for index in have:
            flags[index] = 1
        self._fetches[file] = _Fetch(
            file,
            have=flags,
            missing_count=flags.count(0),
            last_progress_ms=now_ms,
            deadline_ms=now_ms + SEARCH_MS_MAX,
            next_query_ms=now_ms + ASK_MS_MIN,
            first_missing=flags.index(0),
        )

    def add_holders(
        self, file: FileRef, peers: Iterable[bytes], now_ms: int, *, is_patient: bool
    ) -> list[Action]:
        """Add `peers` as possible sources of a file, and ask how much of it they have.

        The first source is also asked for a chunk at once, so that a small file takes one round
        trip. With `is_patient`, the fetch waits for members that are still fetching the file
        themselves. Members must not set it, or they could wait for each other.
        """
        fetch = self._fetches.get(file)
        actions = list[Action]()
        if fetch is None:
            return actions
        fetch.is_patient |= is_patient
        for peer in peers:
            if fetch.swap is not None:
                fetch.swap.held.pop(peer, None)  # a co-seller becomes an ordinary holder
            is_known = peer in fetch.holders or peer in fetch.liars
            if not is_known and len(fetch.holders) + len(fetch.liars) < HOLDERS_MAX:
                # Assume that the first source has the next chunk, before it has reported.
                fetch.holders[peer] = 0 if fetch.holders else fetch.first_missing + 1
                fetch.deadline_ms = max(fetch.deadline_ms, now_ms + SEARCH_MS_MAX)
                actions.append(SendFileMessage(peer, FileAsk(file)))
        return actions + self._request_chunks(now_ms)

    def join_group(self, file: FileRef, group: SwapGroup) -> list[Action]:
        """Swap chunks with the co-sellers that the file's buyer has named."""
        if (fetch := self._fetches.get(file)) is None:
            return []
        swap = fetch.swap = fetch.swap or Swap(fetch.have)
        swap.group = group
        actions: list[Action] = []
        for peer in group.others:
            is_known = peer in fetch.holders or peer in fetch.liars
            if not is_known and len(swap.held) < GROUP_MAX - 1:
                fetch.holders[peer] = 0
                swap.held[peer] = set()
                actions.append(SendFileMessage(peer, FileAsk(file)))
        return actions

    def is_co_seller(self, file: FileRef, peer: bytes) -> bool:
        return file in self._fetches and self._fetches[file].is_co_seller(peer)

    def list_requested_chunks(self, file: FileRef) -> set[int]:
        """The chunks of a running fetch for which others than co-sellers have been asked."""
        fetch = self._fetches[file]
        return {
            index for index, peers in fetch.asked.items() if not all(map(fetch.is_co_seller, peers))
        }

    def cancel(self, file: FileRef) -> None:
        fetch = self._fetches.pop(file, None)
        if fetch is not None:
            for peer in fetch.holders:
                self._drop_requests(fetch, peer)
        if not self._fetches:
            self._flows.clear()

    def on_have(self, peer: bytes, have: FileHave, now_ms: int) -> list[Action]:
        fetch = self._fetches.get(have.file)
        if fetch is None or peer not in fetch.holders:
            return []
        if fetch.swap is not None and fetch.is_co_seller(peer):
            fetch.swap.note_report(peer, have, fetch.first_missing, now_ms)
            return self._request_chunks(now_ms)
        self._drop_requests(fetch, peer, have.chunks)
        if have.chunks > fetch.first_missing and not fetch.was_found:
            fetch.was_found = True
            fetch.deadline_ms = now_ms + STALL_MS_MAX
        if have.coming and fetch.is_patient:
            # while a member delivers other files, this one may be queued
            flow = self._flows.get(peer)
            fetch.last_progress_ms = max(fetch.last_progress_ms, flow.last_chunk_ms if flow else 0)
            until_ms = min(now_ms + SEARCH_MS_MAX, fetch.last_progress_ms + COMING_MS_MAX)
            fetch.deadline_ms = max(fetch.deadline_ms, until_ms)
        if have.coming and have.chunks > fetch.holders[peer]:
            fetch.query_interval_ms = ASK_MS_MIN
        fetch.holders[peer] = have.chunks
        return self._request_chunks(now_ms)

    def on_chunk(self, peer: bytes, chunk: FileChunk, now_ms: int) -> list[Action]:
        fetch = self._fetches.get(chunk.file)
        index = chunk.index
        if fetch is None or peer not in fetch.holders or index >= len(fetch.have):
            return []
        if fetch.have[index]:
            return []
        if not is_chunk(fetch.file, index, chunk.data, chunk.path):
            self._drop_requests(fetch, peer)
            del fetch.holders[peer]
            fetch.liars.add(peer)
            return [Lied(peer, fetch.file), *self._request_chunks(now_ms)]
        for asked_peer, asked_ms in fetch.asked.pop(index, {}).items():
            self._flows[asked_peer].in_flight -= 1
            # Another peer was faster. Ask this one for no more chunks until it reports again.
            if asked_peer != peer:
                self._suspend(fetch, asked_peer)
            elif len(chunk.data) == CHUNK_BYTES:
                self._flows[peer].note_delay(asked_ms, now_ms)
        self._extend_queued_deadlines(peer, now_ms)
        fetch.have[index] = 1
        fetch.missing_count -= 1
        if fetch.swap is not None:  # while chunks flow, reports soon go stale
            fetch.swap.note_received(index)
            fetch.query_interval_ms = ASK_MS_MIN
            fetch.next_query_ms = min(fetch.next_query_ms, now_ms + ASK_MS_MIN)
        fetch.timeouts.clear()
        fetch.was_found = True
        fetch.last_progress_ms = now_ms
        fetch.deadline_ms = now_ms + STALL_MS_MAX
        if fetch.missing_count:
            fetch.first_missing = fetch.have.index(0, fetch.first_missing)
        else:
            self.cancel(fetch.file)
        return [WriteFileChunk(chunk), *self._request_chunks(now_ms)]

    def on_unreachable(self, peer: bytes, now_ms: int) -> list[Action]:
        """Note that a peer is unreachable. Its outstanding requests go to others, and it is asked
        again later how much it has.
        """
        for fetch in self._fetches.values():
            if peer in fetch.holders:
                self._suspend(fetch, peer)
        self._flows.pop(peer, None)
        return self._request_chunks(now_ms)

    def restart_timeout(self, file: FileRef, now_ms: int) -> int:
        """Restart a fetch's timeout because of an outage. Returns the milliseconds gained."""
        fetch = self._fetches.get(file)
        if fetch is None:
            return 0
        timeout_ms = STALL_MS_MAX if fetch.was_found else SEARCH_MS_MAX
        gained_ms = max(0, now_ms + timeout_ms - fetch.deadline_ms)
        fetch.deadline_ms += gained_ms
        fetch.timeouts.clear()
        return gained_ms

    def on_timer(self, now_ms: int) -> list[Action]:
        actions: list[Action] = []
        for fetch in list(self._fetches.values()):
            if now_ms >= fetch.deadline_ms:
                self.cancel(fetch.file)
                actions.append(FileFetchFailed(fetch.file, _explain_failure(fetch)))
                continue
            requests = (request for peers in fetch.asked.values() for request in peers.items())
            timed_out = {
                peer for peer, asked_ms in requests if now_ms - asked_ms >= CHUNK_TIMEOUT_MS
            }
            for peer in sorted(timed_out):
                fetch.timeouts[peer] = fetch.timeouts.get(peer, 0) + 1
                self._suspend(fetch, peer)
            if now_ms >= fetch.next_query_ms:
                fetch.query_interval_ms = min(2 * fetch.query_interval_ms, ASK_MS_MAX)
                fetch.next_query_ms = now_ms + fetch.query_interval_ms
                lacking = (
                    peer for peer, available in fetch.holders.items() if available < len(fetch.have)
                )
                actions += (SendFileMessage(peer, FileAsk(fetch.file)) for peer in lacking)
        return actions + self._request_chunks(now_ms)

    def _extend_queued_deadlines(self, peer: bytes, now_ms: int) -> None:
        """After `peer` delivered a chunk, extend the deadlines of other files queued for it."""
        if (flow := self._flows.get(peer)) is None:
            return
        flow.last_chunk_ms = now_ms
        for fetch in self._fetches.values():
            is_waiting = not fetch.asked and fetch.holders.get(peer, 0) > fetch.first_missing
            if is_waiting and fetch.was_found and not fetch.is_overdue(peer):
                fetch.deadline_ms = now_ms + STALL_MS_MAX

    def _request_chunks(self, now_ms: int) -> list[Action]:
        """Request as many chunks as each holder's window allows, beginning with the file that has
        the fewest missing. A file of one chunk is requested even if the window is full.
        """
        actions: list[Action] = []
        for fetch in sorted(
            self._fetches.values(), key=lambda fetch: (fetch.is_withheld(), fetch.missing_count)
        ):
            for peer, available in fetch.holders.items():
                if available <= fetch.first_missing and not fetch.is_co_seller(peer):
                    continue
                flow = self._flows.get(peer) or self._flows.setdefault(peer, _FlowControl())
                while flow.in_flight < flow.window or len(fetch.have) == 1:
                    index = _choose(fetch, peer, flow, now_ms)
                    if index is None:
                        break
                    fetch.asked.setdefault(index, {})[peer] = now_ms
                    flow.in_flight += 1
                    actions.append(SendFileMessage(peer, FileWant(fetch.file, index)))
        return actions

    def _suspend(self, fetch: _Fetch, peer: bytes) -> None:
        """Ask a peer for no chunks until it reports again."""
        self._drop_requests(fetch, peer)
        fetch.holders[peer] = 0
        if fetch.swap is not None:
            fetch.swap.forget_offers(peer)

    def _drop_requests(self, fetch: _Fetch, peer: bytes, start: int = 0) -> None:
        """Forget the requests to this peer for the chunks from `start` on."""
        for index, peers in list(fetch.asked.items()):
            if index >= start and peers.pop(peer, None) is not None:
                self._flows[peer].in_flight -= 1
                if not peers:
                    del fetch.asked[index]


def _choose(fetch: _Fetch, peer: bytes, flow: _FlowControl, now_ms: int) -> int | None:
    """The next chunk to ask this holder for: an unrequested one, or else one that is late."""
    available = fetch.holders[peer]
    late_ms = LATE_MS + 2 * flow.last_delay_ms
    if fetch.swap is None:
        chosen = _find_unrequested(fetch, available)
    elif fetch.is_co_seller(peer):
        chosen = fetch.swap.choose_for_seller(peer, fetch.asked)
    else:
        chosen = fetch.swap.choose_for_buyer(
            fetch.first_missing, available, fetch.asked, now_ms - late_ms
        )
    if chosen is not None:
        return chosen
    for index, peers in fetch.asked.items():
        if index < available and peer not in peers and now_ms - max(peers.values()) >= late_ms:
            return index
    return None


def _find_unrequested(fetch: _Fetch, available: int) -> int | None:
    index = fetch.have.find(0, fetch.first_missing, available)
    while index in fetch.asked:
        index = fetch.have.find(0, index + 1, available)
    return index if index >= 0 else None


def _explain_failure(fetch: _Fetch) -> str:
    if fetch.liars and not any(fetch.holders.values()):
        return "its holders sent chunks that are not the file's"
    if fetch.was_found:
        return f"its holders have sent nothing for {STALL_MS_MAX // 1000} s"
    return f"none of the {len(fetch.holders)} nodes that were asked has it"
