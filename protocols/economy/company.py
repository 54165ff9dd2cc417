"""Operations that several parties submit at the same time, all in answer to one batch.

The primary waits a moment for the last of them, so that they share one round of ordering instead of
taking two. This improves latency only: the wait is short and ends without the missing ones.
"""

from collections.abc import Iterable

from crdt.facts import Fact
from crdt.tasks import get_task
from protocols.economy.operations.auctions import CommitAuctionBid, RevealAuctionBid
from protocols.economy.operations.body import Body
from protocols.economy.operations.operation import (
    CommitBids,
    CommitWork,
    Operation,
    RevealBids,
    RevealWork,
)
from protocols.economy.operations.tasks import RevealScores
from protocols.economy.operations.votes import OpenAnswers, SealAnswers
from protocols.economy.stages import Stages


def awaits_company(
    stages: Stages, operations: Iterable[tuple[bytes, Operation]], last: Iterable[Fact] = ()
) -> bool:
    """True while every one of `operations`, by their signers, is of this sort, and some stage that
    they speak in, or that the `last` batch led to, waits for one more party's word."""
    said: dict[bytes, set[bytes]] = {}
    for signer, operation in operations:
        subjects = _list_subjects(operation.body)
        if not subjects:
            return False
        for subject in subjects:
            said.setdefault(subject, set()).add(signer)
    for subject in filter(None, map(get_task, last)):
        said.setdefault(subject, set())
    return any(_waits_for_more(stages, subject, parties) for subject, parties in said.items())


def _waits_for_more(stages: Stages, subject: bytes, parties: set[bytes]) -> bool:
    staged = stages.find_staged(subject)
    return staged is not None and not parties.issuperset(staged.waiting)


def _list_subjects(body: Body) -> tuple[bytes, ...]:
    """The tasks and auctions that a body of this sort is about."""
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
