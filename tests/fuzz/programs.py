"""Seeds and readers for the decoders of `econode exec`."""

import msgspec
import zstandard

from protocols.programs import messages
from protocols.programs.manifest import Entry, Kind, encode_manifest, make_key
from protocols.runs import messages as runs


def make_manifests():
    entries = [Entry(b"a", Kind.FOLDER), Entry(b"a/b", Kind.FILE, make_key(b"x"), 0o644, 1)]
    return [encode_manifest([*entries, Entry(b"c", Kind.LINK, b"a"), Entry(b"d", Kind.DELETED)])]


def read_message(data):
    """A frame as it is, or else the content of one."""
    frame = data if data.startswith(zstandard.FRAME_HEADER) else zstandard.compress(data)
    message = messages.decode(frame, messages.Request | messages.Response)
    list(messages.split_log(getattr(message, "log", b"")))


def make_messages():
    log = messages.LOG_HEAD.pack(1, 2) + b"hi"
    made = (
        messages.Probe(b"python", b"/p", "", b""),
        messages.Forget(b"/p"),
        runs.Add(bytes(16), (runs.Member(bytes(16), (b"true",), {b"A": b"1"}, b""),), True),
        runs.Withdraw((bytes(16),)),
        runs.ListQueue(),
        runs.QueueListing(4, 1, ()),
        messages.Chunks([b"x"]),
        messages.Input(bytes(16), 0, b"x", True, False),
        messages.Progress(
            True, "", log, messages.Outcome(0, "", b"", messages.Leftovers(b"", (b"/tmp/a",)))
        ),
    )
    return [*map(messages.encode, made), *map(msgspec.msgpack.encode, made)]
