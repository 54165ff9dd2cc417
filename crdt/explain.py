"""Explains a seller's reputation score: each rating, snapshot by snapshot, with the arithmetic.

A rating is the grade of one settled task, and its rater is the task's buyer. A rater's ratings
together count only up to a limit that depends on its bond (staked credits). A seller's masses are
the decayed sums of its good and of its bad ratings, and its score follows from them.

A snapshot is a fact (a ledger event) that fixes all sellers' masses. They follow from the masses at
the previous snapshot, the seller's ratings since then, and all ratings that the same raters gave in
that time (`crdt/reputation.py`). So an explanation can begin at the start of the log or at any
snapshot, and holds all that is needed to compute the score again.
"""

from bisect import bisect_left
from collections.abc import Mapping
from dataclasses import dataclass, replace

from crdt.facts import Fact, Minted, Score, Settled, Slashed, Snapshot
from crdt.reputation import (
    FOUNDER_GOOD,
    Handed,
    InvalidSnapshot,
    ScoreEvent,
    SellerMasses,
    compute_handed,
    count_rating,
    make_rating,
)


@dataclass(frozen=True, slots=True)
class ScoreReason:
    """One rating that went into the score. `position` and `item` locate its fact in the log.
    `amount` is the task's price, or for a proven lie the bond that the seller lost.
    """

    position: int
    item: int
    amount: int
    rating: ScoreEvent


@dataclass(frozen=True, slots=True)
class RatingPeriod:
    """The ratings that one snapshot counted, with the masses before and after it.

    `number` and `position` are the snapshot's. They are None for the open period, whose figures are
    those that a snapshot would give now. `raters` has the totals of each rater among the `reasons`.
    """

    number: int | None
    position: int | None
    before: SellerMasses
    reasons: tuple[ScoreReason, ...]
    raters: Mapping[bytes, Handed]
    after: SellerMasses
    score_ppm: int


class ScoreExplainer:
    """Builds the explanation for one seller, `agent`.

    Feed it, in order, the facts of the committee's log after the snapshot `start`. With None it
    begins at the genesis.
    """

    def __init__(self, agent: bytes, start: Snapshot | None) -> None:
        self._agent = agent
        score = None if start is None else find_score(start, agent)
        self._masses = SellerMasses() if score is None else SellerMasses(score.good, score.bad)
        self._reasons: list[ScoreReason] = []
        self._ratings: list[ScoreEvent] = []
        """The ratings of all sellers since the newest snapshot."""
        self._periods: list[RatingPeriod] = []

    def apply(self, position: int, item: int, fact: Fact) -> None:
        """Apply the next fact.

        Raises InvalidSnapshot if a snapshot contradicts the earlier facts.
        """
        if isinstance(fact, Minted) and fact.founder and fact.account == self._agent:
            self._masses = SellerMasses(good=FOUNDER_GOOD)
        elif isinstance(fact, Snapshot):
            if fact.covers(self._agent):
                self._close(position, fact)
        elif (rated := make_rating(fact)) is not None:
            agent, rating = rated
            self._ratings.append(rating)
            if agent == self._agent:
                self._reasons.append(ScoreReason(position, item, _get_amount(fact), rating))

    def get_periods(self) -> tuple[RatingPeriod, ...]:
        """The periods between snapshots, oldest first. The last one is open: it holds the ratings
        since the newest snapshot.
        """
        return (*self._periods, self._make_period(None, None))

    def _close(self, position: int, fact: Snapshot) -> None:
        period = self._make_period(fact.number, position)
        score = find_score(fact, self._agent)
        stated = (0, 0, 0) if score is None else (score.good, score.bad, score.score_ppm)
        if stated != (period.after.good, period.after.bad, period.score_ppm):
            raise InvalidSnapshot(
                f"snapshot {fact.number} says {stated} of {self._agent.hex()[:8]}"
            )
        self._periods.append(period)
        self._masses = period.after
        self._reasons = []
        self._ratings = []

    def _make_period(self, number: int | None, position: int | None) -> RatingPeriod:
        rater_totals = compute_handed(self._ratings)
        reasons = tuple(
            replace(reason, rating=count_rating(reason.rating, rater_totals))
            for reason in self._reasons
        )
        after = self._masses.fold([reason.rating for reason in reasons])
        raters = {
            rater: rater_totals[rater]
            for reason in reasons
            if (rater := reason.rating.rater) is not None
        }
        return RatingPeriod(
            number, position, self._masses, reasons, raters, after, after.score_ppm()
        )


def find_score(snapshot: Snapshot, agent: bytes) -> Score | None:
    """A seller's score in a snapshot, or None. The scores are sorted by `agent`."""
    index = bisect_left(snapshot.scores, agent, key=lambda score: score.agent)
    if index < len(snapshot.scores) and snapshot.scores[index].agent == agent:
        return snapshot.scores[index]
    return None


def _get_amount(fact: Fact) -> int:
    match fact:
        case Settled(price=amount) | Slashed(amount=amount):
            return amount
    return 0
