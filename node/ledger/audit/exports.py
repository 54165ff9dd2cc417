"""Exports logs from this node's ledger file into a file that others can check: see
`protocols/ledger/proofs/archive.py`.

Reads one snapshot of the ledger, whether the node runs or not, and writes the whole file or none.
"""

import sqlite3
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Literal

from crdt import log
from identity import schema
from identity.errors import EconodeError
from node.ledger.epoch_ends import list_ends
from node.ledger.file import check_not_light, damaged, open_readonly, walk_formed
from node.ledger.reader import LOG_ENTRY_BYTES_MAX
from node.ledger.rows import decode_list
from node.problem import Problem, not_found
from node.text.outputs import open_output
from protocols.genesis import MAIN_COMMITTEE, compute_committee_id
from protocols.ledger.proofs.archive import (
    COMMITTEES_MAX,
    VERSION,
    AnyRecord,
    BatchRecord,
    CertificateRecord,
    ChunkRecord,
    EntryRecord,
    EpochEndRecord,
    ForkRecord,
    LogsHeader,
    RecordWriter,
    StateRecord,
)


@dataclass(slots=True)
class ExportCounts:
    """Counts of the bytes and records that an export wrote."""

    bytes: int = 0
    committees: int = 0
    batches: int = 0
    certificates: int = 0
    states: int = 0
    entries: int = 0
    forks: int = 0

    def count(self, record: AnyRecord) -> None:
        match record:
            case BatchRecord():
                self.batches += 1
            case CertificateRecord():
                self.certificates += 1
            case StateRecord():
                self.states += 1
            case EntryRecord():
                self.entries += 1
            case ForkRecord():
                self.forks += 1


def export_logs(
    ledger: Path,
    network: bytes,
    target: Path,
    *,
    committee: bytes | None = None,
    author: bytes | None = None,
) -> ExportCounts:
    """Write the ledger's logs to `target`. Raises Problem.

    By default all logs are written. `committee` selects that committee's and its ancestors', which
    prove it; `author` selects one peer's.
    """
    counts = ExportCounts()
    with open_readonly(ledger) as connection:
        connection.execute("BEGIN")  # one snapshot for all queries
        check_not_light(connection, ledger)
        try:
            source = _LedgerReader(connection, ledger, network)
            header = source.make_header(committee, author)
            counts.committees = len(header.committees)
            with open_output(target) as file:
                writer = RecordWriter()
                counts.bytes += file.write(writer.encode(header))
                for record in source.list_records(header):
                    counts.bytes += file.write(writer.encode(record))
                    counts.count(record)
                counts.bytes += file.write(writer.encode_end())
        except (EconodeError, TypeError) as error:
            if isinstance(error, Problem):
                raise
            raise damaged(ledger, str(error)) from None
    return counts


class _LedgerReader:
    """Reads a ledger's rows as the records of an export."""

    def __init__(self, connection: sqlite3.Connection, path: Path, network: bytes) -> None:
        self._connection = connection
        self._path = path
        self._network = network

    def make_header(self, committee: bytes | None, author: bytes | None) -> LogsHeader:
        peers: Literal["all", "one", "none"] = "all"
        if author is not None:
            peers = "one"
            committees = tuple[bytes, ...]()
            if not self._query("SELECT 1 FROM log_entries WHERE author = ? LIMIT 1", author):
                raise not_found("log", author.hex(), "this ledger has no entries of that peer")
        else:
            committees = self._list_committees(committee)
            peers = "all" if committee is None else "none"
        if len(committees) > COMMITTEES_MAX:
            raise Problem(
                "too-many-committees",
                f"more than {COMMITTEES_MAX} committees would be in the export, which is too many"
                " for one file",
                remedy="export them one by one: --committee NAME",
            )
        return LogsHeader("econode/logs", VERSION, self._network, committees, peers, author)

    def list_records(self, header: LogsHeader) -> Iterator[AnyRecord]:
        for committee in header.committees:
            yield from self._list_committee_records(committee)
        if header.peers == "none":
            return
        where = "" if header.author is None else "WHERE author = ?"
        values = () if header.author is None else (header.author,)
        for data, proof in self._connection.execute(
            f"SELECT data, proof FROM log_entries {where} ORDER BY author, position", values
        ):
            entry = schema.decode(data, log.Entry, size_max=LOG_ENTRY_BYTES_MAX)
            yield EntryRecord(entry, proof)
        for (data,) in self._connection.execute(
            f"SELECT data FROM forks {where} ORDER BY author, position", values
        ):
            yield ForkRecord(data)

    def _list_committees(self, wanted: bytes | None) -> tuple[bytes, ...]:
        """The ledger's committees, parents first; or only `wanted` and its ancestors."""
        main = compute_committee_id(self._network, MAIN_COMMITTEE)
        stored = {row[0] for row in self._query("SELECT DISTINCT committee FROM batches")}
        parents: dict[bytes, bytes | None] = {main: None}
        for formed in walk_formed(self._connection, self._path, main):
            if formed.committee in stored and formed.parent in parents:
                parents[formed.committee] = formed.parent
        if wanted is None:
            return (*parents, *sorted(stored - parents.keys()))
        if wanted not in parents:
            raise Problem(
                "formation-not-held",
                "this node's ledger has no record of how the committee to export was formed, so"
                " the export could not be verified",
                remedy="export everything, or from a node that holds the whole log",
            )
        lineage = [wanted]
        while (parent := parents[lineage[0]]) is not None:
            lineage.insert(0, parent)
        return tuple(lineage)

    def _list_committee_records(self, committee: bytes) -> Iterator[AnyRecord]:
        for end in list_ends(self._connection, committee):
            yield EpochEndRecord(committee, end)
        snapshots = self._query(
            "SELECT position, certificate, size, root, leaves FROM snapshots "
            "WHERE committee = ? AND kind = 'begin' ORDER BY position",
            committee,
        )
        rows = self._connection.execute(
            "SELECT b.position, b.digest, b.time_ms, b.operations, b.proof, e.previous, e.time_ms, "
            "e.root FROM batches b JOIN entries e USING (committee, position) "
            "WHERE b.committee = ? ORDER BY b.position",
            (committee,),
        )
        for position, digest, time_ms, operations, proof, *header_fields in rows:
            while snapshots:
                snapshot_position, *_ = snapshots[0]
                if snapshot_position >= position:
                    break
                yield from self._list_snapshot_records(committee, snapshots.pop(0))
            header = log.Header(committee, position, *header_fields)
            items = tuple(
                row[0]
                for row in self._query(
                    "SELECT data FROM records WHERE committee = ? AND position = ? ORDER BY item",
                    committee,
                    position,
                )
            )
            yield BatchRecord(
                digest,
                time_ms,
                decode_list(operations),
                decode_list(proof),
                log.Entry(header, items),
            )
            yield from self._list_certificates(committee, position)
        for snapshot in snapshots:
            yield from self._list_snapshot_records(committee, snapshot)

    def _list_snapshot_records(self, committee: bytes, row: Any) -> Iterator[AnyRecord]:
        position = row[0]
        yield StateRecord(committee, *row)
        for (data,) in self._connection.execute(
            "SELECT data FROM chunks WHERE committee = ? AND position = ? ORDER BY item",
            (committee, position),
        ):
            yield ChunkRecord(data)
        yield from self._list_certificates(committee, position)

    def _list_certificates(self, committee: bytes, position: int) -> Iterator[AnyRecord]:
        for (data,) in self._query(
            "SELECT data FROM certificates WHERE committee = ? AND position = ?",
            committee,
            position,
        ):
            yield CertificateRecord(committee, position, data)

    def _query(self, sql: str, *values: object) -> list[Any]:
        return self._connection.execute(sql, values).fetchall()
