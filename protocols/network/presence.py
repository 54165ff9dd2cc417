"""The signed announcement of a node on its LAN: the network it belongs to, and its addresses."""

from typing import Annotated

import msgspec

from identity import envelope, schema
from identity.envelope import COMMITTEE_ID_BYTES, STATEMENT_OVERHEAD_BYTES, Context
from identity.errors import InvalidSignature
from identity.keys import PrivateKey
from identity.schema import U63, Digest, Name

KIND = "presence"
ADDRESSES_MAX = 4
PRESENCE_BYTES_MAX = 1_000
_NO_COMMITTEE = bytes(COMMITTEE_ID_BYTES)


class Presence(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A node's announcement. `network` is the network's id, `name` its name in the genesis. Of
    several announcements by one node, the one with the latest `time_ms` (by its own clock) counts.
    """

    network: Digest
    name: Name
    addresses: Annotated[
        tuple[Annotated[str, msgspec.Meta(max_length=64)], ...],
        msgspec.Meta(max_length=ADDRESSES_MAX),
    ]
    time_ms: U63


def sign_presence(key: PrivateKey, presence: Presence) -> bytes:
    context = Context(presence.network, _NO_COMMITTEE, 0, KIND)
    return envelope.sign(key, context, schema.encode(presence)).data


def read_presence(data: bytes) -> tuple[bytes, Presence]:
    """Verify an announcement, and return its signer and content. Raises InvalidBytes."""
    statement = envelope.parse(data, size_max=PRESENCE_BYTES_MAX + STATEMENT_OVERHEAD_BYTES)
    if (statement.kind, statement.committee, statement.epoch) != (KIND, _NO_COMMITTEE, 0):
        raise InvalidSignature("not a presence")
    presence = schema.decode(statement.payload, Presence, size_max=PRESENCE_BYTES_MAX)
    statement.check(presence.network)
    return statement.signer, presence
