"""The signed logs of a space (a shared memory of notes). They hold only digests and sizes, so that
the notes' bodies can be erased.

An entry is signed with the space's id instead of the network's. So it is valid in no other space,
and is no evidence against its author's main log.
"""

import hashlib
from dataclasses import dataclass
from typing import Annotated

import msgspec

from identity import envelope, schema
from identity.errors import InvalidSchema
from identity.keys import PrivateKey
from identity.schema import Digest
from protocols.memory.notes import BODY_BYTES_MAX, Nonce
from protocols.memory.roster import ALL_ENTRIES

KIND = "space_entry"
ITEMS_MAX = 1_000
REPLACED_MAX = 64
ENTRY_BYTES_MAX = 256 * 1024
NO_PREVIOUS = bytes(32)
"""The value of `previous` in the first entry of a log."""
_NO_COMMITTEE = bytes(envelope.COMMITTEE_ID_BYTES)


class _Part(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    pass


class Add(_Part, frozen=True, tag=0):
    """Adds the body with this SHA-256 and size, replacing the notes with these ids."""

    digest: Digest
    size: Annotated[int, msgspec.Meta(ge=1, le=BODY_BYTES_MAX)]
    replaces: Annotated[tuple[Digest, ...], msgspec.Meta(max_length=REPLACED_MAX)]


class Forget(_Part, frozen=True, tag=1):
    """Makes every member of the space erase a body."""

    id: Digest


class Useful(_Part, frozen=True, tag=2):
    """Exempts a note from the space's default expiry."""

    id: Digest


Item = Add | Forget | Useful


class SpaceEntry(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One entry of a log; the signer and `nonce` together identify the log. `previous` is the
    SHA-256 of the previous entry's payload.
    """

    nonce: Nonce
    position: Annotated[int, msgspec.Meta(ge=0, le=ALL_ENTRIES - 1)]
    previous: Digest
    items: Annotated[tuple[Item, ...], msgspec.Meta(min_length=1, max_length=ITEMS_MAX)]


@dataclass(frozen=True, slots=True)
class SignedEntry:
    """An entry whose signature has been verified. `data` is the signed statement's bytes."""

    author: bytes
    log: bytes
    digest: bytes
    entry: SpaceEntry
    data: bytes


def compute_log_id(space: bytes, author: bytes, nonce: bytes) -> bytes:
    return hashlib.sha256(b"econode-space-log" + space + author + nonce).digest()[:16]


def count_ids(item: Item) -> int:
    """How many ids an item names. An entry has room for 4,096."""
    return 1 + len(item.replaces) if isinstance(item, Add) else 1


def sign_entry(key: PrivateKey, space: bytes, entry: SpaceEntry) -> SignedEntry:
    context = envelope.Context(space, _NO_COMMITTEE, 0, KIND)
    return _describe(space, envelope.sign(key, context, schema.encode(entry)), entry)


def verify_entry(data: bytes, space: bytes) -> SignedEntry:
    """Verify and decode a signed entry of this space. Raises InvalidBytes."""
    statement = envelope.parse(data, size_max=ENTRY_BYTES_MAX)
    if (statement.kind, statement.committee, statement.epoch) != (KIND, _NO_COMMITTEE, 0):
        raise InvalidSchema(f"expected a statement of kind {KIND}, outside any committee")
    statement.check(space)
    entry = schema.decode(statement.payload, SpaceEntry, size_max=ENTRY_BYTES_MAX)
    return _describe(space, statement, entry)


def _describe(space: bytes, statement: envelope.Statement, entry: SpaceEntry) -> SignedEntry:
    log = compute_log_id(space, statement.signer, entry.nonce)
    digest = hashlib.sha256(statement.payload).digest()
    return SignedEntry(statement.signer, log, digest, entry, statement.data)
