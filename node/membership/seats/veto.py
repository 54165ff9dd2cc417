"""Vetoes the replacement of this node's key, and reports cancelled replacements to the owner.

The members can vote that a key is lost, and give its credits to a successor. A node that is running
has not lost its key, so it objects.
"""

import logging

from crdt.facts.members import SuccessionCancelled
from identity.keys import compute_peer_id
from node.logger.lines import about
from node.machine.beat import await_beat
from node.pbft.account import SubmittedOperation
from node.place import Place
from node.services.trading import find_refusal
from protocols.ledger.operations.members import VetoSuccession
from protocols.step import BatchToStore, Certified, Transferred

logger = logging.getLogger("econode.seats")

POLL_SECONDS = 1.0


class Veto:
    """Guards this node's account in one committee."""

    def __init__(self, place: Place) -> None:
        self._place = place
        self._me = place.node.key.public
        self._submitted_veto: SubmittedOperation | None = None
        self._notice = ""
        """A message about the latest cancelled key replacement that concerns this node; empty if
        there has been none since the node started.
        """

    async def run(self) -> None:
        place = self._place
        while True:
            await await_beat(POLL_SECONDS)
            is_threatened = self._me in place.chain.state.books.seating.successions
            if not is_threatened or place.seat.catch_up.is_behind() or find_refusal(place):
                continue
            pending = place.account.get_pending()
            if (
                self._submitted_veto is None
                or self._submitted_veto.request.operation not in pending
            ):
                self._submitted_veto = place.account.try_submit(VetoSuccession())

    def list_alarms(self) -> list[str]:
        succession = self._place.chain.state.books.seating.successions.get(self._me)
        if succession is None:
            return []
        alarm = (
            f"a quorum of {self._place.name} has voted that this node's key is lost, and that"
            f" {compute_peer_id(succession.successor)} gets its credits; keep this node running"
            " until its veto is ordered"
        )
        return [alarm]

    def list_warnings(self) -> list[str]:
        return [self._notice] if self._notice else []

    def on_executed(self, executed: BatchToStore) -> None:
        for fact in executed.facts:
            if type(fact) is SuccessionCancelled and (
                self._me in (fact.account, fact.successor)
                or self._place.committee.is_member(self._me)
            ):
                self._notice = self._describe(fact)
                logger.warning("%s", self._notice, extra=about("succession_cancelled"))

    def on_certified(self, certified: Certified) -> None:
        """Do nothing: only executed batches matter."""

    def on_transferred(self, transferred: Transferred) -> None:
        """Nothing to do: `run` reads the new state."""

    def _describe(self, fact: SuccessionCancelled) -> str:
        holder = "this node" if fact.account == self._me else compute_peer_id(fact.account)
        replacement = f"its replacement by {compute_peer_id(fact.successor)} in {self._place.name}"
        if not fact.vetoed:
            return (
                f"{holder} keeps its credits: {replacement} has lost its votes,"
                " or become impossible"
            )
        return (
            f"{holder} has vetoed {replacement}, so its key is in use. If both keys have one owner,"
            " switch the old node off and vote again; if not, ask the members' owners"
        )
