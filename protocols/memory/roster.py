"""The roster of a space (a shared memory of notes): who may read and write it.

The space's owner (`keeper`) stores the roster's SHA-256 in a cell, a small named value in the
ledger. Each writer appends its changes to signed logs of its own.
"""

import hashlib
from collections.abc import Iterable
from itertools import pairwise
from typing import Annotated, Literal

import msgspec
from msgspec.structs import replace

from identity import schema
from identity.errors import InvalidSchema
from identity.schema import U63, Digest, Key, Positive
from protocols.memory.notes import Moment, Nonce

SPACE_CELL_PREFIX = "names/space/"
"""The name prefix of a roster's cell. From version 5 of the rules on, only its owner can write a
cell whose name begins with `names/`.
"""
MEMBERS_MAX = 256
ACCOUNTS_MAX = 1_024
"""The most members and former members of a space together."""
LOGS_MAX = 256
"""The most logs of one account in one space."""
ROSTER_BYTES_MAX = 1024 * 1024
NOTES_DEFAULT = 100_000
BYTES_DEFAULT = 64 * 1024 * 1024
ALL_ENTRIES = (1 << 32) - 1
"""A log length that stands for "all entries"; no real log reaches it."""

Role = Literal["reader", "writer", "editor", "removed", "closed"]
MEMBER_ROLES = ("reader", "writer", "editor")
WRITING_ROLES = ("writer", "editor")


class Cut(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The first `length` entries of a log."""

    log: Nonce
    length: Annotated[int, msgspec.Meta(ge=0, le=ALL_ENTRIES)]


Cuts = Annotated[tuple[Cut, ...], msgspec.Meta(max_length=LOGS_MAX)]


class RosterMember(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """An account's role in a space. If it has lost the right to write, `written` lists its earlier
    entries, which stay valid. If it is no longer an editor, `edited` lists the entries that keep an
    editor's rights.
    """

    account: Key
    role: Role
    written: Cuts = ()
    edited: Cuts = ()

    def count_valid(self, log: bytes) -> tuple[int, int]:
        """How many leading entries of this account's `log` are valid: (at all, as an editor's)."""
        return (
            ALL_ENTRIES if self.role in WRITING_ROLES else _find_length(self.written, log),
            ALL_ENTRIES if self.role == "editor" else _find_length(self.edited, log),
        )


class Roster(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A space's accounts in ascending order, and its settings. `notes_max` and `bytes_max` are each
    account's quota. Notes expire after `keep_ms` (0: never). The salt keeps those who see the
    roster's digest from guessing the members.
    """

    space: Digest
    salt: Nonce
    is_public: bool
    notes_max: Positive
    bytes_max: U63
    keep_ms: Moment
    members: Annotated[tuple[RosterMember, ...], msgspec.Meta(max_length=ACCOUNTS_MAX)]


def compute_space_id(network: bytes, keeper: bytes, name: str) -> bytes:
    return hashlib.sha256(b"econode-space" + network + keeper + name.encode()).digest()


def decode_roster(data: bytes) -> Roster:
    """Decode and validate a roster. Raises InvalidBytes."""
    roster = schema.decode(data, Roster, size_max=ROSTER_BYTES_MAX)
    if any(earlier.account >= later.account for earlier, later in pairwise(roster.members)):
        raise InvalidSchema("expected a roster's accounts in ascending order")
    if (count := sum(member.role in MEMBER_ROLES for member in roster.members)) > MEMBERS_MAX:
        raise InvalidSchema(f"expected at most {MEMBERS_MAX} members, got {count}")
    return roster


def set_role(roster: Roster, account: bytes, role: Role, existing: Iterable[Cut]) -> Roster:
    """The roster with the account in a new role. `existing` lists the entries that the account has
    written so far. They stay valid even if it loses the right to write or to edit, unless the new
    role is "closed", which revokes them all.
    """
    members = {member.account: member for member in roster.members}
    former = members.get(account, RosterMember(account, "closed"))
    current = tuple(existing)
    written = current if former.role in WRITING_ROLES else former.written
    edited = current if former.role == "editor" else former.edited
    members[account] = RosterMember(
        account,
        role,
        () if role in (*WRITING_ROLES, "closed") else written,
        () if role in ("editor", "closed") else edited,
    )
    return replace(roster, members=tuple(members[key] for key in sorted(members)))


def _find_length(cuts: Cuts, log: bytes) -> int:
    return next((cut.length for cut in cuts if cut.log == log), 0)
