"""Records the API requests that have had no response yet, as files (notes) in the node's home.

When the same request is made again, by this process or another, it reuses the note's idempotency
key, so a payment that only seemed to fail is not made twice. A note belongs to the process that
holds its lock: two equal payments at the same time are two payments. A note survives a crash of its
process, and is removed by a definite response.
"""

import contextlib
import fcntl
import os
import re
import time
import uuid
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Annotated

import msgspec

from node.machine.files import PRIVATE_MODE

FOLDER = "unanswered"
NOTED_S_MAX = 24 * 3_600
"""After this time a note expires, and an identical request counts as a new one."""
_FILE_NAME_PATTERN = r"^[0-9a-f]{64}\.[0-9a-f]{32}\Z"
"""A note's file name: the request's digest, a dot and its idempotency key."""
_Name = Annotated[str, msgspec.Meta(pattern=_FILE_NAME_PATTERN)]
_Time = Annotated[float, msgspec.Meta(ge=0, lt=1e11)]


@dataclass(slots=True)
class UnansweredRequest:
    """The record of one request, with its idempotency key.

    `asked_at` is the `time.time` of the first attempt; None if this is the first.
    """

    key: str
    asked_at: float | None = None
    is_kept: bool = True
    """Whether the note is on disk for a later attempt; False if the home cannot be written."""
    is_answered: bool = False
    path: Path | None = None
    """The note's file, in which the process that holds its lock may write."""


def make_note() -> UnansweredRequest:
    """A note with a fresh key that is not stored, so no later attempt can find it."""
    return UnansweredRequest(uuid.uuid4().hex, is_kept=False)


@dataclass(slots=True)
class _Group:
    """The notes that are released together: the descriptor that holds each one's lock, and its
    path.
    """

    files: list[tuple[int, Path]] = field(default_factory=list)
    is_answered: bool = True

    def close(self) -> None:
        for descriptor, path in self.files:
            if self.is_answered:
                path.unlink(missing_ok=True)
            os.close(descriptor)  # this releases the lock


class Unanswered:
    """Manages the notes in `folder` below the node's home. Each lasts at most `kept_s` seconds."""

    def __init__(self, home: Path, folder: str = FOLDER, kept_s: float = NOTED_S_MAX) -> None:
        self._folder = home / folder
        self._lifetime_s = kept_s
        self._group: _Group | None = None

    @contextlib.contextmanager
    def take(self, request: str) -> Iterator[UnansweredRequest]:
        """Lock and yield the note of the request with this digest.

        The note is removed after the block if it was marked as answered.
        """
        locked = self._lock_note(request)
        if locked is None:
            yield make_note()
            return
        descriptor, path, note = locked
        note.path = path
        group = self._group or _Group()
        try:
            yield note
        finally:
            group.files.append((descriptor, path))
            group.is_answered &= note.is_answered
            if self._group is None:
                group.close()

    @contextlib.contextmanager
    def together(self) -> Iterator[None]:
        """Group the requests of the block: if one gets no response, all their notes stay.

        So none is carried out twice when the whole group is repeated.
        """
        self._group = group = _Group()
        try:
            yield
        finally:
            self._group = None
            group.close()

    def dump(self) -> bytes | None:
        """Names and times of all notes, for a backup; None where there is none."""
        times = {path.name: _read_mtime(path) for path in self._folder.glob("*.*")}
        notes = {
            name: asked_at
            for name, asked_at in times.items()
            if asked_at and re.fullmatch(_FILE_NAME_PATTERN, name)
        }
        return msgspec.json.encode(notes) if notes else None

    def load(self, data: bytes) -> None:
        """Restore the notes from the output of `dump`. Raises ValueError and OSError."""
        notes = msgspec.json.decode(data, type=dict[_Name, _Time])
        self._folder.mkdir(mode=0o700, exist_ok=True)
        for name, asked_at in notes.items():
            (self._folder / name).touch(PRIVATE_MODE)
            os.utime(self._folder / name, (asked_at, asked_at))

    def _lock_note(self, request_digest: str) -> tuple[int, Path, UnansweredRequest] | None:
        """Lock an abandoned note of this request, or a new one; None if none can be written."""
        try:
            self._folder.mkdir(mode=0o700, exist_ok=True)
            for path in sorted(self._folder.iterdir()):
                asked_at = _read_mtime(path)
                if asked_at is None:
                    continue
                if time.time() - asked_at > self._lifetime_s:
                    path.unlink(missing_ok=True)
                elif path.name.startswith(f"{request_digest}."):
                    descriptor = _lock(path, os.O_RDWR)
                    if descriptor is not None:
                        return descriptor, path, UnansweredRequest(path.suffix[1:], asked_at)
            note = UnansweredRequest(uuid.uuid4().hex)
            path = self._folder / f"{request_digest}.{note.key}"
            descriptor = _lock(path, os.O_RDWR | os.O_CREAT | os.O_EXCL)
        except OSError:
            return None
        return None if descriptor is None else (descriptor, path, note)


def _read_mtime(path: Path) -> float | None:
    try:
        return path.stat().st_mtime
    except FileNotFoundError:
        return None


def _lock(path: Path, flags: int) -> int | None:
    """Open and lock a file; None if another process holds its lock, or it was removed."""
    try:
        descriptor = os.open(path, flags | os.O_CLOEXEC | os.O_NOFOLLOW, PRIVATE_MODE)
    except FileNotFoundError:
        return None
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        if os.fstat(descriptor).st_nlink:
            return descriptor
    except BlockingIOError:
        pass
    os.close(descriptor)
    return None
