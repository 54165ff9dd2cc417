"""Facts about the search for the best set of bundles, when the committee could not solve an auction
exactly.

(`auctions.py` has the auctions themselves.)
"""

from typing import Annotated

import msgspec

from crdt.subjects import AuctionFact
from identity.schema import Amount, Key, TimeMs

WINNERS_MAX = 64
PROOF_LOTS_MAX = 64
PROOF_CLIQUES_MAX = 512
CLIQUE_ENTRIES_MAX = 2_048

Places = Annotated[bytes, msgspec.Meta(min_length=1, max_length=64)]
Entry = Annotated[int, msgspec.Meta(ge=0, le=16_384)]


class ChosenBundle(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """`bidder` wins its bundle of these lots (one byte each, ascending)."""

    bidder: Key
    lots: Places


class LotPrice(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A price for the lot with this index, in gains times 2^12."""

    lot: Annotated[int, msgspec.Meta(ge=0, le=PROOF_LOTS_MAX)]
    price: Amount


class CliquePrice(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A price for a clique: entries of which any two exclude each other, by number. Entries are the
    bundles that may win, in the order of the result's bids and of the bundles in them."""

    entries: Annotated[tuple[Entry, ...], msgspec.Meta(max_length=CLIQUE_ENTRIES_MAX)]
    price: Amount


class SolutionProof(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """Prices that prove an upper bound for all sets of bundles
    (`protocols/auction/combinatorial/certificate.py`)."""

    lots: Annotated[tuple[LotPrice, ...], msgspec.Meta(max_length=PROOF_LOTS_MAX)]
    cliques: Annotated[tuple[CliquePrice, ...], msgspec.Meta(max_length=PROOF_CLIQUES_MAX)]


Winners = Annotated[tuple[ChosenBundle, ...], msgspec.Meta(max_length=WINNERS_MAX)]


class SolutionAwaited(AuctionFact, frozen=True, tag="solution_awaited"):
    """The bids are revealed, and these winners may be up to `gap_ppm` from the optimum. Anybody may
    submit better ones until the deadline."""

    winners: Winners
    gap_ppm: Amount
    deadline_ms: TimeMs


class SolutionSubmitted(AuctionFact, frozen=True, tag="solution_submitted"):
    """`account` submitted better winners than the present ones (`improved`), or a proof that these
    are nearer to the best than was known."""

    account: Key
    winners: Winners
    improved: bool
