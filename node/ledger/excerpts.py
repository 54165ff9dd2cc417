"""Excerpts of a committee's log: a light node stores them, and members read them for it.

A light node holds no full log. Members send it "briefs", updates on its own account and tasks. Its
ledger has the usual tables, with only the entries and facts that concern it. The table `excerpt`
marks such a ledger, and holds the newest brief (under the empty key) and the open tasks.
"""

import sqlite3
from collections import defaultdict
from collections.abc import Iterable, Sequence
from pathlib import Path

from msgspec.structs import replace

from crdt import log
from crdt.tasks import ENDED_STATES, TaskRow
from identity import envelope, schema
from identity.errors import EconodeError
from node.ledger.file import open_readonly
from node.ledger.ledger import Ledger
from node.ledger.projections import project_tasks
from node.ledger.rows import (
    CHAIN_START,
    CommitteeTip,
    ExecutedBatch,
    Rows,
    build_row,
    decode_list,
    make_marks,
)
from node.ledger.states import SELECT_GAPS
from protocols.ledger.briefs.content import Brief, BriefedEntry, HistoryPage
from protocols.ledger.briefs.follower import Update
from protocols.ledger.briefs.messages import PAYLOAD_BYTES_MAX
from protocols.ledger.requests import STATEMENT_BYTES_MAX

PAGE_ENTRIES_MAX = 256
PAGE_BYTES_MAX = 1024 * 1024
"""A page of history ends with the entry that passes this size."""

_TABLES = (
    "CREATE TABLE excerpt (key BLOB NOT NULL PRIMARY KEY, data BLOB NOT NULL) STRICT",
    "CREATE TABLE excerpt_gaps (first INTEGER NOT NULL PRIMARY KEY, last INTEGER NOT NULL) STRICT",
)
_BRIEF_KEY = b""
_UPSERT_EXCERPT = "INSERT OR REPLACE INTO excerpt VALUES (?, ?)"


class ExcerptStore:
    """Stores the updates that a light node has accepted, each in one transaction."""

    def __init__(self, ledger: Ledger, committee: bytes) -> None:
        self._ledger = ledger
        self._committee = committee
        self._tip = CommitteeTip(0, log.GENESIS_PREVIOUS, CHAIN_START)

    async def load(self) -> Brief | None:
        """Return the newest stored brief with the open tasks, or None if there is none.

        An empty ledger is first marked as a light node's. Raises EconodeError for a full node's
        ledger.
        """
        ledger = self._ledger
        if not ledger.is_light:
            if await ledger.read_committees():
                raise EconodeError(
                    f"{ledger.path} holds the whole log, but [network] light is true in"
                    " config.toml. Set it to false, or move the file away: a light node then"
                    " starts without the record of its earlier tasks."
                )
            await ledger.change([(sql, [()]) for sql in _TABLES])
            await ledger.flush()
            ledger.is_light = True
        self._tip.tasks = project_tasks(await ledger.read_tasks_open(self._committee))
        self._tip.record_hash = await ledger.read_record_hash(self._committee)
        stored = await ledger.read_excerpt()
        if _BRIEF_KEY not in stored:
            return None
        brief = schema.decode(stored.pop(_BRIEF_KEY), Brief, size_max=PAYLOAD_BYTES_MAX)
        return replace(brief, tasks=tuple(stored.items()))

    def put(self, update: Update, open_tasks: Sequence[TaskRow]) -> None:
        """Queue an update for writing. This node's `open_tasks` replace the rows of open tasks
        if the update skips a part of the log (a gap).
        """
        brief = update.brief

        def build(rows: Rows) -> None:
            for entry in update.entries:
                if entry.facts or entry.operations:
                    rows.add_batch(to_batch(entry), self._tip)
            rows.deltas.clear()  # the brief has the balances
            if update.gap is not None:
                self._record_gap(rows, update.gap, open_tasks)
            if update.is_whole:
                rows.statements.append(("DELETE FROM excerpt", [()]))
            encoded_brief = schema.encode(replace(brief, tasks=(), gone=(), entry=None))
            rows.statements += [
                ("DELETE FROM excerpt WHERE key = ?", [(id_,) for id_ in brief.gone]),
                (_UPSERT_EXCERPT, [(_BRIEF_KEY, encoded_brief), *brief.tasks]),
            ]

        fact_bytes = sum(len(fact) for entry in update.entries for fact in entry.facts)
        size = fact_bytes + sum(len(data) for _, data in brief.tasks)
        self._ledger.append_rows(size, build, is_alone=update.gap is not None)

    def _record_gap(self, rows: Rows, gap: tuple[int, int], open_tasks: Sequence[TaskRow]) -> None:
        """Record a gap in the log, and replace the rows of all open tasks by `open_tasks`.
        Tasks that ended within the gap are deleted, since their outcome is unknown.
        """
        delete_open = f"DELETE FROM tasks WHERE state NOT IN ({make_marks(ENDED_STATES)})"
        rows.statements += [
            ("INSERT OR REPLACE INTO excerpt_gaps VALUES (?, ?)", [gap]),
            (delete_open, [ENDED_STATES]),
        ]
        rows.add("tasks", *(build_row(self._committee, row) for row in open_tasks))
        self._tip.tasks = project_tasks(open_tasks)


def to_batch(briefed: BriefedEntry) -> ExecutedBatch:
    header = briefed.header
    entry = log.Entry(header, briefed.facts)
    return ExecutedBatch(
        header.author,
        header.position,
        briefed.digest,
        header.time_ms,
        briefed.operations,
        (),
        entry,
    )


def read_history(
    path: Path, committee: bytes, account: bytes, tasks: Iterable[bytes], after: int, until: int
) -> HistoryPage | None:
    """The first page of the entries after position `after` that concern an account.

    `tasks` are the account's open tasks at `after`. Returns None if the ledger at `path` lacks
    entries up to `until`. Raises Problem.
    """
    with open_readonly(path) as connection:
        connection.execute("BEGIN")
        gaps = connection.execute(SELECT_GAPS, (committee,))
        if any(first <= until and last > after for first, last in gaps):
            return None
        positions = connection.execute(
            "SELECT DISTINCT position FROM record_accounts WHERE committee = ? AND account = ? "
            "AND position > ? AND position <= ? ORDER BY position LIMIT ?",
            (committee, account, after, until, PAGE_ENTRIES_MAX),
        ).fetchall()
        if len(positions) == PAGE_ENTRIES_MAX:
            (until,) = positions[-1]
        items_by_position = _find_items(connection, committee, account, tasks, (after, until))
        entries = []
        size = 0
        for position in sorted(items_by_position):
            entries.append(
                _read_entry(connection, committee, account, position, items_by_position[position])
            )
            size += sum(map(len, (*entries[-1].facts, *entries[-1].operations)))
            if size > PAGE_BYTES_MAX:
                return HistoryPage(position, tuple(entries))
    return HistoryPage(until, tuple(entries))


def _find_items(
    connection: sqlite3.Connection,
    committee: bytes,
    account: bytes,
    tasks: Iterable[bytes],
    span: tuple[int, int],
) -> dict[int, set[int]]:
    """For each log position in `span`, the indexes of the facts that name the account or concern a
    task that the account opened.
    """
    account_facts = connection.execute(
        "SELECT position, item, r.task FROM record_accounts a CROSS JOIN records r "
        "USING (committee, position, item) WHERE committee = ? AND a.account = ? "
        "AND position > ? AND position <= ?",
        (committee, account, *span),
    ).fetchall()
    items_by_position: defaultdict[int, set[int]] = defaultdict(set)
    for position, item, _ in account_facts:
        items_by_position[position].add(item)
    for task in {*tasks, *(task for _, _, task in account_facts if task)}:
        for position, item in connection.execute(
            "SELECT position, item FROM tasks t CROSS JOIN records r INDEXED BY records_by_task "
            "USING (committee, task) WHERE committee = ? AND task = ? AND t.requester = ? "
            "AND r.task IS NOT NULL AND position > ? AND position <= ?",
            (committee, task, account, *span),
        ):
            items_by_position[position].add(item)
    return items_by_position


def _read_entry(
    connection: sqlite3.Connection, committee: bytes, account: bytes, position: int, items: set[int]
) -> BriefedEntry:
    digest, encoded_operations, *header = connection.execute(
        "SELECT b.digest, b.operations, e.previous, e.time_ms, e.root FROM batches b "
        "JOIN entries e USING (committee, position) WHERE committee = ? AND position = ?",
        (committee, position),
    ).fetchone()
    own_operations = [
        data
        for data in decode_list(encoded_operations)
        if account in data and envelope.parse(data, size_max=STATEMENT_BYTES_MAX).signer == account
    ]
    records = connection.execute(
        "SELECT item, data FROM records WHERE committee = ? AND position = ? ORDER BY item",
        (committee, position),
    )
    facts = tuple(data for item, data in records if item in items)
    return BriefedEntry(
        log.Header(committee, position, *header), digest, tuple(own_operations), facts
    )
