"""Implements the API for files, and attaches files to the tasks that this node submits.

A file is identified by its Merkle root and size. A task's input can name files; the task's terms
then list them, and the committee's members get copies before the task is submitted. "Sealed" means
encrypted. A pack is one task with many inputs, its items.
"""

from collections.abc import AsyncIterable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from itertools import chain
from math import inf
from pathlib import Path

import trio
from msgspec.structs import replace

from crdt.facts.tasks import FileRef, TaskTerms
from econode.formats.file_calls import find_files
from econode.formats.file_list import FILES_MAX, LABEL, NamedFile
from econode.formats.pack_format import decode_items
from identity.errors import InvalidSeal
from identity.file_sealing import compute_sealed_size, is_sealed_file, join_keys
from node.network.replication.file_store import FileStoreFull, read_pieces
from node.network.replication.file_transfers import FileUnavailable
from node.pages import cut_page
from node.place import NodeContext, Place
from node.problem import Problem
from node.schemas.peer_ids import read_peer_id
from node.services.files import CONFIRMATIONS_MAX, Files, read_sealed
from node.services.orders import require_rules
from node.tasks.files import schemas
from protocols.bounded import put_newest
from protocols.ledger.named_rules import SINCE
from protocols.ledger.operations.operation import TaskSpec
from protocols.tasks.files.tree import CHUNK_BYTES

FETCH_SECONDS_MAX = 20.0
"""The longest that a fetch request waits before it responds; the fetch itself goes on."""
_BRIEF_SECONDS = 0.9
"""The longest wait of a `brief` fetch request, whose client shows progress."""
_KEY_BYTES = 32
REQUEST_FILES_MAX = 1_024
"""The most files that the tasks of one request may name; those tasks share one operation."""


class FileService:
    """Stores, fetches, lists and removes files for the API. Each method may raise Problem."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._files = node.services[Files]

    def list_files(self, limit: int, cursor: str | None) -> schemas.StoredFiles:
        store = self._files.store
        public_files = sorted(
            (file for file, entry in store.entries.items() if not entry.is_private), key=_name
        )
        page, next_cursor = cut_page(public_files, _name, limit, cursor)
        totals = store.count_bytes(), store.compute_capacity(), self._files.transfers.received_bytes
        busy = store.list_busy()
        retention_s = 3_600 * self._node.config.storage.file_retention_hours
        idle = set(page) - busy if retention_s else ()
        expiries_ms = {
            file: int(1_000 * (store.entries[file].date_s + retention_s)) for file in idle
        }
        files = tuple(
            replace(self._describe(file), expires_ms=expiries_ms.get(file)) for file in page
        )
        return schemas.StoredFiles(files, *totals, next_cursor, self._files.transfers.sent_bytes)

    def remove(self, file: FileRef) -> schemas.RemovedFile:
        store = self._files.store
        if file not in store.entries:
            return schemas.RemovedFile(removed=False, freed_bytes=0)
        if file in store.list_busy():
            detail = "an open task or a transfer needs the file"
            remedy = "let it end, or cancel the task; `econode task list` shows the open ones"
            raise Problem("file-in-use", detail, where=_name(file), remedy=remedy, status=409)
        freed_bytes = self._describe(file).held_bytes
        store.remove(file)
        return schemas.RemovedFile(removed=True, freed_bytes=freed_bytes)

    def announce(self, request: schemas.UploadRequest, sealed: bool) -> schemas.UploadPlan:
        """Return the file if one was uploaded with the same digest (`mark`), or else free space."""
        store = self._files.store
        known = self._files.marks.get(request.mark)
        if known is not None and store.find(known):
            return schemas.UploadPlan(self._describe(known))
        with _errors_as_problems("cannot store the file"):
            size = request.size_bytes
            if sealed:
                size += compute_sealed_size(request.size_bytes)
            store.make_room(size, self._node.key.public)
        return schemas.UploadPlan(None)

    async def put(
        self, pieces: AsyncIterable[bytes], size: int, sealed: bool, mark: str | None
    ) -> schemas.StoredFile:
        with _errors_as_problems("cannot store the file"):
            file = await self._files.put(pieces, size, sealed)
        if mark is not None:
            put_newest(self._files.marks, mark, file, CONFIRMATIONS_MAX)
        return self._describe(file)

    async def fetch(
        self, request: schemas.FetchRequest, brief: bool = False, patient: bool = False
    ) -> schemas.StoredFile:
        node = self._node
        file = FileRef(bytes.fromhex(request.root), request.size_bytes)
        places = list(node.places.values())
        sources = list[bytes]()
        if request.task is not None and self._files.store.find(file) is None:
            await node.ledger.flush()
            for place in tuple(places):
                for row in await node.ledger.find_tasks(place.id, request.task.partition(".")[0]):
                    holders = (
                        row.holders[offset : offset + _KEY_BYTES]
                        for offset in range(0, len(row.holders), _KEY_BYTES)
                    )
                    places = [place]
                    sources = [row.winner, *holders] if row.winner else list(holders)
        if request.seller is not None:
            places = []
            sources = [read_peer_id(request.seller, "seller")]
        seconds = _BRIEF_SECONDS if brief else FETCH_SECONDS_MAX
        unreachable_wait = inf if patient else 0.0
        with trio.move_on_after(seconds), _errors_as_problems("cannot get the file"):
            await self._files.fetch(file, places, sources, node.key.public, unreachable_wait)
        if patient:
            return replace(self._describe(file), unreachable=self._files.transfers.is_cut_off(file))
        return self._describe(file)

    def read(self, file: FileRef) -> Iterator[bytes]:
        """The content of a stored file, decrypted if it is sealed."""
        head = _read_head(self._files, NamedFile(file.root, file.size, ""))
        path = self._files.store.locate(file)
        with _errors_as_problems("cannot read the file"):
            if is_sealed_file(head):
                pieces = read_sealed(path, file.size, self._node.seals.derive_file_key(head))
            else:
                pieces = _read_plain(path)
            first_piece = next(pieces)  # read now, so that errors come before the response starts
            return chain([first_piece], pieces)

    def _describe(self, file: FileRef) -> schemas.StoredFile:
        entry = self._files.store.entries.get(file)
        count_fetched = self._files.transfers.count_fetched_bytes
        is_whole = entry is not None and entry.is_whole
        return schemas.StoredFile(file.root.hex(), file.size, count_fetched(file), is_whole)


def add_file_keys(node: NodeContext, data: bytes) -> bytes:
    """Add to an input the keys of the encrypted files that it names.

    Called before the input itself is encrypted. Raises Problem.
    """
    keys = {}
    for file in find_files(data):
        head = _read_head(node.services[Files], file)
        _check_sealed(file, head, is_task_sealed=True)
        keys[file.root] = node.seals.derive_file_key(head)
    return join_keys(keys, data)


async def add_files_to_terms(
    place: Place, digest: bytes, items: int | None, terms: TaskTerms
) -> TaskTerms:
    """Return `terms` with the files that the stored input `digest` names.

    If `items` is given, the input must be a valid pack, and all its items are searched. Raises
    Problem.
    """
    blobs = place.node.blobs.store
    if terms.sealed:
        inputs = [place.node.seals.open_own_input(await blobs.get(digest))]
    elif items:
        data = await blobs.get(digest)
        inputs = decode_items(data, items) if LABEL in data else []
    elif await blobs.read(digest, 0, min(len(LABEL), blobs.store.size(digest))) == LABEL:
        inputs = [await blobs.get(digest)]
    else:
        return terms
    named_files = {(file.root, file.size): file for data in inputs for file in find_files(data)}
    if not named_files:
        return terms
    require_rules(place, SINCE.files, "a task may name files")
    if len(named_files) > FILES_MAX:
        detail = f"expected at most {FILES_MAX} files in one task, got {len(named_files)}"
        raise Problem("too-many-files", detail, where=digest.hex(), remedy="make smaller packs")
    for file in named_files.values():
        _check_sealed(file, _read_head(place.services[Files], file), bool(terms.sealed))
    return replace(terms, files=tuple(FileRef(root, size) for root, size in sorted(named_files)))


def truncate_to_file_limit(specs: Sequence[TaskSpec], may_cut: bool) -> list[TaskSpec]:
    """Return as many tasks from the front of `specs` as name at most `REQUEST_FILES_MAX` files
    together.

    Raises Problem if that would leave out a task and `may_cut` is false.
    """
    count = 0
    for number, spec in enumerate(specs):
        count += len(spec.terms.files or ())
        if count > REQUEST_FILES_MAX:
            if may_cut:
                return list(specs[:number])
            detail = f"expected at most {REQUEST_FILES_MAX} files in one request's tasks, got more"
            raise Problem("too-many-files", detail, remedy=f"submit {number} tasks at a time")
    return list(specs)


async def replicate_files(place: Place, specs: Iterable[TaskSpec]) -> None:
    """Copy the tasks' files to the committee's members.

    Raises Problem if no member takes a file.
    """
    named_files = [file for spec in specs for file in spec.terms.files or ()]
    if named_files and (faults := await place.services[Files].spread(place, named_files)):
        connected = (link.peer for link in place.node.transport.links() if link.connected)
        if not any(map(place.committee.is_member, connected)):
            detail = "no member of the committee is connected"
            remedy = (
                "nothing was submitted; its owner starts it by `econode up`; see `econode peers`"
            )
            raise Problem("files-not-held", detail, remedy=remedy, status=409)
        remedy = (
            "nothing was submitted; see `econode peers`, or ask the members to upgrade or to raise"
            " [storage] file_store_bytes_max"
        )
        raise Problem("files-not-held", faults[0], remedy=remedy, status=409)


def _name(file: FileRef) -> str:
    return f"{file.root.hex()}-{file.size}"


def _read_plain(path: Path) -> Iterator[bytes]:
    with path.open("rb") as file:
        yield from read_pieces(file, 4 * CHUNK_BYTES)


def _read_head(files: Files, file: NamedFile) -> bytes:
    if (head := files.read_head(FileRef(file.root, file.size))) is None:
        detail = f"the file {file.name or file.root.hex()} is not on this node"
        remedy = "put it again, or get it first if a task returned it"
        raise Problem("not-found", detail, where=file.root.hex(), remedy=remedy, status=404)
    return head


def _check_sealed(file: NamedFile, head: bytes, is_task_sealed: bool) -> None:
    if is_sealed_file(head) != is_task_sealed:
        if is_task_sealed:
            detail = f"the task is sealed, but the file {file.name} is not"
        else:
            detail = f"the file {file.name} is sealed, but the task is not"
        raise Problem(
            "seal-mismatch", detail, remedy="seal both the task and its files, or neither"
        )


@contextmanager
def _errors_as_problems(failure: str) -> Iterator[None]:
    try:
        yield
    except FileStoreFull as error:
        remedy = "raise [storage] file_store_bytes_max, free disk space, or let open tasks end"
        raise Problem("no-room", f"{failure}: {error}", remedy=remedy, status=413) from None
    except FileUnavailable as error:
        remedy = "see `econode peers`, and name the task that returned the file"
        raise Problem(
            "file-unavailable", f"{failure}: {error}", remedy=remedy, status=409
        ) from None
    except InvalidSeal:
        detail = f"{failure}: it is sealed for another account"
        raise Problem("sealed", detail, remedy="get it on the buyer's node", status=409) from None
    except OSError as error:
        detail = f"{failure}: {error.strerror}"
        remedy = "check the disk: `econode doctor`"
        raise Problem("file-unavailable", detail, remedy=remedy, status=409) from None
