"""Decides whether the primary should wait for related operations before it proposes a batch.

Several accounts often respond to one batch at once, such as all bidders of a task. A short wait for
the last of them (the "company") lets them share one round of consensus instead of two. This affects
only latency: the wait ends even if some are missing.
"""

from collections.abc import Iterable

from crdt.facts import Fact
from crdt.tasks import get_task
from protocols.ledger.operations.auctions import CommitAuctionBid, RevealAuctionBid
from protocols.ledger.operations.body import Body
from protocols.ledger.operations.operation import (
    CommitBids,
    CommitWork,
    Operation,
    RevealBids,
    RevealWork,
)
from protocols.ledger.operations.tasks import RevealScores
from protocols.ledger.operations.votes import OpenAnswers, SealAnswers
from protocols.ledger.stages import Stages


def awaits_company(
    stages: Stages, operations: Iterable[tuple[bytes, Operation]], last: Iterable[Fact] = ()
) -> bool:
    """Whether the primary should wait. True if all `operations`, given as (signer, operation), are
    responses to tasks or auctions, and one of those, or a task in the facts of the `last` batch,
    still waits for another account."""
    responders: dict[bytes, set[bytes]] = {}
    for signer, operation in operations:
        subjects = _list_subjects(operation.body)
        if not subjects:
            return False
        for subject in subjects:
            responders.setdefault(subject, set()).add(signer)
    for subject in filter(None, map(get_task, last)):
        responders.setdefault(subject, set())
    return any(_waits_for_more(stages, subject, parties) for subject, parties in responders.items())


def _waits_for_more(stages: Stages, subject: bytes, parties: set[bytes]) -> bool:
    staged = stages.find_staged(subject)
    return staged is not None and not parties.issuperset(staged.waiting)


def _list_subjects(body: Body) -> tuple[bytes, ...]:
    """The ids of the tasks and auctions that a body responds to; empty for other operations."""
    match body:
        case CommitBids(bids=items) | RevealBids(bids=items):
            return tuple(item.task for item in items)
        case CommitWork(works=items) | RevealWork(works=items) | RevealScores(scores=items):
            return tuple(item.task for item in items)
        case SealAnswers(votes=items) | OpenAnswers(votes=items):
            return tuple(item.task for item in items)
        case CommitAuctionBid() | RevealAuctionBid():
            return (body.auction,)
    return ()
