"""Seeds and readers for the decoders of `econode exec`."""

import io
import pickle
import struct
import tempfile
import zipfile
from contextlib import suppress
from pathlib import Path

import msgspec
import zstandard

from devnet.vectors.generators.commands import CASES
from econode.exec.checks.files import FileDiffer
from econode.exec.formats import messages
from econode.exec.formats.manifest import EntryKind, ManifestEntry, encode_manifest, make_key
from identity.errors import InvalidSchema
from node.exec.http.archives import UploadedFolder, write_archive
from node.exec.system.listing import SystemListing
from protocols.exec.series import list_busy_cores


def make_manifests():
    entries = [
        ManifestEntry(b"a", EntryKind.FOLDER),
        ManifestEntry(b"a/b", EntryKind.FILE, make_key(b"x"), 0o644, 1),
    ]
    return [
        encode_manifest(
            [
                *entries,
                ManifestEntry(b"c", EntryKind.LINK, b"a"),
                ManifestEntry(b"d", EntryKind.DELETED),
            ]
        )
    ]


def make_listings():
    files = [
        ManifestEntry(b"a/%d" % x, EntryKind.FILE, make_key(b"%d" % x), 0o644, 1) for x in range(2)
    ]
    return [encode_manifest([ManifestEntry(b"a", EntryKind.FOLDER, modified_ns=1), *files])]


def read_listing(data):
    listing = SystemListing(b"", data)
    for index, entry in enumerate(listing.entries):
        assert listing.find_index(entry.path) == index
        listing.list_neighbours(index)


def read_message(data):
    """A frame as it is, or else the content of one."""
    frame = data if data.startswith(zstandard.FRAME_HEADER) else zstandard.compress(data)
    with suppress(InvalidSchema):  # orders and outcomes have no tag
        messages.decode(frame, messages.Order)
    try:
        message = messages.decode(frame, messages.Request | messages.Response)
    except InvalidSchema:
        message = messages.decode(frame, messages.Outcome)
    if usage := getattr(message, "usage", None):
        list_busy_cores(usage)
    list(messages.split_log(getattr(message, "log", b"")))


def make_messages():
    log = messages.LOG_HEAD.pack(1, 2) + b"hi"
    made = (
        messages.Probe(b"python", b"/p", "", b""),
        messages.Forget(b"/p"),
        *(message for message, _ in CASES),
        messages.Expect(b"/p", make_key(b"x"), b""),
        messages.Chunks([b"x"]),
        messages.Input(bytes(16), 0, b"x", True, False),
        messages.Progress(
            True, "", log, messages.Outcome(0, "", b"", messages.Leftovers(b"", (b"/tmp/a",)))
        ),
    )
    return [*map(messages.encode, made), *map(msgspec.msgpack.encode, made)]


def make_archives():
    file = ManifestEntry(
        "a/é".encode(), EntryKind.FILE, make_key(b"x")
    )  # that name needs an extended header
    return [b"".join(write_archive([file], iter([b"x"])))]


def read_archive(data):
    """Repairs the headers' checksums first, or hardly any changed input would get past them."""
    blocks = [bytearray(data[at : at + 512]) for at in range(0, len(data), 512)]
    for block in blocks:
        if block[257:262] == b"ustar":
            block[148:156] = b" " * 8
            block[148:155] = b"%06o\0" % sum(block)
    return UploadedFolder(io.BytesIO(b"".join(blocks)), {}).entries


def make_results():
    floats = struct.pack("<4f", 1, 2, 3, 4)
    array = b"{'descr': '<f4', 'fortran_order': False, 'shape': (2, 2), } \n"
    tensors = b'{"w":{"dtype":"F32","shape":[4],"data_offsets":[0,16]}}'
    with zipfile.ZipFile(archive := io.BytesIO(), "w") as checkpoint:
        listing = b"\x80\x02ctorch\nFloatStorage\nq\x01X\x01\0\0\x000."
        checkpoint.writestr(zipfile.ZipInfo("m/data.pkl"), listing)
        checkpoint.writestr(zipfile.ZipInfo("m/data/0"), floats)
    return [
        b"n,seconds\n1,0.5e-3\ndone at 2027-01-04 12:00:01 in 2 s",
        b"\x93NUMPY\x01\x00" + struct.pack("<H", len(array)) + array + floats,
        struct.pack("<Q", len(tensors)) + tensors + floats,
        pickle.dumps({"time": 1.5, "data": b"abc", "rows": [1, 2.0]}, 4),
        archive.getvalue(),
    ]


def compare_result(data):
    """Compare a file of a checked command with near copies of it. No content may raise."""
    names = set()
    with tempfile.TemporaryDirectory() as folder:
        first, second = Path(folder, "first"), Path(folder, "second")
        first.write_bytes(data)
        for position in {len(data) // 2, len(data) - 3} & set(range(len(data))):
            second.write_bytes(data[:position] + bytes([data[position] ^ 1]) + data[position + 1 :])
            parts = FileDiffer("file").compare(first, second).parts
            names |= {part.name.split()[0] for part in parts.values()}
    return " ".join(sorted(names))
