"""Checks that a simulated ledger's database rows match those that a node builds from a snapshot.

A node derives rows for balances, tasks and auctions in two ways: from the facts (records) of the
log, or from a snapshot of the state. Both must agree, except in the fields that only the log knows.
"""

import sqlite3
from collections.abc import Iterable, Iterator
from typing import Any

from crdt import auctions, tasks
from crdt.auctions import AuctionRow
from crdt.tasks import TaskRow
from protocols.ledger.auctions.rows import make_auction_row
from protocols.ledger.state import EconomyState
from protocols.ledger.task_rules.rows import make_task_row

PAST = frozenset({"reason", "grade"})
"""Fields of a task's row that describe earlier rounds (attempts), which the state has forgotten."""
AGREEMENT = frozenset(
    {
        *("winner", "price", "verifiers", "output", "output_bytes", "holders"),
        *("progress_ppm", "scores", "score"),
    }
)
DELIVERING = frozenset({"bids", "price", "winners", "deadline_ms"})
"""The fields of an auction's row that a snapshot cannot give once deliveries have begun. The state
has then dropped the losing bids, the finished deliveries, and the original deadline.
"""
SCORE_BYTES = 33


def compare_rows(
    connection: sqlite3.Connection, committee: bytes, state: EconomyState
) -> Iterator[str]:
    """Describe each difference between the database and the state, which must be at the same log
    position. Balances, open tasks and open auctions are compared.
    """
    found = connection.execute(
        "SELECT account, bucket, amount FROM balances WHERE committee = ? AND amount != 0",
        (committee,),
    )
    balances = {(account, bucket): amount for account, bucket, amount in found}
    for (account, bucket), amount in balances.items() ^ state.stake.balances().items():
        yield f"{amount} {bucket} of {account.hex()[:8]} on one side only"
    held = _read(connection, committee, "tasks", TaskRow, tasks.ENDED_STATES)
    yield from _compare("task", held, map(make_task_row, state.books.tasks.values()))
    sales = _read(connection, committee, "auctions", AuctionRow, auctions.ENDED_STATES)
    yield from _compare("auction", sales, map(make_auction_row, state.books.auctions.values()))


def _read[Row: (TaskRow, AuctionRow)](
    connection: sqlite3.Connection,
    committee: bytes,
    table: str,
    kind: type[Row],
    ended: tuple[str, ...],
) -> Iterator[Row]:
    places = ", ".join("?" * len(ended))
    rows = connection.execute(
        f"SELECT * FROM {table} WHERE committee = ? AND state NOT IN ({places})",
        (committee, *ended),
    )
    return (kind(*row[1:]) for row in rows)


def _compare[Row: (TaskRow, AuctionRow)](
    what: str, held: Iterable[Row], of_state: Iterable[Row]
) -> Iterator[str]:
    ledger, others = ({_get_id(row): row for row in rows} for rows in (held, of_state))
    for id_ in sorted(ledger.keys() | others.keys()):
        mine = ledger.get(id_)
        theirs = others.get(id_)
        if mine is None or theirs is None:
            side = "state" if mine is None else "ledger"
            yield f"{what} {id_.hex()[:8]} is open only in the {side}"
        elif mine != theirs:
            for name, one, other in _list_differing(mine, theirs):
                sides = f"{one!r} in the ledger, {other!r} in the state"
                yield f"{what} {id_.hex()[:8]}: {name} {sides}"


def _get_id(row: TaskRow | AuctionRow) -> bytes:
    return row.task if isinstance(row, TaskRow) else row.auction


def _list_differing[Row: (TaskRow, AuctionRow)](
    mine: Row, theirs: Row
) -> Iterator[tuple[str, Any, Any]]:
    untold = (
        _list_untold(mine, theirs)
        if isinstance(mine, TaskRow) and isinstance(theirs, TaskRow)
        else _list_unsold(theirs)
    )
    for name in mine.__struct_fields__:
        one = getattr(mine, name)
        other = getattr(theirs, name)
        if name == "scores":  # the log and the state list the judges' scores in different orders
            one = _split(one)
            other = _split(other)
        if one != other and name not in untold:
            yield name, one, other


def _list_untold(mine: TaskRow, theirs: TaskRow) -> frozenset[str]:
    """The fields in which a task's row from the log (`mine`) may differ from its row from the state
    (`theirs`); see `protocols/ledger/task_rules/rows.py`.
    """
    if theirs.state == "opened":
        # The task waits for an auction, perhaps after a failed round. The log's row then still
        # describes that round, since no fact marks the return to waiting.
        return AGREEMENT | PAST | ({"state"} if mine.grade else set())
    # When a seller has committed to a result that has no checkers, the state says "verifying", but
    # the log still says "working".
    is_delivered = (mine.state, theirs.state) == ("working", "verifying") and not theirs.verifiers
    return PAST | {"state"} if is_delivered else PAST


def _split(scores: bytes) -> list[bytes]:
    return sorted(scores[i : i + SCORE_BYTES] for i in range(0, len(scores), SCORE_BYTES))


def _list_unsold(theirs: Any) -> frozenset[str]:
    """The fields of an auction's row that only the log can give, and not the state
    (`protocols/ledger/auctions/rows.py`).
    """
    if theirs.state == "delivering":
        return DELIVERING
    return frozenset({"bids"} if theirs.kind in ("english", "dutch") else ())
