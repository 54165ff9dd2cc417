"""Applies a command's changes to the buyer's folder, as far as its seller may make them.

Everything from the seller is hostile. Files are first downloaded whole, and then moved into place
one by one, after a backup of what they replace. So an interrupted delivery loses nothing, and can
be repeated. A change that may not be applied is set aside, until the user accepts it.
"""

import errno
import hashlib
import os
import shutil
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path

import msgspec
from msgspec.structs import replace

from econode.pool.results.file_kinds import FileKind, classify
from econode.pool.results.replaced_files import ReplacedFiles
from node.folders.checkout import write_file
from node.folders.scanning import RESULTS_FOLDER, LocalChunks, Project
from node.machine.files import sync_path
from node.problem import Problem
from protocols.programs import manifest
from protocols.programs.manifest import Entry, Kind

CHANGED_HERE = "it has also changed here, or was not sent"
MAY_RUN_AS_CODE = "a program might run it as code"
UNKNOWN_FILE_KIND = "it is of no known kind of data"
REPLACES_USER_FILE = "it would replace or delete a file of yours"
INERT_SUFFIX = b".untrusted"
_VERSION_CONTROL = {".git", ".hg", ".svn", ".jj"}
_EXECUTE_BITS = 0o111
_PLACING_LOCK = threading.Lock()
"""Lets only one delivery at a time move files into the folder."""

Download = Callable[[list[bytes]], Iterator[bytes]]
"""Yields the verified chunks of these keys, in order."""


@dataclass
class Report:
    """The paths of a delivery; those `set_aside` or `refused` with the reason."""

    applied: list[Entry] = field(default_factory=list)
    set_aside: dict[bytes, str] = field(default_factory=dict)
    refused: dict[bytes, str] = field(default_factory=dict)

    def add(self, other: "Report") -> None:
        self.applied += other.applied
        self.set_aside |= other.set_aside
        self.refused |= other.refused


def _fingerprint(entry: Entry | None) -> bytes:
    if entry is None or entry.kind is Kind.DELETED:
        return b""
    return hashlib.sha256(bytes([entry.kind]) + entry.content).digest()


class Delivery:
    """Delivers the files of one run of a `job`, which is named by the start of its id.

    `part` tells the runs of one job apart. `outputs` are relative folders, each with a final slash.
    """

    def __init__(
        self,
        project: Project,
        job: str,
        part: str = "",
        outputs: Sequence[bytes] = (),
        is_trusted: bool = False,
    ) -> None:
        self._project = project
        self._history = project.history
        self._part = part
        self._outputs = tuple(outputs)
        self._is_trusted = is_trusted
        self._aside_prefix = os.fsencode(os.path.join(RESULTS_FOLDER, job, part, ""))
        self._aside_topic = f"job {job} aside"
        self._placed_topic = f"job {job} {part} placed"
        self._staging = project.prefix + f".econode-partial-{job}{part}".encode()
        self._report = Report()

    def deliver(
        self, base: Mapping[bytes, Entry], changes: Sequence[Entry], download: Download
    ) -> Report:
        """`base` is the folder as it was sent. Raises Problem or OSError."""
        placed = self._history.read(self._placed_topic)
        # An earlier fetch may have brought changes that the command has undone since.
        undone = placed.keys() - {entry.path for entry in changes}
        changes = [*changes, *(base.get(path, Entry(path, Kind.DELETED)) for path in undone)]
        self._drop_aside()
        # Skipping a download reveals local content, so skip only for files that the seller knows.
        known = {entry.path for entry in changes if entry.path in base or entry.path in placed}
        pending = []
        for entry in filter(self._admit, changes):
            is_new_file = entry.recipe and entry.path not in known
            if is_new_file or self._compare_and_sync_metadata(entry):
                pending.append(entry)
        if not pending:
            return self._report
        try:
            staged = self._stage(
                [entry for entry in pending if entry.kind is Kind.FILE], known, download
            )
            with _PLACING_LOCK:
                self._place_all(pending, staged, base, placed)
        finally:
            shutil.rmtree(self._staging, ignore_errors=True)
        return self._report

    def _drop_aside(self) -> None:
        """Withdraw what an earlier fetch of a single command has set aside. The files stay."""
        if not self._part:
            self._history.forget(self._aside_topic)

    def close(self) -> None:
        """Note that the run's last changes have been delivered."""
        self._history.forget(self._placed_topic)

    def accept(self) -> Report:
        """Apply what was set aside for the job. Raises OSError."""
        stored = self._history.read(self._aside_topic)
        sources = {path: msgspec.msgpack.decode(data, type=Entry) for path, data in stored.items()}
        written = set[bytes]()
        for source, entry in sorted(sources.items(), key=lambda pair: _apply_order(pair[1])):
            if entry.path in written and entry.kind is Kind.FILE:
                self._report.refused[source] = "several inputs have written this file"
            elif entry.kind is Kind.FILE and not os.path.lexists(self._project.prefix + source):
                self._history.forget(self._aside_topic, source)  # the user has deleted it
            elif obstacle := self._find_path_conflict(entry):
                self._report.refused[entry.path] = obstacle
            else:
                written.add(entry.path)
                self._apply(entry, self._project.prefix + source, may_execute=True)
                self._history.put("delivered", {entry.path: _fingerprint(entry)})
                self._history.forget(self._aside_topic, source)
                for folder in manifest.list_parents(source):
                    with suppress(OSError):  # it is not empty
                        os.rmdir(self._project.prefix + folder)
        return self._report

    # --- deciding ---------------------------------------------------------------------------------

    def _admit(self, entry: Entry) -> bool:
        """Record a refusal for version control files and escaping links. True for other entries."""
        if _is_version_control(entry.path):
            self._report.refused[entry.path] = "it belongs to version control"
        elif entry.kind is Kind.LINK and not self._stays_inside(entry):
            self._report.refused[entry.path] = "it is a link that leads out of the folder"
        return entry.path not in self._report.refused

    def _stays_inside(self, link: Entry) -> bool:
        target = link.content.removeprefix(self._project.prefix)
        depth = link.path.count(b"/") if target == link.content else 0
        parts = target.split(b"/")
        # A ".." after a name would climb from wherever that name, as a link, leads.
        levels_up = next((index for index, part in enumerate(parts) if part != b".."), len(parts))
        is_plain = not target.startswith(b"/") and b".." not in parts[levels_up:]
        return is_plain and levels_up <= depth and not _is_version_control(target)

    def _read_local(self, path: bytes) -> Entry | None:
        """What is at a path now; None if it cannot be read, or lies behind a link."""
        if self._is_behind_link(path):
            return None
        with suppress(OSError):
            return self._project.read_entry(path)
        return None

    def _is_behind_link(self, path: bytes) -> bool:
        return any(
            os.path.islink(self._project.prefix + parent) for parent in manifest.list_parents(path)
        )

    def _compare_and_sync_metadata(self, entry: Entry) -> bool:
        """Whether the local content differs. If not, update the time and mode where allowed."""
        local_version = self._read_local(entry.path)
        if local_version is None or _fingerprint(local_version) != _fingerprint(entry):
            return True
        if entry.kind is Kind.FILE and (self._is_trusted or self._may_replace(local_version)):
            path = self._project.prefix + entry.path
            modified_ns = min(entry.modified_ns, time.time_ns())
            if modified_ns > local_version.modified_ns:  # `make` goes by this time
                os.utime(path, ns=(modified_ns, modified_ns))
            if self._is_trusted:
                os.chmod(path, (local_version.mode & ~_EXECUTE_BITS) | (entry.mode & _EXECUTE_BITS))
        return False

    def _may_replace(self, local_version: Entry) -> bool:
        is_delivered = self._history.get("delivered", local_version.path) == _fingerprint(
            local_version
        )
        return is_delivered or (local_version.path + b"/").startswith(self._outputs)

    def _find_path_conflict(self, entry: Entry) -> str:
        target = self._project.prefix + entry.path
        if self._is_behind_link(entry.path):
            return "a folder above it is a link here"
        parents = (self._project.prefix + parent for parent in manifest.list_parents(entry.path))
        if any(os.path.lexists(parent) and not os.path.isdir(parent) for parent in parents):
            return "a folder above it is a file here"
        if entry.kind in (Kind.FILE, Kind.LINK) and _is_folder(target) and os.listdir(target):
            return "it is a folder here"
        return ""

    def _find_set_aside_reason(
        self, entry: Entry, staged: bytes, expected: set[bytes | None]
    ) -> str:
        """Why a change must be set aside; empty if it is applied."""
        if obstacle := self._find_path_conflict(entry):
            return obstacle
        local_version = self._read_local(entry.path)
        if local_version is None or _fingerprint(local_version) not in expected:
            return CHANGED_HERE
        if self._is_trusted:
            return ""
        kind = self._classify(entry, staged)
        if FileKind.CODE in (
            kind,
            self._classify(local_version, self._project.prefix + entry.path),
        ):
            return MAY_RUN_AS_CODE
        if local_version.kind is not Kind.DELETED:
            return "" if self._may_replace(local_version) else REPLACES_USER_FILE
        if kind is FileKind.DATA or entry.path.startswith(self._outputs):
            return ""
        return UNKNOWN_FILE_KIND

    def _classify(self, entry: Entry, content: bytes) -> FileKind:
        name = os.fsdecode(entry.path)
        if entry.kind is Kind.DELETED:
            return FileKind.DATA
        if entry.kind is Kind.LINK or not name.isprintable() or name.startswith(RESULTS_FOLDER):
            return FileKind.CODE
        source = Path(os.fsdecode(content)) if entry.kind is Kind.FILE else None
        return classify(self._project.folder, Path(name), source)

    # --- writing ----------------------------------------------------------------------------------

    def _stage(
        self, files: list[Entry], known: set[bytes], download: Download
    ) -> dict[bytes, bytes]:
        """Download files, apart from the chunks that their present versions have."""
        shutil.rmtree(self._staging, ignore_errors=True)
        recipe = b"".join(entry.content for entry in files)
        size = manifest.count_bytes(recipe)
        if size > (free := shutil.disk_usage(self._project.folder).free):
            detail = f"the command's files need {size:,} bytes, and the disk has {free:,} free"
            raise Problem("no-room", detail, where=self._project.folder)
        os.mkdir(self._staging, 0o700)
        local_version = filter(
            None, (self._read_local(file.path) for file in files if file.path in known)
        )
        local = LocalChunks(self._project, local_version)
        keys = manifest.split_keys(recipe)
        remote = download([key for key in keys if key not in local.locations])

        def read(key: bytes) -> bytes:
            if key not in local.locations:
                return next(remote)
            with suppress(Problem):  # the file has changed meanwhile
                return local.read([key])[0]
            return next(download([key]))

        chunks = map(read, keys)
        staged = {}
        for number, entry in enumerate(files):
            staged[entry.path] = b"%b/%d" % (self._staging, number)
            safe = replace(entry, mode=0o600, modified_ns=min(entry.modified_ns, time.time_ns()))
            write_file(staged[entry.path], safe, chunks, None)
        return staged

    def _place_all(
        self,
        pending: list[Entry],
        staged: dict[bytes, bytes],
        base: Mapping[bytes, Entry],
        placed: dict[bytes, bytes],
    ) -> None:
        delivered: dict[bytes, bytes] = {}
        aside: dict[bytes, bytes] = {}
        try:
            for entry in sorted(pending, key=_apply_order):
                if not self._compare_and_sync_metadata(entry):
                    continue
                source = staged.get(entry.path, b"")
                expected = {_fingerprint(base.get(entry.path)), placed.get(entry.path)}
                if reason := self._find_set_aside_reason(entry, source, expected):
                    path = self._set_aside(entry, source, reason)
                    would_undo_other_runs = self._part and reason == CHANGED_HERE
                    if not would_undo_other_runs:
                        aside[path] = msgspec.msgpack.encode(entry)
                else:
                    self._apply(entry, source, may_execute=self._is_trusted)
                    delivered[entry.path] = _fingerprint(entry)
        finally:
            self._history.put("delivered", delivered)
            self._history.put(self._placed_topic, delivered)
            self._history.put(self._aside_topic, aside)

    @cached_property
    def _backups(self) -> ReplacedFiles:
        return ReplacedFiles()

    def _apply(self, entry: Entry, source: bytes, *, may_execute: bool) -> None:
        target = self._project.prefix + entry.path
        mode = (entry.mode | 0o400) & (0o755 if may_execute else 0o644)
        if _is_folder(target):
            if entry.kind is Kind.FOLDER or os.listdir(target):
                return  # it holds files that were never sent, or that may not be deleted
            os.rmdir(target)
        elif os.path.islink(target):
            os.unlink(target)
        elif os.path.exists(target):
            mode = (os.stat(target).st_mode & 0o666) | (mode & _EXECUTE_BITS)
            self._backups.back_up(Path(os.fsdecode(target)))
            if entry.kind is Kind.FILE:
                sync_path(Path(os.fsdecode(source)))
            else:
                os.unlink(target)
        if entry.kind is not Kind.DELETED:
            os.makedirs(
                target if entry.kind is Kind.FOLDER else os.path.dirname(target), exist_ok=True
            )
        if entry.kind is Kind.FILE:
            os.chmod(source, mode)
            _move(source, target)
        elif entry.kind is Kind.LINK:
            os.symlink(entry.content, target)
        if entry.kind is not Kind.FOLDER:
            self._report.applied.append(entry)

    def _set_aside(self, entry: Entry, source: bytes, reason: str) -> bytes:
        """Return the relative path at which a file waits. Other changes are only recorded."""
        path = self._aside_prefix + entry.path
        self._report.set_aside[entry.path] = reason
        if entry.kind is not Kind.FILE:
            return path
        if not self._is_trusted and self._classify(entry, source) is FileKind.CODE:
            folder, name = os.path.split(path)  # tools such as pytest search all folders
            if len(name) > 240:  # with the suffix, a file name must fit into 255 bytes
                name = hashlib.sha256(name).hexdigest().encode()
            path = os.path.join(folder, name + INERT_SUFFIX)
        if self._is_behind_link(path):
            raise OSError(0, f"{RESULTS_FOLDER} holds a link where a folder is needed")
        os.makedirs(os.path.dirname(self._project.prefix + path), exist_ok=True)
        _move(source, self._project.prefix + path)
        return path


def _apply_order(entry: Entry) -> tuple[int, int]:
    """Deletions come first, the deepest first; then the others, the shallowest first."""
    depth = entry.path.count(b"/")
    return (0, -depth) if entry.kind is Kind.DELETED else (1, depth)


def _is_folder(path: bytes) -> bool:
    return os.path.isdir(path) and not os.path.islink(path)


def _is_version_control(path: bytes) -> bool:
    # Some file systems ignore case, invisible characters and final dots.
    parts = path.decode("ascii", "ignore").lower().split("/")
    return any(part.rstrip(". ") in _VERSION_CONTROL or part == "git~1" for part in parts)


def _move(source: bytes, target: bytes) -> None:
    """Move a file atomically, also into a folder on which another disk is mounted."""
    try:
        os.replace(source, target)
    except OSError as error:
        if error.errno != errno.EXDEV:
            raise
        copy = os.path.join(
            os.path.dirname(target), b".econode-partial-" + os.urandom(8).hex().encode()
        )
        try:
            shutil.copy2(os.fsdecode(source), os.fsdecode(copy))
            os.replace(copy, target)
        finally:
            Path(os.fsdecode(copy)).unlink(missing_ok=True)
        os.unlink(source)
