"""Finds the first batch in which a peer's history of a committee differs from this node's.

Two histories that differ have a first batch that differs, and the same members ordered both
versions of it. The commit proofs of the two versions are therefore enough to prove the split. The
search needs only `FetchBatches`, which every release answers.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from hashlib import sha256
from itertools import takewhile

from protocols.messages import Batches, CommittedBatch, compute_batch_digest


def compute_digest(batch: CommittedBatch) -> bytes:
    """The digest that the batch's proof must hold."""
    return compute_batch_digest(batch.time_ms, [sha256(data).digest() for data in batch.operations])


@dataclass(frozen=True, slots=True)
class OwnBatch:
    """This node's batch at one position: its digest, and the hash of the log before it."""

    digest: bytes
    previous: bytes


class SplitSearch:
    """A binary search between position 1 and `last`, which both sides have executed.

    Ask the peer for the batches from `position` on, and pass its answer to `handle_answer`, until
    `position` is None. `found` is then the peer's earliest differing batch among those that both
    sides hold. Its proof is not checked yet.
    """

    def __init__(self, last: int) -> None:
        self._low, self._high = 0, last + 1
        """Only positions strictly between these two remain to be searched."""
        self._last = last
        self._equal_up_to = 0
        """The highest position up to which the histories are known to be equal."""
        self.position: int | None = last or None
        self.found: CommittedBatch | None = None

    def is_equal(self) -> bool:
        """Whether the histories are equal up to `last`."""
        return self._equal_up_to >= self._last

    def is_first(self) -> bool:
        """Whether `found` is known to be the first differing batch. If one side has pruned its log,
        the histories may have split earlier."""
        return self.found is not None and self._equal_up_to == self.found.seq - 1

    def handle_answer(self, answer: Batches, own: Mapping[int, OwnBatch]) -> None:
        """Narrow the search by the peer's answer. `own` holds this node's batches from `position`
        on, as far as it has them.
        """
        start = self.position
        assert start is not None
        shared = []
        for position, batch in enumerate(answer.batches, start):
            if batch.seq != position or position not in own:
                break
            shared.append(batch)
        if shared:
            self._narrow(shared, answer.previous, own)
        else:
            self._low = start  # one side has pruned this batch and all before it
        is_done = self._high - self._low <= 1
        self.position = None if is_done else (self._low + self._high) // 2

    def _narrow(
        self, shared: list[CommittedBatch], previous: bytes, own: Mapping[int, OwnBatch]
    ) -> None:
        start = shared[0].seq
        equal = list(
            takewhile(lambda batch: compute_digest(batch) == own[batch.seq].digest, shared)
        )
        if len(equal) < len(shared):
            self.found = shared[len(equal)]
        # A response may lack the `previous` hash. Equal batches are then taken as proof of a common
        # past, except the empty batch without a time, which can occur anywhere in any history.
        if previous:
            has_common_past = previous == own[start].previous
        else:
            has_common_past = any(batch.time_ms for batch in equal)
        if not has_common_past and start > self._equal_up_to + 1:
            self._high = start
            return
        self._low = self._equal_up_to = start - 1 + len(equal)
        if len(equal) < len(shared):
            self._high = self._low + 1
        elif self.found is not None and self._high <= self._low + 1:
            self._high = self.found.seq  # `_high` was a guess, because the peer sent no hash
