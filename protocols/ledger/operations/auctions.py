"""Operations of general auctions: open, bid, deliver, accept."""

from typing import Annotated

import msgspec

from crdt.facts.auctions import AuctionTerms, Bundles
from identity.schema import Digest, Key, Positive, Salt, Text
from protocols.genesis import PPM
from protocols.ledger.operations.body import Body


class OpenAuction(Body, frozen=True, tag="open_auction"):
    """Open an auction. A forward one with a delivery locks the seller's deposit; a reverse one puts
    the whole budget into escrow."""

    terms: AuctionTerms


class CancelAuction(Body, frozen=True, tag="cancel_auction"):
    """Cancel the signer's own auction, which has no bid yet."""

    auction: Digest


class CommitAuctionBid(Body, frozen=True, tag="commit_auction_bid"):
    """A commitment to a bid (`compute_auction_commitment`), which locks a deposit. With None, a
    listed bidder declines to bid, so that the auction need not wait for it."""

    auction: Digest
    commitment: Digest | None


class RevealAuctionBid(Body, frozen=True, tag="reveal_auction_bid"):
    """Reveal a committed bid as bundles: sets of lots, each with a price. A `call` auction takes
    one single-lot bundle for each lot that the bidder wants. A combinatorial auction takes any
    bundles. All other kinds take one bundle with the only lot, at the price of one unit."""

    auction: Digest
    bundles: Bundles
    salt: Salt


class PlaceBid(Body, frozen=True, tag="place_bid"):
    """An open bid in an english auction: it must beat the standing one by the increment."""

    auction: Digest
    price: Positive


class AcceptPrice(Body, frozen=True, tag="accept_price"):
    """Accept a Dutch auction's price, if it is `limit` or better. From version 5 of the rules on,
    the bidder gets the first such price that the auction's clock reaches; before, it got the price
    at the time of the batch."""

    auction: Digest
    limit: Positive


class Deliver(Body, frozen=True, tag="deliver"):
    """The seller delivered what `winner`'s award covers: as a blob with this digest, or as `note`
    describes."""

    auction: Digest
    winner: Key
    blob: Digest | None
    note: Text


class AcceptDelivery(Body, frozen=True, tag="accept_delivery"):
    """The payer pays `paid_ppm` of the price of `winner`'s award for what was delivered; the rest
    burns."""

    auction: Digest
    winner: Key
    paid_ppm: Annotated[int, msgspec.Meta(ge=1, le=PPM)]
