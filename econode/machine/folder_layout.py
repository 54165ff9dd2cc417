"""Recreates a buyer's files in a sandbox's working folder, from a listing sent with the call.

The listing's format is `econode.formats.folder_listing`. A file whose content has not arrived is a
placeholder: a sparse file of the right size. So a call can list and measure all files. After the
first call, only the entries that a call touches or brings cost any time.

The function may change the folder at any moment, so nothing here follows a link in it.
"""

import os
import stat
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from itertools import groupby
from pathlib import Path, PurePosixPath
from typing import NamedTuple

from econode.formats.folder_listing import ENTRIES_MAX, FOLDER, FolderEntry, Listing
from econode.machine.folder_watch import CHANGES, OPENS, FolderWatch, Overflow
from econode.runtime.function_call import SHARED_FOLDER
from econode.runtime.working_folder import Stamp, make_stamp

_TOUCHED_MAX = 5 * ENTRIES_MAX
_COPY_BYTES = 1 << 20
_OPEN_FOLDER = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW


class FileRange(NamedTuple):
    """A range of bytes in a local file."""

    path: Path
    offset: int
    size: int


class DesiredFiles(NamedTuple):
    """A call's listing, the contents that have arrived, and the files that may be executed."""

    listing: Listing
    contents: Mapping[str, FileRange]
    executables: frozenset[str] = frozenset()


class _CreatedEntry(NamedTuple):
    """A file or folder as the layout created it."""

    entry: FolderEntry
    content: FileRange | None
    is_executable: bool
    inode: int
    mode: int
    stamp: Stamp

    @property
    def is_placeholder(self) -> bool:
        return self.content is None and self.entry.size > 0


class FolderLayout:
    """Maintains the buyer's files in the folder `work`, and gives them to the user `owner`.

    The caller must `close` the layout. Its methods raise OSError and Overflow. A layout that is not
    `watched` can be applied only once.
    """

    def __init__(self, work: Path, owner: int | None = None, *, watched: bool = True) -> None:
        self._work_folder = work
        self._owner_uid = owner
        self._watch = FolderWatch(CHANGES | OPENS) if watched else None
        self.wanted = DesiredFiles({}, {})
        self._created: dict[str, _CreatedEntry] = {}
        self._created_by_inode: dict[int, tuple[str, int | None]] = {}
        """By inode: each entry's name, and its size unless it is a folder or a placeholder."""
        self._touched: set[str] = set()
        self._touched_placeholders: set[str] = set()
        self._overwritten: set[str] = set()
        self._has_overflowed = False
        self._lock = threading.RLock()

    # --- between calls ----------------------------------------------------------------------------

    def apply(self, wanted: DesiredFiles) -> None:
        """Make the folder hold just these files, and `SHARED_FOLDER`. Blocks."""
        with self._lock:
            self._read_events()
            before = self.wanted
            self.wanted = wanted
            names = {name for name, _ in before.contents.items() ^ wanted.contents.items()}
            names |= self._touched - {SHARED_FOLDER}
            if wanted.listing is not before.listing or wanted.executables is not before.executables:
                changed = before.listing.items() ^ wanted.listing.items()
                names.update(dict(changed), before.executables ^ wanted.executables)
            if self._watch is not None:
                self._watch.add(str(self._work_folder), "")
            for parent, children in groupby(sorted(names, key=os.path.split), os.path.dirname):
                self._sync_entries(parent, list(children))
            if self._watch is not None:
                self._watch.discard_events()
            self._touched = set()
            self._touched_placeholders = set()
            self._overwritten = set()

    def _sync_entries(self, parent: str, names: list[str]) -> None:
        if parent and self.wanted.listing.get(parent) != FOLDER:  # removed with all its content
            for name in names:
                self._forget(name)
            return
        with open_below(self._work_folder, PurePosixPath(parent).parts) as folder:
            for name in names:
                if not self._is_intact(name, folder):
                    self._forget(name)
                    remove_entry(os.path.basename(name), folder)
                    if name in self.wanted.listing:
                        self._create(name, folder)

    def _is_intact(self, name: str, folder: int) -> bool:
        created = self._created.get(name)
        wanted = self.wanted
        if created is None or created.entry != wanted.listing.get(name):
            return False
        if created.entry == FOLDER:
            return name not in self._touched
        is_executable = name in wanted.executables
        if created.content != wanted.contents.get(name) or created.is_executable != is_executable:
            return False
        with suppress(FileNotFoundError):
            file_stat = os.lstat(os.path.basename(name), dir_fd=folder)
            return file_stat.st_mode == created.mode and make_stamp(file_stat) == created.stamp
        return False

    def _forget(self, name: str) -> None:
        created = self._created.pop(name, None)
        if created is None:
            return
        inode_owner, _ = self._created_by_inode.get(created.inode, ("", None))
        if inode_owner == name:
            del self._created_by_inode[created.inode]  # else a newer entry has got its inode

    def _create(self, name: str, folder: int) -> None:
        base = os.path.basename(name)
        if self.wanted.listing[name] == FOLDER:
            os.mkdir(base, dir_fd=folder)
            flags = _OPEN_FOLDER
        else:
            flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL
        mode = 0o755 if name in self.wanted.executables else 0o644
        descriptor = os.open(base, flags | os.O_NOFOLLOW, mode, dir_fd=folder)
        try:
            if self._owner_uid is not None:
                os.fchown(descriptor, self._owner_uid, self._owner_uid)
            self._write(name, descriptor)
        finally:
            os.close(descriptor)

    def _write(self, name: str, descriptor: int) -> None:
        entry = self.wanted.listing[name]
        content = None if entry == FOLDER else self.wanted.contents.get(name)
        inode = os.fstat(descriptor).st_ino
        self._created_by_inode[inode] = name, content.size if content else None
        if entry != FOLDER:
            os.ftruncate(descriptor, (content or entry).size)
            if content is not None:
                _copy(content, descriptor)
            os.utime(descriptor, ns=(entry.changed_ns,) * 2)
        elif self._watch is not None:
            self._watch.add(f"/proc/self/fd/{descriptor}", f"{name}/")
        file_stat = os.fstat(descriptor)
        is_executable = name in self.wanted.executables
        stamp = make_stamp(file_stat)
        self._created[name] = _CreatedEntry(
            entry, content, is_executable, inode, file_stat.st_mode, stamp
        )

    # --- during a call ----------------------------------------------------------------------------

    def fill_placeholders(self, contents: Mapping[str, FileRange]) -> None:
        """Give the untouched placeholders their content, in place. Blocks."""
        with self._lock:
            self._read_events()
            new = {
                name: content
                for name, content in contents.items()
                if self.is_untouched_placeholder(name)
            }
            self.wanted = self.wanted._replace(contents={**self.wanted.contents, **new})
            for name in new:
                *parent, base = name.split("/")
                with open_below(self._work_folder, parent) as folder:
                    flags = os.O_WRONLY | os.O_NOFOLLOW | os.O_NONBLOCK
                    descriptor = os.open(base, flags, dir_fd=folder)
                try:
                    self._write(name, descriptor)
                finally:
                    os.close(descriptor)
                self._read_events()

    def is_untouched_placeholder(self, name: str) -> bool:
        """Whether the file is a placeholder that the call has not touched so far."""
        if (created := self._created.get(name)) is None or not created.is_placeholder:
            return False
        self._read_events()
        return name not in self._touched

    def note_overwriting(self, name: str) -> None:
        """The call is about to empty this file, and so will not need its content."""
        if self.is_untouched_placeholder(name):
            self._overwritten.add(name)

    def _read_events(self) -> None:
        with self._lock:
            if self._watch is None:
                return
            try:
                names = self._watch.pop_touched() - self._touched
            except Overflow:
                self._has_overflowed = True
            if self._has_overflowed or len(self._touched) > _TOUCHED_MAX:
                raise Overflow
            listing = self.wanted.listing
            if any(listing.get(name) == FOLDER for name in names):
                for name in listing:  # a folder comes before its content
                    if name.rpartition("/")[0] in names:
                        names.add(name)
            self._touched |= names
            created = (self._created.keys() & names) - self._overwritten
            self._touched_placeholders.update(
                name for name in created if self._created[name].is_placeholder
            )

    def list_missed(self) -> list[str]:
        """The placeholders that were touched since the folder was laid out."""
        with self._lock:
            self._read_events()
            return sorted(self._touched_placeholders)

    def list_touched(self) -> dict[str, Stamp | None]:
        """The entries that the call has opened or changed, with their stamps before it, if any."""
        with self._lock:
            self._read_events()
            created = self._created
            return {
                name: created[name].stamp if name in created else None for name in self._touched
            }

    def list_all(self) -> dict[str, Stamp | None]:
        """Like `list_touched`, as if the call had touched everything."""
        stamps = {name: created.stamp for name, created in self._created.items()}
        return {**dict.fromkeys(os.listdir(self._work_folder)), **stamps}

    def is_buyer_file(self, file_stat: os.stat_result) -> bool:
        """Whether `file_stat` is an entry that the layout created, and has not grown since."""
        if (created := self._created_by_inode.get(file_stat.st_ino)) is None:
            return False
        _, size = created
        if size is not None:
            return file_stat.st_size <= size
        return stat.S_ISDIR(file_stat.st_mode) or file_stat.st_blocks <= 1  # still sparse

    def close(self) -> None:
        with self._lock:
            if self._watch is not None:
                self._watch.close()
            self._watch = None


def _copy(content: FileRange, target: int) -> None:
    with content.path.open("rb") as source, open(target, "wb", closefd=False) as copy:
        source.seek(content.offset)
        for copied in range(0, content.size, _COPY_BYTES):
            copy.write(source.read(min(_COPY_BYTES, content.size - copied)))


@contextmanager
def open_below(top: Path, names: Sequence[str]) -> Iterator[int]:
    """Open the folder at `names` below `top`, without following links. Raises OSError."""
    folder = os.open(top, os.O_RDONLY)
    try:
        for name in names:
            parent = folder
            folder = os.open(name, _OPEN_FOLDER, dir_fd=parent)
            os.close(parent)
        yield folder
    finally:
        os.close(folder)


def remove_entry(name: str, folder: int, depth_max: int = 64) -> None:
    """Remove a file or a tree, if it exists. It is safe while others change it. Raises OSError."""
    try:
        is_folder = stat.S_ISDIR(os.lstat(name, dir_fd=folder).st_mode)
    except FileNotFoundError:
        return
    if not is_folder:
        os.unlink(name, dir_fd=folder)
        return
    if not depth_max:
        raise OSError(0, "its folders are nested too deeply")
    inner = os.open(name, _OPEN_FOLDER, dir_fd=folder)
    try:
        for child in os.listdir(inner):
            remove_entry(child, inner, depth_max - 1)
    finally:
        os.close(inner)
    os.rmdir(name, dir_fd=folder)


def remove_entries(top: Path) -> None:
    """Empty a folder by `remove_entry`. Raises OSError."""
    with open_below(top, ()) as folder:
        for name in os.listdir(folder):
            remove_entry(name, folder)
