"""The ledger's queries. Every result is bounded, and pages continue from `after` or `start`.

A committee's log has an entry of facts (events) for each batch of operations. It may have gaps:
after a download of a snapshot (a "state"), or after pruning, a new stretch of entries begins at a
snapshot of the kind `begin`.
"""

import sqlite3
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

import aiosqlite

from crdt import auctions, log
from crdt.auctions import AuctionRow
from crdt.tasks import ENDED_STATES, TaskRow
from identity import schema
from identity.errors import EconodeError
from identity.schema import U63_MAX
from node.ledger.report_notes import REPORT
from node.ledger.rows import (
    CHAIN_START,
    ExecutedBatch,
    FactProof,
    FactRow,
    LedgerError,
    compute_id_range,
    load_batch,
    make_marks,
)
from node.ledger.states import SELECT_GAPS, StoredState, read_checkpoint
from node.ledger.thread import fetch_all, run_in_thread
from node.machine.disk_words import describe

READ_COUNT_MAX = 1_000
READ_BYTES_MAX = 64 * 1024 * 1024
_BATCHES_PER_QUERY = 16
LOG_ENTRY_BYTES_MAX = 16 * 1024 * 1024
SELECT_LIGHT = "SELECT 1 FROM sqlite_schema WHERE name = 'excerpt'"
"""A query that returns a row only in the ledger of a light node."""

RunAsyncio = Callable[..., Awaitable[Any]]
"""Calls an asyncio function with its arguments, from trio."""


class LedgerReader:
    """The reading half of `node.ledger.ledger.Ledger`, on its own connection."""

    def __init__(self, reader: aiosqlite.Connection, run_asyncio: RunAsyncio) -> None:
        """`run_asyncio` is not used; programs may still pass it."""
        self.path = Path("ledger.sqlite3")
        self._reader = reader
        self.is_light = False
        """Whether this is a light node's ledger, with only its own account: see `excerpts.py`."""

    async def read_committees(self) -> list[bytes]:
        rows = await self._fetch("SELECT DISTINCT committee FROM entries ORDER BY committee")
        return [row[0] for row in rows]

    async def get_last(self, committee: bytes) -> tuple[int, bytes] | None:
        """Position and hash of the last durable entry, or of a `begin` snapshot after it."""
        sql = (
            "SELECT position, hash FROM entries WHERE committee = ? ORDER BY position DESC LIMIT 1"
        )
        rows = await self._fetch(sql, committee)
        begin = await self.get_begin(committee)
        if rows:
            position, entry_hash = rows[0]
            if begin is None or begin.position <= position:
                return position, entry_hash
        if begin is None:
            return None
        return begin.position, read_checkpoint(begin.certificate).head

    async def read_record_hash(self, committee: bytes, last: int | None = None) -> bytes:
        """The newest hash in the committee's hash chain of stored facts ("records"). With `last`,
        the newest hash up to that log position.
        """
        last = U63_MAX if last is None else last
        begins = [state for state in await self.read_begins(committee) if state.position < last]
        rows = await self._fetch(
            "SELECT hash FROM records WHERE committee = ? AND position > ? AND position <= ? "
            "ORDER BY position DESC, item DESC LIMIT 1",
            committee,
            begins[-1].position if begins else -1,
            last,
        )
        if rows:
            return bytes(rows[0][0])
        if not begins:
            return CHAIN_START
        rows = await self._fetch(
            "SELECT hash FROM chain_starts WHERE committee = ? AND position = ?",
            committee,
            begins[-1].position,
        )
        if rows:
            return bytes(rows[0][0])
        return read_checkpoint(begins[-1].certificate).state

    async def count_batches(self, committee: bytes, first: int, last: int) -> int:
        """How many batches are held from position `first` to `last`."""
        rows = await self._fetch(
            "SELECT count(*) FROM batches WHERE committee = ? AND position BETWEEN ? AND ?",
            committee,
            first,
            last,
        )
        return int(rows[0][0])

    async def get_begin(self, committee: bytes) -> StoredState | None:
        """The snapshot after which the newest stretch of batches begins; None for the genesis."""
        snapshots = await self._query_snapshots(committee, "kind = 'begin'", 1)
        return snapshots[0] if snapshots else None

    async def get_coming(self, committee: bytes) -> StoredState | None:
        """The snapshot whose download is unfinished, if any."""
        snapshots = await self._query_snapshots(committee, "kind = 'coming'", 1)
        return snapshots[0] if snapshots else None

    async def read_snapshots(self, committee: bytes) -> list[StoredState]:
        """The complete snapshots in the newest stretch of the log, newest first."""
        snapshots = await self._query_snapshots(committee, "kind <> 'coming'", READ_COUNT_MAX)
        begins = [i for i, state in enumerate(snapshots) if state.kind == "begin"]
        return snapshots[: begins[0] + 1] if begins else snapshots

    async def read_begins(self, committee: bytes) -> list[StoredState]:
        """The snapshots after which stretches of the log begin, ascending."""
        snapshots = await self._query_snapshots(committee, "kind = 'begin'", READ_COUNT_MAX)
        return snapshots[::-1]

    async def read_gaps(self, committee: bytes) -> list[tuple[int, int]]:
        """First and last position of each stretch of the log that is not held, ascending."""
        if self.is_light:
            return list(await self._fetch("SELECT first, last FROM excerpt_gaps ORDER BY first"))
        return [(row[0], row[1]) for row in await self._fetch(SELECT_GAPS, committee)]

    async def read_excerpt(self) -> dict[bytes, bytes]:
        """A light node's newest update from the members (under the empty key), and its open tasks
        (by id), all encoded.
        """
        return dict(await self._fetch("SELECT key, data FROM excerpt"))

    async def get_snapshot(self, committee: bytes, position: int) -> StoredState | None:
        """The complete snapshot at `position`, if it is stored."""
        where = f"kind <> 'coming' AND position = {position:d}"
        snapshots = await self._query_snapshots(committee, where, 1)
        return snapshots[0] if snapshots else None

    async def _query_snapshots(self, committee: bytes, where: str, count: int) -> list[StoredState]:
        rows = await self._fetch(
            f"SELECT * FROM snapshots WHERE committee = ? AND {where} "
            "ORDER BY position DESC LIMIT ?",
            committee,
            count,
        )
        return [StoredState(*row) for row in rows]

    async def read_chunks(
        self, committee: bytes, position: int, chunks: Sequence[int] | None = None
    ) -> dict[int, bytes]:
        """Chunks of the state at `position` by index: all, or those of `chunks` that are held."""
        sql = "SELECT item, data FROM chunks WHERE committee = ? AND position = ?"
        if chunks is not None:
            sql += f" AND item IN ({', '.join('?' * len(chunks))})"
        rows = await self._fetch(sql, committee, position, *(chunks or ()))
        return dict(rows)

    async def read_batches(
        self, committee: bytes, start: int, *, count_max: int, bytes_max: int
    ) -> list[ExecutedBatch]:
        """Batches from position `start` on: the first one whatever its size, then as many as
        stay within both bounds."""
        sql = (
            "SELECT b.position, b.digest, b.time_ms, b.operations, b.proof, "
            "e.previous, e.time_ms, e.root "
            "FROM batches b JOIN entries e USING (committee, position) "
            "WHERE b.committee = ? AND b.position >= ? ORDER BY b.position LIMIT ?"
        )
        batches: list[ExecutedBatch] = []
        size = 0
        # A batch may be large: rows are fetched in small groups, so that memory stays bounded.
        while len(batches) < min(count_max, READ_COUNT_MAX):
            position = batches[-1].position + 1 if batches else start
            rows = await self._fetch(sql, committee, position, _BATCHES_PER_QUERY)
            for batch in await self._load_batches(committee, rows):
                size += batch.count_bytes()
                if batches and size > min(bytes_max, READ_BYTES_MAX):
                    return batches
                batches.append(batch)
                if len(batches) >= min(count_max, READ_COUNT_MAX):
                    return batches
            if len(rows) < _BATCHES_PER_QUERY:
                break
        return batches

    async def read_facts(
        self,
        committee: bytes,
        *,
        count_max: int,
        after: tuple[int, int] | None = None,
        kind: str | None = None,
        task: bytes | None = None,
        account: bytes | None = None,
        newest_first: bool = False,
    ) -> list[FactRow]:
        """Facts in order, or newest first, that pass every filter given.

        `after` is (position, item) of the last fact of the page before.
        """
        tables = "records r"
        where = ["r.committee = ?"]
        values = [committee]
        # Without an index hint SQLite scans all records, because their order saves it a sort.
        if task is not None:
            tables += " INDEXED BY records_by_task"
        elif kind is not None:
            tables += " INDEXED BY records_by_kind"
        if account is not None:
            tables = (
                "record_accounts a CROSS JOIN records r ON r.committee = a.committee "
                "AND r.position = a.position AND r.item = a.item"
            )
            where = ["a.committee = ?", "a.account = ?"]
            values.append(account)
        alias = "r" if account is None else "a"
        filters: list[tuple[str, Any]] = [("r.kind = ?", kind), ("r.task = ?", task)]
        for condition, value in filters:
            if value is not None:
                where.append(condition)
                values.append(value)
        parameters: list[Any] = [*values]
        if after is not None:
            comparison = "<" if newest_first else ">"
            where.append(f"({alias}.position, {alias}.item) {comparison} (?, ?)")
            parameters.extend(after)
        order = "DESC" if newest_first else "ASC"
        rows = await self._fetch(
            "SELECT r.position, r.item, e.time_ms, r.kind, r.data "
            f"FROM {tables} JOIN entries e ON e.committee = r.committee "
            f"AND e.position = r.position WHERE {' AND '.join(where)} "
            f"ORDER BY {alias}.position {order}, {alias}.item {order} LIMIT ?",
            *parameters,
            min(count_max, READ_COUNT_MAX),
        )
        return [FactRow(committee, *row) for row in rows]

    async def prove_facts(
        self, committee: bytes, position: int, places: Sequence[int]
    ) -> list[FactProof] | None:
        """Prove the facts at the indexes `places` of one entry; None if one is missing."""
        items = await self._read_items(committee, position)
        header = await self._read_header(committee, position)
        if header is None or not all(0 <= index < len(items) for index in places):
            return None
        paths = log.compute_paths(items, places)
        certificate = await self.get_certificate(committee, position)
        return [
            FactProof(items[index], index, len(items), path, header, certificate)
            for index, path in zip(places, paths, strict=True)
        ]

    async def get_certificate(self, committee: bytes, position: int) -> bytes | None:
        rows = await self._fetch(
            "SELECT data FROM certificates WHERE committee = ? AND position = ?",
            committee,
            position,
        )
        return rows[0][0] if rows else None

    async def find_certificate(self, committee: bytes, position: int) -> tuple[int, bytes] | None:
        """The first certificate of an entry from `position` on, with that entry's position."""
        rows = await self._fetch(
            "SELECT position, data FROM certificates WHERE committee = ? AND position >= ? "
            "ORDER BY position LIMIT 1",
            committee,
            position,
        )
        return (rows[0][0], rows[0][1]) if rows else None

    async def read_headers(
        self, committee: bytes, first: int, last: int, count_max: int = READ_COUNT_MAX
    ) -> list[log.Header]:
        """The first headers held from position `first` to `last`."""
        rows = await self._fetch(
            "SELECT position, previous, time_ms, root FROM entries WHERE committee = ? "
            "AND position BETWEEN ? AND ? ORDER BY position LIMIT ?",
            committee,
            first,
            last,
            count_max,
        )
        return [log.Header(committee, *row) for row in rows]

    async def get_epoch_end(self, committee: bytes, epoch: int) -> bytes | None:
        """The proof that `epoch` ended, from the table `epoch_ends`: see `epoch_ends.py`."""
        rows = await self._fetch(
            "SELECT data FROM epoch_ends WHERE committee = ? AND epoch = ?", committee, epoch
        )
        return rows[0][0] if rows else None

    async def read_epoch_ends(self, committee: bytes) -> list[bytes]:
        sql = "SELECT data FROM epoch_ends WHERE committee = ? ORDER BY epoch"
        return [row[0] for row in await self._fetch(sql, committee)]

    async def get_task(self, committee: bytes, task: bytes) -> TaskRow | None:
        sql = "SELECT * FROM tasks WHERE committee = ? AND task = ?"
        rows = await self._fetch(sql, committee, task)
        return TaskRow(*rows[0][1:]) if rows else None

    async def read_certificates(
        self, committee: bytes, start: int, *, count_max: int
    ) -> list[tuple[int, bytes]]:
        """Certificates from position `start` on, each with its position."""
        rows = await self._fetch(
            "SELECT position, data FROM certificates WHERE committee = ? AND position >= ? "
            "ORDER BY position LIMIT ?",
            committee,
            start,
            min(count_max, READ_COUNT_MAX),
        )
        return [(row[0], row[1]) for row in rows]

    async def get_entry_hash(self, committee: bytes, position: int) -> bytes | None:
        """The hash of the committee's entry at `position`, if that is held."""
        header = await self._read_header(committee, position)
        return None if header is None else header.hash()

    async def has_account(self, account: bytes) -> bool:
        """Whether the account ever held credits in any committee of this ledger."""
        rows = await self._fetch("SELECT 1 FROM balances WHERE account = ? LIMIT 1", account)
        return bool(rows)

    async def read_tasks(
        self,
        committee: bytes,
        *,
        count_max: int,
        after: bytes | None = None,
        state: str | None = None,
        requester: bytes | None = None,
    ) -> list[TaskRow]:
        """Tasks in order of their id; `after` is the last id of the page before."""
        # With both cases in one condition, SQLite would not use the index of states.
        of_state = "?3 IS NULL" if state is None else "state = ?3"
        rows = await self._fetch(
            f"SELECT * FROM tasks WHERE committee = ? AND task > ? AND {of_state} "
            "AND (?4 IS NULL OR requester = ?4) ORDER BY task LIMIT ?5",
            committee,
            after or b"",
            state,
            requester,
            min(count_max, READ_COUNT_MAX),
        )
        return [TaskRow(*row[1:]) for row in rows]

    async def read_tasks_opened(self, committee: bytes, last: int, count_max: int) -> list[TaskRow]:
        """The last tasks that were opened up to position `last`, the oldest of them first."""
        rows = await self._fetch(
            "SELECT t.* FROM records r INDEXED BY records_by_kind CROSS JOIN tasks t "
            "ON t.committee = r.committee AND t.task = r.task WHERE r.committee = ? "
            "AND r.kind = 'task_opened' AND r.position <= ? "
            "ORDER BY r.position DESC, r.item DESC LIMIT ?",
            committee,
            last,
            count_max,
        )
        return [TaskRow(*row[1:]) for row in reversed(rows)]

    async def read_prices(self, committee: bytes, capability: bytes, count_max: int) -> list[int]:
        """The price per input of a capability's most recently opened tasks that were awarded."""
        rows = await self._fetch(
            "SELECT price / items FROM tasks WHERE committee = ? AND capability = ? "
            "AND price IS NOT NULL ORDER BY opened_ms DESC LIMIT ?",
            committee,
            capability,
            min(count_max, READ_COUNT_MAX),
        )
        return [row[0] for row in rows]

    async def find_tasks(self, committee: bytes, prefix: str) -> list[TaskRow]:
        """At most two tasks whose id in hex begins with `prefix`."""
        rows = await self._fetch(
            "SELECT * FROM tasks WHERE committee = ? AND task BETWEEN ? AND ? LIMIT 2",
            committee,
            *compute_id_range(prefix),
        )
        return [TaskRow(*row[1:]) for row in rows]

    async def read_tasks_open(self, committee: bytes) -> list[TaskRow]:
        """All tasks that have not ended; bounded by `Parameters.tasks_open_max`."""
        rows = await self._fetch(
            "SELECT * FROM tasks WHERE committee = ? AND state NOT IN "
            f"({make_marks(ENDED_STATES)})",
            committee,
            *ENDED_STATES,
        )
        return [TaskRow(*row[1:]) for row in rows]

    async def get_auction(self, committee: bytes, auction: bytes) -> AuctionRow | None:
        sql = "SELECT * FROM auctions WHERE committee = ? AND auction = ?"
        rows = await self._fetch(sql, committee, auction)
        return AuctionRow(*rows[0][1:]) if rows else None

    async def read_auctions(
        self,
        committee: bytes,
        *,
        count_max: int,
        after: bytes | None = None,
        state: str | None = None,
        opener: bytes | None = None,
    ) -> list[AuctionRow]:
        """General auctions in order of their id; `after` is the last id of the page before."""
        rows = await self._fetch(
            "SELECT * FROM auctions WHERE committee = ? AND auction > ? "
            "AND (?3 IS NULL OR state = ?3) AND (?4 IS NULL OR opener = ?4) "
            "ORDER BY auction LIMIT ?5",
            committee,
            after or b"",
            state,
            opener,
            min(count_max, READ_COUNT_MAX),
        )
        return [AuctionRow(*row[1:]) for row in rows]

    async def find_auctions(self, committee: bytes, prefix: str) -> list[AuctionRow]:
        """At most two general auctions whose id in hex begins with `prefix`."""
        rows = await self._fetch(
            "SELECT * FROM auctions WHERE committee = ? AND auction BETWEEN ? AND ? LIMIT 2",
            committee,
            *compute_id_range(prefix),
        )
        return [AuctionRow(*row[1:]) for row in rows]

    async def read_auctions_open(self, committee: bytes) -> list[AuctionRow]:
        """All general auctions that have not ended; bounded by `Parameters.auctions_open_max`."""
        rows = await self._fetch(
            "SELECT * FROM auctions WHERE committee = ? AND state NOT IN "
            f"({make_marks(auctions.ENDED_STATES)})",
            committee,
            *auctions.ENDED_STATES,
        )
        return [AuctionRow(*row[1:]) for row in rows]

    async def read_balances(
        self, committee: bytes, *, account: bytes | None = None, with_zero: bool = False
    ) -> dict[tuple[bytes, str], int]:
        """Balances by (account, bucket), of one account or of all; without those that are zero."""
        rows = await self._fetch(
            "SELECT account, bucket, amount FROM balances WHERE committee = ?1 "
            "AND (?2 IS NULL OR account = ?2) AND (amount != 0 OR ?3) ORDER BY account, bucket",
            committee,
            account,
            int(with_zero),
        )
        return {(row[0], row[1]): row[2] for row in rows}

    async def read_log_authors(self) -> list[tuple[bytes, int]]:
        """Authors of peers' logs, each with its last position."""
        rows = await self._fetch(
            "SELECT author, max(position) FROM log_entries GROUP BY author ORDER BY author"
        )
        return [(row[0], row[1]) for row in rows]

    async def read_log(
        self, author: bytes, start: int, *, count_max: int
    ) -> list[tuple[log.Entry, bytes]]:
        """Entries of a peer's log from `start` on, each with the proof of its head."""
        rows = await self._fetch(
            "SELECT data, proof FROM log_entries WHERE author = ? AND position >= ? "
            "ORDER BY position LIMIT ?",
            author,
            start,
            min(count_max, READ_COUNT_MAX),
        )
        try:
            return [
                (schema.decode(row[0], log.Entry, size_max=LOG_ENTRY_BYTES_MAX), row[1])
                for row in rows
            ]
        except EconodeError as error:
            raise LedgerError(
                f"the stored log_entries of peer {author.hex()[:16]} are damaged: {error}"
            ) from None

    async def read_forks(self) -> list[tuple[bytes, int, bytes]]:
        """All fork proofs: author, position, proof."""
        rows = await self._fetch("SELECT author, position, data FROM forks ORDER BY 1, 2")
        return [(row[0], row[1], row[2]) for row in rows]

    async def read_evidence(self, *, count_max: int) -> list[tuple[bytes, bytes, int]]:
        """Evidence in the order in which it came: offence, bytes, when it was seen."""
        rows = await self._fetch(
            "SELECT id, data, seen_ms FROM evidence ORDER BY rowid LIMIT ?", count_max
        )
        return [(row[0], row[1], row[2]) for row in rows]

    async def read_entry_time(self, committee: bytes, position: int) -> int | None:
        """The agreed time of the committee's entry at `position`, if that is held."""
        header = await self._read_header(committee, position)
        return None if header is None else header.time_ms

    async def find_entry_until(self, committee: bytes, until_ms: int) -> int | None:
        """The position of the newest stored entry whose agreed time is at most `until_ms`."""
        # Scan from the oldest entry, so that newer ones are not read. Entries that are later than
        # the last one stem from a wrong clock, and must not end the scan.
        rows = await self._fetch(
            "SELECT max(position) FROM entries WHERE committee = ?1 AND time_ms <= ?2"
            " AND position < coalesce((SELECT min(position) FROM entries WHERE committee = ?1"
            " AND time_ms > ?2 AND time_ms <= (SELECT time_ms FROM entries WHERE committee = ?1"
            " ORDER BY position DESC LIMIT 1)), ?3)",
            committee,
            until_ms,
            U63_MAX,
        )
        position: int | None = rows[0][0]
        return position

    async def read_fundings(self, *, only_open: bool, count_max: int) -> list[bytes]:
        """The newest fundings (payments for tasks in another committee), encoded, oldest first."""
        rows = await self._fetch(
            "SELECT data FROM fundings WHERE is_open OR NOT ?1 ORDER BY rowid DESC LIMIT ?2",
            int(only_open),
            min(count_max, READ_COUNT_MAX),
        )
        return [row[0] for row in reversed(rows)]

    async def read_answer(self, key: str, other: str = "") -> tuple[bytes, int, str, bytes] | None:
        """The request digest, status, media type and body stored for an idempotency key.

        `other` is a second spelling of the key to look for.
        """
        rows = await self._fetch(
            "SELECT request, status, media, body FROM answers WHERE key IN (?, ?)", key, other
        )
        return tuple(rows[0]) if rows else None

    async def read_bids_open(self, *, count_max: int) -> list[bytes]:
        """This node's stored bids in auctions that have not ended, oldest first."""
        return await self._read_notes("want != ?", count_max)

    async def read_reports_open(self, *, count_max: int) -> list[bytes]:
        """This node's stored reports on market variables whose round is still open, oldest
        first.
        """
        return await self._read_notes("want = ?", count_max)

    async def _read_notes(self, condition: str, count_max: int) -> list[bytes]:
        """Open rows of the table `bids`, which also holds reports: their `want` is REPORT."""
        sql = f"SELECT data FROM bids WHERE is_open AND {condition} ORDER BY rowid LIMIT ?"
        return [row[0] for row in await self._fetch(sql, REPORT, min(count_max, READ_COUNT_MAX))]

    async def read_bids_won(self) -> dict[str, int]:
        """The number of lots won in ended auctions, for each configured purchase (`want`)."""
        return dict(await self._fetch("SELECT want, sum(won) FROM bids GROUP BY want"))

    async def _load_batches(self, committee: bytes, rows: list[Any]) -> Iterator[ExecutedBatch]:
        sql = "SELECT position, data FROM records WHERE committee = ? AND position BETWEEN ? AND ?"
        items = defaultdict(list)
        positions = [row[0] for row in rows]
        span = (positions[0], positions[-1]) if positions else (1, 0)  # (1, 0) is an empty range
        for position, data in await self._fetch(f"{sql} ORDER BY position, item", committee, *span):
            items[position].append(data)
        return (load_batch(committee, row, items[row[0]]) for row in rows)

    async def _read_items(self, committee: bytes, position: int) -> list[bytes]:
        rows = await self._fetch(
            "SELECT data FROM records WHERE committee = ? AND position = ? ORDER BY item",
            committee,
            position,
        )
        return [row[0] for row in rows]

    async def _read_header(self, committee: bytes, position: int) -> log.Header | None:
        rows = await self._fetch(
            "SELECT previous, time_ms, root FROM entries WHERE committee = ? AND position = ?",
            committee,
            position,
        )
        return log.Header(committee, position, *rows[0]) if rows else None

    async def _fetch(self, sql: str, *parameters: Any) -> list[Any]:
        """Run a query. Raises LedgerError for a failing disk or a damaged file."""
        try:
            return await run_in_thread(self._reader, fetch_all, sql, parameters)
        except sqlite3.Error as error:
            raise LedgerError(f"{self.path}: {describe(error, self.path)}") from error
