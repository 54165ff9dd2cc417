"""Reads and writes contacts.json: the peers and addresses from invitations and from replies.

Only commands write the file. The node reads it whenever it changes, so an invitation or a reply
also helps a node that is running.
"""

from collections.abc import Iterable
from pathlib import Path
from typing import Annotated

import msgspec

from identity.schema import Key, TimeMs
from node.machine.json_files import read_json, write_json

FILE = "contacts.json"
FILE_BYTES_MAX = 64 * 1024
CONTACTS_MAX = 64
CONTACT_ADDRESSES_MAX = 6
REPLY_VALID_MS = 3_600_000
"""How long a newcomer's reply to an invitation is valid. During this time its `econode join` waits
to be dialled, and the addresses in the reply take precedence over signed address records."""


class KeptContact(msgspec.Struct, frozen=True, omit_defaults=True):
    """One address of a peer, and the time when this node got the invitation that names it."""

    peer: Key
    address: Annotated[str, msgspec.Meta(max_length=256)]
    given_ms: TimeMs
    invitation: Key | None = None
    """If the address is from the peer's reply to an invitation: that invitation's key."""


class _File(msgspec.Struct, frozen=True):
    contacts: Annotated[tuple[KeptContact, ...], msgspec.Meta(max_length=CONTACTS_MAX)]


def read_contacts(home: Path) -> tuple[KeptContact, ...]:
    """The contacts, newest first. Raises Problem for a damaged file."""
    effect_of_deleting = "then give this home an invitation again, with `econode join LINE`"
    stored = read_json(home / FILE, _File, FILE_BYTES_MAX, effect_of_deleting)
    return () if stored is None else stored.contacts


def add_contacts(home: Path, contacts: Iterable[KeptContact]) -> None:
    """Add contacts at the front of the file, and drop the oldest over the limit. Raises Problem."""
    merged: list[KeptContact] = []
    for contact in (*contacts, *read_contacts(home)):
        addresses = [
            other.address
            for other in merged
            if (other.peer, other.invitation) == (contact.peer, contact.invitation)
        ]
        if contact.address not in addresses and len(addresses) < CONTACT_ADDRESSES_MAX:
            merged.append(contact)
    write_json(home / FILE, _File(tuple(merged[:CONTACTS_MAX])))
