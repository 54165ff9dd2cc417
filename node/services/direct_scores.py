"""Computes sellers' scores for direct work, from this node's counts and other buyers' summaries."""

from functools import cached_property

import trio
from msgspec.structs import replace

from crdt.direct_reputation import (
    SUMMARY_ADDRESS,
    TALLIES_MAX,
    DirectVerdict,
    WorkTally,
    decode_summary,
    judge_sellers,
)
from crdt.directory import Touched
from crdt.reputation import SellerMasses
from identity.errors import InvalidBytes
from node.machine.clock import read_clock_ms
from node.place import NodeContext
from node.services.raters import list_raters
from protocols.bounded import put_newest

_CACHE_SECONDS = 10.0


class DirectScores:
    """The reputation for direct work, as this node sees it. It is not in the ledger."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._verdicts: dict[bytes, DirectVerdict] = {}
        self._computed_at = float("-inf")

    async def load(self) -> None:
        self._node.logs.add_listener(self._on_log_changed)

    def _on_log_changed(self, touched: Touched) -> None:
        """A new summary may report wrong work, which must count in the next auction."""
        if SUMMARY_ADDRESS in touched.data:
            self._computed_at = float("-inf")

    @cached_property
    def own_tallies(self) -> dict[bytes, WorkTally]:
        """This node's tallies by seller, the latest last. They continue its published summary."""
        return {tally.seller: tally for tally in self._read(self._node.key.public)}

    def add(self, outcome: WorkTally) -> None:
        previous = self.own_tallies.get(outcome.seller)
        put_newest(
            self.own_tallies,
            outcome.seller,
            previous.add(outcome) if previous else outcome,
            TALLIES_MAX,
        )
        if outcome.wrong:
            self._computed_at = float("-inf")

    def take_back(self, seller: bytes, price: int) -> None:
        """Stop counting one delivered call, whose result has turned out wrong."""
        if tally := self.own_tallies.get(seller):
            delivered, paid = max(0, tally.delivered - 1), max(0, tally.paid - price)
            self.own_tallies[seller] = replace(tally, delivered=delivered, paid=paid)

    def take_back_wrong(self, seller: bytes) -> None:
        if tally := self.own_tallies.get(seller):
            self.own_tallies[seller] = replace(tally, wrong=max(0, tally.wrong - 1))
            self._computed_at = float("-inf")

    def read_verdict(self, seller: bytes) -> DirectVerdict:
        return self._list_verdicts(_CACHE_SECONDS).get(seller, DirectVerdict())

    def list_masses(self, age_s_max: float = _CACHE_SECONDS) -> dict[bytes, SellerMasses]:
        """Each seller's weighted rating totals (masses), recomputed if older than `age_s_max`."""
        verdicts = self._list_verdicts(age_s_max)
        return {seller: verdict.masses for seller, verdict in verdicts.items()}

    def _list_verdicts(self, age_s_max: float) -> dict[bytes, DirectVerdict]:
        if trio.current_time() >= self._computed_at + age_s_max:
            self._verdicts = self._compute()
            self._computed_at = trio.current_time()
        return self._verdicts

    def _compute(self) -> dict[bytes, DirectVerdict]:
        return judge_sellers(*self.read_summaries(), self._node.key.public, read_clock_ms())

    def read_summaries(self) -> tuple[dict[bytes, tuple[WorkTally, ...]], dict[bytes, int]]:
        """The tallies of each buyer that counts, this node included, and each one's credits."""
        me = self._node.key.public
        credits = list_raters(self._node, SUMMARY_ADDRESS)
        summaries = {rater: self._read(rater) for rater in credits}
        summaries[me] = tuple(self.own_tallies.values())
        return summaries, credits

    def _read(self, rater: bytes) -> tuple[WorkTally, ...]:
        published = self._node.logs.directory.get_data(rater, *SUMMARY_ADDRESS)
        try:
            return decode_summary(published.value).tallies if published else ()
        except InvalidBytes:  # an invalid summary rates nobody
            return ()
