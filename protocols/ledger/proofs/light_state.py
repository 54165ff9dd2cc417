"""Light proofs of a committee's whole state (balances, scores, members), checked without its log.

The client trusts an anchor: the members of one epoch. A proof (bundle) leads from there through the
changes of membership, as in `protocols/ledger/proofs/light.py`, to the members who certified a
checkpoint. The checkpoint holds the digest of the state (`protocols/state_tree.py`).
docs/spec/protocol-light.md describes the bytes.
"""

from dataclasses import dataclass
from typing import Annotated

import msgspec

from identity import cbor, schema
from identity.certificate import Certificate
from identity.errors import InvalidCertificate, InvalidSchema
from identity.schema import CommitteeId, Digest
from protocols.ledger.proofs.light import (
    EPOCHS_MAX,
    Anchor,
    CertificateBytes,
    EpochEnd,
    check_anchor,
    follow_epochs,
)
from protocols.ledger.proofs.proof_file import unwrap, wrap
from protocols.messages import CERTIFICATE_BYTES_MAX, CHECKPOINT_KIND, VOTE_BYTES_MAX, Checkpoint
from protocols.pbft.committee import Committee
from protocols.state_tree import digest_state

FORMAT = "econode/light-state"
VERSION = 1
STATE_BYTES_MAX = 32 * 1024 * 1024
"""The largest state in a proof. A client that needs a larger one must follow the log instead."""
BUNDLE_BYTES_MAX = 64 * 1024 * 1024


class StateBundle(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A certified state of `committee`, with the ends of epochs that prove who its members were."""

    network: Digest
    committee: CommitteeId
    epochs: Annotated[tuple[EpochEnd, ...], msgspec.Meta(max_length=EPOCHS_MAX)]
    certificate: CertificateBytes
    state: Annotated[bytes, msgspec.Meta(max_length=STATE_BYTES_MAX)]


@dataclass(frozen=True, slots=True)
class ProvenState:
    """The result of verifying a bundle: the state after `position`, which `signers` members of
    `committee` certified.
    """

    position: int
    head: bytes
    committee: Committee
    signers: int


def encode_state(bundle: StateBundle) -> bytes:
    """The bytes of a bundle: [FORMAT, VERSION, SHA-256 of the payload, payload]."""
    return wrap(FORMAT, VERSION, schema.encode(bundle))


def is_state(data: bytes) -> bool:
    """Whether the format tag of an encoded proof is that of a state proof, and not of a proof of
    facts."""
    return data.startswith(cbor.encode(FORMAT), 1)  # after the array's one-byte header


def decode_state(data: bytes) -> StateBundle:
    """Decode a bundle without verifying it. Raises InvalidBytes for anything but a whole bundle."""
    payload = unwrap(FORMAT, VERSION, data, BUNDLE_BYTES_MAX, "light proof of a state")
    return schema.decode(payload, StateBundle, size_max=BUNDLE_BYTES_MAX)


def verify_state(bundle: StateBundle, anchor: Anchor, now_ms: int) -> ProvenState:
    """Verify `bundle` from the trusted `anchor`, and describe the state that it proves. `now_ms` is
    the client's own clock.

    Raises StaleAnchor, or InvalidBytes when it proves nothing.
    """
    check_anchor(anchor, bundle.network, bundle.committee, now_ms)
    committee, _ = follow_epochs(anchor, bundle.epochs)
    certificate = Certificate.decode(
        bundle.certificate, anchor.network, size_max=CERTIFICATE_BYTES_MAX
    )
    context = (certificate.context.kind, certificate.context.committee, certificate.context.epoch)
    if context != (CHECKPOINT_KIND, committee.id, committee.epoch):
        raise InvalidCertificate("not the certificate of a checkpoint of this epoch")
    certificate.check(committee.members, committee.q)
    checkpoint = schema.decode(certificate.payload, Checkpoint, size_max=VOTE_BYTES_MAX)
    if checkpoint.state != digest_state(bundle.state):
        raise InvalidSchema("the certificate is of another state")
    return ProvenState(checkpoint.seq, checkpoint.head, committee, len(certificate.signatures))
