"""Reads and writes `joined-lines.json`, by which `econode join` knows that it is being repeated.

A line holds a key, so the file has only digests.
"""

import hashlib
from pathlib import Path
from typing import Literal

import msgspec

from node.home.contacts import read_contacts
from node.machine.clock import read_clock_ms
from node.machine.json_files import read_json, write_json
from protocols.membership.invitation import Invitation, write_line

FILE = "joined-lines.json"
FILE_BYTES_MAX = 1 << 13
_LATER_LINES_MAX = 63
_LOSS = "a repeated `econode join` is then recognised by its addresses"


class _File(msgspec.Struct, frozen=True):
    format: Literal[1]
    digests: tuple[str, ...]


def is_known_line(home: Path, invitation: Invitation) -> bool:
    """Whether an earlier `join` in this home has carried the line out. Raises Problem."""
    if digests := _read_digests(home):
        return _compute_digest(invitation) in digests
    # Release 0.5.0 kept no lines. There, one that has nothing new to give counts as repeated.
    stored = {(contact.peer, contact.address) for contact in read_contacts(home)}
    has_new_address = any((x.peer, x.address) not in stored for x in invitation.contacts)
    has_valid_ticket = invitation.mine is not None and read_clock_ms() < invitation.expires_ms
    return not (has_new_address or has_valid_ticket)


def note_line(home: Path, invitation: Invitation) -> None:
    """Remember a line. The first one always stays, since a supervisor may repeat it for years."""
    digests = list(dict.fromkeys([*_read_digests(home), _compute_digest(invitation)]))
    del digests[1:-_LATER_LINES_MAX]
    write_json(home / FILE, _File(1, tuple(digests)))


def _read_digests(home: Path) -> tuple[str, ...]:
    stored = read_json(home / FILE, _File, FILE_BYTES_MAX, _LOSS)
    return stored.digests if stored else ()


def _compute_digest(invitation: Invitation) -> str:
    return hashlib.sha256(write_line(invitation).encode()).hexdigest()
