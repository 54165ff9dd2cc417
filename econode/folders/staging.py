"""Downloads a run's files into a temporary folder of the project, before any of them is placed."""

import os
import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress

from msgspec.structs import replace

from econode.folders.chunking import write_file
from econode.folders.project import LocalChunks, Project
from econode.formats.commands import manifest
from econode.formats.commands.manifest import Entry
from econode.problem import Problem
from econode.project.writing import PARTIAL_PREFIX

Download = Callable[[list[bytes]], Iterator[bytes]]
"""Yields the verified chunks of these keys, in order."""


@contextmanager
def stage(
    project: Project, run: str, files: Sequence[Entry], local: LocalChunks, download: Download
) -> Iterator[dict[bytes, bytes]]:
    """Yield each file's location. Chunks that are `local` are not downloaded. Raises Problem."""
    if not files:
        yield {}
        return
    folder = project.prefix + (PARTIAL_PREFIX + run.replace("/", "-")).encode()
    shutil.rmtree(folder, ignore_errors=True)
    recipe = b"".join(entry.content for entry in files)
    size = manifest.count_bytes(recipe)
    if size > (free := shutil.disk_usage(project.folder).free):
        detail = f"the command's files need {size:,} bytes, and the disk has {free:,} free"
        raise Problem("no-room", detail, where=project.folder)
    keys = manifest.split_keys(recipe)
    remote = download([key for key in keys if key not in local.offsets])

    def read(key: bytes) -> bytes:
        if key not in local.offsets:
            return next(remote)
        with suppress(Problem):  # the file has changed meanwhile
            return local.read([key])[0]
        return next(download([key]))

    os.mkdir(folder, 0o700)
    try:
        chunks = map(read, keys)
        # A second fetch of the same job must never take this one's unfinished files for its own.
        tag = os.urandom(4).hex().encode()
        staged = {}
        for number, entry in enumerate(files):
            staged[entry.path] = b"%b/%b-%d" % (folder, tag, number)
            private = replace(entry, mode=0o600)
            write_file(staged[entry.path], private, chunks, None, is_synced_later=True)
        yield staged
    finally:
        shutil.rmtree(folder, ignore_errors=True)
