"""Recognises that a run has appended to a log or a table, and joins two runs' additions."""

import hashlib
import os
import shutil

from econode.exec.formats.manifest import (
    EntryKind,
    ManifestEntry,
    count_bytes,
    make_key,
    split_keys,
)

LINE_FORMATS = (b".log", b".out", b".err", b".txt", b".csv", b".tsv", b".jsonl", b".ndjson")
_LINES_NOTED = 256
_BYTES_NOTED = 1 << 20


def extends(location: bytes, start: ManifestEntry) -> bool:
    """Whether a file of lines consists of the version `start` and more. Raises OSError."""
    if start.kind is not EntryKind.FILE or not start.path.endswith(LINE_FORMATS):
        return False
    chunk = b"\n"
    with open(location, "rb") as file:
        for key in split_keys(start.recipe):
            chunk = file.read(count_bytes(key))
            if make_key(chunk) != key:
                return False
        return chunk.endswith(b"\n") and bool(file.read(1))


def join_additions(local: bytes, staged: bytes, start: ManifestEntry) -> None:
    """Rewrite the file `staged` as the file `local`, followed by its own addition to `start`."""
    with open(staged, "rb") as addition:
        os.unlink(staged)
        shutil.copyfile(local, staged)
        addition.seek(count_bytes(start.recipe))
        with open(staged, "ab") as joined:
            shutil.copyfileobj(addition, joined)


def digest_addition(location: bytes, start: ManifestEntry) -> list[bytes]:
    """A digest of each of the last lines by which a file extends `start`. Raises OSError."""
    with open(location, "rb") as file:
        offset = file.seek(max(count_bytes(start.recipe), os.path.getsize(location) - _BYTES_NOTED))
        if offset > count_bytes(start.recipe):
            file.readline()  # the rest of a line
        return [digest_line(line) for line in file.readlines()[-_LINES_NOTED:]]


def digest_line(line: bytes) -> bytes:
    return hashlib.blake2b(line.rstrip(b"\r\n"), digest_size=8).digest()
