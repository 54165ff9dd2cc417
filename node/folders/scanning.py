"""Lists the part of a project's folder that goes to a seller, and reads its chunks."""

import os
import stat
import time
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path

import msgspec

from econode.pool.capture.environment_secrets import Secrets, contains_credentials
from econode.pool.capture.offer_rules import ENVIRONMENT_MARKS, is_private
from econode.pool.capture.secret_files import to_utf8
from node.folders import chunking
from node.folders.chunking import READ_FLAGS, Stamp, make_stamp
from node.folders.history import History
from node.problem import Problem
from node.version import get_version
from protocols.programs import manifest
from protocols.programs.manifest import Entry, Kind

IGNORE_FILE = ".econodeignore"
RESULTS_FOLDER = "econode-results"
SECRET = "it may hold a secret"
_UNLISTED = chunking.CACHE_FOLDERS | {RESULTS_FOLDER.encode(), IGNORE_FILE.encode()}
_SECRET_SEARCH_BYTES = 1 << 20
_SETTLED_NS = 50_000_000
"""A file that has changed within this time could change again and keep its stamp."""
_SECOND_NS = 1_000_000_000

_IndexEntry = tuple[Stamp, bytes, bool, bytes]
"""A file's stamp, its recipe, whether it may hold a secret, and a digest of the secrets sought."""


class FileChanged(Problem):
    def __init__(self, path: bytes) -> None:
        self.path = path
        detail = f"{os.fsdecode(path)} keeps changing while it is sent"
        super().__init__(
            "file-changed", detail, remedy=f"let it settle, or name it in {IGNORE_FILE}"
        )


@dataclass
class Scan:
    """The entries to send, and why each other path stays behind."""

    entries: dict[bytes, Entry] = field(default_factory=dict)
    left: dict[bytes, str] = field(default_factory=dict)


class Project:
    """A project's folder. The values of the variables in `sent_names` are no secrets."""

    def __init__(self, folder: str, sent_names: Collection[str] = ()) -> None:
        self.folder = folder
        self.prefix = os.path.join(os.fsencode(folder), b"")
        self.history = History(folder)
        self._secrets = Secrets(os.environ, sent_names)
        self._index: dict[bytes, _IndexEntry] = {}
        self._is_index_changed = False
        self._secrets_digest = self._secrets.compute_digest()
        self._version = get_version().encode()
        with suppress(msgspec.DecodeError):  # all files are then read again
            stored = self.history.get("index", self._version) or b""
            self._index = msgspec.msgpack.decode(stored, type=dict[bytes, _IndexEntry])

    def scan(self, on_read: Callable[[int], None] = lambda _: None) -> Scan:
        """List and hash the files to send. `on_read` gets each chunk's size. Raises Problem."""
        holds_user_home = Path.home().resolve().is_relative_to(self.folder)
        if holds_user_home or os.path.exists(self.prefix + b"node.key"):
            detail = "this folder would be sent whole, and it is or holds a home directory"
            raise Problem(
                "home-folder", detail, where=self.folder, remedy="go to a project's folder"
            )
        scan = Scan()
        waiting = [(b"", _list_folder(self.prefix))]
        while waiting:
            parent, names = waiting.pop()
            for name in names - _UNLISTED:
                path = parent + name
                try:
                    if children := self._add(scan, path, name, on_read):
                        waiting.append((path + b"/", children))
                except FileNotFoundError:  # it was deleted meanwhile
                    continue
                except OSError as error:
                    detail = f"{os.fsdecode(path)} cannot be read: {error.strerror}"
                    raise Problem(
                        "unreadable", detail, remedy=f"name it in {IGNORE_FILE}"
                    ) from None
            if len(scan.entries) > manifest.ENTRIES_MAX:
                detail = f"the folder has more than {manifest.ENTRIES_MAX:,} files"
                raise Problem("too-large", detail, remedy=f"name some in {IGNORE_FILE}")
        self._save_index(scan)
        return scan

    def _save_index(self, scan: Scan) -> None:
        if self._is_index_changed:
            self._is_index_changed = False
            indexed = self._index.copy().items()
            present = {
                path: entry for path, entry in indexed if path in scan.entries or path in scan.left
            }
            self.history.forget("index")
            self.history.put("index", {self._version: msgspec.msgpack.encode(present)})

    def _add(
        self, scan: Scan, path: bytes, name: bytes, on_read: Callable[[int], None]
    ) -> set[bytes] | None:
        """Add one path to a scan. Returns the names in it, if it is a folder to send."""
        status = os.lstat(self.prefix + path)
        is_folder = stat.S_ISDIR(status.st_mode)
        is_ignored = self._match_ignored(path + b"/" if is_folder else path)
        reason = f"{IGNORE_FILE} names it" if is_ignored else ""
        if is_ignored is None and path not in self._index:
            reason = _find_exclusion_by_name(name)
        children = None
        if is_folder and not reason:
            children = _list_folder(self.prefix + path)
            if not children.isdisjoint(map(str.encode, ENVIRONMENT_MARKS)):
                reason = "it is an environment"
        reason = reason or self._find_exclusion_by_kind(path, status)
        if not reason:
            entry, has_secret = self._read_entry_and_secrecy(path, status, on_read)
            is_included_explicitly = is_ignored is not None  # by a line with `!`
            if is_included_explicitly or not has_secret:
                scan.entries[path] = entry
                return children
        scan.left[path] = reason or SECRET
        return None

    @cached_property
    def _match_ignored(self) -> Callable[[bytes], bool | None]:
        """Says whether the ignore file excludes a path (True), or includes it by `!` (False)."""
        path = Path(self.folder, IGNORE_FILE)
        if not path.exists():
            return lambda _: None
        from pathspec import GitIgnoreSpec  # slow to import

        try:
            lines = list(filter(None, os.fsdecode(to_utf8(path.read_bytes())).splitlines()))
            spec = GitIgnoreSpec.from_lines(lines)
        except (OSError, ValueError) as error:
            remedy = "write one pattern on each line, as in .gitignore"
            raise Problem("invalid-file", str(error), where=str(path), remedy=remedy) from None

        def match(path: bytes) -> bool | None:
            result = spec.check_file(os.fsdecode(path))
            if result.include is not False or result.index is None:
                return result.include
            # Only a line that spells out its name sends a hidden file or a secret.
            pattern_name = (
                lines[result.index].removeprefix("!").strip().rstrip("/").rpartition("/")[2]
            )
            if os.fsencode(pattern_name) == os.path.basename(path.rstrip(b"/")):
                return False
            return None

        return match

    @cached_property
    def _own_outputs(self) -> set[tuple[int, int]]:
        """The device and inode of this process's standard output and standard error."""
        return {(status.st_dev, status.st_ino) for status in map(os.fstat, (1, 2))}

    def _find_exclusion_by_kind(self, path: bytes, status: os.stat_result) -> str:
        if path not in self._index and not manifest.is_valid_path(path):
            return "its path is too long"
        if stat.S_ISLNK(status.st_mode):
            is_inside = (os.path.realpath(self.prefix + path) + b"/").startswith(self.prefix)
            return "" if is_inside else "it is a link that leads out of the folder"
        if (status.st_dev, status.st_ino) in self._own_outputs:
            return "this command's output goes there"
        is_plain = stat.S_ISREG(status.st_mode) or stat.S_ISDIR(status.st_mode)
        return "" if is_plain else "it is no regular file"

    def read_entry(self, path: bytes) -> Entry:
        """What is at a path now. Raises OSError."""
        try:
            return self._read_entry_and_secrecy(path, os.lstat(self.prefix + path), lambda _: None)[
                0
            ]
        except (FileNotFoundError, NotADirectoryError):
            return Entry(path, Kind.DELETED)

    def _read_entry_and_secrecy(
        self, path: bytes, status: os.stat_result, on_read: Callable[[int], None]
    ) -> tuple[Entry, bool]:
        if stat.S_ISDIR(status.st_mode):
            return Entry(path, Kind.FOLDER), bool(_find_exclusion_by_name(os.path.basename(path)))
        if stat.S_ISLNK(status.st_mode):
            return Entry(path, Kind.LINK, os.readlink(self.prefix + path)), False
        if not stat.S_ISREG(status.st_mode):
            raise OSError(0, "it is no regular file")
        indexed = self._index.get(path)
        if indexed is None or indexed[0] != make_stamp(status):
            indexed = self._index_file(path, status, on_read)
        stamp, recipe, has_secret, secrets_digest = indexed
        if secrets_digest != self._secrets_digest:
            with open(self.prefix + path, "rb") as file:
                has_secret = self._holds_secret(path, file.read(_SECRET_SEARCH_BYTES))
            self._index[path] = stamp, recipe, has_secret, self._secrets_digest
            self._is_index_changed = True
        mode = status.st_mode & 0o777
        return Entry(path, Kind.FILE, recipe, mode, max(0, status.st_mtime_ns)), has_secret

    def _holds_secret(self, path: bytes, head: bytes) -> bool:
        return bool(_find_exclusion_by_name(os.path.basename(path))) or contains_credentials(
            head, self._secrets
        )

    def _index_file(
        self, path: bytes, status: os.stat_result, on_read: Callable[[int], None]
    ) -> _IndexEntry:
        has_subsecond_times = status.st_ctime_ns % _SECOND_NS != 0
        settled_ns = status.st_ctime_ns + (_SETTLED_NS if has_subsecond_times else 2 * _SECOND_NS)
        is_settled = time.time_ns() > settled_ns
        recipe = bytearray()
        head = b""
        descriptor = os.open(self.prefix + path, READ_FLAGS)
        try:
            for chunk in chunking.cut_file(descriptor, status.st_size):
                recipe += manifest.make_key(chunk)
                on_read(len(chunk))
                if len(head) < _SECRET_SEARCH_BYTES:
                    head += chunk
        finally:
            os.close(descriptor)
        indexed = (
            make_stamp(status),
            bytes(recipe),
            self._holds_secret(path, head),
            self._secrets_digest,
        )
        if is_settled:
            self._index[path] = indexed
            self._is_index_changed = True
        return indexed


class LocalChunks:
    """Reads chunks from the project's files."""

    def __init__(self, project: Project, entries: Iterable[Entry]) -> None:
        self._prefix = project.prefix
        self.locations: dict[bytes, tuple[bytes, int]] = {}
        for entry in entries:
            offset = 0
            for key in manifest.split_keys(entry.recipe):
                self.locations[key] = entry.path, offset
                offset += manifest.count_bytes(key)

    def read(self, keys: Sequence[bytes]) -> list[bytes]:
        """Read and verify the chunks with these keys. Raises FileChanged."""
        return [self._read(key, *self.locations[key]) for key in keys]

    def _read(self, key: bytes, path: bytes, offset: int) -> bytes:
        with suppress(OSError):
            descriptor = os.open(self._prefix + path, READ_FLAGS)
            try:
                chunk = os.pread(descriptor, manifest.count_bytes(key), offset)
            finally:
                os.close(descriptor)
            if manifest.make_key(chunk) == key:
                return chunk
        raise FileChanged(path)


def _list_folder(path: bytes) -> set[bytes]:
    return set(os.listdir(path))


def _find_exclusion_by_name(name: bytes) -> str:
    if name in (b".venv", b"node_modules"):
        return "it is an environment"
    if name.startswith(b"."):
        return "it is hidden"
    return SECRET if is_private(os.fsdecode(name)) else ""
