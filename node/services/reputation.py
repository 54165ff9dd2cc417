"""Derives a seller's reputation score from the ledger, step by step.

A snapshot here is a fact in the log that fixes all scores; a period lies between two of them.
"""

from collections.abc import AsyncIterator

import msgspec

from crdt.explain import RatingPeriod, ScoreExplainer, ScoreReason, find_score
from crdt.facts import Fact, Snapshot, decode_fact
from identity.keys import compute_peer_id
from node.ledger.ledger import Ledger
from node.problem import Problem
from node.schemas.views import Masses, ScorePeriod, ScoreRater, ScoreReceipt

SNAPSHOTS_PER_READ = 8
"""Snapshots are read in small groups: each may hold the scores of 10,000 sellers."""
FACTS_PER_READ = 500
FACTS_READ_MAX = 20_000
"""The most facts that one explanation may read. It reads the settlements, punishments and newly
created credits of all accounts.
"""
_SCORE_FACT_KINDS = ("minted", "settled", "slashed")

_Location = tuple[int, int]
"""A fact's log position, and its index in that entry."""


class Explainer:
    """Explains sellers' reputation scores in one committee, from the log that this node holds."""

    def __init__(self, ledger: Ledger, committee: bytes) -> None:
        self._ledger = ledger
        self._committee = committee

    async def explain(
        self, agent: bytes, snapshots: int
    ) -> tuple[int, bool, tuple[RatingPeriod, ...]]:
        """Explain the score of the seller `agent` over the newest `snapshots` snapshots.

        Returns the last log position, whether the periods begin at the genesis, and the periods.
        Raises Problem, or InvalidSnapshot for a ledger that contradicts itself.
        """
        last = await self._ledger.get_last(self._committee)
        last_position = -1 if last is None else last[0]
        gaps = await self._ledger.read_gaps(self._committee)
        first_stored = 0
        if gaps:
            _, last_missing = gaps[-1]
            first_stored = last_missing + 1
        newest_snapshots = await self._read_snapshots(
            agent, first_stored, last_position, snapshots + 1
        )
        is_from_genesis = not gaps and len(newest_snapshots) <= snapshots
        if not newest_snapshots and not is_from_genesis:
            raise Problem(
                "not-held",
                "this node cannot explain the score yet: it skipped part of the log while catching"
                " up, and reputation scores have not been recomputed since (no new snapshot)",
                remedy="ask a node that has the whole log, or try again after the next snapshot",
                status=409,
            )
        after: _Location = (-1, 0)
        baseline: Snapshot | None = None
        if not is_from_genesis:
            after, baseline = newest_snapshots.pop(0)
        explanation = ScoreExplainer(agent, baseline)
        facts = [
            (location, fact) async for location, fact in self._read_facts(after, last_position)
        ]
        for location, fact in sorted([*facts, *newest_snapshots], key=lambda pair: pair[0]):
            explanation.apply(*location, fact)
        return last_position, is_from_genesis, explanation.get_periods()

    async def _read_snapshots(
        self, agent: bytes, start: int, end: int, count: int
    ) -> list[tuple[_Location, Snapshot]]:
        """The newest `count` snapshots from position `start` to `end`, oldest first.

        Each is reduced to the score of `agent`.
        """
        snapshots: list[tuple[_Location, Snapshot]] = []
        after = (end + 1, 0)
        while len(snapshots) < count:
            rows = await self._ledger.read_facts(
                self._committee,
                count_max=min(SNAPSHOTS_PER_READ, count - len(snapshots)),
                after=after,
                kind="snapshot",
                newest_first=True,
            )
            for row in rows:
                fact = decode_fact(row.data)
                if row.position < start or not isinstance(fact, Snapshot):
                    return snapshots[::-1]
                after = (row.position, row.item)
                if not fact.covers(agent):
                    continue
                score = find_score(fact, agent)
                reduced = msgspec.structs.replace(fact, scores=() if score is None else (score,))
                snapshots.append((after, reduced))
            if not rows:
                break
        return snapshots[::-1]

    async def _read_facts(
        self, after: _Location, end: int
    ) -> AsyncIterator[tuple[_Location, Fact]]:
        """The facts from `after` up to position `end` that affect any account's score.

        Other sellers' facts are needed, too: an account that rates sellers has limited influence,
        which is divided among all the sellers that it rates.
        """
        count = 0
        for kind in _SCORE_FACT_KINDS:
            location: _Location | None = after
            while location is not None:
                rows = await self._ledger.read_facts(
                    self._committee, count_max=FACTS_PER_READ, after=location, kind=kind
                )
                count += len(rows)
                if count > FACTS_READ_MAX:
                    raise Problem(
                        "too-many-receipts",
                        f"the explanation would cover more than {FACTS_READ_MAX} settlements"
                        " (finished tasks that affect this reputation)",
                        remedy="ask for fewer snapshots",
                        status=409,
                    )
                for row in rows:
                    if row.position <= end:
                        yield (row.position, row.item), decode_fact(row.data)
                has_more = len(rows) == FACTS_PER_READ and rows[-1].position <= end
                location = (rows[-1].position, rows[-1].item) if has_more else None


def describe_period(period: RatingPeriod) -> ScorePeriod:
    return ScorePeriod(
        snapshot=period.number,
        position=period.position,
        before=Masses(good=period.before.good, bad=period.before.bad),
        receipts=tuple(map(_describe_reason, period.reasons)),
        raters=tuple(
            ScoreRater(
                peer_id=compute_peer_id(rater),
                handed=contribution.mass,
                allowance=contribution.allowance,
                share_ppm=contribution.share_ppm,
            )
            for rater, contribution in sorted(period.raters.items())
        ),
        after=Masses(good=period.after.good, bad=period.after.bad),
        score_ppm=period.score_ppm,
    )


def _describe_reason(reason: ScoreReason) -> ScoreReceipt:
    rating = reason.rating
    return ScoreReceipt(
        task=None if rating.task is None else rating.task.hex(),
        position=reason.position,
        item=reason.item,
        round=rating.round,
        grade=rating.grade,
        rater=None if rating.rater is None else compute_peer_id(rating.rater),
        amount=reason.amount,
        good=rating.good,
        bad=rating.bad,
        counted_ppm=rating.counted_ppm or 0,
    )
