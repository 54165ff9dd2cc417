"""The files that the buyer's node keeps for its own jobs. It never reads a project.

They are the results that it has collected from sellers, and the snapshots with which a waiting job
can move. The depot answers a seller's requests for collected results, so `econode job fetch` works
the same way while that seller is off. The seller keeps its own copy for two weeks.

Invariant: a `CollectedRun` is recorded only once all of its chunks are stored.
"""

import shutil
import time
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import suppress

import msgspec
import trio

from econode.exec.folders.chunking import cut_bytes
from econode.exec.formats import manifest, messages
from econode.exec.formats.manifest import ManifestEntry, count_bytes, split_keys
from econode.exec.formats.messages import (
    BATCH_BYTES,
    Chunks,
    Done,
    Get,
    Offer,
    Outcome,
    Poll,
    Progress,
    Refusal,
)
from econode.exec.formats.revisions import REVISION
from identity.errors import InvalidBytes
from node.exec.folders.chunk_store import ChunkStore
from node.exec.queue.store import RunStore
from node.machine.beat import await_beat
from node.place import NodeContext

DEPOT_BYTES_MAX = 8 << 30
_RESERVE_BYTES = 2 << 30
_UNCLAIMED_SECONDS = 3_600.0
"""How long a deposit stays that no job has claimed yet."""
_TIDY_SECONDS = 10.0
_TAIL_BYTES = 64 << 10
_to_thread = trio.to_thread.run_sync


class CollectedRun(msgspec.Struct, frozen=True):
    """`log` is the recipe of a manifest, whose files are the log's parts as they came."""

    outcome: Outcome
    log: bytes

    @property
    def has_files(self) -> bool:
        return bool(self.outcome.changes or self.outcome.leftovers.files)


class DepotFull(OSError):
    def __init__(self) -> None:
        limits = f"{DEPOT_BYTES_MAX >> 30} GiB, and leaves {_RESERVE_BYTES >> 30} GiB of its disk"
        super().__init__(0, f"this node keeps at most {limits} free")


class Depot:
    """`claims` are functions that list the manifests which other services still need."""

    def __init__(self, node: NodeContext) -> None:
        self._records = node.services[RunStore]
        self._path = self._records.folder / "depot.sqlite3"
        self.store = ChunkStore(self._path)
        self.collected = defaultdict[bytes, dict[bytes, CollectedRun]](dict)
        """By job, and then by run."""
        self.claims: list[Callable[[], Iterable[bytes]]] = []
        self._tidy_at = 0.0

    async def load(self) -> None:
        for job, run, record in await self._records.read_all("collected", CollectedRun):
            self.collected[job][run] = record

    async def run(self) -> None:
        try:
            while True:
                await await_beat(_TIDY_SECONDS)
                is_due = trio.current_time() >= self._tidy_at and self._path.exists()
                if is_due and not self._records.is_unreadable:
                    with suppress(OSError):  # the sellers still have the results
                        await self._tidy()
        finally:
            self.store.close()

    async def _tidy(self) -> None:
        self._tidy_at = trio.current_time() + _UNCLAIMED_SECONDS
        needed = {recipe for list_claimed in self.claims for recipe in list_claimed()}
        for runs in self.collected.values():
            for run in runs.values():
                needed |= {run.log, run.outcome.changes or b"", run.outcome.leftovers.files}
        await _to_thread(self.store.evict, time.time() - _UNCLAIMED_SECONDS, needed)

    def tidy_soon(self) -> None:
        self._tidy_at = 0.0

    # --- filling ----------------------------------------------------------------------------------

    def require_room(self, size: int) -> None:
        self._path.parent.mkdir(mode=0o700, exist_ok=True)
        free_bytes = shutil.disk_usage(self._path.parent).free - _RESERVE_BYTES
        if size and size > min(free_bytes, DEPOT_BYTES_MAX - self.store.count_bytes()):
            raise DepotFull

    def put_manifest(self, entries: Collection[ManifestEntry]) -> bytes:
        """Store a manifest whose files are stored, and return its recipe. Blocks."""
        recipe, chunks = cut_bytes(manifest.encode_manifest(entries))
        self.store.put(chunks)
        self.store.note_use(recipe)
        return recipe

    def note_collected(self, job: bytes, run: bytes, record: CollectedRun) -> None:
        self.collected[job][run] = record
        self._records.put(("collected", job, run), record)

    async def release(self, job: bytes, runs: Iterable[bytes] | None = None) -> None:
        """Drop a job's collected results: all, or those of these runs."""
        recipes = set[bytes]()
        records = self.collected[job]
        for run in records.keys() & (records if runs is None else runs):
            record = records.pop(run)
            self._records.put(("collected", job, run), None)
            recipes |= {record.log, record.outcome.changes or b"", record.outcome.leftovers.files}
        if not records:
            del self.collected[job]
        with suppress(OSError):  # they then go within an hour
            await _to_thread(self.store.forget_use, recipes)
        self.tidy_soon()

    async def take_deposit(self, data: bytes) -> bytes:
        """Answer a command's upload of a snapshot, as a seller would."""
        try:
            request: Offer | Chunks = messages.decode(data, Offer | Chunks)
            return messages.encode(await _to_thread(self._store_deposit, request))
        except (InvalidBytes, OSError) as error:
            return messages.encode(Refusal(str(getattr(error, "strerror", error))[:500]))

    def _store_deposit(self, request: Offer | Chunks) -> messages.Response:
        self.require_room(sum(map(len, request.chunks)))
        self.store.put({manifest.make_key(chunk): chunk for chunk in request.chunks})
        if isinstance(request, Chunks):
            return Done()
        manifest.check_size(request.manifest)
        self.store.note_use(request.manifest)
        lacking, size = self.store.list_lacking(request.manifest)
        self.require_room(size)
        return lacking

    # --- reading ----------------------------------------------------------------------------------

    def read(self, keys: Sequence[bytes]) -> list[bytes]:
        """Blocks. This makes the depot a source for `transfer.upload`."""
        return self.store.get(keys)

    async def answer(self, job: bytes, data: bytes) -> bytes | None:
        """The response to a request about collected results; None if the seller must give it."""
        if job not in self.collected or len(data) > BATCH_BYTES // 16:
            return None
        with suppress(InvalidBytes, OSError):  # it is another request, or a chunk is missing
            request = messages.decode(data, Poll | Get)
            if isinstance(request, Get) and count_bytes(request.recipe) <= 2 * BATCH_BYTES:
                chunks = await _to_thread(self.store.get, split_keys(request.recipe))
                return await _to_thread(messages.encode, Chunks(chunks), 1)
            if isinstance(request, Poll):
                record = self.collected.get(job, {}).get(request.run)
                if record:
                    return messages.encode(await _to_thread(self._poll, record, request.offset))
        return None

    def _poll(self, record: CollectedRun, offset: int | None) -> Progress:
        if offset is None:
            return Progress(True, "", self._read_tail(record), record.outcome, revision=REVISION)
        parts = self._list_log_parts(record, offset)
        recipe, start = next(parts, (b"", 0))
        log = b"".join(self.store.get(split_keys(recipe)))[start:]
        is_last = next(parts, None) is None
        return Progress(True, "", log, record.outcome if is_last else None, revision=REVISION)

    def _read_tail(self, record: CollectedRun) -> bytes:
        """The last whole records of a log."""
        parts = self.store.read_manifest(record.log)[-2:]  # the last one may be a single line
        log = b"".join(self.store.get(split_keys(b"".join(part.recipe for part in parts))))
        start = 0
        for _, data in messages.split_log(log):
            end = start + messages.LOG_HEAD.size + len(data)
            if len(log) - end < _TAIL_BYTES:
                break
            start = end
        return log[start:]

    def _list_log_parts(self, record: CollectedRun, offset: int) -> Iterator[tuple[bytes, int]]:
        """Yield the recipe of each part that reaches beyond `offset`, and the offset within it."""
        for part in self.store.read_manifest(record.log):
            size = count_bytes(part.recipe)
            if offset < size:
                yield part.recipe, max(0, offset)
            offset -= size
