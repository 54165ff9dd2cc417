"""Stored copies of this node's bids in general auctions, for revealing them after a restart.

A bid is first sent as a hash commitment, and a bidder that cannot reveal it loses its deposit. A
manual bid cannot be recomputed, and the bidding rules may have changed. So each bid's note is on
disk before its commitment is sent.
"""

import hashlib
from typing import Annotated

import msgspec

from crdt.facts.auctions import Bundles
from identity import cbor, schema
from identity.schema import U63, CommitteeId, Digest, TimeMs

NOTE_BYTES_MAX = 16 * 1024


class BidNote(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A bid that was or will be sent.

    For an automatic bid, `want` names the entry of the configuration that says what the node wants
    to buy; it is empty for a manual bid. `won` counts the lots won, once the auction has ended.
    """

    committee: CommitteeId
    auction: Digest
    bundles: Bundles
    created_ms: TimeMs
    want: Annotated[str, msgspec.Meta(max_length=8192)] = ""
    is_open: bool = True
    won: U63 = 0

    def compute_id(self) -> bytes:
        """The note's id. Different bids in one auction get different ids, so that both notes are
        kept: the committee may accept either commitment.
        """
        content = [
            self.committee,
            self.auction,
            [[bundle.lots, bundle.price] for bundle in self.bundles],
        ]
        return hashlib.sha256(b"econode/bid-note" + cbor.encode(content)).digest()


def encode(note: BidNote) -> bytes:
    return schema.encode(note)


def decode(data: bytes) -> BidNote:
    """Raises InvalidBytes for a damaged note."""
    return schema.decode(data, BidNote, size_max=NOTE_BYTES_MAX)
