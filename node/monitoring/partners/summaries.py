"""Sums up a seller's record in counts and words, for `econode peers` and the dashboard.

A score starts at zero and grows with paid work, so by itself it makes an honest newcomer look bad.
"""

from collections import defaultdict
from collections.abc import Sequence

from msgspec.structs import replace

from crdt.reputation import PPM, ScoreEvent
from identity.keys import compute_peer_id, parse_peer_id
from node.agents.ranking.book import RatingBook
from node.monitoring.partners.schemas import Standing, Standings
from node.place import NodeContext
from protocols.agents.ranking.records import AnswerCounts, add_counts

_ENOUGH_RESULTS = 10
"""With fewer results than this, a record says little."""
_PROVEN_SCORE_PPM = PPM // 2
_GOOD_GRADES = ("excellent", "satisfactory")


class RecordSummaries:
    """Fills in the field `summary` of standings."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node

    def add_to_standings(self, listing: Standings) -> Standings:
        me = compute_peer_id(self._node.key.public)
        reputation = self._node.main.chain.state.reputation
        outweighed = {score.agent for score in reputation.scores() if score.bad > score.good}
        verdicts = defaultdict[bytes, list[AnswerCounts]](list)
        for records in self._node.services[RatingBook].records.values():
            for seller, record in records.items():
                verdicts[seller].append(record.totals)

        def complete(standing: Standing) -> Standing:
            key = parse_peer_id(standing.peer_id)
            judged = add_counts(verdicts[key])
            summary = summarize(standing, me, judged, reputation.explain(key), key in outweighed)
            return replace(standing, summary=summary)

        return replace(listing, standings=tuple(map(complete, listing.standings)))


def summarize(
    standing: Standing,
    me: str,
    judged: AnswerCounts,
    ratings: Sequence[ScoreEvent],
    has_bad_tasks: bool,
) -> str:
    """`judged` are this node's verdicts on the seller's agents. `ratings` are those of its latest
    tasks. Of earlier ones the ledger keeps only the weights, and it `has_bad_tasks` if the bad ones
    weigh more.

    Others' reports are unverified, so beside this node's own results only their complaints show.
    """
    if standing.new:
        return "new"
    own = [opinion for opinion in standing.opinions if opinion.peer_id == me]
    opinions = own or standing.opinions
    delivered = sum(opinion.delivered for opinion in opinions)
    wrong = sum(opinion.wrong for opinion in opinions)
    results = delivered + wrong + sum(opinion.failed for opinion in opinions)
    parts = []
    if results:
        counts = f"{delivered:,} of {results:,} delivered" + (f", {wrong:,} wrong" if wrong else "")
        parts.append(counts if own else f"others report {counts}")
    if own and (complaints := sum(opinion.wrong for opinion in standing.opinions) - wrong):
        parts.append(f"others report {complaints:,} wrong")
    if judged.total:
        parts.append(f"{judged.right:,} of {judged.total:,} answers right for you")
    if ratings:
        good = sum(rating.grade in _GOOD_GRADES for rating in ratings)
        parts.append(f"{good} of {len(ratings)} recent tasks good")
    task_score_ppm = standing.task_score_ppm or 0
    if has_bad_tasks:
        parts.append("its bad tasks outweigh the good ones")
    elif standing.task_score_ppm is not None and not (ratings or judged.total):
        parts.append("has done tasks")  # its good weight may be a founder's, which no work earned
    is_proven = task_score_ppm >= _PROVEN_SCORE_PPM
    if max(results + len(ratings), judged.total) < _ENOUGH_RESULTS and not is_proven:
        parts.append("little is known yet")
    return "; ".join(parts)
