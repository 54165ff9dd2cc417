"""The peer messages that transfer large files, on their own stream, apart from consensus."""

from typing import Annotated, get_args

import msgspec

from crdt.facts.tasks import FileRef
from identity import cbor, schema
from identity.errors import InvalidSchema
from identity.schema import Digest, Key
from protocols.tasks.files.tree import CHUNK_BYTES, CHUNKS_MAX, FILE_BYTES_MAX, PATH_MAX

FEATURE = "files"
"""The last part of the stream's protocol id. A peer of an earlier release declines it."""
MESSAGE_BYTES_MAX = CHUNK_BYTES + 4_096
GROUP_MAX = 8
"""The most sellers that swap the chunks of a file with each other."""
AHEAD_CHUNKS_MAX = 256
"""How far beyond its first missing chunk such a seller fetches and reports."""

_States = Annotated[bytes, msgspec.Meta(max_length=AHEAD_CHUNKS_MAX)]
_Index = Annotated[int, msgspec.Meta(ge=0, le=CHUNKS_MAX - 1)]


class FileAsk(msgspec.Struct, frozen=True, tag="file-ask"):
    """Asks how much of a file the peer has. With `swaps`, a seller offers its buyer to swap
    chunks with the file's other sellers."""

    file: FileRef
    swaps: bool | msgspec.UnsetType = msgspec.UNSET


class FileHold(msgspec.Struct, frozen=True, tag="file-hold"):
    """Asks a member to fetch a file that the sender has, and to hold it for others."""

    file: FileRef


class SwapGroup(msgspec.Struct, frozen=True):
    """The other sellers with which a seller swaps a file's chunks, and its own number."""

    stripe: Annotated[int, msgspec.Meta(ge=0, le=GROUP_MAX - 1)]
    others: Annotated[tuple[Key, ...], msgspec.Meta(max_length=GROUP_MAX - 1)]


class FileHave(msgspec.Struct, frozen=True, tag="file-have"):
    """The sender has the first `chunks` chunks of a file. `coming`: it has agreed to hold the file,
    and is fetching the rest.

    A buyer sends `group` to a seller that swaps. Such sellers send each other `further`, the state
    of each following chunk.
    """

    file: FileRef
    chunks: Annotated[int, msgspec.Meta(ge=0, le=CHUNKS_MAX)]
    coming: bool
    group: SwapGroup | msgspec.UnsetType = msgspec.UNSET
    further: _States | msgspec.UnsetType = msgspec.UNSET


class FileRefuse(msgspec.Struct, frozen=True, tag="file-refuse"):
    """The sender declines to hold a file. It has `room` bytes of space for the asker's files."""

    file: FileRef
    room: schema.U63


class FileWant(msgspec.Struct, frozen=True, tag="file-want"):
    """Asks for one chunk of a file."""

    file: FileRef
    index: _Index


class FileChunk(msgspec.Struct, frozen=True, tag="file-chunk"):
    """One chunk of a file, with the Merkle path that proves it, from the leaf up."""

    file: FileRef
    index: _Index
    data: Annotated[bytes, msgspec.Meta(max_length=CHUNK_BYTES)]
    path: Annotated[tuple[Digest, ...], msgspec.Meta(max_length=PATH_MAX)]


FileMessage = FileAsk | FileHold | FileHave | FileRefuse | FileWant | FileChunk
_KINDS: dict[object, type[FileMessage]] = {
    kind.__struct_config__.tag: kind for kind in get_args(FileMessage)
}


def decode_file_message(frame: bytes) -> FileMessage:
    """Decode a frame into a message about files. Raises InvalidBytes."""
    value = cbor.decode_hop(frame, size_max=MESSAGE_BYTES_MAX)
    message: FileMessage = schema.convert_tagged(value, _KINDS, "a message about files")
    if message.file.size > FILE_BYTES_MAX:
        raise InvalidSchema(f"expected at most {FILE_BYTES_MAX} bytes, got {message.file.size}")
    return message
