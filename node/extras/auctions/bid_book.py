"""Stores this node's sealed and winning bids in user-opened auctions, in memory and on disk, so
that they survive a restart."""

import logging
from collections import Counter
from typing import TYPE_CHECKING

from msgspec.structs import replace

from crdt.facts.auctions import Bundles
from identity.errors import InvalidBytes
from node.ledger import bid_notes
from node.ledger.bid_notes import BidNote
from node.logger.lines import about
from node.pbft.driver import read_clock_ms
from node.problem import Problem
from protocols.extras.plan_auctions import count_units

if TYPE_CHECKING:
    from node.ledger.ledger import Ledger

logger = logging.getLogger("econode.bids")

OPEN_MAX = 1_000
"""The most bids that one node may have in auctions that have not ended."""
BIDS_PER_AUCTION_MAX = 64
"""The most different bids of one node in one auction.

A node has several if it makes a new sealed bid before it knows whether the committee recorded the
first, or if it keeps raising its bid.
"""


class BidBook:
    """Keeps this node's sealed and winning auction bids, in memory and on disk, so that they
    survive a restart.

    One instance serves all of the node's committees.
    """

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger
        self._open: dict[bytes, BidNote] = {}
        self._won: Counter[str] = Counter()

    async def load(self) -> None:
        """Load the open bids and the counts of won units from disk. Raises LedgerError."""
        for data in await self._ledger.read_bids_open(count_max=OPEN_MAX):
            try:
                note = bid_notes.decode(data)
            except InvalidBytes as error:
                logger.error(
                    "the stored copy of one of this node's bids is damaged: %s",
                    error,
                    extra=about("bid_note_damaged"),
                )
            else:
                self._open[note.compute_id()] = note
        self._won.update(await self._ledger.read_bids_won())

    def list_sealed(self, committee: bytes) -> dict[bytes, list[Bundles]]:
        """Return this node's stored bids, by auction. An auction may have several, and any of them
        may be the one whose hash the committee recorded.
        """
        found: dict[bytes, list[Bundles]] = {}
        for note in self._open.values():
            if note.committee == committee:
                found.setdefault(note.auction, []).append(note.bundles)
        return found

    def list_auctions(self, committee: bytes) -> set[bytes]:
        """The committee's auctions in which this node has bid, and whose end it has not seen."""
        return {note.auction for note in self._open.values() if note.committee == committee}

    def has_room(self, committee: bytes, auction: bytes) -> bool:
        here = [n for n in self._open.values() if (n.committee, n.auction) == (committee, auction)]
        return len(self._open) < OPEN_MAX and len(here) < BIDS_PER_AUCTION_MAX

    def count_taken(self) -> Counter[str]:
        """Count the units that this node has won or may still win, for each of its standing orders
        to buy or sell (`[[want]]` and `[[sell]]` in config.toml), by the order's name.
        """
        taken = Counter(self._won)
        for committee in {note.committee for note in self._open.values()}:
            for (_, want), units in self.count_reserved(committee).items():
                taken[want] += units
        return taken

    def count_reserved(self, committee: bytes) -> dict[tuple[bytes, str], int]:
        """Return the most units that this node's open bids in a committee may still win, by auction
        and by the name of the standing order (`[[want]]` or `[[sell]]`) that caused the bid.
        """
        reserved: dict[tuple[bytes, str], int] = {}
        for note in self._open.values():
            if note.committee == committee:
                key = (note.auction, note.want)
                reserved[key] = max(reserved.get(key, 0), count_units(note.bundles))
        return reserved

    async def keep(self, committee: bytes, auction: bytes, bundles: Bundles, want: str) -> None:
        """Store a bid before it is sent; return once it is on disk. Raises Problem, LedgerError."""
        note = BidNote(
            committee=committee,
            auction=auction,
            bundles=bundles,
            want=want,
            created_ms=read_clock_ms(),
        )
        id_ = note.compute_id()
        if id_ in self._open:
            return
        if not self.has_room(committee, auction):
            raise Problem(
                "too-many-bids",
                f"this node has {len(self._open)} open bids and cannot place more in this"
                " committee",
                remedy="wait until some auctions have ended",
                status=409,
            )
        self._ledger.put_bid(id_, note)  # before `_open`, so a failed write is retried
        self._open[id_] = note
        await self._ledger.flush()

    def close(self, committee: bytes, auction: bytes, won: int) -> None:
        """Close the bids of an ended auction in which this node won `won` lots.

        Raises LedgerError.
        """
        for id_, note in list(self._open.items()):
            if (note.committee, note.auction) == (committee, auction):
                del self._open[id_]
                ended = replace(note, is_open=False, won=won)
                self._won[note.want] += won
                self._ledger.put_bid(id_, ended)
                won = 0  # counted once, however many bids there were
