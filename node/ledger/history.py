"""Queries of ledger.sqlite3 for past tasks and auctions, newest first, and for their cost."""

import sqlite3
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from crdt.auctions import AuctionRow
from crdt.facts import DeliveryEnded, Fact, KeyGiven, decode_fact, load_own_fact
from crdt.tasks import TaskRow
from identity.schema import U63_MAX
from node.ledger.file import open_readonly
from node.ledger.reader import LedgerReader
from node.pages import parse_place

TASK_FACTS_MAX = 64
ID_DIGITS = 64
ENDINGS_MAX = 5_000
_TABLE_LAYOUTS: dict[type[TaskRow] | type[AuctionRow], tuple[str, str, str, str]] = {
    TaskRow: ("tasks", "task", "requester", "task_opened"),
    AuctionRow: ("auctions", "auction", "opener", "auction_began"),
}
"""For each kind of row: its table, key column, opener's column, and opening fact's kind."""


@dataclass(frozen=True, slots=True)
class Newest[Row: (TaskRow, AuctionRow)]:
    """A page of tasks or auctions, the most recently opened first.

    `next` is the next page's cursor, None at the end. `counts` has the number of rows in each
    state, in the whole table or of one opener.
    """

    rows: Sequence[Row]
    next: str | None
    counts: dict[str, int]
    paid: Mapping[bytes, int] = field(default_factory=dict)
    """The cost of each task or auction that has ended, by id."""


def read_newest[Row: (TaskRow, AuctionRow)](
    path: Path,
    committee: bytes,
    kind: type[Row],
    *,
    states: Collection[str] = (),
    limit: int,
    before: str | None,
    opener: bytes | None = None,
) -> Newest[Row]:
    """At most `limit` rows of `kind` that were opened before the cursor `before`.

    `states` and `opener` filter them, if given. Raises Problem.
    """
    table, key_column, opener_column, opening_kind = _TABLE_LAYOUTS[kind]
    state_filter = f"AND t.state IN ({', '.join('?' * len(states))}) " if states else ""
    opener_values: tuple[bytes, ...] = () if opener is None else (opener,)
    opener_filter = f"AND {opener_column} = ? " if opener_values else ""
    cursor: tuple[int, int] = (U63_MAX, 0) if before is None else parse_place(before)
    with open_readonly(path) as connection:
        connection.execute("BEGIN")  # one snapshot for both queries
        raw_rows: list[tuple[Any, ...]] = connection.execute(
            f"SELECT r.position, r.item, t.* FROM records r "
            f"INDEXED BY records_by_kind CROSS JOIN {table} t "
            f"ON t.committee = r.committee AND t.{key_column} = r.task WHERE r.committee = ? "
            f"AND r.kind = ? AND (r.position, r.item) < (?, ?) {state_filter}{opener_filter}"
            "ORDER BY r.position DESC, r.item DESC LIMIT ?",
            (committee, opening_kind, *cursor, *states, *opener_values, limit),
        ).fetchall()
        counts = connection.execute(
            f"SELECT state, count(*) FROM {table} WHERE committee = ? {opener_filter}"
            "GROUP BY state",
            (committee, *opener_values),
        ).fetchall()
        rows = [kind(*columns) for _position, _item, _committee, *columns in raw_rows]
        paid = read_paid(connection, committee, rows)
    next_cursor = None
    if len(raw_rows) == limit:
        last_position, last_item, *_ = raw_rows[-1]
        next_cursor = make_place(last_position, last_item)
    return Newest(rows, next_cursor, dict(counts), paid)


def read_own_tasks(path: Path, committee: bytes, requester: bytes) -> list[TaskRow]:
    """One buyer's tasks among the ENDINGS_MAX that ended last, however long the log is."""
    with open_readonly(path) as connection:
        rows = connection.execute(
            "SELECT t.* FROM (SELECT task FROM records INDEXED BY records_by_kind "
            "WHERE committee = ? AND kind = 'task_ended' ORDER BY position DESC, item DESC "
            "LIMIT ?) r CROSS JOIN tasks t ON t.committee = ? AND t.task = r.task "
            "WHERE t.requester = ?",
            (committee, ENDINGS_MAX, committee, requester),
        ).fetchall()
    return [TaskRow(*row[1:]) for row in rows]


def read_offers(path: Path, committee: bytes, capability: bytes, count_max: int) -> list[bytes]:
    """The newest encoded `offered` facts (sellers' offers) that contain the capability's id."""
    with open_readonly(path) as connection:
        rows = connection.execute(
            "SELECT data FROM records INDEXED BY records_by_kind WHERE committee = ? AND "
            "kind = 'offered' AND instr(data, ?) ORDER BY position DESC LIMIT ?",
            (committee, capability, count_max),
        ).fetchall()
    return [row[0] for row in rows]


def read_checked_tasks(
    path: Path, committee: bytes, capability: bytes, count_max: int
) -> list[TaskRow]:
    """The capability's tasks whose results checkers confirmed in full, newest first.

    Only the ENDINGS_MAX tasks that ended last are searched.
    """
    with open_readonly(path) as connection:
        rows = connection.execute(
            "SELECT t.* FROM (SELECT task, position FROM records INDEXED BY records_by_kind "
            "WHERE committee = ?1 AND kind = 'task_ended' ORDER BY position DESC, item DESC "
            "LIMIT ?2) r CROSS JOIN tasks t ON t.committee = ?1 AND t.task = r.task "
            "WHERE t.capability = ?3 AND t.state = 'settled' AND t.verification = 'exact' "
            "AND length(t.verifiers) > 0 AND t.output IS NOT NULL AND t.spot_checks = '' "
            "ORDER BY r.position DESC LIMIT ?4",
            (committee, ENDINGS_MAX, capability, count_max),
        ).fetchall()
    return [TaskRow(*row[1:]) for row in rows]


async def read_task_facts[F: Fact](
    ledger: LedgerReader, committee: bytes, task: bytes, kind: type[F]
) -> list[tuple[int, F]]:
    """A task's newest facts of one kind, newest first, each with its agreed time."""
    tag = str(kind.__struct_config__.tag)
    rows = await ledger.read_facts(
        committee, count_max=TASK_FACTS_MAX, kind=tag, task=task, newest_first=True
    )
    facts = ((row.time_ms, load_own_fact(row.data)) for row in rows)
    return [(time_ms, fact) for time_ms, fact in facts if isinstance(fact, kind)]


def read_cost(path: Path, committee: bytes, row: TaskRow) -> int:
    """The cost of one task to its buyer; 0 if the task has not ended."""
    with open_readonly(path) as connection:
        return read_paid(connection, committee, [row]).get(row.task, 0)


def read_earned(path: Path, committee: bytes, row: TaskRow, seller: bytes) -> int | None:
    """The credits that others have paid a seller for a task; None if the task has not ended."""
    if row.ended_ms is None:
        return None
    query = "SELECT data FROM records INDEXED BY records_by_task WHERE committee = ? AND task = ?"
    with open_readonly(path) as connection:
        facts = [decode_fact(data) for (data,) in connection.execute(query, (committee, row.task))]
    moves = (move for fact in facts for move in fact.moves)
    return sum(move.amount for move in moves if move.target == seller and move.source != seller)


def read_ended(
    path: Path, committee: bytes, tasks: Sequence[bytes]
) -> dict[bytes, tuple[TaskRow, int, int | None]]:
    """For those of the tasks that have ended: the row, the cost, and the time of the last award."""
    query = (
        "SELECT tasks.*, (SELECT max(time_ms) FROM records INDEXED BY records_by_task JOIN entries"
        " USING (committee, position) WHERE committee = ?1 AND task = ?2 AND kind = 'awarded')"
        " FROM tasks WHERE committee = ?1 AND task = ?2 AND ended_ms IS NOT NULL"
    )
    with open_readonly(path) as connection:
        raw_rows = [row for task in tasks for row in connection.execute(query, (committee, task))]
        award_times = {TaskRow(*row[1:-1]): row[-1] for row in raw_rows}
        paid = read_paid(connection, committee, [*award_times])
    return {row.task: (row, paid[row.task], awarded_ms) for row, awarded_ms in award_times.items()}


def read_paid(
    connection: sqlite3.Connection, committee: bytes, rows: Sequence[TaskRow | AuctionRow]
) -> dict[bytes, int]:
    """By id, the cost of each ended task to its buyer, and the sellers' income of each auction.

    A task's cost covers its sellers, checkers and voters, burned credits, and the fees for its
    keys.
    """
    requesters: dict[bytes, bytes] = {}
    sold: dict[bytes, AuctionRow] = {}
    for row in rows:
        if isinstance(row, AuctionRow):
            if row.state == "sold":
                sold[row.auction] = row
        elif row.ended_ms is not None:
            requesters[row.task] = row.requester
    paid: Counter[bytes] = Counter(dict.fromkeys(requesters, 0))
    delivered: Counter[bytes] = Counter()
    ids = [*requesters, *sold]
    if not ids:
        return {}
    placeholders = ", ".join("?" * len(ids))
    for id_, data in connection.execute(
        "SELECT task, data FROM records INDEXED BY records_by_task "
        f"WHERE committee = ? AND task IN ({placeholders}) AND kind IN "
        "('settled', 'answers_counted', 'agreement_cancelled', 'key_withheld', 'task_ended', "
        "'spot_checked', 'delivery_ended', 'key_given')",
        (committee, *ids),
    ):
        fact = decode_fact(data)
        if isinstance(fact, DeliveryEnded):
            delivered[id_] += fact.paid
            continue
        payer = requesters[id_]
        paid[id_] += sum(
            move.amount
            for move in fact.moves
            if move.source == payer and move.target != payer
            if move.source_bucket == "escrow" or isinstance(fact, KeyGiven)
        )
    income = {id_: delivered.get(id_, row.price or 0) for id_, row in sold.items()}
    return {**paid, **income}


def find_ids[Row: (TaskRow, AuctionRow)](
    path: Path, committee: bytes, kind: type[Row], prefix: str, limit: int
) -> list[bytes]:
    """At most `limit` ids of rows of `kind` that begin with these hex digits."""
    table, key, _, _ = _TABLE_LAYOUTS[kind]
    bounds: list[bytes] = [bytes.fromhex(prefix.ljust(ID_DIGITS, digit)) for digit in "0f"]
    with open_readonly(path) as connection:
        rows = connection.execute(
            f"SELECT {key} FROM {table} WHERE committee = ? AND {key} BETWEEN ? AND ? LIMIT ?",
            (committee, *bounds, limit),
        ).fetchall()
    return [bytes(row[0]) for row in rows]


def make_place(position: int, item: int) -> str:
    """The cursor for item `item` of the log entry at `position`."""
    return f"{position}.{item}"
