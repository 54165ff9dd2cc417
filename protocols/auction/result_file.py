"""The file that proves an auction's result to anybody, offline.

It holds the network's genesis, and a light proof (`protocols/ledger/proofs/light.py`) of the one
ledger record (fact) that contains the result and all its inputs. The reader verifies the proof from
an anchor: a committee that it already trusts. A reader without an anchor starts from the genesis in
the file. It must then compare the genesis' digest, the network id, with the id that it expects.
"""

from dataclasses import dataclass

import msgspec

from crdt.facts import AuctionEnded, Awarded
from identity import schema
from identity.errors import InvalidSchema
from protocols.auction.verify import verify_auction, verify_award
from protocols.genesis import GENESIS_BYTES_MAX, Genesis
from protocols.ledger.proofs.light import (
    BUNDLE_BYTES_MAX,
    Anchor,
    Bundle,
    ProvenFacts,
    make_anchor,
    verify_bundle,
)
from protocols.ledger.proofs.proof_file import unwrap, wrap

FORMAT = "econode/auction-result"
VERSION = 1
RESULT_BYTES_MAX = BUNDLE_BYTES_MAX + GENESIS_BYTES_MAX


class ResultFile(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The payload of the file. `genesis` is that of the network whose members certified it."""

    genesis: Genesis
    proof: Bundle


@dataclass(frozen=True, slots=True)
class VerifiedResult:
    """A result that is certified and follows from its inputs, in the network with this id."""

    network: bytes
    fact: AuctionEnded | Awarded
    proven: ProvenFacts


def encode_result(result: ResultFile) -> bytes:
    """The bytes of the file: [FORMAT, VERSION, SHA-256 of the payload, payload]."""
    return wrap(FORMAT, VERSION, schema.encode(result))


def decode_result(data: bytes) -> ResultFile:
    """Decode a result file without verifying it. Raises InvalidBytes unless it is whole."""
    payload = unwrap(FORMAT, VERSION, data, RESULT_BYTES_MAX, "result of an auction")
    return schema.decode(payload, ResultFile, size_max=RESULT_BYTES_MAX)


def verify_result(data: bytes, anchor: Anchor | None, now_ms: int) -> VerifiedResult:
    """Verify a result file against the trusted `anchor`, and return the proven result.

    Without an anchor, the genesis in the file is trusted however old it is, since the reader has
    nothing newer. Raises InvalidBytes, StaleAnchor, or InvalidResult if the winners or payments do
    not follow from the bids.
    """
    result = decode_result(data)
    if anchor is None:
        anchor = make_anchor(result.genesis)
        now_ms = result.genesis.created_ms
    proven = verify_bundle(result.proof, anchor, now_ms)
    match proven.facts:
        case (AuctionEnded() as fact,):
            verify_auction(fact)
            return VerifiedResult(anchor.network, fact, proven)
        case (Awarded() as award,):
            verify_award(award)
            return VerifiedResult(anchor.network, award, proven)
    raise InvalidSchema("it proves something else than the result of one auction")
