"""Explains each account's reputation: its record in words, its bond, and who vouches for it."""

from collections import defaultdict
from collections.abc import Sequence

from crdt.direct_reputation import compute_masses, share_allowances
from crdt.reputation import FOUNDER_GOOD, ReputationView, SellerMasses
from econode.exec.path_names import join_few
from econode.text.quantities import format_count
from identity.keys import compute_peer_id
from node.machine.clock import read_clock_ms
from node.membership.names.service import Naming
from node.models.judging.reviewer import Reviewer
from node.monitoring.partners.gossip import list_logs
from node.monitoring.partners.markets import list_markets
from node.monitoring.partners.schemas import Opinion, Standing, Standings
from node.monitoring.partners.score_history import ScoreHistory
from node.place import NodeContext
from node.services.direct_scores import DirectScores

STANDINGS_MAX = 256
OPINIONS_MAX = 16


def list_task_scores(reputation: ReputationView) -> dict[bytes, int]:
    """The ledger's scores of the accounts that have done tasks.

    A founder begins with a score that no work has earned, and which fades with each snapshot.
    """
    unearned = SellerMasses(FOUNDER_GOOD)
    for _ in range(reputation.number):
        if not (unearned := unearned.fold([])).good:
            break
    return {
        score.agent: score.score_ppm
        for score in reputation.scores()
        if score.bad or score.good not in (0, unearned.good) or reputation.explain(score.agent)
    }


def describe_record(
    own: Opinion | None, others: Sequence[Opinion], has_done_tasks: bool, models: Sequence[str] = ()
) -> str:
    """A seller's record in words. What others claim stays apart from what this node has seen."""
    parts = [f"{_describe_counts([own])} for you"] if own else []
    if others:
        buyers = format_count(len(others), "other buyer" if own else "buyer")
        parts.append(f"{_describe_counts(others)} for {buyers}")
    if has_done_tasks:
        parts.append("has done tasks")
    if models:
        parts.append(f"models: {join_few(models)}")
    return "; ".join(parts) or "no work known so far"


def _describe_counts(opinions: Sequence[Opinion]) -> str:
    counts = {
        "wrong": sum(opinion.wrong for opinion in opinions),
        "failed": sum(opinion.failed for opinion in opinions),
        "delivered": sum(opinion.delivered for opinion in opinions),
    }
    return ", ".join(f"{count:,} {outcome}" for outcome, count in counts.items() if count)


class StandingView:
    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._scores = node.services[DirectScores]
        self._history = node.services[ScoreHistory]

    def describe(self, only: bytes | None, with_history: bool) -> Standings:
        """The standings of all known accounts, or `only` of one."""
        node = self._node
        state = node.main.chain.state
        self._history.sample()  # it renews the scores, so they agree with the opinions
        masses = self._scores.list_masses()
        opinions = self._collect_opinions()
        task_scores = {} if node.main.light else list_task_scores(state.reputation)
        names = node.services[Naming].list_shown()
        models = node.services[Reviewer].describe_sellers()
        me = compute_peer_id(node.key.public)

        def rank(key: bytes) -> tuple[bool, int, int, bytes]:
            is_new = key not in opinions and key not in task_scores
            return (
                is_new,
                -masses.get(key, SellerMasses()).score_ppm(),
                -task_scores.get(key, 0),
                key,
            )

        def describe_one(key: bytes) -> Standing:
            peer = compute_peer_id(key)
            rated = sorted(opinions.get(key, ()), key=lambda x: (x.peer_id != me, -x.good - x.bad))
            own = rated[0] if rated and rated[0].peer_id == me else None
            others = rated[1:] if own else rated
            return Standing(
                peer_id=peer,
                name=names.get(peer),
                this_node=peer == me,
                new=not (rated or key in task_scores or key in models),
                record=describe_record(own, others, key in task_scores, models.get(key, ())),
                score_ppm=masses.get(key, SellerMasses()).score_ppm() if rated else None,
                task_score_ppm=task_scores.get(key),
                bonded=None if node.main.light else state.stake.get(key, "bonded"),
                banned=state.is_banned(key),
                avoided=key in node.avoided,
                buyers=len(rated),
                opinions=tuple(rated[:OPINIONS_MAX]),
                history=self._history.get_points(peer) if with_history and rated else (),
            )

        authors = node.logs.directory.get_authors()
        accounts = {node.key.public, *authors, *node.main.committee.members, *node.avoided}
        accounts.update(task_scores, filter(node.main.is_account, opinions))
        listed = sorted(accounts if only is None else [only], key=rank)
        standings = tuple(map(describe_one, listed[:STANDINGS_MAX]))
        markets = list_markets(node, names, with_history) if only is None else ()
        return Standings(standings, len(listed), list_logs(node), len(authors), markets)

    def _collect_opinions(self) -> dict[bytes, list[Opinion]]:
        """Each seller's ratings, weighed as for its score. Buyers without weight are left out."""
        summaries, credits = self._scores.read_summaries()
        allowances = share_allowances(credits, self._node.key.public)
        now_ms = read_clock_ms()
        opinions = defaultdict[bytes, list[Opinion]](list)
        for rater, tallies in summaries.items():
            if not allowances[rater]:
                continue
            peer = compute_peer_id(rater)
            weights = compute_masses({rater: tallies}, allowances, now_ms)
            for tally in (tally.decay(now_ms) for tally in tallies if tally.seller != rater):
                counts = tally.delivered, tally.failed, tally.wrong
                weight = weights.get(tally.seller, SellerMasses())
                if any(counts):
                    opinions[tally.seller].append(Opinion(peer, *counts, weight.good, weight.bad))
        return dict(opinions)
