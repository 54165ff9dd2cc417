"""Sends a folder's missing chunks to a seller, and downloads chunks from it.

A key identifies one chunk. A recipe is the concatenated keys of a file's or a manifest's chunks.
"""

import time
from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import cache
from itertools import compress
from typing import Protocol, TypeVar

from econode.exec.display import Display, ProgressMeter
from econode.exec.folders.chunking import batch_keys, choose_enclosed, cut_bytes
from econode.exec.folders.history import ProjectHistory
from econode.exec.folders.project import LocalChunks
from econode.exec.formats import manifest, messages
from econode.exec.formats.manifest import EntryKind, ManifestEntry, count_bytes, make_key
from econode.exec.formats.messages import Chunks, Done, Get, Lacking, Offer
from econode.problem import InvalidBytes, Problem

_T = TypeVar("_T")
SENT_TOPIC = "sent keys"
"""Has for each seller the keys of the last upload. They are a guess: it may have deleted any."""
_COMPRESSION_LEVELS = (1, 3, 6, 9)
_BATCHES_PER_ADJUSTMENT = 12
_LIST_LOST = "it has not kept the list of files"


class ChunkHost(Protocol):
    """A seller, as a program reaches it (`link.SellerLink`) or as the buyer's node does."""

    peer: str

    def ask(self, request: messages.Request, response_type: type[_T]) -> _T: ...

    def ask_all(self, requests: Iterable[bytes], response_type: type[_T]) -> Iterator[_T]: ...

    def make_problem(self, detail: str) -> Problem: ...


class ChunkSource(Protocol):
    def read(self, keys: Sequence[bytes]) -> list[bytes]: ...


def upload(
    seller: ChunkHost,
    entries: Collection[ManifestEntry],
    open_source: Callable[[Collection[ManifestEntry]], ChunkSource],
    display: Display | None,
    history: ProjectHistory | None = None,
    path: bytes = b"",
) -> bytes:
    """Have the seller store these entries, and return their manifest's recipe. Raises Problem.

    With a `history`, a small change since the last upload takes one round trip instead of four.
    With the `path` of the coming order, the seller writes the files while it receives them.
    """
    recipe, manifest_chunks = cut_bytes(manifest.encode_manifest(entries))
    if not recipe:
        return recipe
    list_keys = cache(lambda: manifest.list_keys(sorted(entries, key=lambda entry: entry.path)))
    enclosed = []
    if history is not None:
        new_keys = _note_upload(history, seller.peer, list(manifest_chunks), list_keys)
        enclosed = [manifest_chunks[key] for key in new_keys if key in manifest_chunks]
        if file_keys := [key for key in new_keys if key not in manifest_chunks]:
            enclosed += open_source(entries).read(file_keys)
    lacking = seller.ask(Offer(recipe, enclosed, path), Lacking)
    if not lacking.of_files:  # the seller first needs chunks of the manifest itself
        _send(
            seller,
            list(compress(manifest_chunks, lacking.flags)),
            lambda keys: [manifest_chunks[key] for key in keys],
            None,
        )
        lacking = seller.ask(Offer(recipe, path=path), Lacking)
    if not lacking.of_files:
        raise seller.make_problem(_LIST_LOST)
    if any(lacking.flags):
        source = open_source(entries)
        _send(seller, list(compress(list_keys(), lacking.flags)), source.read, display)
        if isinstance(source, LocalChunks) and source.has_trusted:
            # A write through a mapping may leave no trace in a file's times.
            source.distrust_times()
            if not (lacking := seller.ask(Offer(recipe), Lacking)).of_files:
                raise seller.make_problem(_LIST_LOST)
            _send(seller, list(compress(list_keys(), lacking.flags)), source.read, display)
    return recipe


def _note_upload(
    history: ProjectHistory,
    peer: str,
    manifest_keys: list[bytes],
    list_keys: Callable[[], list[bytes]],
) -> list[bytes]:
    """Remember an upload's keys, and return the new ones that should go with its offer."""
    earlier = history.get(SENT_TOPIC, peer.encode()) or b""
    if earlier.startswith(b"".join(manifest_keys)):
        return []
    file_keys = list_keys()
    history.put(SENT_TOPIC, {peer.encode(): b"".join(manifest_keys + file_keys)})
    known = set(manifest.split_keys(earlier))
    return choose_enclosed(
        [key for key in manifest_keys if key not in known],
        [key for key in file_keys if key not in known],
    )


class _KnownChunks(dict[bytes, bytes]):
    def read(self, keys: Sequence[bytes]) -> list[bytes]:
        return [self[key] for key in keys]


def upload_manifests(
    seller: ChunkHost, manifests: Iterable[Collection[ManifestEntry]]
) -> tuple[bytes, list[bytes]]:
    """Send many manifests without their files, in a few round trips. Raises Problem.

    They travel as the files of one further manifest. Returns its recipe, and theirs.
    """
    chunks = _KnownChunks()
    recipes = []
    for entries in manifests:
        recipe, own_chunks = cut_bytes(manifest.encode_manifest(entries))
        recipes.append(recipe)
        chunks.update(own_chunks)
    files = [
        ManifestEntry(b"%d" % index, EntryKind.FILE, x) for index, x in enumerate(recipes) if x
    ]
    return upload(seller, files, lambda _: chunks, None), recipes


def _send(
    seller: ChunkHost,
    keys: list[bytes],
    read: Callable[[Sequence[bytes]], list[bytes]],
    display: Display | None,
) -> None:
    batches = list(batch_keys(keys))
    meter = ProgressMeter(display, "sending", count_bytes(b"".join(keys)))
    responses = seller.ask_all(compress_all(Chunks(read(batch)) for batch in batches), Done)
    for batch, _ in zip(batches, responses, strict=True):
        meter.add(count_bytes(b"".join(batch)))


def compress_all(requests: Iterator[messages.Request]) -> Iterator[bytes]:
    """Encode each request, compressing harder while the network is the bottleneck."""
    level_index = 2
    working_s = waiting_s = 0.0
    for number, request in enumerate(requests, 1):
        began_s = time.monotonic()
        encoded = messages.encode(request, _COMPRESSION_LEVELS[level_index])
        ready_s = time.monotonic()
        yield encoded
        working_s += ready_s - began_s
        waiting_s += time.monotonic() - ready_s
        if number % _BATCHES_PER_ADJUSTMENT == 0:
            if waiting_s > 2 * working_s:
                level_index = min(level_index + 1, len(_COMPRESSION_LEVELS) - 1)
            elif waiting_s < working_s / 2:
                level_index = max(level_index - 1, 0)
            working_s = waiting_s = 0.0


def download(
    seller: ChunkHost,
    display: Display | None,
    keys: list[bytes],
    enclosed: Mapping[bytes, bytes] = {},
) -> Iterator[bytes]:
    """Yield the verified chunks of these keys. Those `enclosed` are here. Raises Problem."""
    if all(key in enclosed for key in keys):
        yield from (enclosed[key] for key in keys)
        return
    meter = ProgressMeter(display, "fetching", count_bytes(b"".join(keys)))
    for chunks in download_batches(seller, batch_keys(keys)):
        meter.add(sum(map(len, chunks)))
        yield from chunks


def download_batches(seller: ChunkHost, batches: Iterable[list[bytes]]) -> Iterator[list[bytes]]:
    """Yield the verified chunks of each batch of keys, with several under way. Raises Problem."""
    asked = deque[list[bytes]]()

    def ask() -> Iterator[bytes]:
        for batch in batches:
            asked.append(batch)
            yield messages.encode(Get(b"".join(batch)))

    for response in seller.ask_all(ask(), Chunks):
        if list(map(make_key, response.chunks)) != asked.popleft():
            raise seller.make_problem("it has sent other content than it had named")
        yield response.chunks


def download_manifest(
    seller: ChunkHost, recipe: bytes, enclosed: Mapping[bytes, bytes] = {}
) -> list[ManifestEntry]:
    """Download the list of a command's changed files. Raises Problem."""
    try:
        manifest.check_size(recipe)
        return manifest.decode_manifest(
            b"".join(download(seller, None, manifest.split_keys(recipe), enclosed))
        )
    except InvalidBytes as error:
        raise seller.make_problem(f"its list of changes is invalid: {error}") from None
