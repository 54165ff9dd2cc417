"""A deterministic implementation of the WASI 0.2 calls that the sandboxed CPython makes.

The guest is that CPython; its files are in memory (`disk.py`). Methods that are marked as a `call`
take their arguments as the canonical ABI passes them: unsigned numbers, handles, and `address` and
`size` for a text or bytes in the guest's memory.
"""

import itertools
import struct
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from node.scripts.disk import (
    TICK_NS,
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
from node.scripts.python import BYTE_FUEL, PIECE_FUEL
from node.scripts.runs import DISK_LIMITS
from node.scripts.wasm import TRAPPED

OPEN_MAX = 1_024
READ = 1
WRITE = 2
CHANGE_FOLDER = 32
FILE_TYPES = {Device: 2, Folder: 3, ScriptFile: 6}
ERROR_CODES = {
    Errno.BADF: 3,
    Errno.MFILE: 6,  # "quota": WASI 0.2 has no code for too many open files
    Errno.EXIST: 7,
    Errno.ILSEQ: 9,
    Errno.INVAL: 12,
    Errno.ISDIR: 14,
    Errno.NAMETOOLONG: 18,
    Errno.NOENT: 20,
    Errno.NOSPC: 23,
    Errno.NOTDIR: 24,
    Errno.NOTEMPTY: 25,
    Errno.NOTSUP: 27,
    Errno.NOTCAPABLE: 31,
}
DONE = 0
FAILED = 1
CLOSED = 1
"""The error code of a stream that has reached its end."""
NO_CHANGE = 0
NOW = 1
NS_PER_S = 10**9
STAT_LAYOUT = "B7x2Q" + "B7xQI4x" * 3


@dataclass(frozen=True, slots=True)
class WasiFunction:
    """A WASI function: its method, and how the method's return values reach the guest.

    With a `layout` (a `struct` format), they are written to the address in the call's last
    parameter. A nonzero `error_at` makes them a WIT result: a tag, and at that offset the values or
    an error code.
    """

    method: Callable[..., Any]
    layout: str | None
    error_at: int


class _Closed(Exception):
    """A stream is at its end."""


CALLS: dict[tuple[str, str], WasiFunction] = {}
"""The implemented calls, by interface and function name."""


def call[F: Callable[..., Any]](
    interface: str, *names: str, returns: str | None = None, error_at: int = 0
) -> Callable[[F], F]:
    def register(method: F) -> F:
        CALLS.update({(interface, name): WasiFunction(method, returns, error_at) for name in names})
        return method

    return register


def descriptor_call[F: Callable[..., Any]](
    *names: str, returns: str = "", error_at: int = 1
) -> Callable[[F], F]:
    methods = (f"[method]descriptor.{name}" for name in names)
    return call("wasi:filesystem/types", *methods, returns=returns, error_at=error_at)


@dataclass(slots=True)
class Descriptor:
    entry: ScriptFile | Folder
    flags: int


@dataclass(slots=True)
class WasiStream:
    entry: ScriptFile
    position: int | None
    """The offset in the file; None if the stream appends."""


@dataclass(slots=True)
class DirectoryStream:
    folder: Folder
    remaining: list[str]


@dataclass(slots=True)
class Pollable:
    ready_ns: int


class WasiPreview2(ScriptHost):
    """The WASI system calls and open handles of one run of a script.

    `allocate` reserves a number of bytes in the guest's memory, and returns their address.
    """

    subject = "script"

    def __init__(
        self,
        arguments: Sequence[str],
        environment: Mapping[str, str],
        data: bytes,
        disk: ScriptDisk,
        burn: Callable[[int], None],
        allocate: Callable[[int], int],
        seed: bytes,
    ) -> None:
        super().__init__(data, disk, burn, seed)
        self._arguments = arguments
        self._environment = environment
        self._allocate = allocate
        self._handles: dict[int, Descriptor | WasiStream | DirectoryStream | Pollable] = {}
        self._handle_numbers = itertools.count(1)
        self._descriptor_count = 0

    def serve(self, interface: str, name: str, values: Sequence[int]) -> int | None:
        """Dispatch one system call of the guest. Raises ScriptEnded."""
        if name.startswith("[resource-drop]"):
            self._drop(*values)
            return None
        if (function := CALLS.get((interface, name))) is None:
            raise ScriptEnded(1, f"the sandbox has no {interface} for the script")
        try:
            if function.layout is None:
                return function.method(self, *values)
            self._call_and_store(function, function.layout, values[:-1], values[-1])
        except Denied as denied:  # only a guest that has damaged its own memory gets here
            raise ScriptEnded(TRAPPED, f"the script was stopped: E{denied} in {name}") from None
        return None

    def _call_and_store(
        self, function: WasiFunction, layout: str, arguments: Sequence[int], out: int
    ) -> None:
        if not function.error_at:
            self._pack(out, layout, *function.method(self, *arguments))
            return
        tag = f"B{function.error_at - 1}x"
        try:
            values = function.method(self, *arguments) or ()
        except _Closed:
            self._pack(out, f"{tag}B", FAILED, CLOSED)
        except Denied as denied:
            if denied.errno not in ERROR_CODES:
                raise
            self._pack(out, f"{tag}B", FAILED, ERROR_CODES[denied.errno])
        else:
            self._pack(out, tag + layout, DONE, *values)

    def copy_to_guest(self, data: bytes | bytearray | memoryview) -> tuple[int, int]:
        """Copy bytes into the guest, which frees them later. Returns their address and size."""
        address = self._allocate(len(data))
        self._write_memory(address, data)
        return address, len(data)

    # --- the process --------------------------------------------------------------------------

    @call("wasi:cli/environment", "get-arguments", returns="2I")
    def get_arguments(self) -> tuple[int, int]:
        return self._copy_texts_to_guest(self._arguments), len(self._arguments)

    @call("wasi:cli/environment", "get-environment", returns="2I")
    def get_environment(self) -> tuple[int, int]:
        texts = [text for pair in self._environment.items() for text in pair]
        return self._copy_texts_to_guest(texts), len(self._environment)

    @call("wasi:cli/exit", "exit")
    @call("$root", "end")
    def end(self, code: int) -> None:
        raise ScriptEnded(code & 0xFF)

    @call("wasi:random/random", "get-random-bytes", returns="2I")
    def get_random_bytes(self, size: int) -> tuple[int, int]:
        if size > len(self.memory):
            raise Denied(Errno.FAULT)
        self._burn(BYTE_FUEL * size)
        return self.copy_to_guest(self._random_bytes(size))

    @call("wasi:clocks/wall-clock", "now", returns="QI")
    def read_date(self) -> tuple[int, int]:
        return divmod(self._disk.tick(), NS_PER_S)

    @call("wasi:clocks/wall-clock", "resolution", returns="QI")
    def get_date_resolution(self) -> tuple[int, int]:
        return 0, TICK_NS

    @call("wasi:clocks/monotonic-clock", "now")
    def read_clock(self) -> int:
        self._disk.tick()
        return self._disk.passed_ns % (1 << 63)

    @call("wasi:clocks/monotonic-clock", "resolution")
    def get_clock_resolution(self) -> int:
        return TICK_NS

    @call("wasi:clocks/monotonic-clock", "subscribe-instant")
    def subscribe_instant(self, ns: int) -> int:
        return self._add_handle(Pollable(ns))

    @call("wasi:clocks/monotonic-clock", "subscribe-duration")
    def subscribe_duration(self, ns: int) -> int:
        return self._add_handle(Pollable(self._disk.passed_ns + ns))

    @call("wasi:io/poll", "[method]pollable.block")
    def block(self, handle: int) -> None:
        """Wait until a pollable is ready, which only sets the simulated clocks forward."""
        self._disk.passed_ns = max(
            self._disk.passed_ns, self._get_resource(handle, Pollable).ready_ns
        )

    @call("wasi:io/poll", "poll", returns="2I")
    def poll(self, address: int, count: int) -> tuple[int, int]:
        self._burn(PIECE_FUEL * count)
        handles = struct.unpack(f"<{count}I", self._view(address, 4 * count))
        times = [self._get_resource(handle, Pollable).ready_ns for handle in handles]
        now = self._disk.passed_ns = max(self._disk.passed_ns, min(times, default=0))
        ready = [number for number, ns in enumerate(times) if ns <= now]
        return self.copy_to_guest(struct.pack(f"<{len(ready)}I", *ready))[0], len(ready)

    # --- streams ------------------------------------------------------------------------------

    @call("wasi:cli/stdin", "get-stdin")
    def get_stdin(self) -> int:
        return self._add_handle(WasiStream(self.input, 0))

    @call("wasi:cli/stdout", "get-stdout")
    def get_stdout(self) -> int:
        return self._add_handle(WasiStream(self.output, None))

    @call("wasi:cli/stderr", "get-stderr")
    def get_stderr(self) -> int:
        return self._add_handle(WasiStream(self.errors, None))

    @call("wasi:cli/terminal-stdin", "get-terminal-stdin", returns="B")
    @call("wasi:cli/terminal-stdout", "get-terminal-stdout", returns="B")
    @call("wasi:cli/terminal-stderr", "get-terminal-stderr", returns="B")
    def get_terminal(self) -> tuple[int]:
        """Report that no standard stream is a terminal."""
        return (0,)

    @call("wasi:io/streams", "[method]input-stream.subscribe", "[method]output-stream.subscribe")
    def subscribe(self, _handle: int) -> int:
        return self._add_handle(Pollable(0))

    @call("wasi:io/streams", "[method]input-stream.read", returns="2I", error_at=4)
    def read_stream(self, handle: int, size: int) -> tuple[int, int]:
        stream = self._get_resource(handle, WasiStream)
        start = stream.position or 0
        if start >= len(stream.entry.data):
            raise _Closed
        address, size = self._read(stream.entry, start, size)
        stream.position = start + size
        return address, size

    @call("wasi:io/streams", "[method]output-stream.check-write", returns="Q", error_at=8)
    def check_write(self, _handle: int) -> tuple[int]:
        return (len(self.memory),)

    @call("wasi:io/streams", "[method]output-stream.write", returns="", error_at=4)
    @call(
        "wasi:io/streams", "[method]output-stream.blocking-write-and-flush", returns="", error_at=4
    )
    def write_stream(self, handle: int, address: int, size: int) -> None:
        stream = self._get_resource(handle, WasiStream)
        piece = self._view(address, size)
        start = len(stream.entry.data) if stream.position is None else stream.position
        try:
            self._write_file(stream.entry, start, piece)
        except Denied:  # the C library would report any error of a stream as EIO
            raise ScriptEnded(1, f"the script's disk is full: {DISK_LIMITS}") from None
        if stream.position is not None:
            stream.position += size

    @call("wasi:io/streams", "[method]output-stream.blocking-flush", returns="", error_at=4)
    def flush(self, _handle: int) -> None:
        """Do nothing, since writes are not buffered."""

    # --- open files ---------------------------------------------------------------------------

    @call("wasi:filesystem/preopens", "get-directories", returns="2I")
    def get_directories(self) -> tuple[int, int]:
        root = self._add_handle(Descriptor(self._disk.root, READ | WRITE | CHANGE_FOLDER))
        only_entry = struct.pack("<3I", root, *self.copy_to_guest(b"/"))
        address, _ = self.copy_to_guest(only_entry)
        return address, 1

    @descriptor_call("read-via-stream", returns="I", error_at=4)
    def read_via_stream(self, handle: int, position: int) -> tuple[int]:
        return (self._add_handle(WasiStream(self._get_file(handle, READ), position)),)

    @descriptor_call("write-via-stream", "append-via-stream", returns="I", error_at=4)
    def write_via_stream(self, handle: int, position: int | None = None) -> tuple[int]:
        return (self._add_handle(WasiStream(self._get_file(handle, WRITE), position)),)

    @descriptor_call("read", returns="2I?", error_at=4)
    def read(self, handle: int, size: int, start: int) -> tuple[int, int, bool]:
        file = self._get_file(handle, READ)
        return *self._read(file, start, size), start + size >= len(file.data)

    @descriptor_call("write", returns="Q", error_at=8)
    def write(self, handle: int, at: int, size: int, start: int) -> tuple[int]:
        """Write the guest's bytes from the address `at` into a file, at the offset `start`."""
        self._write_file(self._get_file(handle, WRITE), start, self._view(at, size))
        return (size,)

    @descriptor_call("advise", "sync", "sync-data")
    def sync(self, handle: int, *_: int) -> None:
        self._get_resource(handle, Descriptor)

    @descriptor_call("get-flags", returns="B")
    def get_flags(self, handle: int) -> tuple[int]:
        return (self._get_resource(handle, Descriptor).flags,)

    @descriptor_call("set-size")
    def set_size(self, handle: int, size: int) -> None:
        self._resize(self._get_file(handle, WRITE), size)

    @descriptor_call("stat", "stat-at", returns=STAT_LAYOUT, error_at=8)
    def stat(self, *arguments: int) -> tuple[int, ...]:
        entry = self._find(*arguments)
        size = len(entry.data) if type(entry) is ScriptFile else 0
        times = (entry.accessed_ns, entry.modified_ns, entry.modified_ns)
        # Each date is an option: 1 for "present", the seconds, and the nanoseconds.
        dates = [part for ns in times for part in (1, *divmod(ns, NS_PER_S))]
        return FILE_TYPES[type(entry)], entry.is_named, size, *dates

    @descriptor_call("metadata-hash", "metadata-hash-at", returns="2Q", error_at=8)
    def identify(self, *arguments: int) -> tuple[int, int]:
        return self._find(*arguments).number, 0

    @descriptor_call("set-times", "set-times-at")
    def set_times(self, *arguments: int) -> None:
        """Set an entry's times. The last six arguments are two of (mode, seconds, ns)."""
        entry = self._find(*arguments[:-6])
        now = self._disk.tick()

        def choose(old: int, mode: int, seconds: int, ns: int) -> int:
            if mode == NO_CHANGE:
                return old
            if mode == NOW:
                return now
            return (seconds * NS_PER_S + ns) % (1 << 64)

        entry.accessed_ns = choose(entry.accessed_ns, *arguments[-6:-3])
        entry.modified_ns = choose(entry.modified_ns, *arguments[-3:])

    @descriptor_call("read-directory", returns="I", error_at=4)
    def list_folder(self, handle: int) -> tuple[int]:
        """Open a listing of a folder, sorted by name."""
        folder = require_folder(self._find(handle))
        self._burn(PIECE_FUEL * len(folder.entries))
        return (self._add_handle(DirectoryStream(folder, sorted(folder.entries, reverse=True))),)

    @call(
        "wasi:filesystem/types",
        "[method]directory-entry-stream.read-directory-entry",
        returns="B3xB3x2I",
        error_at=4,
    )
    def read_entry(self, handle: int) -> tuple[int, ...]:
        listing = self._get_resource(handle, DirectoryStream)
        while listing.remaining:
            if entry := listing.folder.entries.get(name := listing.remaining.pop()):
                return 1, FILE_TYPES[type(entry)], *self.copy_to_guest(name.encode())
        return 0, 0, 0, 0

    # --- paths --------------------------------------------------------------------------------

    @descriptor_call("open-at", returns="I", error_at=4)
    def open(self, *arguments: int) -> tuple[int]:
        handle, _, address, size, mode, flags = arguments
        if self._descriptor_count >= OPEN_MAX:
            raise Denied(Errno.MFILE)
        entry = self._disk.open(
            *self._read_base_and_path(handle, address, size), mode, to_write=bool(flags & WRITE)
        )
        return (self._add_handle(Descriptor(entry, flags & 0xFF)),)

    @descriptor_call("create-directory-at")
    def make_folder(self, *arguments: int) -> None:
        self._disk.make_folder(*self._disk.locate(*self._read_base_and_path(*arguments)))

    @descriptor_call("remove-directory-at")
    def remove_folder(self, *arguments: int) -> None:
        self._disk.remove_folder(*self._disk.locate(*self._read_base_and_path(*arguments)))

    @descriptor_call("unlink-file-at")
    def remove_file(self, *arguments: int) -> None:
        self._disk.remove_file(*self._disk.locate(*self._read_base_and_path(*arguments)))

    @descriptor_call("rename-at")
    def rename(self, *arguments: int) -> None:
        self._rename(
            *self._read_base_and_path(*arguments[:3]), *self._read_base_and_path(*arguments[3:])
        )

    @descriptor_call("readlink-at", returns="2I", error_at=4)
    def read_link(self, *arguments: int) -> None:
        """Always fails, as there are no links. Resolving a path calls this for each component."""
        self._disk.find(*self._read_base_and_path(*arguments))
        raise Denied(Errno.INVAL)

    @descriptor_call("link-at", "symlink-at")
    def link(self, *_: int) -> None:
        raise Denied(Errno.NOTSUP)

    # --- helpers ------------------------------------------------------------------------------

    def _add_handle(self, resource: Descriptor | WasiStream | DirectoryStream | Pollable) -> int:
        if isinstance(resource, Descriptor | WasiStream):
            self._disk.hold(resource.entry)
        if isinstance(resource, Descriptor):
            self._descriptor_count += 1
        handle = next(self._handle_numbers)
        self._handles[handle] = resource
        return handle

    def _drop(self, handle: int) -> None:
        resource = self._handles.pop(handle, None)
        if isinstance(resource, Descriptor | WasiStream):
            self._disk.release(resource.entry)
        if isinstance(resource, Descriptor):
            self._descriptor_count -= 1

    def _get_resource[T](self, handle: int, kind: type[T]) -> T:
        if not isinstance(resource := self._handles.get(handle), kind):
            raise Denied(Errno.FAULT)
        return resource

    def _get_file(self, handle: int, flag: int) -> ScriptFile:
        opened = self._get_resource(handle, Descriptor)
        file = require_file(opened.entry)
        if not opened.flags & flag:
            raise Denied(Errno.BADF)
        return file

    def _read_base_and_path(self, handle: int, address: int, size: int) -> tuple[Folder, str]:
        """Read a path from the guest's memory; return its base folder and the path."""
        return require_folder(self._find(handle)), self._read_path(address, size)

    def _find(self, handle: int, _flags: int = 0, *path: int) -> ScriptFile | Folder:
        """The open file or folder, or the one that a path from there leads to."""
        if path:
            return self._disk.find(*self._read_base_and_path(handle, *path))
        return self._get_resource(handle, Descriptor).entry

    def _read(self, file: ScriptFile, start: int, size: int) -> tuple[int, int]:
        with memoryview(file.data)[start : start + size] as piece:
            return self.copy_to_guest(piece)

    def _copy_texts_to_guest(self, texts: Sequence[str]) -> int:
        pointers = [struct.pack("<2I", *self.copy_to_guest(text.encode())) for text in texts]
        return self.copy_to_guest(b"".join(pointers))[0]
