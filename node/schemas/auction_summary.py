"""The API schema of an auction's summary, as shown in lists of auctions."""

from typing import TYPE_CHECKING, Literal

from identity.keys import compute_peer_id
from node.schemas.answer import Answer

if TYPE_CHECKING:
    from crdt.auctions import AuctionRow

AuctionState = Literal["bidding", "revealing", "delivering", "sold", "unsold", "cancelled"]


class AuctionSummary(Answer, frozen=True):
    """A summary of an auction, as shown in lists.

    `title` is the name of the auction's first item (lot). `price` is the best open bid, and later
    the total price of all winners. `paid` is the amount that sellers finally received; only the
    API's history routes fill it in.
    """

    id: str
    state: AuctionState
    kind: str
    direction: str
    title: str
    lots: int
    opener: str
    bids: int
    price: int | None
    winners: tuple[str, ...]
    opened_ms: int
    deadline_ms: int
    ended_ms: int | None
    paid: int | None = None


def describe_summary(row: AuctionRow) -> AuctionSummary:
    # The row holds the winners' 32-byte public keys, concatenated.
    keys = [row.winners[i : i + 32] for i in range(0, len(row.winners), 32)]
    return AuctionSummary(
        id=row.auction.hex(),
        state=row.state,  # type: ignore[arg-type]
        kind=row.kind,
        direction=row.direction,
        title=row.title,
        lots=row.lots,
        opener=compute_peer_id(row.opener),
        bids=row.bids,
        price=row.price,
        winners=tuple(map(compute_peer_id, keys)),
        opened_ms=row.opened_ms,
        deadline_ms=row.deadline_ms,
        ended_ms=row.ended_ms,
    )
