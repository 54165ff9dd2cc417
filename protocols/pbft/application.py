"""What a consensus core needs from the state machine that executes its batches."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Protocol

from crdt.auctions import AuctionRow
from crdt.facts import Bucket, Fact
from crdt.log import Entry
from crdt.tasks import TaskRow
from protocols.ledger.operations.operation import Operation
from protocols.pbft.committee import Committee
from protocols.pbft.pool import VerifiedOperation


@dataclass(frozen=True, slots=True)
class BatchOutcome:
    """The result of executing a batch: the new entry of the committee's log, and the facts (records
    of changes) in that entry."""

    entry: Entry
    facts: tuple[Fact, ...]


class Application(Protocol):
    """A deterministic state machine: equal inputs give equal outcomes on every member."""

    def get_position(self) -> int:
        """The last executed sequence number; 0 is genesis."""

    def get_committee(self) -> Committee:
        """The committee that orders the next position; it changes when a batch ends an epoch."""

    def find_committee(self, epoch: int) -> Committee | None:
        """The committee of `epoch`, or None if it is no longer remembered. The present epoch and
        the one before it are always remembered."""

    def get_head(self) -> bytes:
        """The hash of the log's entry at `get_position`."""

    def get_next_nonce(self, account: bytes) -> int:
        """The nonce that the account's next operation must carry."""

    def get_next_deadline_ms(self) -> int | None:
        """The earliest agreed time at which something falls due without an operation."""

    def get_time_ms(self) -> int:
        """The agreed time of the last executed batch."""

    def admit(self, signer: bytes, operation: Operation) -> str | None:
        """Why the operation cannot be batched now (a cheap check), or None."""

    def awaits_company(self, requests: Iterable[VerifiedOperation]) -> bool:
        """True if other accounts are about to send related operations, so that the primary should
        wait a moment. This only saves time: a batch without them is equally valid.
        """

    def execute(
        self, position: int, time_ms: int, digest: bytes, requests: Sequence[VerifiedOperation]
    ) -> BatchOutcome:
        """Execute the batch at `position`, which is `get_position() + 1`."""

    def dump_state(self) -> bytes:
        """The whole state. Checkpoints certify its
        `protocols.state_tree.digest_state`."""

    def load_state(self, data: bytes, position: int, head: bytes) -> None:
        """Load a state that another member's `dump_state` made at `position`, where the log has
        this head. Raises InvalidBytes and changes nothing if `data` is no state of that position.
        """

    def list_balances(self) -> tuple[tuple[bytes, Bucket, int], ...]:
        """Account, bucket and amount of every balance that is not zero, ascending."""

    def list_tasks(self) -> tuple[TaskRow, ...]:
        """The tasks under way, as the ledger shows them."""

    def list_auctions(self) -> tuple[AuctionRow, ...]:
        """The general auctions under way, as the ledger shows them."""
