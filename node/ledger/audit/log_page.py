"""Reads a page of a committee's log from a ledger file, as the local API gives it."""

import sqlite3
from pathlib import Path

from crdt.facts import decode_fact
from identity.errors import EconodeError
from node.ledger.file import damaged, open_readonly
from node.ledger.states import SELECT_GAPS
from node.schemas.facts import describe_fact
from node.schemas.log import LogEntry, LogPage, choose_gaps


def read_log(path: Path, committee: bytes, start: int, limit: int) -> LogPage:
    """At most `limit` entries of the committee's log, from position `start` on."""
    with open_readonly(path) as connection:
        connection.execute("BEGIN")  # one snapshot for all queries
        rows = connection.execute(
            "SELECT position, time_ms, hash, EXISTS (SELECT 1 FROM certificates c WHERE "
            "c.committee = e.committee AND c.position = e.position) FROM entries e "
            "WHERE committee = ? AND position >= ? ORDER BY position LIMIT ?",
            (committee, start, limit),
        ).fetchall()
        entries = [
            LogEntry(
                position=position,
                time_ms=time_ms,
                hash=digest.hex(),
                certified=bool(certified),
                facts=_read_facts(connection, path, committee, position),
            )
            for position, time_ms, digest, certified in rows
        ]
        gaps = connection.execute(SELECT_GAPS, (committee,)).fetchall()
    return LogPage(
        entries=tuple(entries),
        next=entries[-1].position + 1 if entries else start,
        not_held=choose_gaps(gaps, start, entries, limit),
    )


def _read_facts(
    connection: sqlite3.Connection, path: Path, committee: bytes, position: int
) -> tuple[dict[str, object], ...]:
    rows = connection.execute(
        "SELECT data FROM records WHERE committee = ? AND position = ? ORDER BY item",
        (committee, position),
    )
    try:
        return tuple(describe_fact(decode_fact(row[0])) for row in rows)
    except (EconodeError, TypeError) as error:
        raise damaged(path, f"the records of position {position} are damaged: {error}") from None
