"""The peer messages that replicate a space (a shared memory of notes), on a stream of their own.

A space has a roster of accounts, their signed logs, and the bodies that those logs name by digest.
"""

import struct
from collections.abc import Iterable
from typing import Annotated, NamedTuple, get_args

import msgspec

from identity import cbor, schema
from identity.errors import InvalidSchema
from identity.schema import U63, Digest, Key
from protocols.memory.entries import ENTRY_BYTES_MAX
from protocols.memory.notes import BODY_BYTES_MAX, Nonce
from protocols.memory.roster import ACCOUNTS_MAX, ALL_ENTRIES, ROSTER_BYTES_MAX

FEATURE = "spaces"
"""The last part of the stream's protocol id. A peer of an earlier release declines it."""
MESSAGE_BYTES_MAX = 4 * 1024 * 1024
BATCH_MAX = 1_000
"""The most entries or bodies in one message."""
CBOR_ITEMS_MAX = 4_096
"""The most CBOR items in one message. Anybody can send one, and decoding it delays consensus."""
_HEAD = struct.Struct(">16sI32s?")

_Position = Annotated[int, msgspec.Meta(ge=0, le=ALL_ENTRIES)]
_Batch = msgspec.Meta(max_length=BATCH_MAX)


class LogHead(NamedTuple):
    """The state of one log: its number of valid entries, the digest of the last, and whether it
    ended because its author signed two different entries for one position (a fork).
    """

    log: bytes
    length: int
    digest: bytes
    is_forked: bool


class _Message(msgspec.Struct, frozen=True):
    space: Digest


class SpaceHave(_Message, frozen=True, tag="space-have"):
    """Announces the sender's state of a space: the digests of its roster and of its logs' heads
    (see `pack_heads`). `version` changes whenever the sender gains any data.
    """

    roster: Digest
    heads: Digest
    version: U63


class SpaceWantRoster(_Message, frozen=True, tag="space-want-roster"):
    """Asks for the roster with this digest."""

    digest: Digest


class SpaceRoster(_Message, frozen=True, tag="space-roster"):
    """An encoded roster."""

    data: Annotated[bytes, msgspec.Meta(max_length=ROSTER_BYTES_MAX)]


class SpaceWantEntries(_Message, frozen=True, tag="space-want-entries"):
    """Asks for the entries that follow the sender's `heads` (see `pack_heads`).

    `at_limit` lists the accounts that have used up their quota. Their entries must be sent last:
    the sender may have to refuse them, and would then never receive the entries behind them.
    """

    heads: bytes
    at_limit: Annotated[tuple[Key, ...], msgspec.Meta(max_length=ACCOUNTS_MAX)] = ()


class SpaceEntries(_Message, frozen=True, tag="space-entries"):
    """Signed entries, in order within each log. Two entries for one position prove a fork."""

    entries: Annotated[
        tuple[Annotated[bytes, msgspec.Meta(max_length=ENTRY_BYTES_MAX)], ...], _Batch
    ]
    has_more: bool


class SpaceWantBodies(_Message, frozen=True, tag="space-want-bodies"):
    """Asks for bodies by their ids."""

    ids: Annotated[tuple[Digest, ...], _Batch]


class SpaceBodies(_Message, frozen=True, tag="space-bodies"):
    """The requested bodies in order, or as many as fit. A body that the sender lacks is empty."""

    bodies: Annotated[tuple[Annotated[bytes, msgspec.Meta(max_length=BODY_BYTES_MAX)], ...], _Batch]


class SpaceAskHeld(_Message, frozen=True, tag="space-ask-held"):
    """Asks whether the peer holds the first `length` entries of a log, with their bodies."""

    log: Nonce
    length: _Position


class SpaceHeld(_Message, frozen=True, tag="space-held"):
    """The sender has the first `length` entries of a log on its disk, with their bodies."""

    log: Nonce
    length: _Position


SpaceMessage = (
    SpaceHave
    | SpaceWantRoster
    | SpaceRoster
    | SpaceWantEntries
    | SpaceEntries
    | SpaceWantBodies
    | SpaceBodies
    | SpaceAskHeld
    | SpaceHeld
)
_KINDS: dict[object, type[SpaceMessage]] = {
    kind.__struct_config__.tag: kind for kind in get_args(SpaceMessage)
}


def decode_space_message(frame: bytes) -> SpaceMessage:
    """Decode a frame into a message about spaces. Raises InvalidBytes."""
    if cbor.has_more_items(frame, CBOR_ITEMS_MAX):
        raise InvalidSchema(f"expected a message of at most {CBOR_ITEMS_MAX} items, got more")
    value = cbor.decode_hop(frame, size_max=MESSAGE_BYTES_MAX)
    message: SpaceMessage = schema.convert_tagged(value, _KINDS, "a message about spaces")
    if isinstance(message, SpaceWantEntries) and len(message.heads) % _HEAD.size:
        raise InvalidSchema(f"expected heads of {_HEAD.size} bytes each, got {len(message.heads)}")
    return message


def pack_heads(heads: Iterable[LogHead]) -> bytes:
    return b"".join(_HEAD.pack(*head) for head in sorted(heads))


def unpack_heads(data: bytes) -> dict[bytes, LogHead]:
    """The heads of a decoded message, by log."""
    return {fields[0]: LogHead(*fields) for fields in _HEAD.iter_unpack(data)}
