"""Verifies one committee's rows in a ledger file, for `node.ledger.audit.verify`.

It checks hashes and signatures, executes every batch again, and compares the resulting facts
(events) and the derived tables of tasks, auctions and balances with the stored ones.
"""

import sqlite3
from collections.abc import Collection, Generator, Iterator
from contextlib import closing
from typing import Any, Protocol

from msgspec.structs import replace

from crdt import auctions, log, tasks
from crdt.auctions import AuctionRow, get_auction, get_subject
from crdt.facts import CommitteeFormed, Fact, decode_fact
from crdt.heads import PROOF_BYTES_MAX, Prover
from crdt.stake import StakeView, Unbalanced
from crdt.tasks import TaskRow, get_task
from identity import cbor
from identity.envelope import Statement
from identity.errors import EconodeError, InvalidBytes, InvalidSchema
from identity.keys import PUBLIC_KEY_BYTES
from node.ledger.audit.verify_states import StateCheck
from node.ledger.epoch_ends import list_ends
from node.ledger.projections import list_accounts
from node.ledger.rows import CHAIN_START, LedgerError, build_row, chain_record, get_kind
from protocols.ledger.proofs import light
from protocols.ledger.proofs.light import EpochEnd
from protocols.ledger.requests import parse_request
from protocols.messages import compute_batch_digest
from protocols.pbft.application import Application
from protocols.pbft.committee import Committee, make_epochs
from protocols.pbft.pool import VerifiedOperation
from protocols.pbft.proof import check_commit_proof

LIST_BYTES_MAX = 64 * 1024 * 1024

Row = tuple[Any, ...]
Found = tuple[Row | None, Row | None, list[Row] | None]
"""A batch, an entry and the records of one position."""


class CommitteeReporter(Protocol):
    """The part of the verification report that `CommitteeCheck` writes to."""

    batches: int
    operations: int
    records: int
    certificates: int
    position: int
    head: bytes

    def note_held(self, position: int) -> None: ...

    def add(self, table: str, row: str, problem: str) -> None: ...


class Replay(Application, Protocol):
    genesis_entry: log.Entry

    def list_formed(self) -> list[tuple[int, CommitteeFormed]]: ...


class CommitteeCheck:
    """Checks one committee's rows. `stake` has the balances as computed from its stored facts."""

    def __init__(
        self, connection: sqlite3.Connection, committee: Committee, report: CommitteeReporter
    ) -> None:
        self.stake = StakeView()
        self.formed: list[tuple[int, CommitteeFormed]] = []
        """Committees that this one formed, each with the position of its fact."""
        self._connection = connection
        self._committee = committee
        self.committees = [committee]
        """The committee of each epoch that the replay has reached; the last is the current one."""
        self._report = report
        self._last_record_hash = CHAIN_START
        self._tasks: dict[bytes, TaskRow] = {}
        self._auctions: dict[bytes, AuctionRow] = {}
        """The open tasks and auctions. Ended ones are compared at once, to bound memory."""
        self._auctions_from_gap: dict[bytes, str] = {}
        """The auctions that were open in the snapshot after a gap, each with its state there. Their
        earlier records are missing.
        """
        self._maybe_postponed: set[bytes] = set()
        """The tasks and auctions of that snapshot, if an outage may have postponed their times."""
        self._ended_counts = {"tasks": 0, "auctions": 0}
        self._account_row_count = 0
        self._snapshots = StateCheck(connection, self.committees, self._add_finding)
        self._epoch_ends: dict[int, EpochEnd] = {}
        """The proofs of membership changes in the table `epoch_ends`, by position."""

    def run(self, application: Replay) -> None:
        """Check all of the committee's rows, and add the findings to the report. Raises
        UnsupportedSemantics if the log uses a newer version of the rules than this program knows.
        """
        self._load_epoch_ends()
        with (
            closing(
                self._read("batches", "position, digest, time_ms, operations, proof")
            ) as batches,
            closing(self._read("entries", "position, previous, time_ms, root, hash")) as entries,
            closing(
                self._read("records", "position, item, kind, task, data, hash", "item")
            ) as records,
        ):
            next_position, previous_hash = self._check_positions(
                application, _join_by_position(batches, entries, _group_by_position(records))
            )
        last_snapshot = self._snapshots.find_begin(next_position)
        snapshot_head = (
            None
            if last_snapshot is None
            else self._resume_from_snapshot(last_snapshot, application)
        )
        if last_snapshot is not None and snapshot_head is not None:
            next_position = last_snapshot + 1
            previous_hash = snapshot_head
        self._snapshots.finish()
        self._check_epoch_ends()
        self._report.position = next_position - 1
        self._report.head = previous_hash
        self._check_certificates()
        self._check_derived_tables()

    def _check_positions(
        self, application: Replay, positions: Iterator[tuple[int, Found]]
    ) -> tuple[int, bytes]:
        """Check all positions in order; returns the next position and the log's last hash."""
        replay: Replay | None = application
        next_position = 0
        previous_hash = log.GENESIS_PREVIOUS
        for position, position_rows in positions:
            if position != next_position:
                snapshot_head = self._resume_from_snapshot(position - 1, application)
                if snapshot_head is None:
                    self._add_finding(
                        "entries", f"{next_position}", f"missing; the next position is {position}"
                    )
                    replay = None
                else:
                    replay = application
                    previous_hash = snapshot_head
            next_position = position + 1
            batch, entry, rows = position_rows
            items = self._check_records(position, rows or [])
            previous_hash = self._check_entry(position, entry, previous_hash, items)
            replayed_entry = self._replay(
                replay, position, self._check_batch(position, batch), batch
            )
            if replayed_entry is None:
                replay = None
            else:
                self._compare(position, replayed_entry, entry, items)
            time_ms = entry[2] if entry else 0
            for item, data in enumerate(items):
                self._apply_fact(position, item, data, time_ms)
            self._snapshots.compare(position, replay)
            self._report.note_held(position)
        return next_position, previous_hash

    def _resume_from_snapshot(self, position: int, application: Replay) -> bytes | None:
        """Continue from the snapshot at `position`; returns its head, or None if it is unproven."""
        self._follow_epoch_ends(position)
        checkpoint = self._snapshots.begin(position, application)
        if checkpoint is None:
            return None
        self._note_epoch(application)
        self.formed = application.list_formed()
        self._last_record_hash = self._snapshots.get_chain_start(position, checkpoint)
        self.stake = StakeView()
        self.stake.restore(application.list_balances(), ())
        self._tasks = {row.task: row for row in application.list_tasks()}
        self._auctions = {row.auction: row for row in application.list_auctions()}
        self._auctions_from_gap = {row.auction: row.state for row in self._auctions.values()}
        if application.get_committee().rules.paused_deadlines:
            self._maybe_postponed = {*self._tasks, *self._auctions}
        return checkpoint.head

    def _load_epoch_ends(self) -> None:
        try:
            ends = list_ends(self._connection, self._committee.id)
        except LedgerError as error:
            self._add_finding("epoch_ends", "all", str(error))
        else:
            self._epoch_ends = {end.entry.header.position: end for end in ends}

    def _follow_epoch_ends(self, position: int) -> None:
        """Follow the membership changes in a gap of the log, up to the snapshot at `position`."""
        for end_position, end in sorted(self._epoch_ends.items()):
            try:
                if end_position < position and light.read_ended(end) == self._committee.epoch:
                    self._committee = light.follow_end(self._committee, end)
                    self.committees.append(self._committee)
            except InvalidBytes:
                return  # reported by `_check_epoch_ends`

    def _check_epoch_ends(self) -> None:
        by_epoch = {committee.epoch: committee for committee in self.committees}
        for position, end in self._epoch_ends.items():
            try:
                epoch = light.read_ended(end)
                if epoch not in by_epoch:
                    raise InvalidSchema(
                        "a change of membership is recorded for a period (epoch) whose members are"
                        " not proven"
                    )
                if light.follow_end(by_epoch[epoch], end) != by_epoch.get(epoch + 1):
                    raise InvalidSchema(
                        "the stored proof of a change of membership names other members than the"
                        " log"
                    )
            except InvalidBytes as error:
                self._add_finding("epoch_ends", f"{position}", str(error))

    def _read(self, table: str, columns: str, order: str = "position") -> Generator[Row]:
        yield from self._connection.execute(
            f"SELECT {columns} FROM {table} WHERE committee = ? ORDER BY position, {order}",
            (self._committee.id,),
        )

    def _add_finding(self, table: str, row: str, problem: str) -> None:
        self._report.add(table, f"{self._committee.id.hex()[:16]}/{row}", problem)

    def _check_records(self, position: int, rows: list[Row]) -> list[bytes]:
        """Check the records at `position`, and return their data: the entry's items."""
        items: list[bytes] = []
        for _, item, kind, task, data, digest in rows:
            self._report.records += 1
            row = f"{position}/{item}"
            if item != len(items):
                self._add_finding("records", row, f"item {len(items)} is missing before it")
            chained = chain_record(self._last_record_hash, self._committee.id, position, item, data)
            if chained != digest:
                self._add_finding("records", row, "its hash does not chain it to the row before")
            self._last_record_hash = digest
            items.append(data)
            try:
                fact = decode_fact(data)
            except InvalidBytes as error:
                self._add_finding("records", row, f"not a fact: {error}")
                continue
            if (kind, task) != (get_kind(fact).encode(), get_subject(fact)):
                self._add_finding("records", row, "its kind or task is not that of the fact")
        return items

    def _check_entry(
        self, position: int, entry: Row | None, previous_hash: bytes, items: list[bytes]
    ) -> bytes:
        """Check an entry's link, hash and root; returns the hash that the next entry links to."""
        if entry is None:
            self._add_finding("entries", f"{position}", "missing")
            return previous_hash
        _, linked, time_ms, root, digest = entry
        header = log.Header(self._committee.id, position, linked, time_ms, root)
        if linked != previous_hash:
            self._add_finding("entries", f"{position}", "does not link to the entry before")
        if header.hash() != digest:
            self._add_finding("entries", f"{position}", "its hash is not that of its header")
        if log.compute_root(items) != root:
            self._add_finding("entries", f"{position}", "its root is not that of its records")
        return bytes(digest)

    def _check_batch(self, position: int, batch: Row | None) -> list[VerifiedOperation] | None:
        """Check a batch's signatures; returns its operations, or None if it cannot be executed."""
        if batch is None:
            self._add_finding("batches", f"{position}", "missing")
            return None
        self._report.batches += 1
        _, digest, time_ms, operations, proof = batch
        try:
            loaded = [self._parse_signed_request(data) for data in _decode_list(operations)]
            statements = _decode_list(proof)
            if position == 0:
                if (digest, loaded, statements) != (self._committee.network, [], []):
                    raise InvalidSchema("the log's first entry is not the genesis of this network")
                return loaded
            if digest != compute_batch_digest(time_ms, [request.digest for request in loaded]):
                raise InvalidSchema(
                    "the stored hash of a batch of operations does not match the batch's"
                    " operations and time"
                )
            check_commit_proof(self._committee, position, digest, statements, self._check_signature)
        except EconodeError as error:
            self._add_finding("batches", f"{position}", str(error))
            return None
        self._report.operations += len(loaded)
        return loaded

    def _parse_signed_request(self, data: bytes) -> VerifiedOperation:
        request, statement = parse_request(data, self._committee)
        self._check_signature(statement)
        return request

    def _check_signature(self, statement: Statement) -> None:
        statement.check(self._committee.network)

    def _replay(
        self,
        application: Replay | None,
        position: int,
        requests: list[VerifiedOperation] | None,
        batch: Row | None,
    ) -> log.Entry | None:
        """The entry that executing the batch gives; None once the replay had to stop."""
        if application is None:
            return None
        if requests is None or batch is None:
            self._add_finding("batches", f"{position}", "the replay stops here")
            return None
        _, digest, time_ms, _, _ = batch
        if position == 0:
            if time_ms != application.genesis_entry.header.time_ms:
                self._add_finding("batches", "0", "its time is not that of the genesis")
            return application.genesis_entry
        entry = application.execute(position, time_ms, digest, requests).entry
        self._note_epoch(application)
        return entry

    def _note_epoch(self, application: Replay) -> None:
        if application.get_committee().epoch != self._committee.epoch:
            self._committee = application.get_committee()
            self.committees.append(self._committee)

    def _compare(
        self, position: int, replayed_entry: log.Entry, entry: Row | None, items: list[bytes]
    ) -> None:
        if len(replayed_entry.items) != len(items):
            problem = f"the replay gives {len(replayed_entry.items)} records, not {len(items)}"
            self._add_finding("records", f"{position}", problem)
        for item, (stored, replayed) in enumerate(zip(items, replayed_entry.items, strict=False)):
            if stored != replayed:
                self._add_finding("records", f"{position}/{item}", "the replay gives another fact")
        header = replayed_entry.header
        if entry is not None and entry[1:] != (
            header.previous,
            header.time_ms,
            header.root,
            header.hash(),
        ):
            self._add_finding("entries", f"{position}", "the replay gives another entry")

    def _apply_fact(self, position: int, item: int, data: bytes, time_ms: int) -> None:
        try:
            fact = decode_fact(data)
            self.stake.apply(fact)
        except InvalidBytes:
            return  # reported above
        except Unbalanced as error:
            self._add_finding(
                "records", f"{position}/{item}", f"moves credits that are not there: {error}"
            )
        if isinstance(fact, CommitteeFormed):
            self.formed.append((position, fact))
        task = get_task(fact)
        if task is not None:
            task_row = tasks.fold_task(self._tasks.pop(task, None), fact, time_ms)
            if task_row is not None and task_row.state in tasks.ENDED_STATES:
                self._check_ended("tasks", task_row)
            elif task_row is not None:
                self._tasks[task] = task_row
        auction = get_auction(fact)
        if auction is not None:
            auction_row = auctions.fold_auction(self._auctions.pop(auction, None), fact, time_ms)
            if auction_row is not None and auction_row.state in auctions.ENDED_STATES:
                self._check_ended("auctions", auction_row)
            elif auction_row is not None:
                self._auctions[auction] = auction_row
        self._check_accounts(position, item, fact)

    def _check_accounts(self, position: int, item: int, fact: Fact) -> None:
        for account in list_accounts(fact):
            self._account_row_count += 1
            key = (self._committee.id, account, position, item)
            stored = self._connection.execute(
                "SELECT 1 FROM record_accounts WHERE committee = ? AND account = ? "
                "AND position = ? AND item = ?",
                key,
            ).fetchone()
            if stored is None:
                self._add_finding(
                    "record_accounts", f"{account.hex()[:16]}/{position}/{item}", "missing"
                )

    def _check_certificates(self) -> None:
        committee = self._committee
        prover = Prover(committee.network, {committee.id: make_epochs(self.committees)})
        for position, data in self._read("certificates", "position, data"):
            self._report.certificates += 1
            hash_row = self._connection.execute(
                "SELECT hash FROM entries WHERE committee = ? AND position = ?",
                (committee.id, position),
            ).fetchone()
            if hash_row is None and position in self._snapshots.heads:
                hash_row = (self._snapshots.heads[position],)
            if hash_row is None and position in self._epoch_ends:
                hash_row = (self._epoch_ends[position].entry.header.hash(),)
            try:
                if hash_row is None or len(data) > PROOF_BYTES_MAX:
                    raise InvalidSchema(
                        "the stored certificate (the members' signatures) certifies no entry of"
                        " this ledger"
                    )
                prover.check(log.Head(committee.id, position, hash_row[0]), data)
            except EconodeError as error:
                self._add_finding("certificates", f"{position}", str(error))

    def _check_derived_tables(self) -> None:
        committee = self._committee.id
        stored = {
            (account, bucket.decode(errors="replace")): amount
            for account, bucket, amount in self._connection.execute(
                "SELECT account, bucket, amount FROM balances WHERE committee = ? "
                "AND amount IS NOT 0",
                (committee,),
            )
        }
        for (account, bucket), amount in stored.items() ^ self.stake.balances().items():
            self._add_finding(
                "balances", f"{account.hex()[:16]}/{bucket}", f"{amount} on one side only"
            )
        self._check_rows("tasks", tasks.ENDED_STATES, self._tasks.values())
        self._check_rows("auctions", auctions.ENDED_STATES, self._auctions.values())
        (count,) = self._connection.execute(
            "SELECT count(*) FROM record_accounts WHERE committee = ?", (committee,)
        ).fetchone()
        if count != self._account_row_count:
            self._add_finding(
                "record_accounts", "all", f"{count} rows instead of {self._account_row_count}"
            )

    def _check_ended(self, table: str, row: TaskRow | AuctionRow) -> None:
        """Compare the row of an ended task or auction, which never changes, with the stored one."""
        self._ended_counts[table] += 1
        expected = _make_row(self._committee.id, row)
        key = row.__struct_fields__[0]
        stored = self._connection.execute(
            f"SELECT * FROM {table} WHERE committee = ? AND {key} = ?", expected[:2]
        ).fetchone()
        if not self._rows_match(stored, expected):
            self._add_finding(table, expected[1].hex()[:16], "not what the records say")

    def _rows_match(self, stored: Row | None, computed: Row | None) -> bool:
        """Whether a `stored` row of a task or auction matches the one `computed` from records.

        The records of an auction that began in a gap of the log are incomplete. So its stored row
        may have more bids than computed, and more winners if delivery had begun before the gap
        ended.
        """
        if stored == computed:
            return True
        if stored is None or computed is None:
            return False
        # Each row begins with its committee, and then the id of its task or auction.
        is_task = len(computed) == 1 + len(TaskRow.__struct_fields__)
        is_auction_from_gap = stored[1] in self._auctions_from_gap
        if is_task and not is_auction_from_gap:
            if len(stored) < len(computed):  # schema 5 lacks `items` and `spot_checks`
                stored = (*stored, 1, b"")
            task = tasks.drop_repeated_scores(TaskRow(*stored[1:]))
            expected = TaskRow(*computed[1:])
            if task.task in self._maybe_postponed:
                task = replace(task, deadline_ms=max(task.deadline_ms, expected.deadline_ms))
            return task == expected
        if not is_auction_from_gap:
            return False
        row = AuctionRow(*stored[1:])
        lower_bound = AuctionRow(*computed[1:])
        if row.bids < lower_bound.bids:
            return False
        lower_bound = replace(lower_bound, bids=row.bids)
        if row.auction in self._maybe_postponed:
            lower_bound = replace(lower_bound, opened_ms=min(row.opened_ms, lower_bound.opened_ms))
            lower_bound = replace(
                lower_bound, deadline_ms=min(row.deadline_ms, lower_bound.deadline_ms)
            )
        if self._auctions_from_gap[row.auction] == "delivering":
            if not _list_keys(lower_bound.winners) <= _list_keys(row.winners):
                return False
            if (row.price or 0) < (lower_bound.price or 0):
                return False
            lower_bound = replace(lower_bound, winners=row.winners, price=row.price)
        return row == lower_bound

    def _check_rows(
        self, table: str, ended: tuple[str, ...], under_way: Collection[TaskRow | AuctionRow]
    ) -> None:
        """Check that the table has exactly these open rows, and the right number of ended ones."""
        committee = self._committee.id
        placeholders = ", ".join("?" * len(ended))
        rows = self._connection.execute(
            f"SELECT * FROM {table} WHERE committee = ? AND state NOT IN ({placeholders})",
            (committee, *ended),
        )
        stored = {row[1]: row for row in rows}
        computed = {
            row[1]: row for row in (_make_row(committee, open_row) for open_row in under_way)
        }
        for id_ in stored.keys() | computed.keys():
            if not self._rows_match(stored.get(id_), computed.get(id_)):
                self._add_finding(table, id_.hex()[:16], "not what the records say")
        (count,) = self._connection.execute(
            f"SELECT count(*) FROM {table} WHERE committee = ? AND state IN ({placeholders})",
            (committee, *ended),
        ).fetchone()
        if count != self._ended_counts[table]:
            problem = f"{count} that ended instead of {self._ended_counts[table]}"
            self._add_finding(table, "all", problem)


def _make_row(committee: bytes, row: TaskRow | AuctionRow) -> Row:
    """The row as the verifying connection reads it, with text as bytes."""
    values = build_row(committee, row)
    return tuple(value.encode() if isinstance(value, str) else value for value in values)


def _list_keys(joined: bytes) -> set[bytes]:
    return {joined[i : i + PUBLIC_KEY_BYTES] for i in range(0, len(joined), PUBLIC_KEY_BYTES)}


def _decode_list(data: bytes) -> list[bytes]:
    value = cbor.decode(data, size_max=LIST_BYTES_MAX)
    if not isinstance(value, list) or not all(isinstance(item, bytes) for item in value):
        raise InvalidSchema(
            "the stored operations or signatures of a batch are damaged: not a list of signed"
            " statements"
        )
    return value


def _group_by_position(rows: Iterator[Row]) -> Iterator[tuple[int, list[Row]]]:
    """Group rows by their first column, the position, which must ascend."""
    group: list[Row] = []
    position = 0
    for row in rows:
        if group and row[0] != position:
            yield position, group
            group = []
        position = row[0]
        group.append(row)
    if group:
        yield position, group


def _join_by_position(
    batches: Iterator[Row], entries: Iterator[Row], records: Iterator[tuple[int, list[Row]]]
) -> Iterator[tuple[int, Found]]:
    """Rows of one position together, in ascending order; what is missing is None."""
    batch = next(batches, None)
    entry = next(entries, None)
    record = next(records, None)
    while batch is not None or entry is not None or record is not None:
        position = min(row[0] for row in (batch, entry, record) if row is not None)
        has_batch, has_entry, has_record = (
            row is not None and row[0] == position for row in (batch, entry, record)
        )
        yield (
            position,
            (
                batch if has_batch else None,
                entry if has_entry else None,
                record[1] if has_record and record is not None else None,
            ),
        )
        if has_batch:
            batch = next(batches, None)
        if has_entry:
            entry = next(entries, None)
        if has_record:
            record = next(records, None)
