"""Serves listed trees to one container through the kernel's FUSE protocol, read-only.

Names, links and sizes come from the listings at once. Only a READ waits, until its file is on this
disk. OPEN never waits, since no signal would end a process that is held there.

Invariants:
- A live process never gets an error in place of a listed file, since it could take the file for
  absent, and succeed. The server sets `failure` instead, and its owner kills the container.
- Only the server's thread touches the device and the waiting requests. Closing the device releases
  every process that waits for it.
"""

import errno
import os
import select
import socket
import stat
import struct
import threading
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from typing import NamedTuple

from econode.exec.formats.manifest import ENTRIES_MAX, EntryKind, ManifestEntry, count_bytes
from node.sandbox.containers.trees import TOP, ListedTree

_REQUEST = struct.Struct("=IIQQ16x")
"""A request's length, operation, number and node."""
_REPLY = struct.Struct("=IiQ")
_ATTRIBUTES = struct.Struct("=6Q10I")
_ENTRY = struct.Struct("=4Q8x")
_RANGE = struct.Struct("=8xQI")
_FOLDER_ENTRY = struct.Struct("=QQII")
_LOOKUP, _GETATTR, _READLINK, _READ, _STATFS = 1, 3, 5, 15, 17
_INIT, _OPENDIR, _READDIR, _RELEASEDIR = 26, 27, 28, 29
_UNANSWERED = (2, 36, 42)
"""FORGET, INTERRUPT and BATCH_FORGET. An interrupted READ would reach its program as SIGBUS."""
_VERSION = 7, 31
_ASYNC_READ, _PARALLEL_DIROPS, _CACHE_SYMLINKS, _NO_OPENDIR = 1, 1 << 18, 1 << 23, 1 << 24
_REQUEST_BYTES_MAX = 64 << 10
_BACKGROUND_MAX = 1_024
"""So many reads may wait before the kernel holds back those of files that have arrived."""
_VALID_SECONDS = 1 << 30
_ROOT = 1
_NODES_PER_TREE = ENTRIES_MAX + 2
_FOLDER = ManifestEntry(b"", EntryKind.FOLDER)
_TYPES = {
    EntryKind.FILE: stat.S_IFREG,
    EntryKind.FOLDER: stat.S_IFDIR,
    EntryKind.LINK: stat.S_IFLNK,
}


class _Read(NamedTuple):
    number: int
    offset: int
    size: int


def _make_node(tree: int, index: int) -> int:
    return _ROOT + 1 + tree * _NODES_PER_TREE + index - TOP


def _split_node(node: int) -> tuple[int, int]:
    tree, rest = divmod(node - _ROOT - 1, _NODES_PER_TREE)
    return tree, rest + TOP


class FuseServer:
    """Shows each of the `trees` in a folder that is named by its position.

    `locate` gives the path at which a file's content is, once it has arrived. The server's thread
    calls `on_miss` with the position of a tree and the index of an entry, and `on_failure` once.
    The files belong to `owner`, or else to the node's user.
    """

    def __init__(
        self,
        trees: Sequence[ListedTree],
        locate: Callable[[ManifestEntry], str],
        on_miss: Callable[[int, int], None],
        on_failure: Callable[[], None],
        owner: tuple[int, int] | None = None,
    ) -> None:
        self._trees = trees
        self._locate = locate
        self._on_miss = on_miss
        self._on_failure = on_failure
        self.failure = ""
        self._owner = owner or (os.geteuid(), os.getegid())
        self._waiting: dict[int, list[_Read]] = {}
        self._folder_names: tuple[int, list[tuple[bytes, int]]] = 0, []
        self._device = -1
        self._kernel_flags = 0
        self._is_closed = False
        self._alarm: socket.socket | None = None

    def start(self) -> socket.socket:
        """Returns the socket into which the launcher sends the device. The caller closes it."""
        channel, launchers_end = socket.socketpair()
        self._alarm, bell = socket.socketpair()
        self._alarm.setblocking(False)
        threading.Thread(target=self._run, args=(channel, bell), name="fuse", daemon=True).start()
        return launchers_end

    def retry(self) -> None:
        """Answer the waiting reads whose files have arrived."""
        if self._alarm is not None:
            with suppress(OSError):  # the thread has enough calls already, or has ended
                self._alarm.send(b"\0")

    def close(self) -> None:
        """Call this only once the container's processes have been sent SIGKILL."""
        self._is_closed = True
        if self._alarm is not None:
            self._alarm.close()

    def _run(self, channel: socket.socket, bell: socket.socket) -> None:
        with ExitStack() as cleanup:
            cleanup.enter_context(bell)
            with channel:
                _, sent, _, _ = channel.recvmsg(1, socket.CMSG_SPACE(4), socket.MSG_CMSG_CLOEXEC)
            if not sent:  # the launcher has failed, and says why
                return
            (self._device,) = struct.unpack("i", sent[0][2])
            cleanup.callback(os.close, self._device)
            cause = "its server has crashed"
            try:
                self._serve(bell)
                cause = ""
            except OSError as error:
                cause = "" if error.errno == errno.ENODEV else str(error.strerror)  # unmounted
            finally:
                if cause and not self._is_closed:
                    self.failure = cause
                    self._on_failure()
                    while bell.recv(4_096):  # the device stays open until the processes are killed
                        pass

    def _serve(self, bell: socket.socket) -> None:
        os.set_blocking(self._device, False)
        poller = select.poll()
        poller.register(self._device, select.POLLIN)
        poller.register(bell, select.POLLIN)
        while True:
            for descriptor, _ in poller.poll():
                if descriptor == self._device:
                    # A request may be withdrawn before it is read.
                    with suppress(BlockingIOError, FileNotFoundError):
                        self._handle(os.read(self._device, _REQUEST_BYTES_MAX))
                elif not bell.recv(4_096):
                    return
                else:
                    for node in list(self._waiting):
                        if self._answer_reads(node, self._waiting[node]):
                            del self._waiting[node]

    def _handle(self, request: bytes) -> None:
        _, operation, number, node = _REQUEST.unpack_from(request)
        body = request[_REQUEST.size :]
        if operation == _READ:
            self._read(node, _Read(number, *_RANGE.unpack_from(body)))
        elif operation not in _UNANSWERED:
            self._reply(number, self._answer(operation, node, body))

    def _answer(self, operation: int, node: int, body: bytes) -> bytes | None:
        """None makes the kernel do without an operation from then on, also without OPEN."""
        if operation == _LOOKUP:
            return self._look_up(node, body[:-1])
        if operation == _GETATTR:
            return struct.pack("=Q8x", _VALID_SECONDS) + self._describe(node)
        if operation == _READLINK:
            return self._get_entry(node).content
        if operation == _READDIR:
            return self._list_folder(node, *_RANGE.unpack_from(body))
        if operation == _STATFS:
            return struct.pack("=40x3I28x", 4_096, 255, 4_096)
        if operation == _INIT:
            return self._initialize(body)
        if operation == _OPENDIR and not self._kernel_flags & _NO_OPENDIR:  # before Linux 5.1
            return bytes(16)
        return b"" if operation == _RELEASEDIR else None

    def _reply(self, number: int, data: bytes | None) -> None:
        error = -errno.ENOSYS if data is None else 0
        head = _REPLY.pack(_REPLY.size + len(data or b""), error, number)
        with suppress(FileNotFoundError):  # its process has been killed
            os.writev(self._device, (head, data or b""))

    def _initialize(self, body: bytes) -> bytes:
        _, _, read_ahead, self._kernel_flags = struct.unpack_from("=4I", body)
        flags = self._kernel_flags & (_ASYNC_READ | _PARALLEL_DIROPS | _CACHE_SYMLINKS)
        limits = _BACKGROUND_MAX, _BACKGROUND_MAX, 4_096
        return struct.pack("=4I2H2I36x", *_VERSION, read_ahead, flags, *limits, 1)

    def _get_entry(self, node: int) -> ManifestEntry:
        tree, index = _split_node(node)
        return _FOLDER if node == _ROOT or index == TOP else self._trees[tree].entries[index]

    def _describe(self, node: int) -> bytes:
        entry = self._get_entry(node)
        is_file = entry.kind is EntryKind.FILE
        size = count_bytes(entry.content) if is_file else len(entry.content)
        mode = _TYPES[entry.kind] | (entry.mode | 0o444 if is_file else 0o755)
        seconds, nanoseconds = divmod(entry.modified_ns, 10**9)
        times = (seconds,) * 3 + (nanoseconds,) * 3
        blocks = -(-size // 512)
        return _ATTRIBUTES.pack(node, size, blocks, *times, mode, 1, *self._owner, 0, 4_096, 0)

    def _look_up(self, parent: int, name: bytes) -> bytes:
        """The node 0 tells the kernel that it may remember a name's absence."""
        if parent == _ROOT:
            node = dict(self._list_children(parent)).get(name, 0)
        else:
            tree, folder = _split_node(parent)
            index = self._trees[tree].children[folder].get(name)
            node = 0 if index is None else _make_node(tree, index)
        attributes = self._describe(node) if node else bytes(_ATTRIBUTES.size)
        return _ENTRY.pack(node, 0, _VALID_SECONDS, _VALID_SECONDS) + attributes

    def _list_children(self, node: int) -> list[tuple[bytes, int]]:
        if node == _ROOT:
            return [(b"%d" % tree, _make_node(tree, TOP)) for tree in range(len(self._trees))]
        tree, folder = _split_node(node)
        children = self._trees[tree].children[folder]
        return [(name, _make_node(tree, index)) for name, index in children.items()]

    def _list_folder(self, node: int, offset: int, size: int) -> bytes:
        if self._folder_names[0] != node:  # a large folder takes many requests
            self._folder_names = node, [(b".", node), (b"..", node), *self._list_children(node)]
        _, names = self._folder_names
        data = bytearray()
        for position in range(offset, len(names)):
            name, child = names[position]
            kind = _TYPES[self._get_entry(child).kind] >> 12
            record = _FOLDER_ENTRY.pack(child, position + 1, len(name), kind) + name
            record += bytes(-len(record) % 8)
            if len(data) + len(record) > size:
                break
            data += record
        return bytes(data)

    def _read(self, node: int, read: _Read) -> None:
        if not self._get_entry(node).content:  # older kernels also read an empty file
            self._reply(read.number, b"")
        elif node in self._waiting:
            self._waiting[node].append(read)
        elif not self._answer_reads(node, [read]):
            self._waiting[node] = [read]
            self._on_miss(*_split_node(node))

    def _answer_reads(self, node: int, reads: Sequence[_Read]) -> bool:
        """False if the file has not arrived."""
        entry = self._get_entry(node)
        try:
            descriptor = os.open(self._locate(entry), os.O_RDONLY)
        except FileNotFoundError:
            return False
        try:
            if os.fstat(descriptor).st_size != count_bytes(entry.content):
                os.unlink(self._locate(entry))  # so that it travels again
                return False
            for number, offset, size in reads:
                self._reply(number, os.pread(descriptor, size, offset))
        finally:
            os.close(descriptor)
        return True
