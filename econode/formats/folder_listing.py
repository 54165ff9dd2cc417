"""The format of the listing that tells a seller's sandbox which files the buyer's folder has.

A buyer's Python function runs on a seller by the capability `native`, and may open files by their
relative paths. The input of each call refers to several files: the listing, and the contents that
the call is expected to need.

The listing is the input's file called `LISTING_NAME`. It is `LABEL` and a JSON list, sorted by
path, of `[path, size, time of the last change in nanoseconds]`. A folder has the size -1.

If an entry's content is sent, it is another file of the input, named `make_content_name(path)`, or
part of a bundle. A bundle is a file called `BUNDLE_NAME`. For each of its files it has the length
of the path (16 bits), the size (64 bits), the path and the content. A file called
`EXECUTABLES_NAME` has the paths of the executable files, one on each line.

The other entries come without content. A call that opens one of them gets the result `MISSING`, and
the buyer sends the call again with those files. The module needs only the standard library.
"""

import hashlib
import json
import struct
from collections.abc import Mapping
from typing import BinaryIO, NamedTuple

from econode.formats.file_list import InvalidFileList, check_name

LABEL = b"econode/listing/1\n"
NAME_PREFIX = ".econode-"
LISTING_NAME = ".econode-listing"
BUNDLE_NAME = ".econode-bundle"
EXECUTABLES_NAME = ".econode-executables"
ENTRIES_MAX = 100_000
FOLDERS_MAX = 2_000
PATH_BYTES_MAX = 1_024
LISTING_BYTES_MAX = 16 << 20
FILE_BYTES_MAX = 64 << 30
_SHARED_FOLDER = ".shared"
_MEMBER_HEADER = struct.Struct(">HQ")


class FolderEntry(NamedTuple):
    size: int
    changed_ns: int
    ctime_ns: int = 0
    """The inode's change time, which reveals edits that keep the size and mtime. It is not sent."""


FOLDER = FolderEntry(-1, 0)
Listing = Mapping[str, FolderEntry]
"""The entries by relative path. A folder comes before its content."""


def make_content_name(path: str) -> str:
    return NAME_PREFIX + hashlib.sha256(path.encode()).hexdigest()[:32]


def is_listable(path: str) -> bool:
    """Whether a listing can hold this path."""
    try:
        parts = [check_name(part) for part in path.split("/")]
    except InvalidFileList:
        return False
    return len(path.encode()) <= PATH_BYTES_MAX and _SHARED_FOLDER not in parts


def encode_member_header(path: str, size: int) -> bytes:
    """The bytes that precede a file's content in a bundle."""
    return _MEMBER_HEADER.pack(len(path.encode()), size) + path.encode()


def index_bundle(bundle: BinaryIO, bundle_bytes: int) -> dict[str, tuple[int, int]]:
    """The offset and the size of each file in an untrusted bundle. Raises InvalidFileList."""
    index: dict[str, tuple[int, int]] = {}
    path_bytes = 0
    while header := bundle.read(_MEMBER_HEADER.size):
        try:
            length, size = _MEMBER_HEADER.unpack(header)
            offset = bundle.tell() + length
            path = bundle.read(length).decode()
        except (struct.error, UnicodeError):
            raise InvalidFileList(
                f"the header of a bundle's file {len(index)} is damaged"
            ) from None
        if offset + size > bundle_bytes or path in index:
            raise InvalidFileList(f"a bundle's file {path!r:.100} is cut off, or repeated")
        path_bytes += length
        if len(index) == ENTRIES_MAX or path_bytes > LISTING_BYTES_MAX:
            raise InvalidFileList("a bundle has more files than a listing can name")
        index[path] = offset, size
        bundle.seek(offset + size)
    return index


def encode_listing(listing: Listing) -> bytes:
    rows = [[path, listing[path].size, listing[path].changed_ns] for path in sorted(listing)]
    return LABEL + json.dumps(rows, separators=(",", ":")).encode()


def decode_listing(data: bytes) -> Listing:
    """Decode and validate an untrusted listing. Raises InvalidFileList."""
    if not data.startswith(LABEL) or len(data) > LISTING_BYTES_MAX:
        raise InvalidFileList(f"expected {LABEL!r} and at most {LISTING_BYTES_MAX} bytes")
    # A cheap bound on the number of rows and values, before the JSON is parsed.
    if data.count(b"],") > 2 * ENTRIES_MAX or data.count(b",") > 8 * ENTRIES_MAX:
        raise InvalidFileList(f"expected at most {ENTRIES_MAX} entries in a listing")
    try:
        rows = json.loads(data[len(LABEL) :])
    except (ValueError, RecursionError):
        raise InvalidFileList("the listing is not JSON") from None
    if type(rows) is not list or len(rows) > ENTRIES_MAX:
        raise InvalidFileList(f"expected a list of at most {ENTRIES_MAX} entries")
    listing: dict[str, FolderEntry] = {}
    for row in rows:
        if type(row) is not list or [*map(type, row)] != [str, int, int]:
            raise InvalidFileList(f"expected a path, a size and a time, got {row!r:.100}")
        path = row[0]
        entry = FolderEntry(*row[1:])
        parent = path.rpartition("/")[0]
        is_file = 0 <= entry.size <= FILE_BYTES_MAX and 0 <= entry.changed_ns < 1 << 63
        has_parent = not parent or listing.get(parent) == FOLDER
        is_valid_path = is_listable(path) and path not in listing and has_parent
        if not is_valid_path or not (is_file or entry == FOLDER):
            raise InvalidFileList(f"the listing's entry {path!r:.100} is invalid")
        listing[path] = entry
    if sum(entry == FOLDER for entry in listing.values()) > FOLDERS_MAX:
        raise InvalidFileList(f"expected at most {FOLDERS_MAX} folders in a listing")
    return listing
