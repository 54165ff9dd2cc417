"""Moves files into a sandbox before a call, and out of it afterwards.

The sandbox runs a buyer's function. Before a call it gets read-only shared files, and copies of the
buyer's own files are "laid out" in its working folder (`folder_layout.py`). Afterwards the files
that the function returned are copied out. A hostile process may change the folder meanwhile.
"""

import os
import stat
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from itertools import islice
from pathlib import Path

import trio

from econode.agents.calling import RunFailed
from econode.machine.folder_layout import (
    DesiredFiles,
    FolderLayout,
    open_below,
    remove_entries,
    remove_entry,
)
from econode.machine.folder_watch import Overflow
from econode.runtime.function_call import SHARED_FOLDER
from econode.runtime.working_folder import Stamp
from node.native.file_gate import FileGate
from node.sandbox import folders
from node.sandbox.confinement import NOBODY

MISSED_MAX = 8_192
"""The most names of missing files that one result reports."""
_FULL_SCAN_THRESHOLD = 1_000


class SandboxFolders:
    """The working folder and the read-only shared files of the sandbox in `folder`.

    `check_disk` gets the bytes that count towards the limit and the bytes about to be written, and
    raises RunFailed if they do not fit. `shared_inside` is the path of the shared files in a
    container. The caller must `close` the workspace.
    """

    def __init__(
        self, folder: Path, check_disk: Callable[[int, int], None], shared_inside: str | None
    ) -> None:
        self._folder = folder
        self._check_disk = check_disk
        self.work = folder / "work"
        self.shared = folder / "shared"
        self._shared_inside = shared_inside or self.shared
        self._links: dict[Path, Path] = {}
        self._layout: FolderLayout | None = None
        self.gate = FileGate()
        self.work.mkdir()
        self.shared.mkdir()
        self._link_shared()

    @property
    def has_layout(self) -> bool:
        return self._layout is not None

    def _link_shared(self) -> None:
        with open_below(self.work, ()) as work:
            remove_entry(SHARED_FOLDER, work)
            os.symlink(self._shared_inside, SHARED_FOLDER, dir_fd=work)

    async def share(self, links: dict[Path, Path]) -> None:
        """Replace the set of shared files that the function may read. Raises OSError.

        `links` maps each file's path below `SHARED_FOLDER` to its source. `SHARED_FOLDER` is a
        symbolic link in the working folder that leads to a read-only folder.
        """

        def relink() -> None:
            folders.empty(self.shared)
            for path, source in links.items():
                folders.link(source, self.shared / path.relative_to(SHARED_FOLDER))

        if links != self._links:
            await trio.to_thread.run_sync(relink)
            self._links = links

    async def lay_out(self, wanted: DesiredFiles | None) -> None:
        """Put the buyer's files for one call into the working folder; None removes them.

        Raises RunFailed or OSError.
        """
        if wanted is None and self._layout is not None:
            self._layout.close()
            self._layout = self.gate.layout = None
            await self.tidy()
        if wanted is not None and (self._layout is None or wanted != self._layout.wanted):
            owner = NOBODY if 0 in os.getresuid() else None
            self._layout = self.gate.layout = self._layout or FolderLayout(self.work, owner)
            self._check_disk_space(wanted, self._layout.wanted)
            with _fail_on_event_overflow():
                await trio.to_thread.run_sync(self._layout.apply, wanted)

    def can_resume(self, wanted: DesiredFiles | None) -> bool:
        """Whether these are the files of the suspended call, with the one that it waits for."""
        if wanted is None or self._layout is None:
            return False
        listing = self._layout.wanted.listing
        is_same = wanted.listing is listing or wanted.listing == listing
        return is_same and self.gate.awaited_file in wanted.contents

    async def fill(self, wanted: DesiredFiles) -> None:
        """Add the contents that a suspended call lacks. Raises RunFailed or OSError."""
        assert self._layout is not None
        present = self._layout.wanted
        self._check_disk_space(
            wanted._replace(contents={**wanted.contents, **present.contents}), present
        )
        with _fail_on_event_overflow():
            await trio.to_thread.run_sync(self._layout.fill_placeholders, wanted.contents)

    def _check_disk_space(self, wanted: DesiredFiles, present: DesiredFiles) -> None:
        # Only duplicates count towards the disk limit: as with shared files, the first copy of each
        # content is free.
        contents = wanted.contents.values()
        total_bytes = sum(content.size for content in contents)
        unique_bytes = sum(content.size for content in set(contents))
        duplicate_bytes = total_bytes - unique_bytes
        new = wanted.contents.items() - present.contents.items()
        self._check_disk(duplicate_bytes, sum(content.size for _, content in new))

    def copy_out(self, names: list[str]) -> list[Path]:
        """Copy returned files to where the process cannot reach them: it may still hold the
        originals open. Blocks. Raises RunFailed."""
        copies = list[Path]()
        size = 0
        folders.remove(self._folder / "returned")
        for number, name in enumerate(names):
            parts = name.split("/")
            copies.append(self._folder / "returned" / str(number) / parts[-1])
            try:
                with open(folders.open_regular(self.work, parts), "rb") as source:
                    bytes_left = os.fstat(source.fileno()).st_size
                    size += bytes_left
                    self._check_disk(size, bytes_left)
                    copies[-1].parent.mkdir(parents=True)
                    with copies[-1].open("xb") as target:
                        while sent := os.sendfile(
                            target.fileno(), source.fileno(), None, bytes_left
                        ):
                            bytes_left -= sent
            except OSError as error:
                detail = f"the file {name!r:.200} cannot be returned: {error.strerror}"
                raise RunFailed("crashed", detail) from None
        return copies

    async def tidy(self) -> bool:
        """Leave only the shared and the laid out files in the working folder.

        Returns False if the function has made that impossible.
        """

        def clear() -> None:
            folders.remove(self._folder / "returned")
            if self._layout is None:
                remove_entries(self.work)
            self._link_shared()
            if self._layout is not None:
                self._layout.apply(self._layout.wanted)

        try:
            if not self.is_tidy():
                await trio.to_thread.run_sync(clear)
        except OSError, Overflow, RunFailed:
            return False
        return True

    def is_tidy(self) -> bool:
        if self._layout is not None:
            return not self.list_touched()
        with os.scandir(self.work) as entries:
            first_entries = [(entry.name, entry.is_symlink()) for entry in islice(entries, 2)]
        return first_entries == [(SHARED_FOLDER, True)]

    def is_laid_out(self, status: os.stat_result) -> bool:
        """Whether the node put this file here, so that it does not count towards the disk limit."""
        return self._layout is not None and self._layout.is_buyer_file(status)

    def list_missed(self) -> list[str]:
        """The buyer's files that the call touched before their content arrived.

        Raises RunFailed.
        """
        with _fail_on_event_overflow():
            return self._layout.list_missed()[:MISSED_MAX] if self._layout else []

    def list_touched(self) -> dict[str, Stamp | None]:
        """The paths in the working folder that the call has touched. Raises RunFailed."""
        with _fail_on_event_overflow():
            return self._layout.list_touched() if self._layout else {}

    def measure(self, others: Sequence[Path], entries_max: int) -> int:
        """The bytes that the function has written here and in the folders `others`. Blocks.

        Raises RunFailed, OSError or Unmeasurable.
        """
        touched = self.list_touched()
        if self._layout is None or len(touched) > _FULL_SCAN_THRESHOLD:
            return folders.measure([self.work, *others], entries_max, self.is_laid_out)
        size = 0
        subfolders = []
        topmost = (path for path in touched if os.path.dirname(path) not in touched)
        for name in topmost:
            with suppress(FileNotFoundError, NotADirectoryError):
                status = os.lstat(self.work / name)
                if stat.S_ISDIR(status.st_mode):
                    subfolders.append(self.work / name)
                elif not self.is_laid_out(status):
                    size += status.st_size
        return size + folders.measure([*subfolders, *others], entries_max, self.is_laid_out)

    def close(self) -> None:
        self.gate.release(may_hold=False)
        if self._layout is not None:
            self._layout.close()


@contextmanager
def _fail_on_event_overflow() -> Iterator[None]:
    try:
        yield
    except Overflow:
        detail = "the function used its files faster than the worker could follow"
        raise RunFailed("crashed", detail) from None
