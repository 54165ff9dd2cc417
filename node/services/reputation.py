"""Derives a seller's reputation score from the ledger, step by step.

A snapshot here is a fact in the log that fixes all scores; a period lies between two of them.
"""

from collections.abc import AsyncIterator

import msgspec

from crdt.explain import Explanation, Period, Reason, find_score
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
_KINDS = ("minted", "settled", "slashed")

_Place = tuple[int, int]
"""A fact's log position, and its index in that entry."""


class Explainer:
    """Explains sellers' reputation scores in one committee, from the log that this node holds."""

    def __init__(self, ledger: Ledger, committee: bytes) -> None:
        self._ledger = ledger
        self._committee = committee

    async def explain(self, agent: bytes, snapshots: int) -> tuple[int, bool, tuple[Period, ...]]:
        """Explain the score of the seller `agent` over the newest `snapshots` snapshots.

        Returns the last log position, whether the periods begin at the genesis, and the periods.
        Raises Problem, or InvalidSnapshot for a ledger that contradicts itself.
        """
        last = await self._ledger.get_last(self._committee)
        end = -1 if last is None else last[0]
        gaps = await self._ledger.read_gaps(self._committee)
        held = gaps[-1][1] + 1 if gaps else 0
        newest = await self._read_snapshots(agent, held, end, snapshots + 1)
        whole = not gaps and len(newest) <= snapshots
        if not newest and not whole:
            raise Problem(
                "not-held",
                "this node cannot explain the score yet: it skipped part of the log while catching"
                " up, and reputation scores have not been recomputed since (no new snapshot)",
                remedy="ask a node that has the whole log, or try again after the next snapshot",
                status=409,
            )
        begin = None if whole else newest.pop(0)
        fold = Explanation(agent, None if begin is None else begin[1])
        after = (-1, 0) if begin is None else begin[0]
        facts = [(place, fact) async for place, fact in self._read_facts(after, end)]
        for place, fact in sorted([*facts, *newest], key=lambda each: each[0]):
            fold.apply(*place, fact)
        return end, whole, fold.get_periods()

    async def _read_snapshots(
        self, agent: bytes, start: int, end: int, count: int
    ) -> list[tuple[_Place, Snapshot]]:
        """The newest `count` snapshots from position `start` to `end`, oldest first.

        Each is reduced to the score of `agent`.
        """
        found: list[tuple[_Place, Snapshot]] = []
        after = (end + 1, 0)
        while len(found) < count:
            rows = await self._ledger.read_facts(
                self._committee,
                count_max=min(SNAPSHOTS_PER_READ, count - len(found)),
                after=after,
                kind="snapshot",
                newest_first=True,
            )
            for row in rows:
                fact = decode_fact(row.data)
                if row.position < start or not isinstance(fact, Snapshot):
                    return found[::-1]
                after = (row.position, row.item)
                if not fact.covers(agent):
                    continue
                score = find_score(fact, agent)
                line = msgspec.structs.replace(fact, scores=() if score is None else (score,))
                found.append((after, line))
            if not rows:
                break
        return found[::-1]

    async def _read_facts(self, after: _Place, end: int) -> AsyncIterator[tuple[_Place, Fact]]:
        """The facts from `after` up to position `end` that affect any account's score.

        Other sellers' facts are needed, too: an account that rates sellers has limited influence,
        which is divided among all the sellers that it rates.
        """
        count = 0
        for kind in _KINDS:
            place: _Place | None = after
            while place is not None:
                rows = await self._ledger.read_facts(
                    self._committee, count_max=FACTS_PER_READ, after=place, kind=kind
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
                full = len(rows) == FACTS_PER_READ and rows[-1].position <= end
                place = (rows[-1].position, rows[-1].item) if full else None


def describe_period(period: Period) -> ScorePeriod:
    return ScorePeriod(
        snapshot=period.number,
        position=period.position,
        before=Masses(good=period.before.good, bad=period.before.bad),
        receipts=tuple(map(_describe_reason, period.reasons)),
        raters=tuple(
            ScoreRater(
                peer_id=compute_peer_id(rater),
                handed=handed.mass,
                allowance=handed.allowance,
                share_ppm=handed.share_ppm,
            )
            for rater, handed in sorted(period.raters.items())
        ),
        after=Masses(good=period.after.good, bad=period.after.bad),
        score_ppm=period.score_ppm,
    )


def _describe_reason(reason: Reason) -> ScoreReceipt:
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
