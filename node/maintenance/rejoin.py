"""Implements `econode ledger rejoin`, which makes a stopped node abandon its side of a split.

The ledger has split if this node and a peer hold different, validly signed histories of one
committee. This node's log is cut back to the last position that both histories share. At its next
start the node fetches the other history from there.
"""

import sqlite3
import time
from contextlib import closing
from hashlib import sha256
from pathlib import Path

import msgspec
from msgspec.structs import replace

from crdt.facts import Fact, Paid, PaidAll, decode_fact
from identity import envelope
from identity.keys import compute_peer_id
from node.home.folder import Home
from node.ledger.migrations import connect_readonly, copy_database
from node.ledger.opening import STALE_TABLE
from node.ledger.rebuild import CUT_BACK
from node.ledger.recovery.record import ChosenPeer, Split, read_record, write_record
from node.ledger.rows import decode_list
from node.machine.clock import read_clock_ms
from node.machine.json_files import write_json
from node.maintenance.lost_answers import withdraw_answers
from node.maintenance.restore import stop_own_work
from node.pbft.vote_log import mark_restored
from node.problem import Problem
from protocols.ledger.operations.operation import decode_operation
from protocols.ledger.requests import STATEMENT_BYTES_MAX


class LostOperation(msgspec.Struct, frozen=True):
    """An operation in the history that this node abandons."""

    position: int
    time_ms: int
    operation: str
    """The operation's digest. If its signer has sent it again, the other history has it, too."""
    signer: str
    kind: str


class LostPayment(msgspec.Struct, frozen=True):
    """A transfer of credits in the history that this node abandons."""

    position: int
    time_ms: int
    payer: str
    payee: str
    amount: int


class Loss(msgspec.Struct, frozen=True):
    """The operations and payments that this node abandons: those from `position` on.

    `credits` is the net amount that they added to this node's account, and may be negative.
    """

    committee: str
    position: int
    peer: str
    credits: int
    payments: tuple[LostPayment, ...]
    operations: tuple[LostOperation, ...]


def find_split(home: Home) -> Split:
    """The split to resolve: the earliest of those that stop the node, or else the earliest of all.
    Raises Problem if there is none.
    """
    splits = read_record(home.path).splits
    if not splits:
        raise Problem(
            "no-split",
            "this node has seen no history that contradicts its own, so there is none to rejoin",
            remedy="start the node, and see `econode status`",
            status=409,
        )
    return min(splits, key=lambda split: (not split.stops, split.position))


def read_loss(home: Home, split: Split) -> Loss:
    """The payments and operations that this node would drop by adopting the peer's ledger."""
    me = home.load_public_key()
    parameters = (bytes.fromhex(split.committee), split.position)
    credits = 0
    payments = list[LostPayment]()
    with closing(connect_readonly(home.ledger_path)) as ledger:
        batches = ledger.execute(
            "SELECT position, time_ms, operations FROM batches "
            "WHERE committee = ? AND position >= ? ORDER BY position",
            parameters,
        )
        operations = tuple(
            _describe_operation(position, time_ms, data)
            for position, time_ms, packed in batches
            for data in decode_list(packed)
        )
        records = ledger.execute(
            "SELECT position, time_ms, data FROM records JOIN entries USING (committee, position) "
            "WHERE committee = ? AND position >= ? ORDER BY position, item",
            parameters,
        )
        for position, time_ms, data in records:
            fact = decode_fact(data)
            credits += sum(move.amount for move in fact.moves if move.target == me)
            credits -= sum(move.amount for move in fact.moves if move.source == me)
            payments += _list_payments(position, time_ms, fact)
    return Loss(split.committee, split.position, split.peer, credits, tuple(payments), operations)


def _describe_operation(position: int, time_ms: int, data: bytes) -> LostOperation:
    statement = envelope.parse(data, size_max=STATEMENT_BYTES_MAX)
    kind = str(decode_operation(statement.payload).body.__struct_config__.tag)
    return LostOperation(
        position, time_ms, sha256(data).hexdigest(), compute_peer_id(statement.signer), kind
    )


def _list_payments(position: int, time_ms: int, fact: Fact) -> list[LostPayment]:
    if not isinstance(fact, Paid | PaidAll):
        return []
    return [
        LostPayment(
            position,
            time_ms,
            compute_peer_id(move.source),
            compute_peer_id(move.target),
            move.amount,
        )
        for move in fact.moves
        if move.source_bucket == move.target_bucket == "free"
    ]


def rejoin(home: Home, split: Split, loss: Loss) -> Path:
    """Cut the log back to before the split. The caller must hold the home's lock.

    Returns a new folder that has a list of what was lost, and a copy of the old ledger. An
    interrupted call can be repeated.
    """
    folder = home.path / f"split-{time.strftime('%Y%m%dT%H%M%SZ', time.gmtime())}"
    folder.mkdir(mode=0o700, exist_ok=True)
    write_json(folder / "lost.json", loss)
    with closing(connect_readonly(home.ledger_path)) as ledger:
        copy_database(ledger, folder / home.ledger_path.name)
    committee = bytes.fromhex(split.committee)
    position = split.position if split.is_first else 1
    mark_restored(home.votes_path, 0)
    with closing(sqlite3.connect(home.votes_path, isolation_level=None)) as votes:
        votes.execute("PRAGMA synchronous = FULL")
        votes.execute("DELETE FROM rows WHERE committee = ?", (committee,))
    stop_own_work(home)
    # These operations were decided on in the history that is given up.
    (home.journal_path / committee.hex()).unlink(missing_ok=True)
    _cut_log(home.ledger_path, home.load_public_key(), committee, position)
    record = read_record(home.path).settle(split.committee, read_clock_ms())
    others = tuple(other for other in record.splits if other.committee != split.committee)
    source = ChosenPeer(split.committee, split.position, split.peer)
    cuts = record.cuts | {split.committee: split.position}
    write_record(home.path, replace(record, splits=others, source=source, cuts=cuts))
    return folder


def _cut_log(path: Path, me: bytes, committee: bytes, position: int) -> None:
    """Delete the committee's rows from `position` on, in one transaction.

    The triggers that keep the log append-only are dropped meanwhile. The derived tables are marked
    as stale, so that the next start rebuilds them.
    """
    with closing(sqlite3.connect(path, isolation_level=None)) as ledger:
        ledger.execute("PRAGMA synchronous = FULL")
        ledger.execute("BEGIN IMMEDIATE")
        withdraw_answers(ledger, me, committee, position)
        query = "SELECT name, sql FROM sqlite_schema WHERE type = 'trigger'"
        triggers = ledger.execute(query).fetchall()
        for name, _ in triggers:
            ledger.execute(f'DROP TRIGGER "{name}"')
        # All tables that have both a `committee` and a `position` column.
        tables = ledger.execute(
            "SELECT t.name FROM sqlite_schema t, pragma_table_info(t.name) c "
            "WHERE t.type = 'table' AND c.name IN ('committee', 'position') "
            "GROUP BY t.name HAVING count(*) = 2"
        ).fetchall()
        for (table,) in tables:
            delete = f'DELETE FROM "{table}" WHERE committee = ? AND position >= ?'
            ledger.execute(delete, (committee, position))
        for _, sql in triggers:
            ledger.execute(sql)
        ledger.execute(STALE_TABLE)
        stale_row = (committee, position - 1, CUT_BACK)
        ledger.execute("INSERT OR REPLACE INTO stale VALUES (?, ?, ?)", stale_row)
        ledger.execute("COMMIT")
