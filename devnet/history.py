"""One node's ledger as plain values (a history), which is the input of every invariant check.

The devnet reads histories from ledger files (`devnet/ledger_files.py`); a simulator builds them
from its nodes' state. Nothing here touches a disk.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from crdt.facts import AnyFact


@dataclass(frozen=True, slots=True)
class BatchOperation:
    """An operation in a batch; `digest` is the SHA-256 of its signed statement.

    `fees_max` is how many fees it may pay at most: one, or one for each transfer that it bundles.
    """

    digest: bytes
    signer: bytes
    nonce: int
    fees_max: int = 1


@dataclass(frozen=True, slots=True)
class HistoryEntry:
    """One position of a committee's log: a batch of operations, and the facts (ledger events) that
    resulted from it.

    `digest` identifies the batch. `hash` covers the whole log so far, so equal hashes mean equal
    logs up to here. `time_ms` is the time that the members agreed on. `view`, where it is known, is
    the PBFT view in which the batch was committed.
    """

    position: int
    digest: bytes
    hash: bytes
    time_ms: int
    operations: tuple[BatchOperation, ...]
    facts: tuple[AnyFact, ...]
    view: int | None = None


@dataclass(frozen=True, slots=True)
class CommitteeHistory:
    """The log entries of one committee that a node holds, in order. `node` names it in messages."""

    node: str
    committee: bytes
    entries: Sequence[HistoryEntry]

    def facts(self) -> Iterator[tuple[HistoryEntry, AnyFact]]:
        for entry in self.entries:
            for fact in entry.facts:
                yield entry, fact

    def get_last(self) -> HistoryEntry | None:
        return self.entries[-1] if self.entries else None
