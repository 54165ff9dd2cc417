"""Recognises a container image among a project's files, by its content and under any name."""

import lzma
import os
import re
import zlib
from contextlib import suppress

import zstandard

HEAD_BYTES = 256 << 10
_BLOCK = 512
_MEMBERS_MAX = 8
_IMAGE_MEMBER = re.compile(
    rb"(^|/)(oci-layout|blobs/sha256/.*|sha256:[0-9a-f]{64}"
    rb"|[0-9a-f]{64}(/(layer\.tar|VERSION)|\.tar(\.gz|\.zst)?|\.json))$"
)
_GZIP, _XZ = b"\x1f\x8b", b"\xfd7zXZ\0"
_PACKED = _GZIP, _XZ, zstandard.FRAME_HEADER
_XZ_MEMORY_BYTES = 128 << 20
_SIF_MARK = slice(32, 41), b"SIF_MAGIC"


def is_sif(head: bytes) -> bool:
    """Whether a file's beginning is that of an image of Apptainer or Singularity."""
    place, mark = _SIF_MARK
    return head[place] == mark


def is_image_head(head: bytes) -> bool:
    """Whether a file's beginning is that of a SIF file, or of an engine's archive of an image."""
    tar = _expand(head) if head.startswith(_PACKED) else head
    offset = 0
    for _ in range(_MEMBERS_MAX):
        header = tar[offset : offset + _BLOCK]
        if header[257:262] != b"ustar":
            break
        name = header[:100].rstrip(b"\0")
        offset += _BLOCK
        is_list = name.endswith(b"manifest.json") and b'"Layers"' in tar[offset : offset + 4_096]
        if is_list or _IMAGE_MEMBER.search(name):
            return True
        with suppress(ValueError):
            offset += -(-int(header[124:136].strip(b"\0 "), 8) // _BLOCK) * _BLOCK
    return is_sif(head)


def _expand(head: bytes) -> bytes:
    with suppress(zlib.error, lzma.LZMAError, zstandard.ZstdError):
        if head.startswith(_XZ):
            return lzma.LZMADecompressor(memlimit=_XZ_MEMORY_BYTES).decompress(head, HEAD_BYTES)
        if head.startswith(_GZIP):
            return zlib.decompressobj(wbits=31).decompress(head, HEAD_BYTES)
        if head.startswith(zstandard.FRAME_HEADER):
            return zstandard.ZstdDecompressor().stream_reader(head).read(HEAD_BYTES)
    return head


def is_image_file(location: bytes) -> bool:
    """False also for a file that cannot be read, since that cannot be sent either."""
    flags = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK
    with suppress(OSError), open(os.open(location, flags), "rb", 0) as file:
        head = file.read(_BLOCK)
        if head.startswith(_PACKED) or head[257:262] == b"ustar":
            head += file.read(HEAD_BYTES)
        return is_image_head(head)
    return False


def is_image_layout(folder: bytes) -> bool:
    return os.path.isfile(folder + b"/index.json") and os.path.isdir(folder + b"/blobs/sha256")
