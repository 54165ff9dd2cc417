"""Hashes and searches the files of a part. An index spares those that have not changed."""

import os
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import msgspec

from econode.exec.folders.chunking import READ_FLAGS, Stamp, make_stamp
from econode.exec.folders.project import is_settled
from econode.exec.folders.sending.scanning import MakeMeter
from econode.exec.formats.manifest import EntryKind, ManifestEntry, make_key
from econode.exec.formats.system_messages import BLOCK_BYTES
from econode.exec.system.packages import SystemPackages
from econode.exec.system.parts import PartKind, SystemFolder
from econode.exec.system.screening import Screen, find_source, is_sent_anyway
from econode.exec.system.settings import may_be_private
from econode.exec.system.walking import SystemWalk
from econode.machine.machine_size import count_cores
from econode.problem import Problem
from econode.project.environment_secrets import Secrets

_THREADS_MAX = 4
_FILES_PER_TASK = 64


class _Indexed(msgspec.Struct, array_like=True, gc=False):
    stamp: Stamp
    recipe: bytes
    has_secret: bool


def _load(path: Path) -> dict[bytes, _Indexed]:
    with suppress(FileNotFoundError, msgspec.DecodeError):  # all files are then read again
        return msgspec.msgpack.decode(path.read_bytes(), type=dict[bytes, _Indexed])
    return {}


def forget_file(index: Path, path: bytes) -> bytes:
    """An index's content without one file."""
    return msgspec.msgpack.encode({x: known for x, known in _load(index).items() if x != path})


class FileIndex:
    """Methods raise Problem or OSError."""

    def __init__(self, part: SystemFolder, packages: SystemPackages, stored: Path) -> None:
        self._part = part
        self._packages = packages
        self._screen = Screen(packages, Secrets(os.environ), part.kind is PartKind.PACKAGES)
        self._known = _load(stored)
        self._unsettled: set[bytes] = set()

    def encode(self) -> bytes:
        kept = {path: x for path, x in self._known.items() if path not in self._unsettled}
        return msgspec.msgpack.encode(kept)

    def list_files(
        self, walk: SystemWalk, make_meter: MakeMeter
    ) -> tuple[list[ManifestEntry], list[bytes]]:
        """The entries of the files that may go, and the paths of the supposed secrets."""
        self._known = {
            path: known
            for path, known in self._known.items()
            if path in walk.files and known.stamp == make_stamp(walk.files[path])
        }
        self._read_all(walk, [path for path in walk.files if path not in self._known], make_meter)
        suspect = (path for path, known in self._known.items() if known.has_secret)
        secret = {path for path in suspect if not is_sent_anyway(self._part, path)}
        entries = []
        withheld = []
        for path, status in walk.files.items():
            known = self._known[path]
            if path in secret or find_source(path) in secret:
                withheld.append(path)
                continue
            modified_ns = max(0, status.st_mtime_ns)
            entries.append(
                ManifestEntry(
                    path, EntryKind.FILE, known.recipe, status.st_mode & 0o777, modified_ns
                )
            )
        return entries, sorted(withheld)

    def _read_all(self, walk: SystemWalk, paths: list[bytes], make_meter: MakeMeter) -> None:
        if not paths:
            return
        on_read = make_meter(sum(walk.files[x].st_size for x in paths))
        self._packages.load()  # else each thread would

        def read_group(start: int) -> int:
            group = paths[start : start + _FILES_PER_TASK]
            for path in group:
                self._known[path] = self._read(path, walk.files[path], path in walk.own)
            return sum(walk.files[path].st_size for path in group)

        threads = ThreadPoolExecutor(min(count_cores(), _THREADS_MAX))
        try:
            for size in threads.map(read_group, range(0, len(paths), _FILES_PER_TASK)):
                on_read(size)
        finally:
            threads.shutdown(cancel_futures=True)

    def _read(self, path: bytes, status: os.stat_result, is_own_setting: bool) -> _Indexed:
        location = self._part.top + b"/" + path
        if not is_settled(path, status, time.time_ns()):
            self._unsettled.add(path)
        keys = []
        with suppress(FileNotFoundError), open(os.open(location, READ_FLAGS), "rb") as file:
            while block := file.read(BLOCK_BYTES):
                keys.append(make_key(block))
            has_secret = self._screen.holds_secret(location, file)
            has_secret = has_secret or (is_own_setting and may_be_private(file))
            # Only this file, with this content, was admitted.
            if make_stamp(os.fstat(file.fileno())) == make_stamp(status):
                return _Indexed(make_stamp(status), b"".join(keys), has_secret)
        raise Problem(
            "file-changed",
            "your system has changed while it was listed",
            where=os.fsdecode(location),
            remedy="let any installation finish, and run the command again",
        )
