"""The format of a task's input or result that names files, which are transferred separately.

Such an input or result is a list of references to files, followed by a body of ordinary bytes. A
file's root is the Merkle root over its content, and identifies the file.

The bytes are `LABEL`, the number of files (8 bits), and for each file its root (32 bytes), its size
(64 bits), the length of its name (8 bits) and the name in UTF-8; then the body. Numbers are
big-endian. The module needs only the standard library.
"""

import struct
from collections.abc import Sequence
from typing import NamedTuple

LABEL = b"econode/files/1\n"
FILES_MAX = 64
"""The most files that one task, one input or one result names."""
NAME_BYTES_MAX = 255

_ENTRY = struct.Struct(">32sQB")


class InvalidFileList(ValueError):
    """Raised for bytes that are not a list of files with a body, or for an invalid file name."""


class NamedFile(NamedTuple):
    """A file that a task reads or returns.

    Attributes:
        root: The Merkle root over its chunks.
        size: Its size in bytes.
        name: Its name, without a folder.
    """

    root: bytes
    size: int
    name: str


def encode_with_files(files: Sequence[NamedFile], body: bytes | memoryview) -> bytes:
    """Join a list of files and a body. Raises InvalidFileList."""
    if len(files) > FILES_MAX:
        raise InvalidFileList(f"expected at most {FILES_MAX} files, got {len(files)}")
    parts = [LABEL, len(files).to_bytes()]
    for file in files:
        name = check_name(file.name).encode()
        parts += (_ENTRY.pack(file.root, file.size, len(name)), name)
    return b"".join([*parts, body])


def decode_with_files(data: bytes | memoryview) -> tuple[list[NamedFile], bytes]:
    """Split bytes into their list of files and their body. Raises InvalidFileList."""
    files, body = view_with_files(data)
    return files, bytes(body)


def view_with_files(data: bytes | memoryview) -> tuple[list[NamedFile], memoryview]:
    """Like `decode_with_files`, but does not copy the body."""
    if (first := bytes(data[: len(LABEL)])) != LABEL or len(data) == len(LABEL):
        raise InvalidFileList(f"expected the label {LABEL!r} first, got {first!r}")
    count = data[len(LABEL)]
    offset = len(LABEL) + 1
    files = []
    if count > FILES_MAX:
        raise InvalidFileList(f"expected at most {FILES_MAX} files, got {count}")
    for number in range(count):
        try:
            root, size, length = _ENTRY.unpack_from(data, offset)
            offset += _ENTRY.size + length
            name = str(data[offset - length : offset], "utf-8")
        except (struct.error, UnicodeError):
            raise InvalidFileList(f"the entry of file {number} is damaged") from None
        if offset > len(data):
            raise InvalidFileList(f"the name of file {number} is cut off")
        files.append(NamedFile(root, size, check_name(name)))
    return files, memoryview(data)[offset:]


def check_name(name: str) -> str:
    """Return `name` if it is safe as the last part of a path. Raises InvalidFileList."""
    if name in ("", ".", "..") or "/" in name or not name.isprintable():
        raise InvalidFileList(f"expected a printable file name without a folder, got {name!r}")
    if len(name.encode()) > NAME_BYTES_MAX:
        raise InvalidFileList(f"expected a file name of at most {NAME_BYTES_MAX} bytes: {name!r}")
    return name
