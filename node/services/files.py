"""The large files that tasks read and return: stores, replicates, decrypts and fetches them.

Each file is replicated ("spread") to f+1 committee members, from which sellers can fetch it. A
"sealed" file is encrypted; a file's sponsor is the account whose storage quota it uses.
"""

import os
import stat
from collections.abc import AsyncIterable, Iterable, Iterator, Sequence
from functools import partial
from hashlib import sha256
from itertools import zip_longest
from pathlib import Path
from typing import BinaryIO

import trio

from crdt.facts import WorkRevealed
from crdt.facts.tasks import FileRef
from identity import file_sealing
from identity.errors import InvalidSeal
from node.network.replication.file_store import (
    FOLDER,
    FileDraft,
    FileStore,
    digest_file,
    read_pieces,
)
from node.network.replication.file_transfers import HOLDS_AT_ONCE, FileTransfers, FileUnavailable
from node.network.replication.recipients import RecipientBook
from node.network.replication.seals import MakeHead
from node.pbft.listeners import Woken
from node.place import NodeContext, Place
from node.service_set import Sample
from protocols.bounded import put_newest
from protocols.step import BatchToStore
from protocols.tasks.files.tree import rank_holders

POLL_SECONDS = 5.0
CONFIRMATION_SECONDS = 60.0
"""For this long after a member has confirmed that it holds a file, it is not asked again."""
SMALL_BYTES, SMALL_SECONDS = 4 << 20, 2.0
"""Before a task is opened, this node waits up to SMALL_SECONDS for members to fetch each file of up
to SMALL_BYTES. Larger files are transferred while the task is already open.
"""
CONFIRMATIONS_MAX = 4_096
LEAVE_SECONDS_MAX = 5.0
EXPIRE_SECONDS = 300.0
"""The time between two searches for unused files.

The first search waits, too: a node that was offline must learn which tasks are open.
"""
_WRITE_BYTES = 4 << 20
_WRITE_PIECES = 4_096


class Files:
    """The file store and the transfers of one node."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        me = node.key.public
        quota = node.config.storage.file_store_bytes_max
        is_member = self._is_member
        self.store = FileStore(node.home.path / FOLDER, quota, me, is_member, self.list_needed)
        book, swaps = node.services[RecipientBook], node.config.network.swap_chunks
        self.transfers = FileTransfers(
            self.store, node.transport, partial(is_member, me), book, swaps
        )
        self.transfers.on_co_seller = self._dial
        self.used_by_task: dict[bytes, set[FileRef]] = {}
        """For each open task, the files that must be kept for it: those that its runs returned, and
        the decrypted copies that they read.
        """
        self.marks: dict[str, FileRef] = {}
        """The owner's uploaded files, each under a name ("mark") that the client chose for that
        version of the file. A client can then ask by mark whether it must upload the file again.
        """
        self._confirmed_until: dict[tuple[bytes, FileRef], float] = {}
        self._decrypt_lock = trio.Lock()

    async def load(self) -> None:
        await trio.to_thread.run_sync(self.store.load)

    async def run(self) -> None:
        """Transfer files, and delete the copies that nobody needs, until cancelled."""
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self.transfers.run)
                nursery.start_soon(self._expire)
                while True:
                    await trio.sleep(POLL_SECONDS)
                    self._release_ended_tasks()
                    self._dial()
        finally:  # a stopped node keeps no decrypted copy
            self._remove_decrypted_copies(set().union(*self.used_by_task.values()))

    def _dial(self) -> None:
        self._node.dial("files", self.transfers.list_awaited() + self.transfers.list_co_sellers())

    def list_samples(self) -> Iterator[Sample]:
        yield "econode_file_store_bytes", (), self.store.count_bytes()
        yield "econode_file_received_bytes_total", (), self.transfers.received_bytes
        yield "econode_file_sent_bytes_total", (), self.transfers.sent_bytes

    def list_needed(self) -> dict[FileRef, bytes]:
        """The files of open tasks, each with a buyer that needs it."""
        needed = {file: b"" for files in self.used_by_task.values() for file in files}
        for place in self._node.places.values():
            for task in place.chain.state.books.tasks.values():
                needed |= dict.fromkeys(task.terms.files or (), task.requester)
        return needed

    def read_head(self, file: FileRef) -> bytes | None:
        """A file's header, which shows whether it is encrypted; None if the file is not here."""
        if (path := self.store.find(file)) is None or self.store.entries[file].is_private:
            return None
        with path.open("rb") as opened:
            return opened.read(file_sealing.HEAD_BYTES)

    async def put(self, pieces: AsyncIterable[bytes], size: int, sealed: bool) -> FileRef:
        """Store a file of the owner. Raises NoRoom or OSError."""
        me = self._node.key.public
        with self.store.draft(size, me) as name:
            draft = FileDraft(self.store.locate(name))
            await _receive(draft, pieces, size)
            if sealed:
                return await self.keep(self.store.locate(name), me, self._node.seals.make_file_head)
            file = await trio.to_thread.run_sync(draft.finish)
            self.store.adopt(name, file)
        return file

    async def keep(self, path: Path, sponsor: bytes, make_head: MakeHead | None) -> FileRef:
        """Store a copy of a plain file, encrypted if `make_head` is given.

        Raises NoRoom, OSError.
        """
        with open(os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb") as source:
            status = os.fstat(source.fileno())
            if not stat.S_ISREG(status.st_mode):
                raise OSError(0, "it is not a regular file")
            with self.store.draft(
                file_sealing.compute_sealed_size(status.st_size), sponsor
            ) as name:
                draft = FileDraft(self.store.locate(name))
                file = await trio.to_thread.run_sync(
                    _copy, draft, source, status.st_size, make_head
                )
                self.store.adopt(name, file)
        if sponsor != self._node.key.public:  # the buyer of the run that has returned it
            self.transfers.book.add([(file.root, sponsor)])
        return file

    async def open_sealed(self, file: FileRef, key: bytes, task: bytes) -> Path:
        """The path of a decrypted copy of a stored file, which stays while the task is open. Raises
        InvalidSeal, NoRoom or OSError."""
        copy = FileRef(sha256(file.root + key).digest(), file_sealing.compute_plain_size(file.size))
        self.used_by_task.setdefault(task, set()).add(copy)
        async with self._decrypt_lock:
            if self.store.find(copy) is None or not self.store.entries[copy].is_private:
                self.store.remove(copy)
                with self.store.draft(copy.size, b"") as name:
                    draft = FileDraft(self.store.locate(name))
                    content = read_sealed(self.store.locate(file), file.size, key)
                    await trio.to_thread.run_sync(draft.write, content)
                    await trio.to_thread.run_sync(draft.finish)
                    self.store.adopt(name, copy, is_private=True)
        return self.store.locate(copy)

    async def fetch(
        self,
        file: FileRef,
        places: Iterable[Place],
        parties: Sequence[bytes],
        sponsor: bytes,
        away_s: float = 0.0,
    ) -> Path:
        """Fetch a file from `parties`, the nodes that take part in its task, or from the members of
        the committees in `places`. Waits `away_s` for unreachable holders. Raises FileUnavailable
        or NoRoom.
        """
        ranks = zip_longest(*(rank_holders(file.root, place.committee.members) for place in places))
        holders = [*parties, *(key for rank in ranks for key in rank if key is not None)]
        others = [key for key in holders if key != self._node.key.public]
        return await self.transfers.fetch(file, others, sponsor, away_s=away_s)

    async def spread(self, place: Place, files: Iterable[FileRef], wait_s: float = 0) -> list[str]:
        """Replicate each stored file to f+1 members, or to as many as accept it.

        Returns an error message for each file that no member accepts. `wait_s` is how long to wait
        for a large file's transfer.
        """
        faults = list[str]()
        remaining = iter(dict.fromkeys(files))

        async def spread_remaining() -> None:
            for file in remaining:
                if self._confirmed_until.get((place.id, file), 0) <= trio.current_time():
                    with self.store.pin(file):
                        try:
                            await self._spread(place, file, wait_s)
                        except FileUnavailable as error:
                            faults.append(str(error))

        async with trio.open_nursery() as nursery:
            for _ in range(HOLDS_AT_ONCE):
                nursery.start_soon(spread_remaining)
        return faults

    async def _spread(self, place: Place, file: FileRef, wait_s: float) -> None:
        committee = place.committee
        me = self._node.key.public
        wait_s = max(wait_s, SMALL_SECONDS if file.size <= SMALL_BYTES else 0.0)
        answers: list[bool | int | None] = [True] if committee.is_member(me) else []
        ranked = (key for key in rank_holders(file.root, committee.members) if key != me)

        async def find_one() -> None:
            for member in ranked:
                answer = await self.transfers.offer(file, member, wait_s)
                answers.append(answer)
                if isinstance(answer, bool):  # the member has the file, or is fetching it
                    return

        async with trio.open_nursery() as nursery:
            for _ in range(committee.f + 1 - len(answers)):
                nursery.start_soon(find_one)
        acceptances = [answer for answer in answers if isinstance(answer, bool)]
        if not acceptances:  # a member that refuses answers with its free bytes
            free_bytes = [answer for answer in answers if answer is not None]
            reason = f"the most room is {max(free_bytes)} bytes" if free_bytes else "none answers"
            raise FileUnavailable(f"no member holds a file of {file.size} bytes: {reason}")
        all_have_file = all(acceptances)  # False is the answer of a member that is still fetching
        seconds = CONFIRMATION_SECONDS if all_have_file else POLL_SECONDS
        put_newest(
            self._confirmed_until,
            (place.id, file),
            trio.current_time() + seconds,
            CONFIRMATIONS_MAX,
        )

    async def _expire(self) -> None:
        while hours := self._node.config.storage.file_retention_hours:
            await trio.sleep(EXPIRE_SECONDS)
            for _ in self.store.expire(3_600 * hours):
                await trio.lowlevel.checkpoint()

    def _release_ended_tasks(self) -> None:
        places = self._node.places.values()
        for task in list(self.used_by_task):
            if not any(task in place.chain.state.books.tasks for place in places):
                self._remove_decrypted_copies(
                    self.used_by_task.pop(task).difference(*self.used_by_task.values())
                )

    def _remove_decrypted_copies(self, files: set[FileRef]) -> None:
        for file in files:
            if file in self.store.entries and self.store.entries[file].is_private:
                self.store.remove(file)

    def _is_member(self, key: bytes) -> bool:
        return any(place.committee.is_member(key) for place in self._node.places.values())


class FileReplicator(Woken):
    """Keeps this node's task files replicated at the members of one committee.

    These are the files of the open tasks that it has bought, and the files that it has returned as
    a seller. A seller first commits to its result's hash, and reveals the result later. Returned
    files are sent only after the reveal, or a checker could copy them instead of doing the work.
    """

    def __init__(self, place: Place) -> None:
        super().__init__()
        self._place = place
        self._files = place.services[Files]
        self.returned: dict[bytes, set[FileRef]] = {}
        """The files that each task's run returned, until its result is revealed."""
        self._files_to_send: set[FileRef] = set()
        self._active_sends = 0

    def on_executed(self, executed: BatchToStore) -> None:
        me = self._place.node.key.public
        if not self.returned:
            return
        for fact in executed.find(WorkRevealed):
            assert isinstance(fact, WorkRevealed)  # works on light nodes, too
            if fact.party == me and (files := self.returned.pop(fact.task, None)):
                self._files_to_send |= files
                self._news.set()

    async def run(self) -> None:
        """Offer files until cancelled."""
        place = self._place
        me = self._place.node.key.public
        async with trio.open_nursery() as nursery:
            while True:
                with trio.move_on_after(POLL_SECONDS):
                    await self._news.wait()
                self._news = trio.Event()
                due = self._files_to_send
                self._files_to_send = set()
                if due:
                    self._active_sends += 1
                    nursery.start_soon(self._send, due)
                    continue
                tasks = place.chain.state.books.tasks
                self.returned = {
                    task: files for task, files in self.returned.items() if task in tasks
                }
                own = {
                    file
                    for task in tasks.values()
                    if task.requester == me
                    for file in task.terms.files or ()
                }
                if own:
                    await self._files.spread(place, filter(self._files.store.find, own))

    async def leave(self) -> None:
        with trio.move_on_after(LEAVE_SECONDS_MAX):
            while self._active_sends or self._files_to_send:
                await trio.sleep(0.05)

    async def _send(self, files: set[FileRef]) -> None:
        try:
            await self._files.spread(self._place, files, CONFIRMATION_SECONDS)
        finally:
            self._active_sends -= 1


def read_sealed(path: Path, size: int, key: bytes) -> Iterator[bytes]:
    """The content of a sealed file, in pieces. Raises InvalidSeal or OSError."""
    with path.open("rb") as file:
        if not file_sealing.is_sealed_file(file.read(file_sealing.HEAD_BYTES)):
            raise InvalidSeal("the file is not sealed")
        pieces = read_pieces(file, file_sealing.SEALED_SEGMENT_BYTES)
        yield from file_sealing.decrypt_segments(key, size, pieces)


async def _receive(draft: FileDraft, pieces: AsyncIterable[bytes], size: int) -> None:
    """Write an upload in a thread while its next part is received. Raises OSError, or the error of
    `pieces`."""
    send, receive = trio.open_memory_channel[list[bytes]](0)

    async def write() -> None:
        async for part in receive:
            await trio.to_thread.run_sync(draft.write, part)

    try:
        async with trio.open_nursery() as nursery, send:
            nursery.start_soon(write)
            gathered = list[bytes]()
            received = 0
            sent = 0
            async for piece in pieces:
                gathered.append(piece)
                if (received := received + len(piece)) > size:
                    raise OSError(0, f"it has more than the {size} bytes that were announced")
                if received - sent >= _WRITE_BYTES or len(gathered) >= _WRITE_PIECES:
                    await send.send(gathered)
                    gathered = []
                    sent = received
            await send.send(gathered)
    except ExceptionGroup as group:
        raise group.exceptions[0] from None


def _copy(draft: FileDraft, source: BinaryIO, size: int, make_head: MakeHead | None) -> FileRef:
    """Copy `size` bytes into the draft, encrypted if `make_head` is given.

    No more is read than was reserved, because a run may still be writing to its file.
    """
    step = file_sealing.SEGMENT_BYTES
    pieces: Iterable[bytes] = (
        source.read(min(step, size - offset)) for offset in range(0, size or 1, step)
    )
    if make_head is not None:
        head, key = make_head(digest_file(source))
        draft.write([head])
        pieces = file_sealing.encrypt_segments(key, size, pieces)
    draft.write(pieces)
    return draft.finish()
