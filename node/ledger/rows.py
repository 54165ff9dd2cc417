"""The ledger's data types, and their conversion to table rows. No database access here.

Each executed batch has a log entry of facts (events), and each fact becomes a row of `records`.
Projections are the tables derived from facts: tasks, auctions and balances.
"""

import hashlib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any

import cbor2
import msgspec

from crdt import log
from crdt.auctions import AuctionRow, get_subject
from crdt.facts import Fact, decode_fact
from crdt.tasks import TaskRow
from identity import cbor, schema
from identity.errors import EconodeError
from node.ledger.projections import (
    Projection,
    compute_deltas,
    list_accounts,
    project_auctions,
    project_tasks,
)

CHAIN_START = bytes(32)
"""The record hash before a committee's first record."""


class LedgerError(EconodeError):
    """The ledger cannot be opened, read or written; the message says what to do."""


class LedgerFull(LedgerError):
    """The queue to the disk is full: await `append_wait`, or slow down."""


def make_marks(values: Sequence[object]) -> str:
    """A question mark for each value of an SQL list."""
    return ", ".join("?" * len(values))


def compute_id_range(prefix: str) -> tuple[bytes, bytes]:
    """The least and the greatest 32-byte id whose hex begins with `prefix`, for an index scan.

    An invalid prefix gives an empty range.
    """
    if len(prefix) > 64 or set(prefix.lower()) - set("0123456789abcdef"):
        return b"\x01", b"\x00"
    return bytes.fromhex(prefix.ljust(64, "0")), bytes.fromhex(prefix.ljust(64, "f"))


@dataclass(frozen=True, slots=True)
class ExecutedBatch:
    """A batch that its committee ordered and this node executed.

    `operations` are whole signed statements in order of execution. `proof` has a quorum's COMMIT
    votes for `digest`. `entry` has the facts with their header in the committee's log. `time_ms` is
    the time that the primary proposed, which `digest` covers. The header has the agreed time, which
    is later if the proposed time lies before the previous entry's.

    Position 0 is the genesis: it has no operations and no proof.
    """

    committee: bytes
    position: int
    digest: bytes
    time_ms: int
    operations: tuple[bytes, ...]
    proof: tuple[bytes, ...]
    entry: log.Entry
    facts: tuple[Fact, ...] | None = field(default=None, compare=False, repr=False)
    """The entry's items as decoded facts, if the batch's creator has them already."""

    def count_bytes(self) -> int:
        return sum(map(len, (*self.operations, *self.proof, *self.entry.items)))

    def check(self) -> None:
        """Raise LedgerError unless the entry belongs to the batch."""
        header = self.entry.header
        slot = (header.author, header.position)
        if slot != (self.committee, self.position) or header.time_ms < self.time_ms:
            raise LedgerError(
                f"the log entry for batch {self.position} of operations has a committee, position"
                " or time that does not match the batch"
            )


def make_genesis_batch(network: bytes, entry: log.Entry) -> ExecutedBatch:
    """The batch at position 0 of a committee's log, whose entry creates the initial credits. Its
    digest is the network id.
    """
    header = entry.header
    return ExecutedBatch(header.author, 0, network, header.time_ms, (), (), entry)


@dataclass(frozen=True, slots=True)
class FactRow:
    """A stored fact. `item` is its index in the log entry at `position`."""

    committee: bytes
    position: int
    item: int
    time_ms: int
    kind: str
    data: bytes


@dataclass(frozen=True, slots=True)
class FactProof:
    """Shows a fact to anyone: `path` leads from `data` to `header.root`; the certificate, where
    one is there yet, proves the header's hash."""

    data: bytes
    item: int
    count: int
    path: tuple[bytes, ...]
    header: log.Header
    certificate: bytes | None


@dataclass(slots=True)
class CommitteeTip:
    """Where a committee's log ends, and what its next rows depend on."""

    position: int
    head: bytes
    record_hash: bytes
    tasks: Projection[TaskRow] = field(default_factory=project_tasks)
    auctions: Projection[AuctionRow] = field(default_factory=project_auctions)
    is_stale: bool = False
    """Whether a projection has failed. No projections are written until they are rebuilt."""


def get_kind(fact: Fact) -> str:
    return str(type(fact).__struct_config__.tag)


def chain_record(previous: bytes, committee: bytes, position: int, item: int, data: bytes) -> bytes:
    """The next hash in the chain of `records`. The row's columns `kind` and `task` are not hashed
    separately, since they are derived from `data`.
    """
    location = cbor.encode_bytes(committee) + cbor.encode_uint(position) + cbor.encode_uint(item)
    # 0x84 begins the CBOR array of these four fields, which cbor2 would take longer to write.
    return hashlib.sha256(previous + b"\x84" + location + cbor.encode_bytes(data)).digest()


def encode_list(items: Sequence[bytes]) -> bytes:
    return cbor.encode(list(items))


def decode_list(data: bytes) -> tuple[bytes, ...]:
    """Decode a list that `encode_list` wrote. Raises LedgerError."""
    try:
        return msgspec.convert(cbor2.loads(data), tuple[bytes, ...], builtin_types=(bytes,))
    except (cbor2.CBORError, msgspec.ValidationError, ValueError) as error:
        raise LedgerError(f"a list of signed messages in the ledger is damaged: {error}") from None


def build_row(committee: bytes, row: TaskRow | AuctionRow) -> tuple[Any, ...]:
    return (committee, *msgspec.structs.astuple(row))


INSERTS = {
    "batches": "INSERT INTO batches VALUES (?, ?, ?, ?, ?, ?)",
    "entries": "INSERT INTO entries VALUES (?, ?, ?, ?, ?, ?)",
    "records": "INSERT INTO records VALUES (?, ?, ?, ?, ?, ?, ?)",
    "record_accounts": "INSERT INTO record_accounts VALUES (?, ?, ?, ?)",
    "tasks": f"INSERT OR REPLACE INTO tasks VALUES ({', '.join('?' * 26)})",
    "auctions": f"INSERT OR REPLACE INTO auctions VALUES ({', '.join('?' * 15)})",
    "chunks": "INSERT OR REPLACE INTO chunks VALUES (?, ?, ?, ?)",
    "certificates": "INSERT OR IGNORE INTO certificates VALUES (?, ?, ?)",
    "log_entries": "INSERT OR IGNORE INTO log_entries VALUES (?, ?, ?, ?)",
    "forks": "INSERT OR IGNORE INTO forks VALUES (?, ?, ?)",
    "evidence": "INSERT OR IGNORE INTO evidence VALUES (?, ?, ?)",
    "fundings": "INSERT INTO fundings VALUES (?, ?, ?) "
    "ON CONFLICT (id) DO UPDATE SET is_open = excluded.is_open, data = excluded.data",
    "graphs": "INSERT INTO graphs VALUES (?, ?, ?, ?) "
    "ON CONFLICT (id) DO UPDATE SET is_open = excluded.is_open, data = excluded.data",
    "bids": "INSERT INTO bids VALUES (?, ?, ?, ?, ?) ON CONFLICT (id) DO UPDATE SET "
    "is_open = excluded.is_open, won = excluded.won, data = excluded.data",
    "balances": "INSERT OR IGNORE INTO balances VALUES (?, ?, ?, 0)",
}
PROJECTIONS = ("record_accounts", "tasks", "auctions", "balances")
"""The tables that are derived from the records."""
_ADD_TO_BALANCE = (
    "UPDATE balances SET amount = amount + ? WHERE committee = ? AND account = ? AND bucket = ?"
)


@dataclass(slots=True)
class Rows:
    """The rows of one transaction, by table."""

    tables: dict[str, list[tuple[Any, ...]]] = field(default_factory=dict)
    deltas: dict[tuple[bytes, bytes, str], int] = field(default_factory=dict)
    statements: list[tuple[str, list[tuple[Any, ...]]]] = field(default_factory=list)
    """Extra SQL statements with their parameters, executed before the rows are inserted."""
    projected: dict[bytes, int] = field(default_factory=dict)
    """By committee, the last position whose projections are among the rows."""
    stale: dict[bytes, tuple[int, str]] = field(default_factory=dict)
    """By committee, the position at which a projection failed, and why."""

    def add(self, table: str, *rows: tuple[Any, ...]) -> None:
        self.tables.setdefault(table, []).extend(rows)

    def add_batch(self, batch: ExecutedBatch, tip: CommitteeTip) -> None:
        """Add the rows of `batch`, which must follow `tip`, and advance `tip` past the batch."""
        committee = batch.committee
        position = batch.position
        header = batch.entry.header
        tip.position, tip.head = position, header.hash()
        operations = encode_list(batch.operations)
        proof = encode_list(batch.proof)
        self.add("batches", (committee, position, batch.digest, batch.time_ms, operations, proof))
        self.add(
            "entries",
            (committee, position, header.previous, header.time_ms, header.root, tip.head),
        )
        facts = batch.facts or tuple(map(decode_fact, batch.entry.items))
        for item, (fact, data) in enumerate(zip(facts, batch.entry.items, strict=True)):
            tip.record_hash = chain_record(tip.record_hash, committee, position, item, data)
            row = (committee, position, item, get_kind(fact), get_subject(fact), data)
            self.add("records", (*row, tip.record_hash))
        if tip.is_stale:
            return
        try:
            self.project(committee, position, header.time_ms, facts, tip)
        except Exception as error:  # a failed projection must not lose the records
            tip.is_stale = True
            self.stale[committee] = (position, f"{type(error).__name__}: {error}")

    def project(
        self,
        committee: bytes,
        position: int,
        time_ms: int,
        facts: Sequence[Fact],
        tip: CommitteeTip,
    ) -> None:
        """The rows of all projections for the facts of one entry."""
        self.projected[committee] = position
        for item, fact in enumerate(facts):
            accounts = list_accounts(fact)
            self.add("record_accounts", *((committee, key, position, item) for key in accounts))
            tip.tasks.apply(fact, time_ms)
            tip.auctions.apply(fact, time_ms)
        self.add("tasks", *(build_row(committee, row) for row in tip.tasks.take_changed()))
        self.add("auctions", *(build_row(committee, row) for row in tip.auctions.take_changed()))
        for (account, bucket), delta in compute_deltas(facts).items():
            key = (committee, account, bucket)
            self.deltas[key] = self.deltas.get(key, 0) + delta

    def list_statements(self) -> Iterable[tuple[str, list[tuple[Any, ...]]]]:
        """The transaction's SQL statements and parameters, in order, without the projections'."""
        yield from self.statements
        for table, rows in self.tables.items():
            if rows and table not in PROJECTIONS:
                yield INSERTS[table], rows

    def list_projections(self) -> Iterable[tuple[str, list[tuple[Any, ...]]]]:
        """The statements that write projections."""
        if self.deltas:
            self.add("balances", *self.deltas)
        for table in PROJECTIONS:
            if rows := self.tables.get(table):
                yield INSERTS[table], rows
        if self.deltas:
            yield _ADD_TO_BALANCE, [(delta, *key) for key, delta in self.deltas.items()]


def build_log_entry_row(entry: log.Entry, proof: bytes) -> tuple[Any, ...]:
    return (entry.header.author, entry.header.position, schema.encode(entry), proof)


def load_batch(committee: bytes, row: tuple[Any, ...], items: list[bytes]) -> ExecutedBatch:
    """Build a batch from its columns of `batches` and `entries`, and its records."""
    position, digest, time_ms, operations, proof, *header_fields = row
    return ExecutedBatch(
        committee,
        position,
        digest,
        time_ms,
        decode_list(operations),
        decode_list(proof),
        log.Entry(log.Header(committee, position, *header_fields), tuple(items)),
    )
