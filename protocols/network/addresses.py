"""A node's signed record of its addresses, which any peer may store and pass on.

A record is no part of its signer's log: the one with the latest time replaces the others. So a node
can sign one at any moment, also after a restore, without the risk of forking its log.
"""

from typing import Annotated

import msgspec

from identity import envelope, schema
from identity.envelope import COMMITTEE_ID_BYTES, Context
from identity.errors import InvalidSchema
from identity.keys import PrivateKey
from identity.schema import U63

KIND = "addresses"
FEATURE = "addresses"
"""The last part of the protocol id of the streams whose frames are these records."""
ADDRESSES_MAX = 7
ADDRESS_CHARS_MAX = 256
RECORD_BYTES_MAX = 4_096
PRESENCE_FEATURE = "present"
PRESENT_MAX = 256
_KEY_BYTES = 32
PRESENCE_BYTES_MAX = PRESENT_MAX * _KEY_BYTES
_NO_COMMITTEE = bytes(COMMITTEE_ID_BYTES)


class AddressRecord(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The addresses of a node, with those that lead through relays last.

    `reachable`: peers could dial the node, and it holds the ledger. `epoch`: the epoch of the
    founding committee that the node has reached. Both are only the signer's claims.
    """

    addresses: Annotated[
        tuple[Annotated[str, msgspec.Meta(max_length=ADDRESS_CHARS_MAX)], ...],
        msgspec.Meta(max_length=ADDRESSES_MAX),
    ]
    reachable: bool
    epoch: U63
    time_ms: U63


def decode_connected_peers(frame: bytes) -> frozenset[bytes]:
    """The keys of the nodes that a peer is connected to. Raises InvalidBytes."""
    if len(frame) % _KEY_BYTES or len(frame) > PRESENCE_BYTES_MAX:
        raise InvalidSchema(f"expected up to {PRESENT_MAX} keys, got {len(frame)} bytes")
    return frozenset(
        frame[offset : offset + _KEY_BYTES] for offset in range(0, len(frame), _KEY_BYTES)
    )


def sign_record(key: PrivateKey, network: bytes, record: AddressRecord) -> bytes:
    """The record as a signed statement of this network."""
    context = Context(network, _NO_COMMITTEE, 0, KIND)
    return envelope.sign(key, context, schema.encode(record)).data


def verify_record(data: bytes, network: bytes) -> tuple[bytes, AddressRecord]:
    """The signer and the content of a signed record. Raises InvalidBytes."""
    statement = envelope.parse(data, size_max=RECORD_BYTES_MAX)
    if (statement.kind, statement.committee, statement.epoch) != (KIND, _NO_COMMITTEE, 0):
        raise InvalidSchema(
            f"expected a statement of kind {KIND!r} without a committee or an epoch, got"
            f" {statement.kind[:32]!r} of epoch {statement.epoch}"
        )
    statement.check(network)
    return statement.signer, schema.decode(
        statement.payload, AddressRecord, size_max=RECORD_BYTES_MAX
    )
