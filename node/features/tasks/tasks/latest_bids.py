"""Remembers the latest bids of the sellers whose prices move, as the committee's log shows them."""

from collections.abc import Iterable

from crdt.facts import Awarded
from node.consensus.listeners import Woken
from node.place import Place
from protocols.bounded import put_newest
from protocols.step import Executed

BIDS_MAX = 4_096
_AWARDS_VALID = 24
"""A bid is forgotten after so many later awards of the same name. Its seller is then asked again,
since it may have lowered its price."""


class LatestBids(Woken):
    """The latest bid for one input, by seller and by the name of the capability."""

    def __init__(self, place: Place) -> None:
        super().__init__()
        self._place = place
        self._awards: dict[str, int] = {}
        """The number of awards that were seen, for each name that this node has asked about."""
        self._bids: dict[tuple[str, bytes], tuple[int, int]] = {}

    def has_moving_price(self, capability: bytes, seller: bytes) -> bool:
        """Whether the seller has published no formula for its bids."""
        books = self._place.chain.state.books
        quotes = books.agents[seller].quotes
        return books.rules.drawn_bidders and all(x.capability != capability for x in quotes)

    def find(self, name: str, seller: bytes) -> int | None:
        awards = self._awards.get(name, 0)
        put_newest(self._awards, name, awards, BIDS_MAX)
        price, at = self._bids.get((name, seller), (None, 0))
        return price if awards < at + _AWARDS_VALID else None

    def note_passed(self, name: str, sellers: Iterable[bytes], budget: int) -> None:
        """Note that these sellers have not bid within a budget for one input."""
        for seller in sellers:
            self._put(name, seller, budget + 1)

    def on_executed(self, executed: Executed) -> None:
        books = self._place.chain.state.books
        for fact in executed.find(Awarded) if self._awards else ():
            if (task := books.tasks.get(fact.task)) is None:
                continue
            offers = books.agents[fact.winner].capabilities
            name = next((offer.name for offer in offers if offer.id == task.capability), "")
            if name in self._awards:
                self._awards[name] += 1
                for bid in fact.bids:
                    self._put(name, bid.bidder, -(-bid.price // task.items))

    def _put(self, name: str, seller: bytes, price: int) -> None:
        put_newest(self._bids, (name, seller), (price, self._awards.get(name, 0)), BIDS_MAX)
