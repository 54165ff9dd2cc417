"""Verifies who the members of later epochs are, so that a node that is behind can accept a state
that they certified.

An epoch is the period between two changes of membership. Its "end" is a log entry that names the
next members, certified by the outgoing members. So a chain of ends proves the membership without
any batches (`protocols/ledger/proofs/light.py`).
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from identity import schema
from protocols.ledger.proofs import light
from protocols.ledger.proofs.light import EpochEnd
from protocols.messages import EPOCH_END_BYTES_MAX, AskState, OfferState
from protocols.pbft.committee import Committee
from protocols.step import EndsProven, Send, Step

if TYPE_CHECKING:
    from protocols.pbft.core import Core

SEEK_ENDS_MS = 10_000


class Followed:
    """A chain of verified epochs, beginning with this node's own; `take` extends it."""

    def __init__(self, committee: Committee) -> None:
        self._committees = [committee]
        self._ends: list[EpochEnd] = []

    @property
    def last(self) -> Committee:
        return self._committees[-1]

    def take(self, ends: Iterable[bytes]) -> None:
        """Extend the chain with encoded ends of epochs, in order. Raises InvalidBytes for an end
        whose proof is invalid."""
        for data in ends:
            end = schema.decode(data, EpochEnd, size_max=EPOCH_END_BYTES_MAX)
            if light.read_ended(end) >= self.last.epoch:
                self._committees.append(light.follow_end(self.last, end))
                self._ends.append(end)

    def find(self, epoch: int) -> Committee | None:
        index = epoch - self._committees[0].epoch
        if 0 <= index < len(self._committees):
            return self._committees[index]
        return None

    def list_ends(self, epoch: int) -> tuple[EpochEnd, ...]:
        """The ends that lead from the member's own epoch to `epoch`."""
        return tuple(self._ends[: epoch - self._committees[0].epoch])


class EndSeeker:
    """Asks the members in turn for the ends of epochs that this node's ledger lacks because earlier
    releases pruned them."""

    def __init__(self, committee: Committee) -> None:
        """`committee` is the newest committee whose membership this node's ledger proves."""
        self._followed = Followed(committee)
        self._next_ms = 0

    def is_done(self, present: Committee) -> bool:
        return self._followed.last.epoch >= present.epoch

    def on_timer(self, core: Core, now_ms: int, step: Step) -> None:
        others = [member for member in core.committee.members if member != core.me]
        if others and now_ms >= self._next_ms:
            self._next_ms = now_ms + SEEK_ENDS_MS
            epoch = self._followed.last.epoch
            ask = AskState(committee=core.committee.id, after=core.executed, epoch=epoch)
            step.sends.append(Send(others[now_ms // SEEK_ENDS_MS % len(others)], ask))

    def on_offer(self, offer: OfferState, step: Step) -> None:
        """Verify and store the ends of epochs in an offer. Raises InvalidBytes for an invalid
        proof."""
        before = self._followed.last
        self._followed.take(offer.epochs)
        if self._followed.last is not before:
            ends = self._followed.list_ends(self._followed.last.epoch)
            step.states.append(EndsProven(before.id, ends))
