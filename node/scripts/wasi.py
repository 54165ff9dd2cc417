"""A deterministic implementation of WASI preview 1, which exposes nothing of the real machine.

wasmtime's own implementation has real clocks, inodes and directory orders, and charges no fuel (the
meter of a run's work).

Methods that are marked as a `call` have the name and the parameters that WASI gives them. Numbers
are unsigned, and `at` and `out` are addresses in the module's memory.
"""

import struct
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from node.scripts.disk import (
    BEGIN_NS,
    TICK_NS,
    TRUNCATE,
    Denied,
    Device,
    Errno,
    Folder,
    ScriptDisk,
    ScriptFile,
    require_file,
    require_folder,
)
from node.scripts.host import ScriptEnded, ScriptHost
from node.scripts.python import PIECE_FUEL

OPEN_MAX = 256
PIECES_MAX = 1_024
RANDOM_BYTES_MAX = 16 << 20
_SUBSCRIPTION_BYTES = 48
ROOT_FD = 3
APPEND = ABSOLUTE = 1
READ = 1 << 1
SEEK = 1 << 2
WRITE = 1 << 6
PATH_SET_SIZE = 1 << 19
SET_SIZE = 1 << 22
ALL_RIGHTS = (1 << 30) - 1
FOLDER_RIGHTS = ALL_RIGHTS & ~(SEEK | WRITE | SET_SIZE)
TIME_GIVEN = 1
TIME_NOW = 2
FILE_TYPES = {Folder: 3, ScriptFile: 4, Device: 4}
SIGNATURES: dict[str, str] = {}
"""The parameters of each system call, one letter each: `i` is a 32-bit and `I` a 64-bit number."""


def call[F: Callable[..., None]](parameters: str) -> Callable[[F], F]:
    def register(method: F) -> F:
        SIGNATURES[method.__name__] = parameters
        return method

    return register


@dataclass(slots=True)
class Opened:
    """The state of an open file descriptor."""

    entry: ScriptFile | Folder
    rights: int
    flags: int = 0
    position: int = 0
    inherited: int = ALL_RIGHTS


class WasiPreview1(ScriptHost):
    """The WASI system calls and open files of one run of a module."""

    def __init__(
        self,
        arguments: Sequence[str],
        data: bytes,
        disk: ScriptDisk,
        burn: Callable[[int], None],
        seed: bytes = b"",
    ) -> None:
        super().__init__(data, disk, burn, seed)
        self._arguments = [argument.encode() + b"\0" for argument in arguments]
        self._descriptors = {
            0: Opened(self.input, READ),
            1: Opened(self.output, WRITE, APPEND),
            2: Opened(self.errors, WRITE, APPEND),
            ROOT_FD: Opened(disk.root, FOLDER_RIGHTS),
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
            self._write_memory(out, argument)
            self._pack(list_out + 4 * number, "I", out)
            out += len(argument)

    @call("ii")
    def environ_sizes_get(self, count_out: int, size_out: int) -> None:
        self._pack(count_out, "I", 0)
        self._pack(size_out, "I", 0)

    @call("ii")
    def environ_get(self, *_: int) -> None:
        """Write nothing, because a module has no environment variables."""

    @call("")
    def sched_yield(self) -> None:
        """Do nothing, because a module has only one thread."""

    @call("i")
    def proc_exit(self, code: int) -> None:
        raise ScriptEnded(code & 0xFF)

    @call("ii")
    def random_get(self, out: int, size: int) -> None:
        if size > RANDOM_BYTES_MAX:
            raise Denied(Errno.INVAL)
        buffer = self._view(out, size)
        buffer[:] = self._random_bytes(size)

    @call("ii")
    def clock_res_get(self, _clock: int, out: int) -> None:
        self._pack(out, "Q", TICK_NS)

    @call("iIi")
    def clock_time_get(self, clock: int, _precision: int, out: int) -> None:
        self._disk.tick()
        self._pack(out, "Q", self._read_clock(clock) % (1 << 64))

    @call("iiii")
    def poll_oneoff(self, at: int, out: int, count: int, count_out: int) -> None:
        """Wait for events without real waiting: files are always ready, and sleeping only sets the
        simulated clocks forward.
        """
        if not 0 < count <= PIECES_MAX:
            raise Denied(Errno.INVAL)
        waits = []
        for number in range(count):
            subscription = self._view(at + _SUBSCRIPTION_BYTES * number, _SUBSCRIPTION_BYTES)
            userdata, kind, clock, ns, flags = struct.unpack("<QB7xI4xQ8xH6x", subscription)
            if flags & ABSOLUTE:
                ns -= self._read_clock(clock)
            is_timer = kind == 0
            waits.append((max(ns, 0) if is_timer else 0, userdata, kind))
        first_ns = min(waits)[0]
        self._disk.passed_ns += first_ns
        events = [
            struct.pack("<Q2xB21x", userdata, kind)
            for ns, userdata, kind in waits
            if ns == first_ns
        ]
        self._write_memory(out, b"".join(events))
        self._pack(count_out, "I", len(events))

    # --- open files ---------------------------------------------------------------------------

    @call("iiii")
    def fd_read(self, fd: int, at: int, count: int, out: int) -> None:
        opened = self._get_descriptor(fd)
        opened.position = self._read(fd, at, count, opened.position, out)

    @call("iiiIi")
    def fd_pread(self, fd: int, at: int, count: int, position: int, out: int) -> None:
        self._read(fd, at, count, position, out)

    @call("iiii")
    def fd_write(self, fd: int, at: int, count: int, out: int) -> None:
        opened = self._get_descriptor(fd)
        file = self._get_file(fd, WRITE)
        position = len(file.data) if opened.flags & APPEND else opened.position
        opened.position = self._write(fd, at, count, position, out)

    @call("iiiIi")
    def fd_pwrite(self, fd: int, at: int, count: int, position: int, out: int) -> None:
        self._write(fd, at, count, position, out)

    @call("iIii")
    def fd_seek(self, fd: int, offset: int, whence: int, out: int) -> None:
        opened = self._get_descriptor(fd)
        starts = (0, opened.position, len(self._get_file(fd).data))
        if whence >= len(starts):
            raise Denied(Errno.INVAL)
        position = (starts[whence] + offset) % (1 << 64)
        if position >> 63:  # negative as a signed number
            raise Denied(Errno.INVAL)
        opened.position = position
        self._pack(out, "Q", position)

    @call("ii")
    def fd_tell(self, fd: int, out: int) -> None:
        self._get_file(fd)
        self._pack(out, "Q", self._get_descriptor(fd).position)

    @call("i")
    def fd_close(self, fd: int) -> None:
        self._disk.release(self._get_descriptor(fd).entry)
        del self._descriptors[fd]

    @call("ii")
    def fd_renumber(self, fd: int, to: int) -> None:
        self._get_descriptor(fd)
        if to != fd:
            self.fd_close(to)
            self._descriptors[to] = self._descriptors.pop(fd)

    @call("i")
    def fd_sync(self, fd: int) -> None:
        self._get_descriptor(fd)

    @call("i")
    def fd_datasync(self, fd: int) -> None:
        self._get_descriptor(fd)

    @call("ii")
    def fd_fdstat_get(self, fd: int, out: int) -> None:
        opened = self._get_descriptor(fd)
        kind = FILE_TYPES[type(opened.entry)]
        self._pack(out, "BxH4xQQ", kind, opened.flags & 0x1F, opened.rights, opened.inherited)

    @call("ii")
    def fd_fdstat_set_flags(self, fd: int, flags: int) -> None:
        self._get_descriptor(fd).flags = flags

    @call("iII")
    def fd_fdstat_set_rights(self, fd: int, rights: int, inherited: int) -> None:
        opened = self._get_descriptor(fd)
        if rights & ~opened.rights or inherited & ~opened.inherited:
            raise Denied(Errno.NOTCAPABLE)
        opened.rights = rights
        opened.inherited = inherited

    @call("iIIi")
    def fd_advise(self, fd: int, *_: int) -> None:
        self._get_file(fd)

    @call("iII")
    def fd_allocate(self, fd: int, offset: int, size: int) -> None:
        file = self._get_file(fd, WRITE)
        self._resize(file, max(len(file.data), offset + size))

    @call("iIIi")
    def fd_filestat_set_times(self, fd: int, *times: int) -> None:
        self._set_times(self._get_descriptor(fd).entry, *times)

    @call("ii")
    def fd_filestat_get(self, fd: int, out: int) -> None:
        self._write_filestat(self._get_descriptor(fd).entry, out)

    @call("iI")
    def fd_filestat_set_size(self, fd: int, size: int) -> None:
        self._resize(self._get_file(fd, WRITE), size)

    @call("ii")
    def fd_prestat_get(self, fd: int, out: int) -> None:
        self._check_root(fd)
        self._pack(out, "4xI", len(b"/"))

    @call("iii")
    def fd_prestat_dir_name(self, fd: int, out: int, size: int) -> None:
        self._check_root(fd)
        if not size:
            raise Denied(Errno.NAMETOOLONG)
        self._write_memory(out, b"/")

    @call("iiiIi")
    def fd_readdir(self, fd: int, out: int, size: int, after: int, size_out: int) -> None:
        """List a folder in creation order, so that removing an entry shifts no other's cookie."""
        folder = self._get_folder(fd)
        listed = bytearray()
        self._burn(PIECE_FUEL * (len(folder.entries) + folder.path.count("/")))
        parent = self._disk.root
        if folder.path and folder.is_named:
            parent = self._disk.locate(parent, folder.path[:-1])[0]
        entries = sorted((entry.number + 2, name, entry) for name, entry in folder.entries.items())
        for cookie, name, entry in ((1, ".", folder), (2, "..", parent), *entries):
            if cookie > after:
                text = name.encode()
                kind = FILE_TYPES[type(entry)]
                listed += struct.pack("<QQIB3x", cookie, entry.number, len(text), kind) + text
        self._write_memory(out, listed[:size])
        self._pack(size_out, "I", min(size, len(listed)))

    # --- paths --------------------------------------------------------------------------------

    @call("iiiiiIIii")
    def path_open(self, *given: int) -> None:
        fd, _, at, size, open_flags, rights, inherited, flags, out = given
        if len(self._descriptors) >= OPEN_MAX:
            raise Denied(Errno.MFILE)
        if open_flags & TRUNCATE and not self._get_descriptor(fd).rights & PATH_SET_SIZE:
            self._get_folder(fd)  # its error comes first, if this is not a folder
            raise Denied(Errno.NOTCAPABLE)
        # Some libraries request all rights on anything they open, even the right to write a folder.
        asks_all_folder_rights = rights & FOLDER_RIGHTS == FOLDER_RIGHTS
        to_write = bool(rights & WRITE) and not asks_all_folder_rights
        entry = self._disk.open(
            *self._read_base_and_path(fd, at, size), open_flags, to_write=to_write
        )
        new_fd = next(number for number in range(OPEN_MAX) if number not in self._descriptors)
        self._pack(out, "I", new_fd)
        rights &= FOLDER_RIGHTS if isinstance(entry, Folder) else ALL_RIGHTS
        self._descriptors[new_fd] = Opened(entry, rights, flags, inherited=inherited)
        self._disk.hold(entry)

    @call("iiiii")
    def path_filestat_get(self, fd: int, _flags: int, at: int, size: int, out: int) -> None:
        self._write_filestat(self._disk.find(*self._read_base_and_path(fd, at, size)), out)

    @call("iiiiIIi")
    def path_filestat_set_times(self, fd: int, _flags: int, at: int, size: int, *to: int) -> None:
        self._set_times(self._disk.find(*self._read_base_and_path(fd, at, size)), *to)

    @call("iiiiii")
    def path_readlink(self, fd: int, at: int, size: int, *_: int) -> None:
        """Always fails, as there are no links. Resolving a path calls this for each component."""
        self._disk.find(*self._read_base_and_path(fd, at, size))
        raise Denied(Errno.INVAL)

    @call("iii")
    def path_create_directory(self, fd: int, at: int, size: int) -> None:
        self._disk.make_folder(*self._disk.locate(*self._read_base_and_path(fd, at, size)))

    @call("iii")
    def path_remove_directory(self, fd: int, at: int, size: int) -> None:
        self._disk.remove_folder(*self._disk.locate(*self._read_base_and_path(fd, at, size)))

    @call("iii")
    def path_unlink_file(self, fd: int, at: int, size: int) -> None:
        self._disk.remove_file(*self._disk.locate(*self._read_base_and_path(fd, at, size)))

    @call("iiiiii")
    def path_rename(self, fd: int, at: int, size: int, *to: int) -> None:
        self._rename(*self._read_base_and_path(fd, at, size), *self._read_base_and_path(*to))

    # --- helpers ------------------------------------------------------------------------------

    def _list_buffers(self, at: int, count: int) -> list[tuple[int, int]]:
        if count > PIECES_MAX:
            raise Denied(Errno.INVAL)
        return list(struct.iter_unpack("<II", self._view(at, 8 * count)))

    def _read(self, fd: int, at: int, count: int, start: int, out: int) -> int:
        data = self._get_file(fd, READ).data
        position = start
        for address, size in self._list_buffers(at, count):
            with memoryview(data)[position : position + size] as piece:
                self._write_memory(address, piece)
                position += len(piece)
        self._pack(out, "I", position - start)
        return position

    def _write(self, fd: int, at: int, count: int, start: int, out: int) -> int:
        file = self._get_file(fd, WRITE)
        position = start
        pieces = [self._view(*buffer) for buffer in self._list_buffers(at, count)]
        for piece in pieces:
            self._write_file(file, position, piece)
            position += len(piece)
        self._pack(out, "I", position - start)
        return position

    def _read_clock(self, clock: int) -> int:
        is_wall_clock = clock == 0
        return self._disk.passed_ns + (BEGIN_NS if is_wall_clock else 0)

    def _write_filestat(self, entry: ScriptFile | Folder, out: int) -> None:
        size = len(entry.data) if isinstance(entry, ScriptFile) else 0
        counts = (entry.is_named, size, entry.accessed_ns, entry.modified_ns, entry.modified_ns)
        self._pack(out, "8xQB7x5Q", entry.number, FILE_TYPES[type(entry)], *counts)

    def _set_times(
        self, entry: ScriptFile | Folder, accessed: int, modified: int, flags: int
    ) -> None:
        access_flags = flags & 3
        modify_flags = flags >> 2 & 3
        now = self._disk.tick()
        contradiction = TIME_GIVEN | TIME_NOW
        if contradiction in (access_flags, modify_flags):
            raise Denied(Errno.INVAL)
        if access_flags:
            entry.accessed_ns = now if access_flags == TIME_NOW else accessed
        if modify_flags:
            entry.modified_ns = now if modify_flags == TIME_NOW else modified

    def _check_root(self, fd: int) -> None:
        if fd != ROOT_FD or self._get_descriptor(fd).entry is not self._disk.root:
            raise Denied(Errno.BADF)

    def _get_descriptor(self, fd: int) -> Opened:
        if fd not in self._descriptors:
            raise Denied(Errno.BADF)
        return self._descriptors[fd]

    def _get_file(self, fd: int, right: int = 0) -> ScriptFile:
        if right & ~self._get_descriptor(fd).rights:
            raise Denied(Errno.BADF)
        return require_file(self._get_descriptor(fd).entry)

    def _get_folder(self, fd: int) -> Folder:
        return require_folder(self._get_descriptor(fd).entry)

    def _read_base_and_path(self, fd: int, at: int, size: int) -> tuple[Folder, str]:
        """Read a path from the guest's memory; return its base folder and the path."""
        return self._get_folder(fd), self._read_path(at, size)
