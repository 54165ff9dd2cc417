"""Downloads a run's files into a temporary folder of the project, before any of them is placed."""

import os
import shutil
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from itertools import accumulate, count
from typing import BinaryIO

from msgspec.structs import replace

from econode.exec.folders.chunking import LARGE_BYTES, finish_file, write_file
from econode.exec.folders.project import LocalChunks, Project
from econode.exec.formats.manifest import ManifestEntry, count_bytes, split_keys
from econode.machine.syncing import begin_sync
from econode.problem import Problem
from econode.project.writing import PARTIAL_PREFIX

Download = Callable[[list[bytes]], Iterator[bytes]]
"""Yields the verified chunks of these keys, in order."""
Places = dict[int, bytes]
"""The keys of some chunks of a file, by their offsets in it."""


def locate_chunks(recipe: bytes, start: int = 0) -> Places:
    """The places of a recipe's chunks, if the first is at `start`."""
    keys = split_keys(recipe)
    return dict(zip(accumulate(map(count_bytes, keys), initial=start), keys, strict=False))


@dataclass
class _Draft:
    """A file that was begun before the run's changes were known. It may have gaps."""

    location: bytes
    places: Places = field(default_factory=dict)
    flushed: int = 0
    """The offset up to which the disk has been told to write."""

    def list_gaps(self, entry: ManifestEntry) -> Places:
        wanted = locate_chunks(entry.content)
        return {offset: key for offset, key in wanted.items() if self.places.get(offset) != key}

    def write(self, places: Places, chunks: Iterator[bytes]) -> None:
        """Consume one of the `chunks` for each place."""
        with self._open() as file:
            for (offset, key), chunk in zip(places.items(), chunks, strict=False):
                if os.pwrite(file.fileno(), chunk, offset) != len(chunk):
                    raise OSError(0, "the disk is full")
                self.places[offset] = key
                if offset - self.flushed >= LARGE_BYTES:
                    begin_sync(file.fileno(), self.flushed, offset - self.flushed)
                    self.flushed = offset

    def finish(self, entry: ManifestEntry) -> None:
        with self._open() as file:
            file.truncate(count_bytes(entry.content))
            finish_file(file.fileno(), entry, None)

    def _open(self) -> BinaryIO:
        return open(os.open(self.location, os.O_WRONLY | os.O_NOFOLLOW), "wb", 0)


class Staging:
    """The temporary folder of one run. Methods raise Problem or OSError."""

    def __init__(self, project: Project, run: str) -> None:
        self._project = project
        self._folder = project.prefix + (PARTIAL_PREFIX + run.replace("/", "-")).encode()
        # A second fetch of the same job must never take this one's unfinished files for its own.
        tag = os.urandom(4).hex().encode()
        self._locations = (b"%b/%b-%d" % (self._folder, tag, number) for number in count())
        self._drafts: dict[bytes, _Draft] = {}
        self._lock = threading.Lock()
        """Keeps `write_ahead`, which has a thread of its own, from writing during `close`."""
        self._has_folder = self._is_closed = False

    def write_ahead(self, path: bytes, places: Places, chunks: Iterable[bytes]) -> None:
        """Keep verified chunks that a file probably has. They must overlap no earlier ones."""
        with self._lock:
            if self._is_closed:
                return
            if path not in self._drafts:
                os.makedirs(self._folder, 0o700, exist_ok=True)
                self._has_folder = True
                location = next(self._locations)
                os.close(os.open(location, os.O_CREAT | os.O_EXCL, 0o600))
                self._drafts[path] = _Draft(location)
            self._drafts[path].write(places, iter(chunks))

    @contextmanager
    def stage(
        self, files: Sequence[ManifestEntry], local: LocalChunks, download: Download
    ) -> Iterator[dict[bytes, bytes]]:
        """Yield each file's location. Chunks that are `local` or written ahead are not fetched."""
        with closing(self):
            yield self._write_files(files, local, download) if files else {}

    def _write_files(
        self, files: Sequence[ManifestEntry], local: LocalChunks, download: Download
    ) -> dict[bytes, bytes]:
        self._drop_useless_drafts({entry.path for entry in files})
        drafts = self._drafts
        gaps = {x.path: drafts[x.path].list_gaps(x) for x in files if x.path in drafts}
        recipe = b"".join(
            b"".join(gaps[x.path].values()) if x.path in gaps else x.content for x in files
        )
        size = count_bytes(recipe)
        if size > (free := shutil.disk_usage(self._project.folder).free):
            detail = f"the command's files need {size:,} bytes, and the disk has {free:,} free"
            raise Problem("no-room", detail, where=self._project.folder)
        chunks = _read_chunks(split_keys(recipe), local, download)
        os.makedirs(self._folder, 0o700, exist_ok=True)
        self._has_folder = True
        staged = {}
        for entry in files:
            private = replace(entry, mode=0o600)
            if draft := drafts.get(entry.path):
                draft.write(gaps[entry.path], chunks)
                draft.finish(private)
                staged[entry.path] = draft.location
            else:
                staged[entry.path] = next(self._locations)
                write_file(staged[entry.path], private, chunks, None, is_synced_later=True)
        return staged

    def _drop_useless_drafts(self, paths: set[bytes]) -> None:
        for path, draft in list(self._drafts.items()):
            if not os.path.exists(draft.location):  # a second fetch has emptied the folder
                del self._drafts[path]
            elif path not in paths:
                os.unlink(self._drafts.pop(path).location)
        if not self._drafts:  # a fetch that was killed may have left files
            shutil.rmtree(self._folder, ignore_errors=True)

    def close(self) -> None:
        with self._lock:
            self._is_closed = True
            self._drafts = {}
            if self._has_folder:
                shutil.rmtree(self._folder, ignore_errors=True)
                self._has_folder = False


def _read_chunks(keys: list[bytes], local: LocalChunks, download: Download) -> Iterator[bytes]:
    remote = download([key for key in keys if key not in local.offsets])

    def read(key: bytes) -> bytes:
        if key not in local.offsets:
            return next(remote)
        with suppress(Problem):  # the file has changed meanwhile
            return local.read([key])[0]
        return next(download([key]))

    return map(read, keys)
