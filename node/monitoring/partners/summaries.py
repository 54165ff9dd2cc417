"""Sums up a seller's record in counts and words, for `econode peers` and the dashboard.

A score starts at zero and grows with paid work, so by itself it makes an honest newcomer look bad.
"""

from collections.abc import Sequence

from msgspec.structs import replace

from crdt.reputation import PPM, ScoreEvent
from identity.keys import compute_peer_id, parse_peer_id
from node.monitoring.partners.schemas import Award, Awards, Standing, Standings
from node.monitoring.partners.standings import StandingView
from node.place import NodeContext

_ENOUGH_RESULTS = 10
"""With fewer results than this, a record says little."""
_PROVEN_SCORE_PPM = PPM // 2
_GOOD_GRADES = ("excellent", "satisfactory")


class RecordSummaries:
    """Fills in the field `summary` of standings and of bids."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node

    def add_to_standings(self, listing: Standings) -> Standings:
        me = compute_peer_id(self._node.key.public)
        reputation = self._node.main.chain.state.reputation
        mostly_bad = {score.agent for score in reputation.scores() if score.bad > score.good}

        def complete(standing: Standing) -> Standing:
            key = parse_peer_id(standing.peer_id)
            summary = summarize(standing, me, reputation.explain(key), key in mostly_bad)
            return replace(standing, summary=summary)

        return replace(listing, standings=tuple(map(complete, listing.standings)))

    def add_to_awards(self, listing: Awards) -> Awards:
        if not listing.awards:
            return listing
        standings = self.add_to_standings(self._node.services[StandingView].describe(None, False))
        summaries = {standing.peer_id: standing.summary for standing in standings.standings}

        def complete(award: Award) -> Award:
            bids = (replace(bid, summary=summaries.get(bid.peer_id, "")) for bid in award.bids)
            return replace(award, bids=tuple(bids))

        return Awards(tuple(map(complete, listing.awards)))


def summarize(
    standing: Standing, me: str, ratings: Sequence[ScoreEvent], has_bad_tasks: bool
) -> str:
    """`ratings` are those of the seller's latest tasks. Of earlier ones the ledger keeps only the
    weights, and it `has_bad_tasks` if the bad ones weigh more.

    Others' reports are unverified, so they count only if this node has bought nothing there.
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
    if ratings:
        good = sum(rating.grade in _GOOD_GRADES for rating in ratings)
        parts.append(f"{good} of {len(ratings)} recent tasks good")
    task_score_ppm = standing.task_score_ppm or 0
    if has_bad_tasks:
        parts.append("earlier tasks were mostly bad")
    elif standing.task_score_ppm is not None and not ratings:
        parts.append("has done tasks")  # its good weight may be a founder's, which no work earned
    is_proven = has_bad_tasks or task_score_ppm >= _PROVEN_SCORE_PPM
    if results + len(ratings) < _ENOUGH_RESULTS and not is_proven:
        parts.append("little is known yet")
    return "; ".join(parts)
