"""The reputation view: sellers' scores, computed from the facts (events) of a committee's log.

When a task is settled (paid and graded), its seller gets a rating. The seller is `agent` in the
code. A rating's weight is called its mass, which is good (g) or bad (b). A snapshot adds the mass
since the previous snapshot to the decayed totals G and B, and fixes the scores that the committee
uses until the next one:

    G <- G*63//64 + g     B <- B*255//256 + b     score = 10^6 * G // (G + B + 10^6)

So bad ratings are forgotten more slowly than good ones. Founders, the committee's first members,
start with G = 4 * 10^6. Everybody else starts at 0, so a seller gains nothing by coming back under
another key.

The rater of a settlement is the task's buyer. The mass that it gives between two snapshots, good
and bad together, counts up to its allowance, which is linear in its bond. If it gives more, all its
ratings are scaled down by the same factor, so neither more tasks nor more identities for one bond
gain influence. A proven offence needs no rater and counts in full.

A bond is the credits that an account has staked, and loses for a proven lie (an offence).
"""

import struct
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from operator import attrgetter
from typing import Any, get_args

import msgspec

from crdt.ascending import SortedKeysCache
from crdt.facts import Fact, Grade, Minted, Score, Settled, Slashed, Snapshot
from crdt.log import compute_root
from identity import schema
from identity.errors import EconodeError, InvalidSchema
from identity.schema import U63_MAX, Digest, Key

PPM = 1_000_000
FOUNDER_GOOD = 4 * PPM
PRIOR = PPM
"""A mass added to each score's denominator, so that a few ratings cannot give a high score."""
GOOD: dict[Grade, int] = {"excellent": PPM, "satisfactory": PPM // 2}
"""The good mass of a rating, by grade."""
BAD_POOR = PPM
"""The bad mass of a rating with the grade "poor"."""
BAD_OFFENCE = 10 * PPM
"""The bad mass of a proven lie. It outweighs the good mass with which a founder begins."""
RATINGS_MAX = 32
"""The number of a seller's newest ratings that `explain` shows."""
SNAPSHOT_SCORES_MAX = 4_096
"""The most scores in one part of a split snapshot. They take at most a quarter of a fact's size
limit.
"""
WEIGHT_MIN_PPM = 950_000
WEIGHT_RANGE_PPM = 50_000
_RATING_STRUCT = struct.Struct(">32s32s32shBIIQ")
_NO_ID = bytes(32)
_GRADES: tuple[Grade, ...] = get_args(Grade)
_SCORING_FACTS = frozenset({Settled, Slashed, Snapshot, Minted})
"""The classes of the facts that can change a score."""


class InvalidSnapshot(EconodeError):
    """A snapshot whose scores do not follow from the facts before it."""


@dataclass(frozen=True, slots=True)
class ScoreEvent:
    """One reason for a score: a settlement, or a proven offence (grade byzantine, round -1).

    `good` and `bad` are its masses. `counted_ppm` is the share of them that a snapshot has counted,
    in millionths; it is None until a snapshot has counted the rating.
    """

    task: bytes | None
    round: int
    grade: Grade
    good: int
    bad: int
    rater: bytes | None = None
    """The task's buyer; None for an offence."""
    allowance: int = 0
    """The total mass that the rater may give until the snapshot, by its bond at this settlement."""
    counted_ppm: int | None = None

    @property
    def good_counted(self) -> int:
        return self.good * (self.counted_ppm or 0) // PPM

    @property
    def bad_counted(self) -> int:
        return self.bad * (self.counted_ppm or 0) // PPM


@dataclass(frozen=True, slots=True)
class SellerMasses:
    """A seller's good and bad mass at a snapshot."""

    good: int = 0
    bad: int = 0

    def fold(self, counted: Sequence[ScoreEvent]) -> SellerMasses:
        """The masses at the next snapshot, given the ratings that it counts."""
        good = sum(rating.good_counted for rating in counted)
        bad = sum(rating.bad_counted for rating in counted)
        return SellerMasses(self.good * 63 // 64 + good, self.bad * 255 // 256 + bad)

    def score_ppm(self) -> int:
        return PPM * self.good // (self.good + self.bad + PRIOR)


@dataclass(frozen=True, slots=True)
class Handed:
    """The total mass, good and bad, that a rater gave since a snapshot, and its allowance.

    The allowance is the lowest that it had at any of its ratings, so credits that are bonded later
    add no weight to earlier ratings.
    """

    mass: int
    allowance: int

    @property
    def share_ppm(self) -> int:
        """The share of each of its ratings that counts."""
        return min(PPM, self.allowance * PPM // self.mass)


@dataclass(slots=True)
class _SellerRecord:
    good: int = 0
    bad: int = 0
    score_ppm: int = 0
    ratings: tuple[ScoreEvent, ...] = ()
    """The newest ratings that a snapshot has counted; see `ReputationView.forget_counted`."""
    since: list[ScoreEvent] = field(default_factory=list)
    """Ratings that no snapshot has counted yet: one for each settlement or offence since then."""


class _Row(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The base class of the rows that `ReputationView.dump` writes; each is encoded as an array."""


class RatingRow(_Row, frozen=True):
    task: Digest | None
    round: int
    grade: Grade
    good: int
    bad: int
    rater: Key | None = None
    allowance: int = 0
    counted_ppm: int | None = None


class AgentRatingsRow(_Row, frozen=True):
    agent: Key
    masses: tuple[int, int, int]
    ratings: tuple[RatingRow, ...]
    since: tuple[RatingRow, ...]


class ReputationRow(_Row, frozen=True):
    """The reputation as it is encoded in the committee's state. From version 5 of the rules on,
    `records` is empty, and the sellers' masses and ratings are in the state's `Tables` instead.
    """

    number: int
    settled_since: int
    records: tuple[AgentRatingsRow, ...]


def _dump_rating(rating: ScoreEvent) -> list[Any]:
    return list(_get_rating_fields(rating))


_get_rating_fields = attrgetter(*RatingRow.__struct_fields__)


def _pack_rating(agent: bytes, rating: ScoreEvent) -> bytes:
    keys = (agent, rating.task or _NO_ID, rating.rater or _NO_ID)
    grade = _GRADES.index(rating.grade)
    return _RATING_STRUCT.pack(
        *keys, rating.round, grade, rating.good, rating.bad, rating.allowance
    )


def make_rating(fact: Fact) -> tuple[bytes, ScoreEvent] | None:
    """The seller that a fact rates, and the rating, which the next snapshot will count. None for
    the many facts that rate nobody.
    """
    match fact:
        case Settled(grade=grade):
            good = GOOD.get(grade, 0)
            bad = BAD_POOR if grade == "poor" else 0
            # The grade "byzantine" has no mass here. It is followed by a `Slashed` fact, which adds
            # the mass of the offence.
            if (good or bad) and fact.rater != fact.executor:
                rating = ScoreEvent(
                    fact.task, fact.round, grade, good, bad, fact.rater, fact.allowance
                )
                return fact.executor, rating
        case Slashed():
            return fact.offender, ScoreEvent(fact.task, -1, "byzantine", 0, BAD_OFFENCE)
    return None


def compute_handed(ratings: Iterable[ScoreEvent]) -> dict[bytes, Handed]:
    """Sum up, for each rater, the mass that it gave to all sellers in these ratings."""
    totals: dict[bytes, Handed] = {}
    for rating in ratings:
        if (rater := rating.rater) is not None:
            former = totals.get(rater) or Handed(0, rating.allowance)
            mass = former.mass + rating.good + rating.bad
            totals[rater] = Handed(mass, min(former.allowance, rating.allowance))
    return totals


def count_rating(rating: ScoreEvent, handed: Mapping[bytes, Handed]) -> ScoreEvent:
    """Return the rating with `counted_ppm` set, scaled down if its rater exceeded its allowance."""
    share = PPM if rating.rater is None else handed[rating.rater].share_ppm
    return replace(rating, counted_ppm=share)


def compute_weight(score_ppm: int) -> int:
    """The weight of a seller's bids in auctions, in millionths. It ranges from 0.95 to 1 with the
    score, so reputation changes a bid's rank by at most 5 % of its price.
    """
    return WEIGHT_MIN_PPM + score_ppm * WEIGHT_RANGE_PPM // PPM


def compute_allowance(bond: int, bond_unit: int) -> int:
    """The mass that a rater may give between two snapshots: PPM per `bond_unit` of its bond."""
    return min(PPM * bond // max(1, bond_unit), U63_MAX)


def split_snapshot(snapshot: Snapshot) -> list[Snapshot]:
    """Split a snapshot into facts that each stay within the size limit."""
    scores = snapshot.scores
    size = SNAPSHOT_SCORES_MAX
    return [
        msgspec.structs.replace(
            snapshot,
            scores=scores[start : start + size],
            first_agent=scores[start].agent if start else msgspec.UNSET,
            next_agent=scores[start + size].agent if start + size < len(scores) else msgspec.UNSET,
        )
        for start in range(0, max(1, len(scores)), size)
    ]


class ReputationView:
    """All sellers' scores. Feed it every fact in order. `number` is the newest snapshot's, or 0."""

    def __init__(self) -> None:
        self.number = 0
        self.settled_since = 0
        """Settlements since the newest snapshot."""
        self._records: dict[bytes, _SellerRecord] = {}
        self._next_snapshot: Snapshot | None = None
        self._pending_parts: list[Snapshot] = []
        """The parts of a split snapshot that are still to come."""
        self._sorted_sellers = SortedKeysCache()
        self._keeps_counted = True
        self._packed_uncounted = bytearray()

    def forget_counted(self) -> None:
        """Drop the ratings that snapshots have counted, and keep none from now on. Version 5 of the
        rules requires this. They can still be read from the log; see `explain.py`.
        """
        self._keeps_counted = False
        self._packed_uncounted.clear()
        for agent, record in sorted(self._records.items()):
            record.ratings = ()
            for rating in record.since:
                self._packed_uncounted += _pack_rating(agent, rating)

    def count_agents(self) -> int:
        return len(self._records)

    def apply(self, fact: Fact) -> None:
        """Apply the next fact. Raises InvalidSnapshot if a snapshot contradicts earlier facts."""
        if type(fact) not in _SCORING_FACTS:
            return
        if isinstance(fact, Settled):
            self.settled_since += 1
        if (rated := make_rating(fact)) is not None:
            self._add_rating(*rated)
        elif isinstance(fact, Snapshot):
            self._apply_snapshot(fact)
        elif isinstance(fact, Minted) and fact.founder:
            record = self._records.setdefault(fact.account, _SellerRecord())
            self._next_snapshot = None
            record.good = FOUNDER_GOOD
            record.score_ppm = SellerMasses(FOUNDER_GOOD).score_ppm()

    def score_ppm(self, agent: bytes) -> int:
        """The score at the newest snapshot; 0 for an unknown seller."""
        record = self._records.get(agent)
        return record.score_ppm if record else 0

    def weight_ppm(self, agent: bytes) -> int:
        return compute_weight(self.score_ppm(agent))

    def explain(self, agent: bytes) -> tuple[ScoreEvent, ...]:
        """A seller's newest ratings, oldest first. Ratings that no snapshot has counted come last.

        After `forget_counted` only the uncounted ratings remain.
        """
        record = self._records.get(agent)
        return (*record.ratings, *record.since)[-RATINGS_MAX:] if record else ()

    def scores(self) -> tuple[Score, ...]:
        """Masses and scores at the newest snapshot, ascending by agent."""
        return tuple(
            Score(agent, record.good, record.bad, record.score_ppm)
            for agent, record in sorted(self._records.items())
        )

    def compute_snapshot(self) -> Snapshot:
        """The snapshot that would follow now, without applying it.

        It is cached until a fact changes it, since `apply` needs it again to check the snapshot's
        fact.
        """
        if self._next_snapshot is None:
            self._next_snapshot = self._compute_next()
        return self._next_snapshot

    def _compute_next(self) -> Snapshot:
        scores = []
        rater_totals = self._compute_rater_totals()
        for agent, record in sorted(self._records.items()):
            counted = [count_rating(rating, rater_totals) for rating in record.since]
            masses = SellerMasses(record.good, record.bad).fold(counted)
            scores.append(Score(agent, masses.good, masses.bad, masses.score_ppm()))
        root = compute_root([schema.encode(score) for score in scores])
        return Snapshot(number=self.number + 1, root=root, scores=tuple(scores))

    def _compute_rater_totals(self) -> dict[bytes, Handed]:
        return compute_handed(
            rating for record in self._records.values() for rating in record.since
        )

    def dump(self) -> list[Any]:
        """The whole view as plain lists, for the state's encoding."""
        return [
            self.number,
            self.settled_since,
            [
                [
                    agent,
                    [record.good, record.bad, record.score_ppm],
                    list(map(_dump_rating, record.ratings)),
                    list(map(_dump_rating, record.since)),
                ]
                for agent, record in sorted(self._records.items())
            ],
        ]

    @classmethod
    def load(cls, plain: Any) -> ReputationView:
        """The inverse of `dump`. Raises InvalidSchema."""
        view = cls()
        dumped = schema.convert(plain, ReputationRow)
        view.number = dumped.number
        view.settled_since = dumped.settled_since
        for row in dumped.records:
            record = _SellerRecord(*row.masses)
            ratings = row.ratings[-RATINGS_MAX:]
            record.ratings = tuple(
                ScoreEvent(*msgspec.structs.astuple(rating)) for rating in ratings
            )
            record.since.extend(
                ScoreEvent(*msgspec.structs.astuple(rating)) for rating in row.since
            )
            view._records[row.agent] = record
        return view

    def list_columns(self) -> tuple[list[bytes], list[int], list[int], list[int]]:
        """`scores` as columns: agents, good masses, bad masses and scores."""
        agents = self._sorted_sellers.list_keys(self._records)
        # Each checkpoint calls this, so the loops over all agents run in C.
        records = list(map(self._records.__getitem__, agents))
        good = list(map(attrgetter("good"), records))
        bad = list(map(attrgetter("bad"), records))
        scores = list(map(attrgetter("score_ppm"), records))
        return agents, good, bad, scores

    def pack_uncounted(self) -> bytes:
        """The ratings that the next snapshot will count, packed into rows of fixed size, in the
        order in which they were added. Valid only after `forget_counted`.

        A row holds the seller, the task and the rater (zeros for none), the round, the grade's
        index, the good and the bad mass, and the rater's allowance.
        """
        return bytes(self._packed_uncounted)

    def restore(self, scores: Iterable[Score], uncounted: bytes) -> None:
        """Load the state of another view from the results of its `scores` and `pack_uncounted`.
        Raises InvalidSchema.
        """
        if len(uncounted) % _RATING_STRUCT.size:
            raise InvalidSchema(
                f"{len(uncounted)} bytes of ratings, which have {_RATING_STRUCT.size} each"
            )
        self._records = {
            score.agent: _SellerRecord(score.good, score.bad, score.score_ppm) for score in scores
        }
        self._sorted_sellers = SortedKeysCache()
        self.forget_counted()
        for row in _RATING_STRUCT.iter_unpack(uncounted):
            agent, task, rater, round_, grade, good, bad, allowance = row
            if grade >= len(_GRADES):
                raise InvalidSchema(f"a rating has grade {grade}, and there are {len(_GRADES)}")
            task = None if task == _NO_ID else task
            rater = None if rater == _NO_ID else rater
            self._add_rating(
                agent, ScoreEvent(task, round_, _GRADES[grade], good, bad, rater, allowance)
            )

    def _add_rating(self, agent: bytes, rating: ScoreEvent) -> None:
        self._records.setdefault(agent, _SellerRecord()).since.append(rating)
        if not self._keeps_counted:
            self._packed_uncounted += _pack_rating(agent, rating)
        self._next_snapshot = None

    def _apply_snapshot(self, fact: Snapshot) -> None:
        expected = self.compute_snapshot()
        parts = self._pending_parts
        if not parts:
            parts = split_snapshot(expected) if fact.next_agent else [expected]
        if fact != parts[0]:
            raise InvalidSnapshot(f"snapshot {fact.number}: {expected.number} follows otherwise")
        self._pending_parts = parts[1:]
        if self._pending_parts:
            return
        rater_totals = self._compute_rater_totals()
        self.number = fact.number
        self.settled_since = 0
        self._packed_uncounted.clear()
        self._next_snapshot = None
        for score in expected.scores:
            record = self._records[score.agent]
            record.good = score.good
            record.bad = score.bad
            record.score_ppm = score.score_ppm
            if self._keeps_counted:
                counted = (count_rating(rating, rater_totals) for rating in record.since)
                record.ratings = (*record.ratings, *counted)[-RATINGS_MAX:]
            record.since.clear()
