"""Seeds and readers for the decoders of `econode exec`."""

import io
from contextlib import suppress

import msgspec
import zstandard

from devnet.vectors.commands import CASES
from econode.formats.commands import messages
from econode.formats.commands.manifest import Entry, Kind, encode_manifest, make_key
from identity.errors import InvalidSchema
from node.features.pooling.exec.archives import UploadedFolder, write_archive
from protocols.runs.series import list_busy_cores


def make_manifests():
    entries = [Entry(b"a", Kind.FOLDER), Entry(b"a/b", Kind.FILE, make_key(b"x"), 0o644, 1)]
    return [encode_manifest([*entries, Entry(b"c", Kind.LINK, b"a"), Entry(b"d", Kind.DELETED)])]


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
        messages.Chunks([b"x"]),
        messages.Input(bytes(16), 0, b"x", True, False),
        messages.Progress(
            True, "", log, messages.Outcome(0, "", b"", messages.Leftovers(b"", (b"/tmp/a",)))
        ),
    )
    return [*map(messages.encode, made), *map(msgspec.msgpack.encode, made)]


def make_archives():
    file = Entry("a/é".encode(), Kind.FILE, make_key(b"x"))  # that name needs an extended header
    return [b"".join(write_archive([file], iter([b"x"])))]


def read_archive(data):
    """Repairs the headers' checksums first, or hardly any changed input would get past them."""
    blocks = [bytearray(data[at : at + 512]) for at in range(0, len(data), 512)]
    for block in blocks:
        if block[257:262] == b"ustar":
            block[148:156] = b" " * 8
            block[148:155] = b"%06o\0" % sum(block)
    return UploadedFolder(io.BytesIO(b"".join(blocks)), {}).entries
