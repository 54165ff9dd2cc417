"""Notes in the home about changes that were requested and have had no answer yet.

When the same change is requested again, by this process or another, it uses the same idempotency
key, so that a payment which only seemed to fail is not made twice. A note belongs to the process
that holds its lock: two equal payments at the same time are two payments. It outlives the process,
however that ends; a definite answer removes it.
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
"""After so long the same words mean another change."""
_NAME = r"^[0-9a-f]{64}\.[0-9a-f]{32}\Z"
_Name = Annotated[str, msgspec.Meta(pattern=_NAME)]
_Time = Annotated[float, msgspec.Meta(ge=0, lt=1e11)]


@dataclass(slots=True)
class Note:
    """`asked_at` is when the change was first asked for (time.time), where that was before."""

    key: str
    asked_at: float | None = None
    is_kept: bool = True
    """Whether the next one who asks finds it; false where the home cannot be written."""
    is_answered: bool = False
    path: Path | None = None
    """Its file, in which its holder may write."""


def make_note() -> Note:
    """One that nobody else will find."""
    return Note(uuid.uuid4().hex, is_kept=False)


@dataclass(slots=True)
class _Group:
    """Open notes, each with its lock."""

    files: list[tuple[int, Path]] = field(default_factory=list)
    is_answered: bool = True

    def close(self) -> None:
        for descriptor, path in self.files:
            if self.is_answered:
                path.unlink(missing_ok=True)
            os.close(descriptor)  # and with it goes the lock


class Unanswered:
    """The notes in the home at `home`: in its `folder`, each for `kept_s`."""

    def __init__(self, home: Path, folder: str = FOLDER, kept_s: float = NOTED_S_MAX) -> None:
        self._folder, self._kept_s = home / folder, kept_s
        self._group: _Group | None = None

    @contextlib.contextmanager
    def take(self, request: str) -> Iterator[Note]:
        """The note of the change with this digest, until the end of the block. It goes then if
        it was marked as answered."""
        found = self._find(request)
        if found is None:
            yield make_note()
            return
        descriptor, path, note = found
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
        """Changes that are one thing to whoever asks: the notes stay if one of them has no answer,
        so that none is made twice when all are asked for again."""
        self._group = group = _Group()
        try:
            yield
        finally:
            self._group = None
            group.close()

    def dump(self) -> bytes | None:
        """Names and times of all notes, for a backup; None where there is none."""
        times = {path.name: _read_time(path) for path in self._folder.glob("*.*")}
        found = {name: at for name, at in times.items() if at and re.fullmatch(_NAME, name)}
        return msgspec.json.encode(found) if found else None

    def load(self, data: bytes) -> None:
        """Make the notes that `dump` gave. Raises ValueError and OSError."""
        found = msgspec.json.decode(data, type=dict[_Name, _Time])
        self._folder.mkdir(mode=0o700, exist_ok=True)
        for name, at in found.items():
            (self._folder / name).touch(PRIVATE_MODE)
            os.utime(self._folder / name, (at, at))

    def _find(self, request: str) -> tuple[int, Path, Note] | None:
        """An abandoned note, or a new one; None where none can be written."""
        try:
            self._folder.mkdir(mode=0o700, exist_ok=True)
            for path in sorted(self._folder.iterdir()):
                asked_at = _read_time(path)
                if asked_at is None:
                    continue
                if time.time() - asked_at > self._kept_s:
                    path.unlink(missing_ok=True)
                elif path.name.startswith(f"{request}."):
                    descriptor = _lock(path, os.O_RDWR)
                    if descriptor is not None:
                        return descriptor, path, Note(path.suffix[1:], asked_at)
            note = Note(uuid.uuid4().hex)
            path = self._folder / f"{request}.{note.key}"
            descriptor = _lock(path, os.O_RDWR | os.O_CREAT | os.O_EXCL)
        except OSError:
            return None
        return None if descriptor is None else (descriptor, path, note)


def _read_time(path: Path) -> float | None:
    try:
        return path.stat().st_mtime
    except FileNotFoundError:
        return None


def _lock(path: Path, flags: int) -> int | None:
    """The open file, or None while another holds it or once it has gone."""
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
