"""Four ways to compute reputation from one history, and the auction outcomes that each would give.

`product` is Econode's own reputation, in which a rater's bond limits how much its ratings count.
`unweighted` is the same computation without that limit. `average` and `eigentrust` are baselines
from the literature.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

import msgspec

from crdt.facts import Fact, Settled, Snapshot
from crdt.reputation import PPM, ReputationView, compute_weight
from devnet.experiments.attacks import BUDGET, AttackedTown
from devnet.experiments.baselines import PeerRating, average, eigentrust
from devnet.experiments.population import BiddingRound
from identity.schema import U63_MAX
from protocols.auction.mechanisms import Bid, award_reverse

SCHEMES = ("product", "unweighted", "average", "eigentrust")
Scores = Mapping[bytes, int]
"""Scores in ppm, 0 to 1000000, by seller; a missing seller has 0."""


@dataclass(slots=True)
class RatingHistory:
    """Collects a run's ratings and facts (log records) in order, and scores them by each scheme."""

    ratings: list[PeerRating] = field(default_factory=list)
    unweighted: ReputationView = field(default_factory=ReputationView)

    def add(self, facts: Sequence[Fact], ratings: Sequence[PeerRating]) -> None:
        self.ratings += ratings
        for fact in facts:
            if isinstance(fact, Snapshot):
                if not fact.next_agent:  # the last part of the snapshot
                    self.unweighted.apply(self.unweighted.compute_snapshot())
            elif isinstance(fact, Settled):
                # Apply the settlement as if the rater's bond put no limit on its rating.
                self.unweighted.apply(msgspec.structs.replace(fact, allowance=U63_MAX))
            else:
                self.unweighted.apply(fact)

    def compute_scores(self, town: AttackedTown) -> dict[str, Scores]:
        """The current scores of each scheme."""
        peers = {*town.founders, *town.honest, *town.attackers}
        mean = {key: round(PPM * value) for key, value in average(self.ratings).items()}
        return {
            "product": _read(town.reputation),
            "unweighted": _read(self.unweighted),
            "average": mean,
            "eigentrust": _scale(eigentrust(self.ratings, peers, town.founders), town.founders),
        }


def _read(view: ReputationView) -> Scores:
    return {score.agent: score.score_ppm for score in view.scores()}


def _scale(trust: Mapping[bytes, float], founders: Collection[bytes]) -> Scores:
    """Scale EigenTrust's values, which add up to 1, to scores of at most 1. The average trusted
    seller gets one half; founders are left out of that average, since they are pre-trusted."""
    others = [value for key, value in trust.items() if value > 0 and key not in founders]
    unit = 2 * sum(others) / len(others) if others else 1.0
    return {key: min(PPM, round(PPM * value / unit)) for key, value in trust.items()}


def count_wins(
    auctions: Sequence[BiddingRound], scores: Scores, bidders: Collection[bytes]
) -> tuple[int, int]:
    """Count the auctions that `bidders` would win with these scores, and those with any winner.

    This uses the real second-price rule. The recorded bids can be reused with any scores, since
    under that rule a seller does best by bidding its cost.
    """
    won = sold = 0
    for auction in auctions:
        bids = [
            Bid(bidder, price, compute_weight(scores.get(bidder, 0)))
            for bidder, price in sorted(auction.prices.items())
        ]
        awards = award_reverse(bids, BUDGET, auction.seed, auction.task)
        sold += len(awards)
        won += sum(award.bidder in bidders for award in awards)
    return won, sold
