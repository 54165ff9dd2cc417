"""Reads and verifies the ledger files of a devnet's nodes, even while the nodes run."""

import hashlib
import sqlite3
from collections.abc import Iterator, Sequence
from contextlib import closing
from pathlib import Path

from crdt.facts import AnyFact, decode_fact
from devnet.history import BatchOperation, CommitteeHistory, HistoryEntry
from devnet.invariants import InvariantViolation
from identity import envelope
from identity.envelope import STATEMENT_OVERHEAD_BYTES
from identity.errors import EconodeError
from node.ledger.audit.verify import make_chain, verify_ledger
from node.ledger.rows import LedgerError, decode_list
from protocols.genesis import Genesis
from protocols.ledger.operations.operation import OPERATION_BYTES_MAX, decode_operation
from protocols.ledger.operations.payments import Transfers
from protocols.messages import COMMIT_KIND, VOTE_BYTES_MAX, Commit, decode_vote

_BUSY_S = 5.0
_STATEMENT_BYTES_MAX = OPERATION_BYTES_MAX + STATEMENT_OVERHEAD_BYTES


class UnreadableLedger(EconodeError):
    """A ledger file that is missing, damaged or incomplete; the message says which and why."""


def read_history(path: Path, node: str, committee: bytes) -> CommitteeHistory:
    """The whole history of a committee in the file at `path`. Raises UnreadableLedger."""
    try:
        with closing(_open(path)) as connection:
            connection.execute("BEGIN")  # one snapshot, although the node may go on writing
            return CommitteeHistory(node, committee, tuple(_read_entries(connection, committee)))
    except (sqlite3.Error, EconodeError) as error:
        raise UnreadableLedger(f"{path}: {error}") from None


def verify_file(path: Path, node: str, genesis: Genesis) -> Iterator[InvariantViolation]:
    """Verify a ledger file from the genesis alone, by executing every batch again.

    Yields violations of invariants. `econode ledger verify` makes the same check. Raises
    UnreadableLedger.
    """
    try:
        report = verify_ledger(path, genesis, make_chain)
    except LedgerError as error:
        raise UnreadableLedger(f"{path}: {error}") from None
    if not report.is_conserved:
        yield InvariantViolation("C1 conservation", node, f"the replayed ledger: {report.totals}")
    for finding in report.findings:
        detail = f"{finding.table} {finding.row}: {finding.problem}"
        yield InvariantViolation("S3 the ledger proves itself", node, detail)


def _open(path: Path) -> sqlite3.Connection:
    return sqlite3.connect(
        f"{path.absolute().as_uri()}?mode=ro", uri=True, timeout=_BUSY_S, isolation_level=None
    )


def _read_entries(connection: sqlite3.Connection, committee: bytes) -> Iterator[HistoryEntry]:
    found = _read_facts(connection, committee)
    rows = connection.execute(
        "SELECT e.position, b.digest, e.hash, e.time_ms, b.operations, b.proof"
        " FROM entries e"
        " JOIN batches b ON b.committee = e.committee AND b.position = e.position"
        " WHERE e.committee = ? ORDER BY e.position",
        (committee,),
    )
    for position, digest, head, time_ms, operations, proof in rows:
        ordered = tuple(_parse_operation(data) for data in decode_list(operations))
        facts = tuple(found.pop(position, ()))
        view = _read_view(decode_list(proof))
        yield HistoryEntry(position, digest, head, time_ms, ordered, facts, view)
    if found:
        raise UnreadableLedger(f"records at position {min(found)} without an entry")


def _read_facts(connection: sqlite3.Connection, committee: bytes) -> dict[int, list[AnyFact]]:
    found: dict[int, list[AnyFact]] = {}
    rows = connection.execute(
        "SELECT position, data FROM records WHERE committee = ? ORDER BY position, item",
        (committee,),
    )
    for position, data in rows:
        found.setdefault(position, []).append(decode_fact(data))
    return found


def _read_view(proof: Sequence[bytes]) -> int | None:
    """The view in which a batch was committed, read from its COMMIT votes; None for the genesis."""
    if not proof:
        return None
    statement = envelope.parse(proof[0], size_max=VOTE_BYTES_MAX)
    vote: Commit = decode_vote(COMMIT_KIND, statement.payload)
    return vote.view


def _parse_operation(data: bytes) -> BatchOperation:
    statement = envelope.parse(data, size_max=_STATEMENT_BYTES_MAX)
    operation = decode_operation(statement.payload)
    fees_max = len(operation.body.payments) if isinstance(operation.body, Transfers) else 1
    return BatchOperation(
        hashlib.sha256(data).digest(), statement.signer, operation.nonce, fees_max
    )
