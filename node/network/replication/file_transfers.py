"""Transfers tasks' large files between peers, in chunks.

Fetches files with `protocols/tasks/files/fetching.py`, serves chunks, and on a committee member
stores ("holds") the files that others ask it to. Disk access runs in threads, so a slow disk delays
no vote.

A file's root is a secret that lets its holder fetch the file, until a task publishes it. A file
that has recipients in the `RecipientBook` goes only to those, and to the parties of its tasks.
"""

import logging
import secrets
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import trio
from msgspec import UNSET, UnsetType

from crdt.facts.tasks import FileRef
from identity import schema
from identity.errors import EconodeError
from identity.keys import compute_peer_id
from node.logger.lines import about
from node.machine.clock import read_timer_ms
from node.network.links.rate import RateLimiter
from node.network.links.transport import Transport
from node.network.replication import file_store
from node.network.replication.file_store import FileStore, FileStoreFull
from node.network.replication.recipients import RecipientBook
from protocols.bounded import put_newest
from protocols.tasks.files import fetching
from protocols.tasks.files.messages import (
    FEATURE,
    MESSAGE_BYTES_MAX,
    FileAsk,
    FileChunk,
    FileHave,
    FileHold,
    FileRefuse,
    FileWant,
    SwapGroup,
    decode_file_message,
)
from protocols.tasks.files.swapping import SWAPPED_BYTES_MIN, Recipients, encode_states
from protocols.tasks.files.tree import CHUNK_BYTES, count_chunks, is_chunk

logger = logging.getLogger("econode.blobs")

HOLDS_MAX = 1_024
"""The most pending requests to hold a file. The limit applies to each member, and to all
non-members together.
"""
HOLDS_AT_ONCE = 16
"""The most requested files that are fetched at once for a member, or for all non-members. Files of
one chunk and larger files each have this limit.
"""
OTHERS_BYTES_PER_SECOND_MAX = 64 << 20
"""The rate at which chunks are served to all non-members together. The first copy of a file
that this node sends with a call is exempt."""
ANSWER_SECONDS_MAX = 3.0
UNWANTED_SECONDS_MAX = 30.0
"""How long a fetch continues after its last caller has stopped waiting."""
UNWRITTEN_CHUNKS_MAX = 32
CO_SELLERS_MAX = 16
_CO_SELLER_SECONDS = 600.0
"""Co-sellers stay connected for this long after the last request, for their buyer's next file."""
_ASLEEP_MS = 2_000
"""A gap of this length between two ticks means that this node was stopped or asleep."""
_POLL_SECONDS = 1.0
_PROOFS_MAX = 16_384
_PROOF_SECONDS, _PROOF_POLL_SECONDS = 10.0, 0.02
_NON_MEMBERS = b""


class FileUnavailable(EconodeError):
    """A file cannot be had; the message says why."""


@dataclass(slots=True)
class _Download:
    """The download of one file.

    `written` has the indexes of the chunks on disk; it is None until those left by an earlier
    attempt have been verified. `is_patient`: this node needs the file, and does not merely
    hold it for another. `outage_waiters` are those of the `waiters` that wait for unreachable
    holders, and `away_s` is the time that the download was granted for that. `buyer` is the
    holder that may name co-sellers (other sellers fetching this file), to swap chunks with.
    """

    wanted_at: float
    holders: list[bytes] = field(default_factory=list)
    is_patient: bool = False
    buyer: bytes | None = None
    waiters: int = 0
    outage_waiters: int = 0
    was_outage_awaited: bool = False
    away_s: float = 0.0
    written: set[int] | None = None
    fault: str = ""
    unwritten: list[FileChunk] = field(default_factory=list)
    news: trio.lowlevel.ParkingLot = field(default_factory=trio.lowlevel.ParkingLot)
    has_ended: trio.Event = field(default_factory=trio.Event)

    def stop(self, fault: str) -> None:
        self.fault = self.fault or fault
        self.news.unpark()

    async def wait(self, outage_s_max: float) -> None:
        """Wait for the download's end. Raises FileUnavailable after `outage_s_max` of outages."""
        # Another caller's longer wait for the same file must not hold up one that set no limit.
        limit_s = outage_s_max or fetching.STALL_MS_MAX / 1_000
        before_s = self.away_s
        self.waiters += 1
        if outage_s_max > 0:
            self.outage_waiters += 1
        try:
            while not self.has_ended.is_set():
                if self.away_s - before_s > limit_s:
                    raise FileUnavailable(f"its holders were unreachable for {limit_s:.0f} s")
                with trio.move_on_after(_POLL_SECONDS):
                    await self.has_ended.wait()
        finally:
            self.waiters -= 1
            if outage_s_max > 0:
                self.outage_waiters -= 1
            self.wanted_at = trio.current_time()
            self.was_outage_awaited = outage_s_max > 0

    @property
    def outlasts_outages(self) -> bool:
        """Whether a caller waits for unreachable holders, or did so last and may ask again."""
        if self.waiters:
            return self.outage_waiters > 0
        return self.was_outage_awaited


class FileTransfers:
    """All file transfers of a node. `holds_files` says whether the node is a member of any
    committee, and so stores files on request. `swaps` lets it swap chunks with co-sellers, and
    introduce its own sellers to each other.
    """

    def __init__(
        self,
        store: FileStore,
        transport: Transport,
        holds_files: Callable[[], bool],
        book: RecipientBook,
        swaps: bool = True,
    ) -> None:
        self.book = book
        self._proofs: dict[tuple[bytes, FileRef], int] = {}
        """The index of the chunk by which each peer is to show that it has a file."""
        self._swaps = swaps
        self.recipients = Recipients()
        self._co_sellers: dict[bytes, float] = {}
        """When each co-seller was last needed."""
        self.on_co_seller: Callable[[], None] = lambda: None
        """Called when a co-seller has to be dialled."""
        self._store = store
        self._transport = transport
        self._holds_files = holds_files
        self._streams = transport.open_side(
            FEATURE, MESSAGE_BYTES_MAX, self._take, self._on_unreachable
        )
        self._fetches = fetching.Fetches()
        self._downloads: dict[FileRef, _Download] = {}
        self._holds: dict[FileRef, dict[bytes, None]] = {}
        """The files that this member has agreed to hold but does not have yet, each with the peers
        that asked for that.
        """
        self._unwritten_count = 0
        self._disk_progress = trio.lowlevel.ParkingLot()
        self._hold_counts = Counter[bytes]()
        self._hold_limiters: dict[tuple[bytes, bool], trio.CapacityLimiter] = {}
        self._listeners: dict[bytes, dict[FileRef, list[trio.MemorySendChannel[object]]]] = {}
        self._non_member_limiter = RateLimiter(OTHERS_BYTES_PER_SECOND_MAX, burst_seconds=0.1)
        self._nursery: trio.Nursery | None = None
        self._has_downloads = trio.Event()
        self._ticked_ms = read_timer_ms()
        self.received_bytes = self.sent_bytes = 0

    async def run(self) -> None:
        """Transfer files until cancelled."""
        async with trio.open_nursery() as nursery:
            try:
                await nursery.start(self._streams.run)
                self._nursery = nursery
                while True:
                    if not self._downloads:
                        self._has_downloads = trio.Event()
                        await self._has_downloads.wait()
                    await trio.sleep(fetching.ASK_MS_MIN / 1_000)
                    now_ms = read_timer_ms()
                    self._extend_timeouts_for_outages(now_ms)
                    self._perform(self._fetches.on_timer(now_ms))
                    oldest = trio.current_time() - UNWANTED_SECONDS_MAX
                    for download in self._downloads.values():
                        if not download.waiters and download.wanted_at < oldest:
                            download.stop("nobody needs it any more")
            finally:
                self._nursery = None

    def _extend_timeouts_for_outages(self, now_ms: int) -> None:
        has_slept = now_ms - self._ticked_ms > _ASLEEP_MS
        self._ticked_ms = now_ms
        for file, download in self._downloads.items():
            if download.outlasts_outages and has_slept:
                self._fetches.restart_timeout(file, now_ms)
            elif download.outlasts_outages and self.is_cut_off(file):
                download.away_s += self._fetches.restart_timeout(file, now_ms) / 1_000

    def is_cut_off(self, file: FileRef) -> bool:
        """Whether the file is being fetched, and all its holders are unreachable."""
        download = self._downloads.get(file)
        holders = [] if download is None else download.holders
        return bool(holders) and not any(map(self._streams.is_responsive, holders))

    def list_awaited(self) -> list[bytes]:
        """The holders of the downloads that have met an outage, and wait it out."""
        return sorted(
            {
                peer
                for download in self._downloads.values()
                if download.away_s
                for peer in download.holders
            }
        )

    def list_co_sellers(self) -> list[bytes]:
        """The co-sellers to stay connected to."""
        oldest_s = trio.current_time() - _CO_SELLER_SECONDS
        return sorted(peer for peer, needed_s in self._co_sellers.items() if needed_s > oldest_s)

    def count_fetched_bytes(self, file: FileRef) -> int:
        download = self._downloads.get(file)
        entry = self._store.entries.get(file)
        chunks = 0
        if download and download.written:
            chunks = len(download.written)
        elif entry:
            chunks = entry.chunks
        return min(file.size, chunks * CHUNK_BYTES)

    async def fetch(
        self,
        file: FileRef,
        holders: Sequence[bytes],
        sponsor: bytes,
        *,
        is_patient: bool = True,
        away_s: float = 0.0,
        is_from_buyer: bool = False,
    ) -> Path:
        """The path of the whole file, which is fetched unless it is here. Raises FileUnavailable
        or FileStoreFull.

        `away_s` is how long to wait, in all, while no holder is reachable. If it is given, neither
        that time nor this node's sleep counts against the timeouts for holders that send nothing.
        With `is_from_buyer`, the sponsor may name other sellers that have parts of the file.
        """
        if is_from_buyer and self.book.is_anothers(file.root, sponsor):
            await self._await_proof(file, sponsor, away_s)
        if (path := self._find(file)) is not None:
            return path
        if self._nursery is None:
            raise FileUnavailable("this node is starting or stopping")
        download = self._downloads.get(file)
        if download is None:
            try:
                self._store.reserve(file, sponsor)
            except OSError as error:
                raise FileUnavailable(f"it cannot be stored: {error.strerror}") from None
            download = self._downloads[file] = _Download(trio.current_time())
            if is_from_buyer and self._swaps and file.size >= SWAPPED_BYTES_MIN:
                download.buyer = sponsor
            self._nursery.start_soon(self._run_download, file, download)
            self._has_downloads.set()
        known = dict.fromkeys([*download.holders, *holders])
        download.holders = sorted(known, key=lambda peer: not self._streams.can_reach(peer))
        download.holders = download.holders[: fetching.HOLDERS_MAX]
        download.is_patient |= is_patient
        self._add_holders(file, download)
        await download.wait(away_s)
        if (path := self._find(file)) is None:
            raise FileUnavailable(download.fault or "this node is stopping")
        return path

    async def offer(self, file: FileRef, member: bytes, wait_s: float) -> bool | int | None:
        """Ask a member to hold a file of this node, and wait up to `wait_s` until it does.

        Returns True if the member holds the file, False if it is still fetching the file, and None
        if it does not answer. If it refuses, returns the number of bytes that it has room for.
        """
        self.book.note_offer(file.root, member)
        send, receive = trio.open_memory_channel[object](2)
        files = self._listeners.setdefault(member, {})
        files.setdefault(file, []).append(send)
        answer: bool | None = None
        try:
            if not self._streams.send(member, schema.encode(FileHold(file))):
                return None
            with trio.move_on_after(ANSWER_SECONDS_MAX) as timer:
                while (reply := await receive.receive()) is not None:
                    if isinstance(reply, FileRefuse):
                        return reply.room
                    assert isinstance(reply, FileHave)
                    if reply.chunks == count_chunks(file.size):
                        return True
                    if reply.coming and answer is None:
                        answer = False
                        timer.deadline = trio.current_time() + wait_s
                return None
            return answer
        finally:
            files[file].remove(send)
            if not files[file]:
                del files[file]
            if not files:
                del self._listeners[member]

    def ask_for_proof(self, file: FileRef, peer: bytes) -> None:
        """Ask a peer for a chunk of a file. If it sends that, it becomes a recipient."""
        index = self._proofs.get((peer, file), secrets.randbelow(count_chunks(file.size)))
        put_newest(self._proofs, (peer, file), index, _PROOFS_MAX)
        self._streams.send(peer, schema.encode(FileWant(file, index)))

    async def _await_proof(self, file: FileRef, buyer: bytes, away_s: float) -> None:
        """A buyer must not get at the copy that another buyer has left here."""
        with trio.move_on_after(max(away_s, fetching.STALL_MS_MAX / 1_000)):
            while True:
                self.ask_for_proof(file, buyer)
                with trio.move_on_after(_PROOF_SECONDS):
                    while not self.book.has(file.root, buyer):
                        await trio.sleep(_PROOF_POLL_SECONDS)
                    return
        raise FileUnavailable("its buyer does not have it")

    def _check_proof(self, peer: bytes, chunk: FileChunk) -> None:
        if self._proofs.get((peer, chunk.file)) == chunk.index:
            del self._proofs[peer, chunk.file]
            if is_chunk(chunk.file, chunk.index, chunk.data, chunk.path):
                self.book.add([(chunk.file.root, peer)])

    def _may_serve(self, file: FileRef, peer: bytes) -> bool:
        return not self.book.is_anothers(file.root, peer) or self.book.may_get(file.root, peer)

    def _find(self, file: FileRef) -> Path | None:
        entry = self._store.entries.get(file)
        if entry is not None and entry.is_private:
            raise FileUnavailable("no file has this root")
        return self._store.find(file)

    def _add_holders(self, file: FileRef, download: _Download) -> None:
        now_ms = read_timer_ms()
        is_patient = download.is_patient
        self._perform(
            self._fetches.add_holders(file, download.holders, now_ms, is_patient=is_patient)
        )

    async def _run_download(self, file: FileRef, download: _Download) -> None:
        store = self._store
        count = count_chunks(file.size)
        path = store.locate(file)
        written = set[int]()
        try:
            with store.pin(file):
                if count > 1:
                    written = await trio.to_thread.run_sync(file_store.list_proven, path, file)
                download.written = written
                self._advance_served(file, written)
                if len(written) < count and store.find(file) is None:
                    self._fetches.begin(file, written, read_timer_ms())
                    self._add_holders(file, download)
                    await self._write_arrivals(file, download, written)
                if len(written) == count and store.find(file) is None:
                    await trio.to_thread.run_sync(file_store.complete, path)
                    store.mark_complete(file)
        except OSError as error:
            download.fault = f"it cannot be stored: {error.strerror}"
            written = set()
        finally:
            self._fetches.cancel(file)
            self._unqueue(download, len(download.unwritten))
            del self._downloads[file]
            download.has_ended.set()
        if not written and store.find(file) is None:
            store.remove(file)

    def _advance_served(self, file: FileRef, written: set[int]) -> None:
        """Update the number of leading chunks that this node tells peers it can serve.

        The number stays below the total until the file is complete on disk, because peers take the
        total as confirmation that this node holds the file.
        """
        entry = self._store.entries.get(file)
        while entry and entry.chunks in written and entry.chunks + 1 < count_chunks(file.size):
            entry.chunks += 1

    def _perform(self, actions: list[fetching.Action]) -> list[FileChunk]:
        """Perform the fetcher's actions, and return the chunks that are to be written."""
        chunks = []
        unreachable = set()
        for action in actions:
            match action:
                case fetching.SendFileMessage(peer, message):
                    if not self._request(peer, message) and isinstance(message, FileWant):
                        unreachable.add(peer)
                case fetching.WriteFileChunk(chunk):
                    chunks.append(chunk)
                case fetching.FileFetchFailed(file, reason):
                    self._downloads[file].stop(reason)
                case fetching.Lied(peer, file):
                    download = self._downloads[file]
                    if not download.is_patient and download.holders == [peer]:
                        download.stop("its only source sent a wrong chunk")
                    logger.warning(
                        "peer %s sent a wrong chunk of file %s, and is not asked for it again",
                        compute_peer_id(peer)[-8:],
                        file.root.hex()[:16],
                        extra=about("file_fault", peer=compute_peer_id(peer)),
                    )
        for peer in unreachable:
            self._on_unreachable(peer)
        return chunks

    def _request(self, peer: bytes, message: FileAsk | FileWant) -> bool:
        if self._fetches.is_co_seller(message.file, peer):
            put_newest(self._co_sellers, peer, trio.current_time(), CO_SELLERS_MAX)
            if not self._streams.is_direct(peer):  # the relay is usually the buyer itself
                return False
        elif isinstance(message, FileAsk) and peer == self._downloads[message.file].buyer:
            message = FileAsk(message.file, swaps=True)
        return self._streams.send(peer, schema.encode(message))

    def _answer_ask(self, peer: bytes, ask: FileAsk) -> None:
        file = ask.file
        groups = self.recipients.introduce(file, peer) if ask.swaps and self._swaps else {}
        for seller, group in groups.items():
            self._streams.send(seller, self._encode_have(file, group))
        if self._fetches.is_co_seller(file, peer):
            chunks = self._count_served(file)
            further = encode_states(
                chunks, self._get_written(file), self._fetches.list_requested_chunks(file)
            )
            self._streams.send(
                peer, schema.encode(FileHave(file, chunks, file in self._holds, further=further))
            )
        elif peer not in groups:
            self._streams.send(peer, self._encode_have(file))

    def _handle_have(self, peer: bytes, have: FileHave) -> None:
        self._notify_offers(peer, [have.file], have)
        download = self._downloads.get(have.file)
        is_from_buyer = download is not None and peer == download.buyer
        if (
            is_from_buyer
            and have.group
            and (asks := self._fetches.join_group(have.file, have.group))
        ):
            self._perform(asks)
            self.on_co_seller()
        self._perform(self._fetches.on_have(peer, have, read_timer_ms()))

    def _on_unreachable(self, peer: bytes) -> None:
        self._notify_offers(peer, list(self._listeners.get(peer, ())), None)
        self._perform(self._fetches.on_unreachable(peer, read_timer_ms()))

    def _notify_offers(self, peer: bytes, files: list[FileRef], reply: object) -> None:
        """Pass a peer's answer to the `offer` calls that wait for it about these files."""
        for file in files:
            for listener in self._listeners.get(peer, {}).get(file, ()):
                with suppress(trio.WouldBlock):
                    listener.send_nowait(reply)

    async def _take(self, peer: bytes, frame: bytes) -> int:
        """Handle one frame from a peer, and return the receive window that the peer should get, in
        bytes. Raises InvalidBytes.
        """
        match message := decode_file_message(frame):
            case FileAsk(file) | FileWant(file) if not self._may_serve(file, peer):
                self._streams.send(peer, schema.encode(FileHave(file, 0, False)))
            case FileAsk():
                self._answer_ask(peer, message)
            case FileWant(file, index):
                self._streams.send(peer, partial(self._make_chunk, peer, file, index))
            case FileHold(file):
                if self._holds_files() and self.book.is_anothers(file.root, peer):
                    self.ask_for_proof(file, peer)
                self._streams.send(peer, self._answer_hold(peer, file))
            case FileRefuse(file):
                self._notify_offers(peer, [file], message)
            case FileHave():
                self._handle_have(peer, message)
            case FileChunk():
                self.received_bytes += len(message.data)
                self._check_proof(peer, message)
                for chunk in self._perform(self._fetches.on_chunk(peer, message, read_timer_ms())):
                    if self._downloads[chunk.file].is_patient:  # this node needs the file itself
                        self._streams.refund_requested_data(peer, len(chunk.data))
                    await self._queue_write(chunk)
        if self._fetches.has_chunks_in_flight(peer):
            return fetching.WINDOW_CHUNKS_MAX * MESSAGE_BYTES_MAX
        return 0

    async def _queue_write(self, chunk: FileChunk) -> None:
        """Hand a chunk to its download's task. While the disk lags, the peer's stream waits."""
        download = self._downloads[chunk.file]
        download.unwritten.append(chunk)
        self._unwritten_count += 1
        download.news.unpark()
        while self._unwritten_count >= UNWRITTEN_CHUNKS_MAX:
            await self._disk_progress.park()

    async def _write_arrivals(self, file: FileRef, download: _Download, written: set[int]) -> None:
        """Write chunks in batches while the next ones arrive, until the download ends."""
        while len(written) < count_chunks(file.size) and not download.fault:
            if not (batch := list(download.unwritten)):
                await download.news.park()
                continue
            entry = self._store.entries.get(file)
            if entry is None or entry.is_whole:  # a local task has produced the same file meanwhile
                return
            try:
                await trio.to_thread.run_sync(
                    file_store.write_chunks, self._store.locate(file), batch
                )
            except OSError as error:
                download.stop(f"it cannot be stored: {error.strerror}")
                return
            written.update(chunk.index for chunk in batch)
            self._advance_served(file, written)
            self._unqueue(download, len(batch))

    def _unqueue(self, download: _Download, count: int) -> None:
        del download.unwritten[:count]
        self._unwritten_count -= count
        self._disk_progress.unpark_all()

    def _count_served(self, file: FileRef) -> int:
        entry = self._store.entries.get(file)
        if entry is None or entry.is_private:
            return 0
        return entry.chunks

    def _get_written(self, file: FileRef) -> set[int]:
        """The chunks on disk of a file that is being fetched from a buyer."""
        download = self._downloads.get(file)
        return download.written if download and download.buyer and download.written else set()

    def _encode_have(self, file: FileRef, group: SwapGroup | UnsetType = UNSET) -> bytes:
        return schema.encode(FileHave(file, self._count_served(file), file in self._holds, group))

    async def _make_chunk(self, peer: bytes, file: FileRef, index: int) -> bytes:
        if index >= self._count_served(file) and index not in self._get_written(file):
            return self._encode_have(file)
        try:
            path = self._store.locate(file)
            await trio.lowlevel.checkpoint()
            chunk = file_store.read_cached_chunk(path, file, index)
            if chunk is None:
                chunk = await trio.to_thread.run_sync(file_store.read_chunk, path, file, index)
        except OSError:
            self._store.find(file)  # forgets it if it is gone
            return schema.encode(FileHave(file, 0, False))
        if self.recipients.count_first_copy_chunk(file, peer):
            self._streams.refund_requested_data(peer, 0, reads=1)
        elif not self._transport.is_member(peer):
            await self._non_member_limiter.wait(len(chunk.data))
        self._store.note_use(file)
        self.sent_bytes += len(chunk.data)
        return schema.encode(chunk)

    def _answer_hold(self, peer: bytes, file: FileRef) -> bytes:
        """Decide on a peer's request to hold a file, and return the encoded reply."""
        group = peer if self._transport.is_member(peer) else _NON_MEMBERS
        if file in self._holds:
            if len(self._holds[file]) < fetching.HOLDERS_MAX // 2:
                self._holds[file][peer] = None
            # The peer becomes a source. Only half of HOLDERS_MAX is used for such peers, to leave
            # room for the holders that a task names.
            if peer in self._holds[file] and file in self._downloads:
                self._perform(
                    self._fetches.add_holders(file, [peer], read_timer_ms(), is_patient=False)
                )
        elif self._store.find(file) is None:
            is_busy = self._nursery is None or self._hold_counts[group] >= HOLDS_MAX
            if is_busy or not self._holds_files():
                return schema.encode(FileRefuse(file, 0))
            try:
                self._store.reserve(file, peer)
            except (FileStoreFull, OSError) as error:
                return schema.encode(FileRefuse(file, getattr(error, "room", 0)))
            assert self._nursery is not None
            self._holds[file] = {peer: None}
            self._hold_counts[group] += 1
            self._nursery.start_soon(self._hold, file, peer, group)
        return self._encode_have(file)

    async def _hold(self, file: FileRef, sponsor: bytes, group: bytes) -> None:
        kind = (group, file.size <= CHUNK_BYTES)
        limiter = self._hold_limiters.setdefault(kind, trio.CapacityLimiter(HOLDS_AT_ONCE))
        try:
            async with AsyncExitStack() as stack:
                stack.enter_context(self._store.pin(file))
                await stack.enter_async_context(limiter)
                with suppress(
                    FileUnavailable, FileStoreFull
                ):  # a peer that still needs it asks again
                    await self.fetch(file, list(self._holds[file]), sponsor, is_patient=False)
        finally:
            askers = self._holds.pop(file)
            self._hold_counts[group] -= 1
        for peer in askers:
            self._streams.send(peer, self._encode_have(file))
