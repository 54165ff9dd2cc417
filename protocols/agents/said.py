"""Maps submitted operations to the duties (actions awaited by tasks) that they fulfil.

A seller uses this to fulfil no duty twice, and a member to list who has responded in an overdue
phase.
"""

from collections.abc import Iterable, Iterator

from crdt.facts import Phase
from protocols.ledger.operations.operation import (
    AnyBody,
    CommitBids,
    CommitWork,
    Inventory,
    Operation,
    RevealBids,
    RevealWork,
)
from protocols.ledger.operations.samples import OpenRechecks, OpenSamples
from protocols.ledger.operations.tasks import (
    AcceptWork,
    Heartbeat,
    RevealScores,
)
from protocols.ledger.operations.votes import (
    AskVoters,
    OpenAnswers,
    SealAnswers,
)
from protocols.ledger.state import EconomyState

Said = tuple[str, bytes, int]
"""The duty that a submitted item fulfils: its kind, task and round."""

RECORDED_KINDS: dict[str, str] = {
    "judge": "work",
    "answer": "work",
    "deliver": "reveal_work",
    "open_answer": "reveal_work",
    "sample": "work",
    "open_sample": "reveal_work",
}
"""Maps a kind of duty to the kind under which its operation is recorded, where those differ."""
RESPONSES_BY_PHASE: dict[Phase, tuple[str, ...]] = {
    "bid_commit": ("bid",),
    "bid_reveal": ("reveal_bid",),
    "lease": ("work", "beat"),
    "work_commit": ("work", "beat"),
    "extra_commit": ("work", "beat"),
    "work_reveal": ("reveal_work", "reveal_score"),
    "extra_reveal": ("reveal_work", "reveal_score"),
    "delivery": ("reveal_work", "beat"),
    "acceptance": ("accept",),
    "asking": ("ask",),
}
"""The kinds of response that each phase waits for."""


def list_fulfilled(operations: Iterable[Operation]) -> Iterator[Said]:
    return list_fulfilled_by_bodies(operation.body for operation in operations)


def list_fulfilled_by_bodies(bodies: Iterable[AnyBody]) -> Iterator[Said]:
    for body in bodies:
        match body:
            case CommitBids(bids):
                yield from (("bid", item.task, item.round) for item in bids)
            case RevealBids(openings):
                yield from (("reveal_bid", item.task, item.round) for item in openings)
            case CommitWork(works):
                yield from (("work", item.task, item.round) for item in works)
            case Heartbeat(beats):
                yield from (("beat", item.task, item.round) for item in beats)
            case RevealScores(scores):
                yield from (("reveal_score", item.task, item.round) for item in scores)
            case AcceptWork(task, round_):
                yield "accept", task, round_
            case RevealWork(work_openings):
                yield from (("reveal_work", item.task, item.round) for item in work_openings)
            case SealAnswers(votes):
                yield from (("work", item.task, item.round) for item in votes)
            case OpenAnswers(votes):
                yield from (("reveal_work", item.task, item.round) for item in votes)
            case OpenSamples(samples):
                yield from (("reveal_work", item.task, item.round) for item in samples)
            case OpenRechecks(rechecks):
                yield from (("reveal_work", item.task, item.round) for item in rechecks)
            case AskVoters(requests):
                yield from (("ask", item.task, item.round) for item in requests)
            case Inventory(held):
                yield from (("inventory", item.task, item.round) for item in held)


def list_executable(
    state: EconomyState, pending: Iterable[tuple[bytes, Operation]]
) -> Iterator[tuple[bytes, Operation]]:
    """Yield the `pending` operations whose nonces follow their signer's last executed one without a
    gap.

    Only these can be executed, so only for these can a signer claim that the primary left them out.
    """
    by_signer: dict[bytes, dict[int, Operation]] = {}
    for signer, operation in pending:
        by_signer.setdefault(signer, {})[operation.nonce] = operation
    for signer, operations in sorted(by_signer.items()):
        nonce = state.next_nonce(signer)
        while nonce in operations:
            yield signer, operations[nonce]
            nonce += 1
