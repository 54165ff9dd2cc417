"""Folds facts (ledger events) into one row per general auction, as `tasks.py` does for tasks.

A general auction is one that an account opens to buy or sell items (lots), not to run a task.

A row is the current summary of one auction; to fold a fact is to update the row with it. Agreed
time is the clock that the committee's members share. A sealed bid is committed by a hash, and
revealed later.
"""

import msgspec

from crdt import facts
from crdt.facts import Fact
from identity.schema import U63_MAX


class AuctionRow(msgspec.Struct, frozen=True):
    """The summary of one auction. Times are agreed time.

    `title` names the first of its `lots`. `bids` counts those that were sealed or placed. `price`
    is the best open bid, and after the auction the total that the winners pay or are paid.
    `winners` holds their public keys, concatenated; `pending` counts their agreements that have not
    ended. `deadline_ms` is the end of the current phase.
    """

    auction: bytes
    opener: bytes
    kind: str
    direction: str
    title: str
    lots: int
    state: str
    bids: int
    price: int | None
    winners: bytes
    pending: int
    opened_ms: int
    deadline_ms: int
    ended_ms: int | None


STATES = ("bidding", "revealing", "delivering", "sold", "unsold", "cancelled")
ENDED_STATES = ("sold", "unsold", "cancelled")


def get_auction(fact: Fact) -> bytes | None:
    """The general auction that a fact is about, or None."""
    return fact.subject if fact.topic == "auction" else None


def get_subject(fact: Fact) -> bytes | None:
    """The id of the task, auction, variable, capability or poll that a fact is about, or None."""
    return fact.subject


def fold_auction(row: AuctionRow | None, fact: Fact, time_ms: int) -> AuctionRow | None:
    """The row after `fact`, which happened at agreed time `time_ms`. A fact about an auction that
    was never opened, or has ended, changes nothing."""
    if row is not None and row.state in ENDED_STATES:
        return row
    if isinstance(fact, facts.AuctionBegan):
        return AuctionRow(
            auction=fact.auction,
            opener=fact.opener,
            kind=fact.terms.kind,
            direction=fact.terms.direction,
            title=fact.terms.lots[0].name,
            lots=len(fact.terms.lots),
            state="bidding",
            bids=0,
            price=None,
            winners=b"",
            pending=0,
            opened_ms=time_ms,
            deadline_ms=fact.deadline_ms,
            ended_ms=None,
        )
    if row is None:
        return None
    replace = msgspec.structs.replace
    match fact:
        case facts.AuctionBidCommitted(commitment=commitment) if commitment is not None:
            return replace(row, bids=row.bids + 1)
        case facts.BidPlaced(price=price, deadline_ms=deadline_ms):
            return replace(row, bids=row.bids + 1, price=price, deadline_ms=deadline_ms)
        case facts.SolutionAwaited(deadline_ms=deadline_ms):
            return replace(row, deadline_ms=deadline_ms)
        case facts.AuctionBidsClosed(deadline_ms=deadline_ms):
            return replace(row, state="revealing", deadline_ms=deadline_ms)
        case facts.AuctionCancelled():
            return replace(row, state="cancelled", ended_ms=time_ms)
        case facts.AuctionEnded():
            return _end(row, fact, time_ms)
        case facts.DeliveryEnded():
            pending = row.pending - 1
            if pending:
                return replace(row, pending=pending)
            return replace(row, pending=0, state="sold", ended_ms=time_ms)
    return row


def _end(row: AuctionRow, fact: facts.AuctionEnded, time_ms: int) -> AuctionRow:
    replace = msgspec.structs.replace
    if not fact.awards:
        return replace(row, state="unsold", price=None, ended_ms=time_ms)
    winners = b"".join(award.winner for award in fact.awards)
    price = min(U63_MAX, sum(award.price for award in fact.awards))
    bids = max(row.bids, len(fact.bids))
    row = replace(row, bids=bids, price=price, winners=winners)
    if fact.deadline_ms is None:
        return replace(row, state="sold", ended_ms=time_ms)
    pending = len(fact.awards)
    return replace(row, state="delivering", pending=pending, deadline_ms=fact.deadline_ms)
