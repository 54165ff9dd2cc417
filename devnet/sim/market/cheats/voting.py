"""Simulated cheats in votes on results: answering without work, copying, and agreeing on lies.

In a vote, several sellers answer the same questions, and are paid for agreeing with the others. A
ring is a group of accounts that collude.
"""

import hashlib
from typing import TYPE_CHECKING

from devnet.sim.market.cheats.tasks import Cheat, CoverBidder
from devnet.sim.market.parties.voting import TERMS
from protocols.ledger.duties import Duty
from protocols.ledger.operations.operation import AnyBody
from protocols.ledger.operations.votes import SealAnswers

if TYPE_CHECKING:
    from devnet.sim.market.world import MarketWorld


class LazyVoter(Cheat):
    """Answers every question with the first option, which is most often right, without working."""

    def votes_after_work(self, duty: Duty) -> bool:
        return False

    def vote(self, world: MarketWorld, duty: Duty) -> bytes:
        return bytes(TERMS.questions)


class RingVoter(LazyVoter):
    """Gives the same arbitrary answers as the rest of its ring, which takes no work."""

    def vote(self, world: MarketWorld, duty: Duty) -> bytes:
        dice = hashlib.sha256(b"ring" + duty.input).digest()[: TERMS.questions]
        return bytes(number % len(TERMS.form.options) for number in dice)


class RingSybil(RingVoter, CoverBidder):
    """A ring member's extra account (a sybil), which has its own bond and votes with the ring."""


class CopyingVoter(LazyVoter):
    """Copies another seller's commitment to its answers for the same task."""

    def alter(self, world: MarketWorld, bodies: list[AnyBody]) -> list[AnyBody]:
        seen = {
            (item.task, item.round): item
            for signer, body in world.list_said(SealAnswers)
            for item in body.votes
            if signer != self.key
        }
        kept: list[AnyBody] = []
        for body in bodies:
            if isinstance(body, SealAnswers):
                items = [seen.get((item.task, item.round)) for item in body.votes]
                votes = tuple(item for item in items if item is not None)
                kept += [SealAnswers(votes)] if votes else []
            else:
                kept.append(body)
        return kept
