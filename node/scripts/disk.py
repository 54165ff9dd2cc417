"""What a module sees of a disk: files and folders in memory, the same on every machine."""

import enum
import itertools
from collections.abc import Iterator
from dataclasses import dataclass, field

DISK_BYTES_MAX = 32 << 20
"""What all files may grow by in one run, given ones too. Removing gives nothing back."""
NAMES_MAX, PATH_BYTES_MAX = 4_096, 512


class Errno(enum.IntEnum):
    """As WASI numbers them."""

    BADF, EXIST, FAULT, ILSEQ, INVAL, ISDIR, MFILE = 8, 20, 21, 25, 28, 31, 33
    NAMETOOLONG, NOENT, NOSPC, NOSYS, NOTDIR, NOTEMPTY = 37, 44, 51, 52, 54, 55
    NOTSUP, NOTCAPABLE = 58, 76


class Denied(Exception):
    """A call fails, and the module goes on."""

    def __init__(self, errno: Errno) -> None:
        super().__init__(errno.name)
        self.errno = errno


@dataclass(slots=True, eq=False)
class File:
    number: int
    data: bytearray = field(default_factory=bytearray)


@dataclass(slots=True, eq=False)
class Folder:
    number: int
    path: str
    """From the root, with a slash behind each name."""
    entries: "dict[str, File | Folder]" = field(default_factory=dict)

    def get(self, name: str) -> "File | Folder":
        """The empty name is the folder's own."""
        if name and name not in self.entries:
            raise Denied(Errno.NOENT)
        return self.entries[name] if name else self

    def list_files(self) -> Iterator[tuple[str, File]]:
        for name, entry in self.entries.items():
            if isinstance(entry, Folder):
                yield from entry.list_files()
            else:
                yield self.path + name, entry


class Disk:
    """All methods raise Denied."""

    def __init__(self) -> None:
        self._numbers = itertools.count(2)
        self._room = DISK_BYTES_MAX
        self.root = Folder(1, "")

    def put(self, path: str, data: bytes) -> None:
        """A file that came with the task, and the folders that it lies in."""
        file = self.make_file(*self.locate(self.root, path, make_folders=True))
        self.resize(file, len(data))
        file.data[:] = data

    def locate(self, start: Folder, path: str, *, make_folders: bool = False) -> tuple[Folder, str]:
        """The folder that the last name of a path belongs in, and that name."""
        if len((start.path + path).encode()) > PATH_BYTES_MAX:
            raise Denied(Errno.NAMETOOLONG)
        if "\0" in path:
            raise Denied(Errno.INVAL)
        names: list[str] = []
        for name in path.split("/"):
            if name == "..":
                if not names:
                    raise Denied(Errno.NOTCAPABLE)
                names.pop()
            elif name not in ("", "."):
                names.append(name)
        for name in names[:-1]:
            if make_folders and name not in start.entries:
                self.make_folder(start, name)
            found = start.get(name)
            if not isinstance(found, Folder):
                raise Denied(Errno.NOTDIR)
            start = found
        return start, names[-1] if names else ""

    def make_file(self, folder: Folder, name: str) -> File:
        file = folder.entries[name] = File(self._take_number(folder, name))
        return file

    def make_folder(self, folder: Folder, name: str) -> None:
        folder.entries[name] = Folder(self._take_number(folder, name), f"{folder.path}{name}/")

    def resize(self, file: File, size: int) -> None:
        more = max(0, size - len(file.data))
        if more > self._room:
            raise Denied(Errno.NOSPC)
        self._room -= more
        file.data[size:] = bytes(more)

    def _take_number(self, folder: Folder, name: str) -> int:
        if not name or name in folder.entries:
            raise Denied(Errno.EXIST)
        if (number := next(self._numbers)) > NAMES_MAX:
            raise Denied(Errno.NOSPC)
        return number
