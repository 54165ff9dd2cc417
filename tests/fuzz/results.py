"""Compares a seller's values and files with known ones, part by part, as a check does."""

import io
import tarfile
import zipfile
import zlib

from econode import values
from econode.functions.results.differences import Differ
from econode.functions.results.large_values import join_reply
from econode.values.tree import encode_tree

_TEXT = b"score 7 in 0.5 s"
_GZIP = zlib.compress(_TEXT, 9, wbits=31)  # `gzip` writes another header in each Python
_ARRAY = ["array", "<f8", ["tuple", 1, 2], bytes(16)]
_VALUE = encode_tree(["tuple", "returned", ["dict", "a", _ARRAY, "b", ["list", 1.5, "c 1", _GZIP]]])


def make_values() -> list[bytes]:
    return [_VALUE]


def compare_value(data: bytes) -> None:
    for pair in ((_VALUE, data), (data, _VALUE), (data, data)):
        list(Differ(1e-9).compare_bodies(*pair))


def make_files() -> list[bytes]:
    with zipfile.ZipFile(zipped := io.BytesIO(), "w") as archive:
        archive.writestr(zipfile.ZipInfo("a"), _TEXT, zipfile.ZIP_DEFLATED)
    return [_GZIP, zipped.getvalue(), tarfile.TarInfo("ä").tobuf()]


def compare_file(data: bytes) -> bool | None:
    differ = Differ(0.0, is_first_own=True)
    return differ.has_equal_data if list(differ.compare_files({"a": _GZIP}, {"a": data})) else None


def make_stored() -> list[bytes]:
    head = ("returned", [1.5, b"abc"])
    return [values.encode(head), values.encode(values.Unchecked(head))]


def read_stored(data: bytes) -> None:
    join_reply(values.encode(("stored", {})), data)
