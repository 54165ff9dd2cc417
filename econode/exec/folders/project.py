"""Reads a project's files as manifest entries and chunks. An index spares unchanged files."""

import hashlib
import os
import stat
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cache, cached_property
from itertools import chain
from pathlib import Path

import msgspec

from econode import plain_text
from econode.exec.folders import chunking
from econode.exec.folders.chunking import READ_FLAGS, Stamp, make_stamp
from econode.exec.folders.history import ProjectHistory
from econode.exec.formats import manifest
from econode.exec.formats.manifest import EntryKind, ManifestEntry
from econode.problem import Problem
from econode.project import environment_secrets, filtering, image_files, secret_files
from econode.project.environment_secrets import SecretFinding, Secrets, search_secrets
from econode.project.filtering import judge_name
from econode.project.ignoring import IGNORE_FILE
from econode.project.writing import ReplacedFiles

SECRET_SEARCH_BYTES = 1 << 20
_IN_USE_NS = 300 * 10**9
"""Writes through a mapping renew a file's times only after each flush, about twice a minute."""
_SETTLED_NS = 50_000_000
"""A file that has changed within this time could change again and keep its stamp."""
_SECOND_NS = 1_000_000_000
_READS_MAX = 3

_INDEX_FORMAT = 3
OnChunk = Callable[[bytes, bytes], bool]
"""Gets a chunk's key and its content, and returns whether it has taken the chunk."""


class _Indexed(msgspec.Struct, array_like=True, gc=False):
    """What is known of a file while its stamp stays the same."""

    stamp: Stamp
    recipe: bytes | None
    """None if the file was only searched for secrets."""
    has_plain_name: bool
    finding: SecretFinding
    secrets_digest: bytes
    """Identifies the variables' secrets that were sought."""


class FileChanged(Problem):
    def __init__(self, path: bytes) -> None:
        self.path = path
        detail = f"{os.fsdecode(path)} keeps changing while it is sent"
        super().__init__(
            "file-changed", detail, remedy=f"let it settle, or name it in {IGNORE_FILE}"
        )


class Project:
    """A project's root folder. The values of the variables in `sent_names` are no secrets.

    A `path` is a name in a manifest, and a `location` is an absolute path on this machine.
    """

    def __init__(self, folder: str, sent_names: Collection[str] = (), token: str = "") -> None:
        self.folder = folder
        self.prefix = os.path.join(os.fsencode(folder), b"")
        self.history = ProjectHistory(folder, token)
        self._secrets = Secrets(os.environ, sent_names)
        self._index: dict[bytes, _Indexed] = {}
        self._is_index_changed = False
        self._secrets_digest = self._secrets.compute_digest()
        self._version = _identify_rules()
        with suppress(msgspec.DecodeError):  # all files are then read again
            stored = self.history.get("index", self._version) or b""
            self._index = msgspec.msgpack.decode(stored, type=dict[bytes, _Indexed])
        self.has_index = bool(self._index)

    @cached_property
    def backups(self) -> ReplacedFiles:
        return ReplacedFiles()

    def close(self) -> None:
        self.history.close()

    def save_index(self, *present: Iterable[bytes]) -> None:
        if self._is_index_changed:
            self._is_index_changed = False
            self.has_index = True
            index = self._index
            kept = {path: index[path] for paths in present for path in paths if path in index}
            self.history.forget("index")
            self.history.put("index", {self._version: msgspec.msgpack.encode(kept)})

    def find_plain(self, path: bytes, status: os.stat_result) -> ManifestEntry | None:
        """A file's entry, if the index knows that neither its name nor its content is private."""
        indexed = self._index.get(path)
        if indexed is None or indexed.recipe is None:
            return None
        if any(indexed.finding) or not indexed.has_plain_name:
            return None
        if indexed.stamp != make_stamp(status) or indexed.secrets_digest != self._secrets_digest:
            return None
        return _make_entry(path, indexed.recipe, status)

    def read_entry(self, path: bytes, location: bytes) -> ManifestEntry:
        """What is at a location now. Raises OSError."""
        try:
            status = os.lstat(location)
        except (FileNotFoundError, NotADirectoryError):
            return ManifestEntry(path, EntryKind.DELETED)
        if stat.S_ISDIR(status.st_mode):
            return ManifestEntry(path, EntryKind.FOLDER)
        if stat.S_ISLNK(status.st_mode):
            return ManifestEntry(path, EntryKind.LINK, os.readlink(location))
        if not stat.S_ISREG(status.st_mode):
            raise OSError(0, "it is no regular file")
        try:
            entry, _ = self.read_file(path, location, status, lambda _: None)
        except FileChanged:
            raise OSError(0, "it keeps changing") from None
        return entry

    def is_indexed(self, path: bytes, status: os.stat_result) -> bool:
        """Whether `read_file` can do without reading the whole file."""
        indexed = self._find_indexed(path, status)
        return indexed is not None and indexed.recipe is not None

    def search_file(self, path: bytes, location: bytes, status: os.stat_result) -> SecretFinding:
        """Search the beginning of a regular file for secrets. Raises OSError."""
        indexed = self._find_indexed(path, status)
        if indexed is not None and indexed.secrets_digest == self._secrets_digest:
            return indexed.finding
        was_settled = is_settled(path, status, time.time_ns())
        with open(os.open(location, READ_FLAGS), "rb") as file:
            finding = self._search(file.read(SECRET_SEARCH_BYTES))
        if was_settled:
            self._put(path, status, indexed.recipe if indexed else None, finding)
        return finding

    def read_file(
        self,
        path: bytes,
        location: bytes,
        status: os.stat_result,
        on_read: Callable[[int], None],
        on_chunk: OnChunk | None = None,
    ) -> tuple[ManifestEntry, SecretFinding]:
        """A regular file's entry, and the secrets that it may hold. Raises OSError or FileChanged.

        If the file has to be read and its search finds nothing, `on_chunk` gets its chunks.
        """
        for _ in range(_READS_MAX):
            if read := self._read_once(path, location, status, on_read, on_chunk):
                return read
            status, on_read, on_chunk = os.lstat(location), lambda _: None, None
        raise FileChanged(path)

    def _read_once(
        self,
        path: bytes,
        location: bytes,
        status: os.stat_result,
        on_read: Callable[[int], None],
        on_chunk: OnChunk | None,
    ) -> tuple[ManifestEntry, SecretFinding] | None:
        """None if the chunks that were read may belong to several versions of the file."""
        indexed = self._find_indexed(path, status)
        if indexed is not None and indexed.recipe is not None:
            entry = _make_entry(path, indexed.recipe, status)
            return entry, self.search_file(path, location, status)
        was_settled = is_settled(path, status, time.time_ns())
        recipe, is_taken = bytearray(), False
        descriptor = os.open(location, READ_FLAGS)
        try:
            pairs = iter(chunking.hash_file(descriptor, status.st_size))
            first_pairs = list(_take_head(pairs))
            if indexed is not None and indexed.stamp == make_stamp(os.fstat(descriptor)):
                finding = self.search_file(path, location, status)
            else:
                finding = self._search(b"".join([x for _, x in first_pairs])[:SECRET_SEARCH_BYTES])
            if any(finding):
                on_chunk = None
            for key, chunk in chain(first_pairs, pairs):
                recipe += key
                on_read(len(chunk))
                if on_chunk is not None and on_chunk(key, chunk):
                    is_taken = True
            # No upload reads a chunk again that was taken here, or that the seller has already.
            if len(recipe) > manifest.KEY_BYTES:
                latest = os.fstat(descriptor)
                if is_taken and make_stamp(latest) != make_stamp(status):
                    return None
                if may_be_in_use(latest) and not _begins_with(descriptor, bytes(recipe)):
                    return None
        finally:
            os.close(descriptor)
        if was_settled:
            self._put(path, status, bytes(recipe), finding)
        return _make_entry(path, bytes(recipe), status), finding

    def _search(self, head: bytes) -> SecretFinding:
        finding = search_secrets(head, self._secrets)
        return finding._replace(is_image=True) if image_files.is_image_head(head) else finding

    def _find_indexed(self, path: bytes, status: os.stat_result) -> _Indexed | None:
        indexed = self._index.get(path)
        return indexed if indexed is not None and indexed.stamp == make_stamp(status) else None

    def _put(
        self, path: bytes, status: os.stat_result, recipe: bytes | None, finding: SecretFinding
    ) -> None:
        has_plain_name = judge_name(path.rpartition(b"/")[2]) is None
        stamp = make_stamp(status)
        self._index[path] = _Indexed(stamp, recipe, has_plain_name, finding, self._secrets_digest)
        self._is_index_changed = True


def may_be_in_use(status: os.stat_result) -> bool:
    """Whether a program may still be writing a file."""
    return time.time_ns() - status.st_ctime_ns < _IN_USE_NS


def _begins_with(descriptor: int, recipe: bytes) -> bool:
    """Whether a file still has these chunks. It may have grown, as a log does."""
    offset = 0
    for key in manifest.split_keys(recipe):
        chunk = os.pread(descriptor, manifest.count_bytes(key), offset)
        if manifest.make_key(chunk) != key:
            return False
        offset += len(chunk)
    return True


def _take_head(pairs: Iterator[tuple[bytes, bytes]]) -> Iterator[tuple[bytes, bytes]]:
    """The keys and chunks of the part of a file that is searched for secrets."""
    size = 0
    for pair in pairs:
        yield pair
        if (size := size + len(pair[1])) >= SECRET_SEARCH_BYTES:
            return


@cache
def _identify_rules() -> bytes:
    """A digest of the code whose results the index keeps. The release's version is slow to get."""
    modules = chunking, environment_secrets, filtering, image_files, plain_text, secret_files
    code = b"".join(Path(str(module.__file__)).read_bytes() for module in modules)
    return hashlib.sha256(b"%d %b" % (_INDEX_FORMAT, code)).digest()


def is_settled(path: bytes, status: os.stat_result, at_ns: int) -> bool:
    """Whether any change of a file after that time would also change its stamp."""
    has_subsecond_times = status.st_ctime_ns % _SECOND_NS != 0
    settled_ns = status.st_ctime_ns + (_SETTLED_NS if has_subsecond_times else 2 * _SECOND_NS)
    # SQLite writes its shared memory through a mapping, which may leave the stamp as it was.
    return at_ns > settled_ns and not path.endswith(b"-shm")


def _make_entry(path: bytes, recipe: bytes, status: os.stat_result) -> ManifestEntry:
    return ManifestEntry(
        path, EntryKind.FILE, recipe, status.st_mode & 0o777, max(0, status.st_mtime_ns)
    )


class LocalChunks:
    """Reads chunks from files below `prefix`, or at the `locations` of those that lie elsewhere.

    The `generated` chunks are in no file. A large file that has not changed since before the scan
    at `scanned_ns` is not hashed again: `has_trusted` is then set, and the receiver must be asked.
    Its beginning, which the scan has searched for secrets, is always verified.
    """

    def __init__(
        self,
        prefix: bytes,
        entries: Iterable[ManifestEntry],
        locations: Mapping[bytes, bytes],
        generated: Iterable[bytes] = (),
        scanned_ns: int = 0,
    ) -> None:
        self.scanned_ns = scanned_ns
        self.has_trusted = False
        self._large: dict[bytes, ManifestEntry] = {}
        self._confirmed: set[tuple[bytes, chunking.Stamp]] = set()
        """The large files that were found as the scan has seen them."""
        self._prefix = prefix
        self._locations = locations
        self._generated = {manifest.make_key(chunk): chunk for chunk in generated}
        self.offsets: dict[bytes, tuple[bytes, int]] = {}
        for entry in entries:
            if len(entry.recipe) == manifest.KEY_BYTES:  # most files are one chunk
                self.offsets[entry.content] = entry.path, 0
                continue
            offset = 0
            for key in manifest.split_keys(entry.recipe):
                self.offsets[key] = entry.path, offset
                offset += manifest.count_bytes(key)
            if offset >= chunking.LARGE_BYTES:
                self._large[entry.path] = entry

    def distrust_times(self) -> None:
        """From now on, hash all that is read."""
        self.scanned_ns = 0

    def read(self, keys: Sequence[bytes]) -> list[bytes]:
        """The chunks with these keys. Raises FileChanged."""
        return [self._generated.get(key) or self._read(key, *self.offsets[key]) for key in keys]

    def _read(self, key: bytes, path: bytes, offset: int) -> bytes:
        with suppress(OSError):
            descriptor = os.open(self._locations.get(path) or self._prefix + path, READ_FLAGS)
            try:
                chunk = os.pread(descriptor, manifest.count_bytes(key), offset)
                may_trust = path in self._large and offset >= SECRET_SEARCH_BYTES
                is_trusted = may_trust and self._is_as_scanned(path, descriptor)
            finally:
                os.close(descriptor)
            self.has_trusted |= is_trusted
            if is_trusted or manifest.make_key(chunk) == key:
                return chunk
        raise FileChanged(path)

    def _is_as_scanned(self, path: bytes, descriptor: int) -> bool:
        status = os.fstat(descriptor)
        if not is_settled(path, status, self.scanned_ns):
            return False
        if (identity := (path, make_stamp(status))) not in self._confirmed:
            entry = self._large[path]
            size = manifest.count_bytes(entry.content)
            if (status.st_size, status.st_mtime_ns) != (size, entry.modified_ns):
                return False
            # If its folder was exchanged, another file with the same size and times may be here.
            key = entry.content[: manifest.KEY_BYTES]
            if manifest.make_key(os.pread(descriptor, manifest.count_bytes(key), 0)) != key:
                return False
            self._confirmed.add(identity)
        return True
