"""Reads images' layers and archives. Whatever is accepted must be a tree that a seller accepts."""

import gzip
import io
import lzma
import tarfile
import tempfile
from pathlib import Path

import zstandard

from econode.exec.formats.manifest import decode_manifest, encode_manifest
from econode.exec.images.flattening import Flattener
from econode.exec.images.indexes import choose_image
from econode.exec.images.sources import extract_parts
from econode.exec.images.unpacking import Archive, BadImage, Budget
from econode.project.image_files import is_image_head
from node.exec.folders.checkout import check_tree
from tests.sandbox.containers.images import link, list_parts, make_layer

_BASE = make_layer(("usr/bin/a", b"1"), ("bin", link("usr/bin")), ("loop", link("loop")))


def _open(data: bytes) -> io.BufferedReader:
    return io.BufferedReader(io.BytesIO(data))


def make_layers() -> list[bytes]:
    hard = {"type": tarfile.LNKTYPE, "linkname": "bin/a"}
    plain = make_layer(("bin/b", hard), ("usr/.wh..wh..opq", b""), ("ä", b"2"))
    return [plain[:4_096], gzip.compress(plain, mtime=0)]


def flatten_layer(data: bytes) -> int:
    with tempfile.TemporaryDirectory() as folder:
        flattener = Flattener(Path(folder), budget := Budget(len(data)))
        for layer in (_BASE, data):
            flattener.add_layer(Archive(_open(layer), budget))
        entries = decode_manifest(encode_manifest(entry for entry, _ in flattener.finish()))
    check_tree({entry.path: entry for entry in entries})
    return len(entries)


def make_archives() -> list[bytes]:
    saved = {"manifest.json": b'[{"Config": "c", "Layers": []}]', "c": b'{"os": "linux"}'}
    layout = list_parts([("a", "amd64", [b""], {"Env": ["A=b"]})])
    return [make_layer(*parts.items()).rstrip(b"\0") + bytes(1_024) for parts in (saved, layout)]


def make_heads() -> list[bytes]:
    archive = make_archives()[0]
    packed = gzip.compress(archive, mtime=0), lzma.compress(archive), zstandard.compress(archive)
    return [archive, *packed]


def require_image(head: bytes) -> None:
    if not is_image_head(head):
        raise BadImage("it is no image")


def choose_from_archive(data: bytes) -> int:
    with tempfile.TemporaryDirectory() as folder:
        (origin := Path(folder, "archive")).write_bytes(data)
        with origin.open("rb") as file:
            locate = extract_parts(file, Path(folder), Budget(len(data)), origin)
        return len(choose_image(locate, "", "").layers)
