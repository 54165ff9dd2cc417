"""Light proofs from a committee that the founding committee formed.

Such a proof has two parts: a proof of the founding committee that shows who the formed committee's
members are, and a proof that those members certified. docs/spec/protocol-light.md describes the
bytes.
"""

from typing import NamedTuple

from identity import cbor
from identity.errors import InvalidSchema
from protocols.ledger.proofs.light import BUNDLE_BYTES_MAX

FORMAT = "econode/light-formed"
VERSION = 1


class FormedProof(NamedTuple):
    """`members` is the founding committee's proof, of a fact or of its state. `facts` is the formed
    committee's proof."""

    members: bytes
    facts: bytes


def encode_formed_proof(proof: FormedProof) -> bytes:
    """The array [FORMAT, VERSION, members, facts]; each part holds its own digest."""
    return cbor.encode([FORMAT, VERSION, *proof])


def is_formed_proof(data: bytes) -> bool:
    """Whether a proof says that it is from a formed committee."""
    return data.startswith(cbor.encode(FORMAT), 1)  # after the array's one-byte header


def decode_formed_proof(data: bytes) -> FormedProof:
    """Split a proof into its two parts, without verifying them. Raises InvalidBytes."""
    match cbor.decode(data, size_max=BUNDLE_BYTES_MAX):
        case [str(name), int(version), bytes(members), bytes(facts)] if (
            name == FORMAT and version == VERSION and version is not True  # True == 1
        ):
            return FormedProof(members, facts)
    raise InvalidSchema(f"not a light proof from a formed committee, of version {VERSION}")
