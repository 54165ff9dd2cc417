"""Rebuilds a committee's projections (tables of tasks, auctions, balances) from its stored log.

This is needed after a bug made a projection fail, once a corrected program runs.
"""

import sqlite3
from collections.abc import Callable, Iterator
from itertools import groupby

from crdt.auctions import AuctionRow
from crdt.facts import decode_fact
from crdt.tasks import TaskRow
from node.ledger.projections import Projection, project_auctions, project_tasks
from node.ledger.rows import (
    CHAIN_START,
    INSERTS,
    PROJECTIONS,
    CommitteeTip,
    LedgerError,
    Rows,
    build_row,
)
from node.ledger.states import read_checkpoint
from protocols.ledger.chain import Chain

Projections = tuple[Projection[TaskRow], Projection[AuctionRow]]
CUT_BACK = "the log was cut back after a split"
"""The reason stored for stale projections if `econode ledger rejoin` has shortened the log. Unlike
a projection's failure, this raises no alarm.
"""


def read_stale(connection: sqlite3.Connection) -> dict[bytes, tuple[int, str]]:
    """For each committee with stale projections, the position of the failure and its reason."""
    table_query = "SELECT 1 FROM sqlite_schema WHERE type = 'table' AND name = 'stale'"
    if connection.execute(table_query).fetchone() is None:
        return {}
    rows = connection.execute("SELECT committee, position, reason FROM stale").fetchall()
    return {committee: (position, reason) for committee, position, reason in rows}


def rebuild(connection: sqlite3.Connection, make_chain: Callable[[], Chain]) -> Projections:
    """Recompute the committee's projections in one transaction. Any error rolls it back."""
    committee = make_chain().get_committee().id
    tip = CommitteeTip(-1, b"", CHAIN_START)
    connection.execute("BEGIN IMMEDIATE")
    try:
        for table in PROJECTIONS:
            connection.execute(f"DELETE FROM {table} WHERE committee = ?", (committee,))
        snapshot_positions = _list_start_snapshots(connection, committee)
        for position, time_ms, items in _read_entries(connection, committee):
            while snapshot_positions and snapshot_positions[0] < position:
                _reset_to_snapshot(connection, make_chain(), snapshot_positions.pop(0), tip)
            rows = Rows()
            rows.project(committee, position, time_ms, tuple(map(decode_fact, items)), tip)
            for sql, parameters in rows.list_projections():
                connection.executemany(sql, parameters)
        for position in snapshot_positions:
            _reset_to_snapshot(connection, make_chain(), position, tip)
        connection.execute("DELETE FROM stale WHERE committee = ?", (committee,))
        connection.execute("COMMIT")
    except BaseException:  # release the write lock on any error
        connection.rollback()
        raise
    return tip.tasks, tip.auctions


def _list_start_snapshots(connection: sqlite3.Connection, committee: bytes) -> list[int]:
    rows = connection.execute(
        "SELECT position FROM snapshots WHERE committee = ? AND kind = 'begin' ORDER BY position",
        (committee,),
    )
    return [position for (position,) in rows]


def _read_entries(
    connection: sqlite3.Connection, committee: bytes
) -> Iterator[tuple[int, int, list[bytes]]]:
    """Position, agreed time and items of every entry that has any."""
    rows = connection.execute(
        "SELECT r.position, e.time_ms, r.data FROM records r JOIN entries e USING "
        "(committee, position) WHERE r.committee = ? ORDER BY r.position, r.item",
        (committee,),
    )
    for (position, time_ms), items in groupby(rows, lambda row: (row[0], row[1])):
        yield position, time_ms, [item for _, _, item in items]


def _reset_to_snapshot(
    connection: sqlite3.Connection, chain: Chain, position: int, tip: CommitteeTip
) -> None:
    """Replace the balances, open tasks and open auctions by the snapshot's at `position`."""
    committee = chain.get_committee().id
    chunks = connection.execute(
        "SELECT data FROM chunks WHERE committee = ? AND position = ? ORDER BY item",
        (committee, position),
    )
    data = b"".join(chunk for (chunk,) in chunks)
    (certificate,) = connection.execute(
        "SELECT certificate FROM snapshots WHERE committee = ? AND position = ?",
        (committee, position),
    ).fetchone()
    if not data:
        raise LedgerError(
            f"the ledger lacks the snapshot at log position {position}, from which its lists are"
            " rebuilt"
        )
    chain.load_state(data, position, read_checkpoint(certificate).head)
    open_rows = (
        ("tasks", "('settled', 'failed', 'cancelled')", chain.list_tasks()),
        ("auctions", "('sold', 'unsold', 'cancelled')", chain.list_auctions()),
    )
    connection.execute("DELETE FROM balances WHERE committee = ?", (committee,))
    connection.executemany(
        "INSERT INTO balances VALUES (?, ?, ?, ?)",
        [(committee, *balance) for balance in chain.list_balances()],
    )
    for table, ended_states, rows in open_rows:
        connection.execute(
            f"DELETE FROM {table} WHERE committee = ? AND state NOT IN {ended_states}", (committee,)
        )
        connection.executemany(INSERTS[table], [build_row(committee, row) for row in rows])
    tip.tasks = project_tasks(chain.list_tasks())
    tip.auctions = project_auctions(chain.list_auctions())
