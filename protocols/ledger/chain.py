"""Connects consensus to the economy: executes each batch, and appends the resulting facts (records
of changes) to the committee's hash-linked log.
"""

from collections.abc import Callable, Iterable, Sequence

from crdt import log
from crdt.auctions import AuctionRow
from crdt.facts import Bucket, CommitteeFormed, Fact, encode_fact
from crdt.tasks import TaskRow
from protocols.genesis import Founding
from protocols.ledger.auctions.rows import make_auction_row
from protocols.ledger.books import Books
from protocols.ledger.company import awaits_company
from protocols.ledger.members.membership import find_committee
from protocols.ledger.operations.operation import Operation, StorageReceipt
from protocols.ledger.semantics import SUPPORTED, UnsupportedSemantics
from protocols.ledger.state import EconomyState, OrderedOperation
from protocols.ledger.task_rules.rows import make_task_row
from protocols.pbft.application import BatchOutcome
from protocols.pbft.committee import Committee
from protocols.pbft.pool import VerifiedOperation
from protocols.state_tree import digest_state

CheckReceipt = Callable[[bytes], tuple[bytes, StorageReceipt]]
AfterBatch = Callable[[bytes, Sequence[VerifiedOperation], log.Entry, Sequence[Fact]], None]
"""A callback that gets a batch's digest, its operations, its log entry and that entry's facts."""


class Chain:
    """An `Application`: executes batches into facts and links them as entries of the log.

    Position 0 is the genesis entry, which holds what was minted.
    """

    def __init__(
        self, genesis: Founding, committee: Committee, check_receipt: CheckReceipt
    ) -> None:
        self.state = EconomyState(genesis, committee, check_receipt)
        items = [encode_fact(fact) for fact in self.state.genesis_facts()]
        self.genesis_entry = log.append(
            committee.id, 0, log.GENESIS_PREVIOUS, genesis.created_ms, items
        )
        self._last_facts: Sequence[Fact] = ()
        self._head = self.genesis_entry.header.hash()
        self._cached_digest: tuple[int, bytes] | None = None
        self._cached_deadline: tuple[int, int | None] | None = None
        self.after_batch: AfterBatch | None = None
        """Called after each batch, before the next one changes the state; it must not raise."""

    def get_committee(self) -> Committee:
        return self.state.committee

    def find_committee(self, epoch: int) -> Committee | None:
        """The committee of the present epoch or of one that the state remembers."""
        return find_committee(self.state.books, epoch)

    def get_position(self) -> int:
        return self.state.position

    def get_head(self) -> bytes:
        return self._head

    def get_next_nonce(self, account: bytes) -> int:
        return self.state.next_nonce(account)

    def get_next_deadline_ms(self) -> int | None:
        if self._cached_deadline is None or self._cached_deadline[0] != self.state.position:
            self._cached_deadline = (self.state.position, self.state.next_deadline_ms())
        return self._cached_deadline[1]

    def get_time_ms(self) -> int:
        return self.state.time_ms

    def admit(self, signer: bytes, operation: Operation) -> str | None:
        return self.state.admit(signer, operation)

    def awaits_company(self, requests: Iterable[VerifiedOperation]) -> bool:
        """Whether the primary should wait for related operations before it proposes these."""
        pairs = ((request.signer, request.operation) for request in requests)
        return awaits_company(self.state.books, pairs, self._last_facts)

    def execute(
        self, position: int, time_ms: int, digest: bytes, requests: Sequence[VerifiedOperation]
    ) -> BatchOutcome:
        """Execute a batch and make its log entry. Raises UnsupportedSemantics if this program does
        not know the committee's version of the rules.
        """
        semantics = self.state.committee.semantics
        if semantics > SUPPORTED:
            raise UnsupportedSemantics(semantics, self.state.position)
        operations = [
            OrderedOperation(request.digest, request.signer, request.operation)
            for request in requests
        ]
        entry_ms = max(self.state.time_ms, time_ms)  # the batch may set the state's time back
        facts = self._last_facts = self.state.execute(position, time_ms, digest, operations)
        items = [encode_fact(fact) for fact in facts]
        entry = log.append(self.state.committee.id, position, self._head, entry_ms, items)
        self._head = entry.header.hash()
        if self.after_batch is not None:
            self.after_batch(digest, requests, entry, facts)
        return BatchOutcome(entry, facts)

    def dump_state(self) -> bytes:
        return self.state.dump()

    def load_state(self, data: bytes, position: int, head: bytes) -> None:
        self.state.restore(data, position)
        self._head = head
        self._cached_digest = self._cached_deadline = None

    def load_books(self, books: Books, head: bytes) -> None:
        """Replace the state by a light node's partial copy; no batch can be executed on that."""
        self.state.books = books
        self._head = head
        self._cached_digest = self._cached_deadline = None

    def list_balances(self) -> tuple[tuple[bytes, Bucket, int], ...]:
        return self.state.stake.list_balances()

    def list_formed(self) -> list[tuple[int, CommitteeFormed]]:
        """The committees that this one formed: the log position and the fact of each formation."""
        return [
            (formed.position, self.state.describe_formed(formed)) for formed in self.state.formed()
        ]

    def list_tasks(self) -> tuple[TaskRow, ...]:
        return tuple(map(make_task_row, self.state.books.tasks.values()))

    def list_auctions(self) -> tuple[AuctionRow, ...]:
        return tuple(map(make_auction_row, self.state.books.auctions.values()))

    def compute_state_digest(self) -> bytes:
        """The digest that a checkpoint at this position certifies."""
        if self._cached_digest is None or self._cached_digest[0] != self.state.position:
            self._cached_digest = (self.state.position, digest_state(self.state.dump()))
        return self._cached_digest[1]
