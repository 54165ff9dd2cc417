"""The in-memory file system of sandboxed scripts and modules. It behaves alike on every machine."""

import enum
import itertools
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from node.scripts.python import BEGIN_S

DISK_BYTES_MAX = 32 << 20
"""The most bytes in all files at one time, including those that came with the task."""
NAMES_MAX = 4_096
PATH_BYTES_MAX = 512
BEGIN_NS = BEGIN_S * 10**9
TICK_NS = 1_000_000
CREATE, DIRECTORY, EXCLUSIVE, TRUNCATE = 1, 2, 4, 8
"""The flags for opening a file, in both WASI preview 1 and WASI 0.2."""


class Errno(enum.IntEnum):
    """Error numbers, with the values that WASI gives them."""

    BADF = 8
    EXIST = 20
    FAULT = 21
    ILSEQ = 25
    INVAL = 28
    ISDIR = 31
    MFILE = 33
    NAMETOOLONG = 37
    NOENT = 44
    NOSPC = 51
    NOSYS = 52
    NOTDIR = 54
    NOTEMPTY = 55
    NOTSUP = 58
    NOTCAPABLE = 76


class Denied(Exception):
    """A system call fails with `errno`; the sandboxed code continues."""

    def __init__(self, errno: Errno) -> None:
        super().__init__(errno.name)
        self.errno = errno


@dataclass(slots=True, eq=False, kw_only=True)
class _Entry:
    accessed_ns: int = BEGIN_NS
    modified_ns: int = BEGIN_NS
    is_named: bool = True
    opened: int = 0
    """The number of open handles. An entry uses space while it has a name or is open."""


@dataclass(slots=True, eq=False)
class ScriptFile(_Entry):
    number: int
    data: bytearray = field(default_factory=bytearray)


@dataclass(slots=True, eq=False)
class Device(ScriptFile):
    """A standard stream or /dev/null. It uses no disk space, and its size cannot be set."""


@dataclass(slots=True, eq=False)
class Folder(_Entry):
    number: int
    path: str
    """The path from the root, with a slash after each name."""
    entries: dict[str, ScriptFile | Folder] = field(default_factory=dict)

    def get(self, name: str) -> ScriptFile | Folder:
        """The entry called `name`, or this folder if `name` is empty. Raises Denied."""
        if name and name not in self.entries:
            raise Denied(Errno.NOENT)
        return self.entries[name] if name else self

    def walk(self) -> Iterator[tuple[str, ScriptFile | Folder]]:
        """Everything below this folder, with its path from the root."""
        folders = [self]
        while folders:
            folder = folders.pop()
            for name, entry in folder.entries.items():
                yield folder.path + name, entry
                if isinstance(entry, Folder):
                    folders.append(entry)

    def list_files(self) -> Iterator[tuple[str, ScriptFile]]:
        return ((path, entry) for path, entry in self.walk() if type(entry) is ScriptFile)


class ScriptDisk:
    """The file system of one run. All methods may raise Denied.

    `passed_ns` is the run's simulated clock, which gives the files their timestamps.
    """

    def __init__(self) -> None:
        self._inode_numbers = itertools.count(2)
        self._free_bytes = DISK_BYTES_MAX
        self._entry_count = 1
        self.root = Folder(1, "")
        self.passed_ns = 0

    def tick(self) -> int:
        """Advance the clock by one tick, and return the nanoseconds since 1970.

        Each reading of a clock and each change of a file does this.
        """
        self.passed_ns += TICK_NS
        return (BEGIN_NS + self.passed_ns) % (1 << 64)

    def put(self, path: str, data: bytes) -> None:
        """Store a file that came with the task, and create its parent folders."""
        file = self.make_file(*self.locate(self.root, path.lstrip("/"), make_folders=True))
        self._allocate_bytes(len(data))
        file.data[:] = data

    def locate(self, start: Folder, path: str, *, make_folders: bool = False) -> tuple[Folder, str]:
        """Resolve `path` to its parent folder and its last name, which is empty for `.` or `..`."""
        if len((start.path + path).encode()) > PATH_BYTES_MAX:
            raise Denied(Errno.NAMETOOLONG)
        if "\0" in path:
            raise Denied(Errno.INVAL)
        if path.startswith("/"):
            raise Denied(Errno.NOTCAPABLE)
        *names, last = path.rstrip("/").split("/")
        if last in (".", ".."):
            names = [*names, last]
            last = ""
        trail = [start]
        for name in names:
            if name == "..":
                trail.pop()
                if not trail:
                    raise Denied(Errno.NOTCAPABLE)
            elif name not in ("", "."):
                if make_folders and name not in trail[-1].entries:
                    self.make_folder(trail[-1], name)
                trail.append(require_folder(trail[-1].get(name)))
        if path.endswith("/") and last in trail[-1].entries:
            require_folder(trail[-1].entries[last])
        return trail[-1], last

    def find(self, start: Folder, path: str) -> ScriptFile | Folder:
        folder, name = self.locate(start, path)
        return folder.get(name)

    def open(self, start: Folder, path: str, flags: int, *, to_write: bool) -> ScriptFile | Folder:
        """Find or create an entry.

        A caller that keeps it open calls `hold`, and later `release`.
        """
        folder, name = self.locate(start, path)
        is_missing = name and name not in folder.entries
        if flags & CREATE and (flags & EXCLUSIVE or is_missing):
            if flags & DIRECTORY or path.endswith("/"):
                raise Denied(Errno.ISDIR)
            self.make_file(folder, name)
        entry = folder.get(name)
        if flags & DIRECTORY:
            require_folder(entry)
        if to_write or flags & CREATE:
            require_file(entry)
        if flags & TRUNCATE:
            self.resize(require_file(entry), 0)
        return entry

    def hold(self, entry: ScriptFile | Folder) -> None:
        entry.opened += 1

    def release(self, entry: ScriptFile | Folder) -> None:
        entry.opened -= 1
        self._free_if_unused(entry)

    def make_file(self, folder: Folder, name: str) -> ScriptFile:
        file = ScriptFile(self._allocate_inode(folder, name))
        self._link(folder, name, file)
        file.accessed_ns = file.modified_ns = folder.modified_ns
        return file

    def make_folder(self, folder: Folder, name: str) -> None:
        subfolder = Folder(self._allocate_inode(folder, name), f"{folder.path}{name}/")
        self._link(folder, name, subfolder)
        subfolder.accessed_ns = subfolder.modified_ns = folder.modified_ns

    def resize(self, file: ScriptFile, size: int) -> None:
        if isinstance(file, Device):
            return
        growth = size - len(file.data)
        self._allocate_bytes(growth)
        file.data[size:] = bytes(max(0, growth))
        file.modified_ns = self.tick()

    def remove_file(self, folder: Folder, name: str) -> None:
        require_file(folder.get(name))
        self._remove(folder, name)

    def remove_folder(self, folder: Folder, name: str) -> None:
        if require_folder(folder.get(name)).entries or not name:
            raise Denied(Errno.NOTEMPTY)
        self._remove(folder, name)

    def rename(
        self, start: Folder, path: str, to_start: Folder, to_path: str, burn: Callable[[int], None]
    ) -> None:
        """Move an entry.

        For a folder, `burn` gets the number of entries below it, to charge fuel.
        """
        folder, name = self.locate(start, path)
        target, new_name = self.locate(to_start, to_path)
        entry = folder.get(name)
        replaced = target.entries.get(new_name)
        if not name or not new_name:
            raise Denied(Errno.INVAL)
        if entry is replaced:
            return
        if not target.is_named:
            raise Denied(Errno.NOENT)
        if isinstance(entry, Folder) or to_path.endswith("/"):
            moved = require_folder(entry)
            old_prefix = f"{folder.path}{name}/"
            new_prefix = f"{target.path}{new_name}/"
            descendants = dict(moved.walk())
            burn(len(descendants))
            if target.path.startswith(old_prefix):
                raise Denied(Errno.INVAL)
            new_paths = (new_prefix + old_path[len(old_prefix) :] for old_path in descendants)
            if any(len(new_path.encode()) > PATH_BYTES_MAX for new_path in new_paths):
                raise Denied(Errno.NAMETOOLONG)
            if replaced:
                self.remove_folder(target, new_name)
            for moved_entry in (moved, *descendants.values()):
                if isinstance(moved_entry, Folder):
                    moved_entry.path = new_prefix + moved_entry.path[len(old_prefix) :]
        elif replaced:
            self.remove_file(target, new_name)
        self._link(target, new_name, folder.entries.pop(name))
        folder.modified_ns = target.modified_ns

    def _link(self, folder: Folder, name: str, entry: ScriptFile | Folder) -> None:
        folder.entries[name] = entry
        folder.modified_ns = self.tick()

    def _remove(self, folder: Folder, name: str) -> None:
        entry = folder.entries.pop(name)
        folder.modified_ns = self.tick()
        entry.is_named = False
        self._free_if_unused(entry)

    def _free_if_unused(self, entry: ScriptFile | Folder) -> None:
        if not (entry.is_named or entry.opened or isinstance(entry, Device)):
            self._entry_count -= 1
            self._free_bytes += len(entry.data) if isinstance(entry, ScriptFile) else 0

    def _allocate_bytes(self, size: int) -> None:
        if size > self._free_bytes:
            raise Denied(Errno.NOSPC)
        self._free_bytes -= size

    def _allocate_inode(self, folder: Folder, name: str) -> int:
        if not name or name in folder.entries:
            raise Denied(Errno.EXIST)
        if not folder.is_named:
            raise Denied(Errno.NOENT)
        if self._entry_count >= NAMES_MAX:
            raise Denied(Errno.NOSPC)
        self._entry_count += 1
        return next(self._inode_numbers)


def require_file(entry: object) -> ScriptFile:
    if not isinstance(entry, ScriptFile):
        raise Denied(Errno.ISDIR)
    return entry


def require_folder(entry: object) -> Folder:
    if not isinstance(entry, Folder):
        raise Denied(Errno.NOTDIR)
    return entry
