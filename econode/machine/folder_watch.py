"""Reports which files in some folders are opened, changed or removed, using Linux's inotify.

Unlike a hook in Python, it also sees the accesses of compiled libraries and other programs.
"""

import ctypes
import errno
import os
import struct
import sys
from collections.abc import Iterator

_IN_MODIFY = 0x2
_IN_ATTRIB = 0x4
_IN_MOVED_FROM = 0x40
_IN_MOVED_TO = 0x80
_IN_CREATE = 0x100
_IN_DELETE = 0x200
CHANGES = _IN_MODIFY | _IN_ATTRIB | _IN_MOVED_FROM | _IN_MOVED_TO | _IN_CREATE | _IN_DELETE
"""The events of modifying an entry or its attributes, and of moving, creating or deleting it."""
OPENS = 0x20
_OVERFLOW = 0x4000
_ONLY_FOLDER = 0x1000000
_IS_FOLDER = 0x40000000
_EVENT = struct.Struct("iIII")
_READ_BYTES = 1 << 16
_READS_MAX = 128


class Overflow(Exception):
    """The kernel has dropped events."""


def _call_libc(function: str, *arguments: int | bytes) -> int:
    result: int = getattr(ctypes.CDLL(None, use_errno=True), function)(*arguments)
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result


class FolderWatch:
    """An inotify instance for these `events`, which its owner must `close`. Raises OSError."""

    def __init__(self, events: int) -> None:
        if sys.platform != "linux":
            raise OSError(errno.ENOSYS, "only Linux has inotify")
        self._descriptor = _call_libc("inotify_init1", os.O_NONBLOCK | os.O_CLOEXEC)
        self._mask = events | _ONLY_FOLDER
        self._prefixes: dict[int, str] = {}

    def add(self, folder: str, prefix: str) -> None:
        """Watch the entries of a folder. Each is reported by its name, with `prefix` in front."""
        watch_id = _call_libc(
            "inotify_add_watch", self._descriptor, os.fsencode(folder), self._mask
        )
        self._prefixes[watch_id] = prefix

    def pop_touched(self) -> set[str]:
        """Return the entries touched since the last `pop_touched` or `discard_events`. Raises
        Overflow."""
        events = [event for data in self._read() for event in _parse_events(data)]
        if any(mask & _OVERFLOW for _, mask, _ in events):
            raise Overflow
        return {
            self._prefixes[watch_id] + name
            for watch_id, mask, name in events
            if name and mask != OPENS | _IS_FOLDER  # merely opening a subfolder does not count
        }

    def discard_events(self) -> None:
        """Drop the events so far."""
        for _ in self._read():
            pass

    def _read(self) -> Iterator[bytes]:
        for _ in range(_READS_MAX):  # bounded: a running function may cause events without end
            try:
                yield os.read(self._descriptor, _READ_BYTES)
            except BlockingIOError:
                return

    def close(self) -> None:
        os.close(self._descriptor)


def _parse_events(data: bytes) -> Iterator[tuple[int, int, str]]:
    offset = 0
    while offset < len(data):
        watch_id, mask, _, size = _EVENT.unpack_from(data, offset)
        offset += _EVENT.size + size
        yield watch_id, mask, os.fsdecode(data[offset - size : offset].rstrip(b"\0"))
