"""Counts the hash commitments (bids, results, scores) that a node has yet to reveal.

Bids and results are first submitted as hashes (the commit phase), and revealed in a later phase.
The same goes for members' reports on a variable, which is a shared number that the committee
decides. A stopping node waits until it has revealed everything, because a missed reveal costs a
deposit.
"""

from node.place import Place
from protocols.ledger.operations.auctions import CommitAuctionBid
from protocols.ledger.operations.operation import CommitBids, CommitWork
from protocols.ledger.operations.variables import CommitReport
from protocols.ledger.operations.votes import SealAnswers
from protocols.ledger.task_model import Task

_COMMITS = (CommitBids, CommitWork, SealAnswers, CommitAuctionBid, CommitReport)


def count_commitments(place: Place, within_ms: float) -> int:
    """Count this node's unrevealed commitments in tasks, auctions, variables and pending
    operations.

    An auction or a variable counts only if its commit phase ends within `within_ms`.
    """
    state = place.chain.state
    me = place.node.key.public
    if state.is_banned(me):
        return 0
    until_ms = place.estimate_agreed_ms() + within_ms
    bids = (
        auction.bids[me]
        for auction in state.books.auctions.values()
        if me in auction.bids
        and (
            auction.stage == "auction_reveal"
            or (auction.stage == "auction_commit" and auction.stage_deadline_ms <= until_ms)
        )
    )
    reports = (
        report
        for variable in state.variables()
        if variable.stage == "report_reveal" or variable.deadline_ms <= until_ms
        for report in variable.reports
    )
    return (
        sum(isinstance(pending.body, _COMMITS) for pending in place.account.get_pending())
        + sum(_has_committed(task, me) for task in state.books.tasks.values())
        + sum(bid.commitment is not None and bid.bundles is None for bid in bids)
        + sum(report.member == me and report.objective_ppm is None for report in reports)
    )


def _has_committed(task: Task, me: bytes) -> bool:
    """Whether `me` has an unrevealed bid, result, score or answers in the task."""
    if (bid := task.bids.get(me)) is not None:
        return bid.commitment is not None and bid.price is None
    if (work := task.works.get(me)) is not None:
        return work.commitment is not None and work.output is None and work.score is None
    return me in task.answers and task.answers[me].opened is None
