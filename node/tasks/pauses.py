"""Tells sellers that were paused a moment ago from those that have probably gone.

The committee pauses a seller that misses a deadline. A slow node offers again within seconds, and
one that is off stays paused. The committee's state does not say since when a seller is paused.
"""

from crdt import facts
from node.pbft.listeners import Woken
from node.place import Place
from node.tasks.capability_names import OffersBySeller, list_paused_offers
from protocols.bounded import put_newest
from protocols.step import BatchToStore

BRIEF_PAUSE_MS = 60_000
"""For this long after its pause, a seller is expected back."""
PAUSES_MAX = 1_024


class Pauses(Woken):
    """Remembers when one committee last paused each seller."""

    def __init__(self, place: Place) -> None:
        super().__init__()
        self._place = place
        self._paused_ms: dict[bytes, int] = {}

    def on_executed(self, executed: BatchToStore) -> None:
        for fact in executed.find(facts.Paused):
            put_newest(self._paused_ms, fact.agent, executed.time_ms, PAUSES_MAX)

    def list_expected_back(self) -> OffersBySeller:
        """The offers of the sellers that are paused, but only since a moment ago."""
        since_ms = self._place.estimate_agreed_ms() - BRIEF_PAUSE_MS
        return {
            seller: offered
            for seller, offered in list_paused_offers(self._place.chain.state).items()
            if self._paused_ms.get(seller, since_ms) > since_ms
        }
