"""WASI preview 1 with nothing of the machine behind it. wasmtime's own has real clocks, inodes and
orders of folders, and works without fuel.

Methods that are marked as a `call` have the name and the parameters that WASI gives them; numbers
come without a sign, and `at` and `out` are addresses in the module's memory.
"""

import hashlib
import itertools
import struct
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import TypeVar

from node.scripts.disk import PATH_BYTES_MAX, Denied, Disk, Errno, File, Folder
from node.scripts.python import BEGIN_S, OUTPUT_BYTES_MAX
from node.scripts.wasm import BYTE_FUEL, PIECE_FUEL

OPEN_MAX, PIECES_MAX, RANDOM_BYTES_MAX = 256, 1_024, 16 << 20
ROOT_FD, TICK_NS = 3, 1_000_000
CREATE, DIRECTORY, EXCLUSIVE, TRUNCATE = 1, 2, 4, 8
APPEND = ABSOLUTE = 1
READ, WRITE, ALL_RIGHTS = 1 << 1, 1 << 6, (1 << 30) - 1
FILE_TYPES = {Folder: 3, File: 4}
SIGNATURES: dict[str, str] = {}
"""The parameters of each call: i has 32 bits, I has 64."""
F = TypeVar("F", bound=Callable[..., None])


def call(parameters: str) -> Callable[[F], F]:
    def note(method: F) -> F:
        SIGNATURES[method.__name__] = parameters
        return method

    return note


class Ended(Exception):
    """The run is over; `why` unless the module said so itself."""

    def __init__(self, code: int, why: str = "") -> None:
        super().__init__(why)
        self.code, self.why = code, why


@dataclass(slots=True)
class Opened:
    entry: File | Folder
    rights: int
    flags: int = 0
    position: int = 0


class System:
    """Of one run. `burn` takes fuel; the caller sets `memory` before each call."""

    def __init__(
        self, arguments: Sequence[str], data: bytes, disk: Disk, burn: Callable[[int], None]
    ) -> None:
        self.memory = memoryview(bytearray())
        self.output, self.errors = File(0), File(0)
        self._arguments = [each.encode() + b"\0" for each in arguments]
        self._disk, self._burn = disk, burn
        self._passed_ns, self._draws = 0, itertools.count()
        self._open = {
            0: Opened(File(0, bytearray(data)), READ),
            1: Opened(self.output, WRITE, APPEND),
            2: Opened(self.errors, WRITE, APPEND),
            ROOT_FD: Opened(disk.root, ALL_RIGHTS),
        }

    # --- the process --------------------------------------------------------------------------

    @call("ii")
    def args_sizes_get(self, count_out: int, size_out: int) -> None:
        self._burn(PIECE_FUEL * len(self._arguments))
        self._pack(count_out, "I", len(self._arguments))
        self._pack(size_out, "I", sum(map(len, self._arguments)))

    @call("ii")
    def args_get(self, list_out: int, out: int) -> None:
        for number, argument in enumerate(self._arguments):
            self._put(out, argument)
            self._pack(list_out + 4 * number, "I", out)
            out += len(argument)

    @call("ii")
    def environ_sizes_get(self, count_out: int, size_out: int) -> None:
        self._pack(count_out, "I", 0)
        self._pack(size_out, "I", 0)

    @call("ii")
    def environ_get(self, *_: int) -> None:
        """There is no environment."""

    @call("")
    def sched_yield(self) -> None:
        """There is no other thread."""

    @call("i")
    def proc_exit(self, code: int) -> None:
        raise Ended(code & 0xFF)

    @call("ii")
    def random_get(self, out: int, size: int) -> None:
        if size > RANDOM_BYTES_MAX:
            raise Denied(Errno.INVAL)
        place = self._view(out, size)
        place[:] = hashlib.shake_128(next(self._draws).to_bytes(8)).digest(size)

    @call("ii")
    def clock_res_get(self, _clock: int, out: int) -> None:
        self._pack(out, "Q", TICK_NS)

    @call("iIi")
    def clock_time_get(self, clock: int, _precision: int, out: int) -> None:
        self._passed_ns += TICK_NS
        self._pack(out, "Q", self._read_clock(clock) % (1 << 64))

    @call("iiii")
    def poll_oneoff(self, at: int, out: int, count: int, count_out: int) -> None:
        """Files are always ready, and sleeping only sets the clocks forward."""
        if not 0 < count <= PIECES_MAX:
            raise Denied(Errno.INVAL)
        waits = []
        for number in range(count):
            asked = self._view(at + 48 * number, 48)
            name, kind, clock, ns, flags = struct.unpack("<QB7xI4xQ8xH6x", asked)
            ns -= self._read_clock(clock) if flags & ABSOLUTE else 0
            waits.append((0 if kind else max(ns, 0), name, kind))
        first_ns = min(waits)[0]
        self._passed_ns += first_ns
        events = [struct.pack("<Q2xB21x", name, kind) for ns, name, kind in waits if ns == first_ns]
        self._put(out, b"".join(events))
        self._pack(count_out, "I", len(events))

    # --- what is open -------------------------------------------------------------------------

    @call("iiii")
    def fd_read(self, fd: int, at: int, count: int, out: int) -> None:
        opened = self._get(fd)
        opened.position = self._read(fd, at, count, opened.position, out)

    @call("iiiIi")
    def fd_pread(self, fd: int, at: int, count: int, position: int, out: int) -> None:
        self._read(fd, at, count, position, out)

    @call("iiii")
    def fd_write(self, fd: int, at: int, count: int, out: int) -> None:
        opened, file = self._get(fd), self._get_file(fd, WRITE)
        position = len(file.data) if opened.flags & APPEND else opened.position
        opened.position = self._write(fd, at, count, position, out)

    @call("iiiIi")
    def fd_pwrite(self, fd: int, at: int, count: int, position: int, out: int) -> None:
        self._write(fd, at, count, position, out)

    @call("iIii")
    def fd_seek(self, fd: int, offset: int, whence: int, out: int) -> None:
        opened = self._get(fd)
        starts = (0, opened.position, len(self._get_file(fd).data))
        if whence >= len(starts) or (position := (starts[whence] + offset) % (1 << 64)) >> 63:
            raise Denied(Errno.INVAL)
        opened.position = position
        self._pack(out, "Q", position)

    @call("ii")
    def fd_tell(self, fd: int, out: int) -> None:
        self._pack(out, "Q", self._get(fd).position)

    @call("i")
    def fd_close(self, fd: int) -> None:
        self._get(fd)
        del self._open[fd]

    @call("ii")
    def fd_renumber(self, fd: int, to: int) -> None:
        self._get(fd)
        self._get(to)
        self._open[to] = self._open.pop(fd)

    @call("i")
    def fd_sync(self, fd: int) -> None:
        self._get(fd)

    @call("i")
    def fd_datasync(self, fd: int) -> None:
        self._get(fd)

    @call("ii")
    def fd_fdstat_get(self, fd: int, out: int) -> None:
        opened = self._get(fd)
        kind = FILE_TYPES[type(opened.entry)]
        self._pack(out, "BxH4xQQ", kind, opened.flags & APPEND, opened.rights, ALL_RIGHTS)

    @call("ii")
    def fd_fdstat_set_flags(self, fd: int, flags: int) -> None:
        self._get(fd).flags = flags

    @call("ii")
    def fd_filestat_get(self, fd: int, out: int) -> None:
        self._describe(self._get(fd).entry, out)

    @call("iI")
    def fd_filestat_set_size(self, fd: int, size: int) -> None:
        self._resize(self._get_file(fd, WRITE), size)

    @call("ii")
    def fd_prestat_get(self, fd: int, out: int) -> None:
        if fd != ROOT_FD:
            raise Denied(Errno.BADF)
        self._pack(out, "4xI", len(b"/"))

    @call("iii")
    def fd_prestat_dir_name(self, fd: int, out: int, size: int) -> None:
        if fd != ROOT_FD:
            raise Denied(Errno.BADF)
        self._put(out, b"/"[:size])

    @call("iiiIi")
    def fd_readdir(self, fd: int, out: int, size: int, after: int, size_out: int) -> None:
        """In the order in which they were made, so removing one moves no other's place."""
        entries, listed = self._get_folder(fd).entries, bytearray()
        self._burn(PIECE_FUEL * len(entries))
        for name, entry in sorted(entries.items(), key=lambda each: each[1].number):
            if entry.number > after:
                text, kind = name.encode(), FILE_TYPES[type(entry)]
                listed += struct.pack("<QQIB3x", entry.number, entry.number, len(text), kind) + text
        self._put(out, listed[:size])
        self._pack(size_out, "I", min(size, len(listed)))

    # --- names --------------------------------------------------------------------------------

    @call("iiiiiIIii")
    def path_open(self, *given: int) -> None:
        fd, _, at, size, how, rights, _, flags, out = given
        folder, name = self._locate(fd, at, size)
        if len(self._open) >= OPEN_MAX:
            raise Denied(Errno.MFILE)
        if how & CREATE and (how & EXCLUSIVE or name not in folder.entries):
            self._disk.make_file(folder, name)
        entry = folder.get(name)
        if how & DIRECTORY and isinstance(entry, File):
            raise Denied(Errno.NOTDIR)
        if how & TRUNCATE:
            _need_file(entry).data.clear()
        new = next(number for number in range(OPEN_MAX) if number not in self._open)
        self._pack(out, "I", new)
        self._open[new] = Opened(entry, rights, flags)

    @call("iiiii")
    def path_filestat_get(self, fd: int, _flags: int, at: int, size: int, out: int) -> None:
        folder, name = self._locate(fd, at, size)
        self._describe(folder.get(name), out)

    @call("iii")
    def path_create_directory(self, fd: int, at: int, size: int) -> None:
        self._disk.make_folder(*self._locate(fd, at, size))

    @call("iii")
    def path_remove_directory(self, fd: int, at: int, size: int) -> None:
        folder, name = self._locate(fd, at, size)
        if _need_folder(folder.get(name)).entries or not name:
            raise Denied(Errno.NOTEMPTY)
        del folder.entries[name]

    @call("iii")
    def path_unlink_file(self, fd: int, at: int, size: int) -> None:
        folder, name = self._locate(fd, at, size)
        _need_file(folder.get(name))
        del folder.entries[name]

    @call("iiiiii")
    def path_rename(self, fd: int, at: int, size: int, *to: int) -> None:
        """Of files alone."""
        (folder, name), (target, new) = self._locate(fd, at, size), self._locate(*to)
        if isinstance(folder.get(name), Folder):
            raise Denied(Errno.NOTSUP)
        if not new or new in target.entries:
            _need_file(target.get(new))
        target.entries[new] = folder.entries.pop(name)

    # --- what calls share ---------------------------------------------------------------------

    def _view(self, at: int, size: int) -> memoryview:
        """The only way into the module's memory: checked, and paid for."""
        if at + size > len(self.memory):
            raise Denied(Errno.FAULT)
        self._burn(PIECE_FUEL + BYTE_FUEL * size)
        return self.memory[at : at + size]

    def _put(self, out: int, data: bytes | bytearray | memoryview) -> None:
        self._view(out, len(data))[:] = data

    def _pack(self, out: int, layout: str, *values: int) -> None:
        self._put(out, struct.pack(f"<{layout}", *values))

    def _list_buffers(self, at: int, count: int) -> list[tuple[int, int]]:
        if count > PIECES_MAX:
            raise Denied(Errno.INVAL)
        return list(struct.iter_unpack("<II", self._view(at, 8 * count)))

    def _read(self, fd: int, at: int, count: int, start: int, out: int) -> int:
        data, position = self._get_file(fd, READ).data, start
        for place, size in self._list_buffers(at, count):
            with memoryview(data)[position : position + size] as piece:
                self._put(place, piece)
                position += len(piece)
        self._pack(out, "I", position - start)
        return position

    def _write(self, fd: int, at: int, count: int, start: int, out: int) -> int:
        file, position = self._get_file(fd, WRITE), start
        pieces = [self._view(*buffer) for buffer in self._list_buffers(at, count)]
        if size := sum(map(len, pieces)):
            self._resize(file, max(len(file.data), start + size))
        for piece in pieces:
            file.data[position : position + len(piece)] = piece
            position += len(piece)
        self._pack(out, "I", size)
        return position

    def _resize(self, file: File, size: int) -> None:
        if file in (self.output, self.errors) and size > OUTPUT_BYTES_MAX:
            raise Ended(1, f"the module printed more than {OUTPUT_BYTES_MAX} bytes")
        self._disk.resize(file, size)

    def _read_clock(self, clock: int) -> int:
        return self._passed_ns + (0 if clock else BEGIN_S * 10**9)

    def _describe(self, entry: File | Folder, out: int) -> None:
        size = len(entry.data) if isinstance(entry, File) else 0
        times = [BEGIN_S * 10**9] * 3
        self._pack(out, "8xQB7x5Q", entry.number, FILE_TYPES[type(entry)], 1, size, *times)

    def _get(self, fd: int) -> Opened:
        if fd not in self._open:
            raise Denied(Errno.BADF)
        return self._open[fd]

    def _get_file(self, fd: int, right: int = 0) -> File:
        if right & ~self._get(fd).rights:
            raise Denied(Errno.BADF)
        return _need_file(self._get(fd).entry)

    def _get_folder(self, fd: int) -> Folder:
        return _need_folder(self._get(fd).entry)

    def _locate(self, fd: int, at: int, size: int) -> tuple[Folder, str]:
        if size > PATH_BYTES_MAX:
            raise Denied(Errno.NAMETOOLONG)
        try:
            path = str(self._view(at, size), "utf-8")
        except UnicodeDecodeError:
            raise Denied(Errno.ILSEQ) from None
        self._burn(PIECE_FUEL * path.count("/"))
        return self._disk.locate(self._get_folder(fd), path)


def _need_file(entry: File | Folder) -> File:
    if not isinstance(entry, File):
        raise Denied(Errno.ISDIR)
    return entry


def _need_folder(entry: File | Folder) -> Folder:
    if not isinstance(entry, Folder):
        raise Denied(Errno.NOTDIR)
    return entry
