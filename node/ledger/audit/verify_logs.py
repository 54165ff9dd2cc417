"""Verifies the peers' logs and the evidence in a ledger file, for `node.ledger.audit.verify`."""

import sqlite3
from typing import Protocol

from crdt import log
from crdt.heads import Prover, check_fork, get_head, is_peer
from crdt.items import read_begin
from identity import schema
from identity.errors import EconodeError, InvalidSchema
from node.ledger.reader import LOG_ENTRY_BYTES_MAX
from protocols.ledger import evidence
from protocols.ledger.evidence import (
    EVIDENCE_FILE_BYTES_MAX,
    Evidence,
    FindCommittee,
    UnknownMembers,
)


class LogReporter(Protocol):
    log_entries: int

    def add(self, table: str, row: str, problem: str) -> None: ...


def check_logs(connection: sqlite3.Connection, prover: Prover, report: LogReporter) -> None:
    """Check that each entry is signed and links to the one before, and each fork proof is valid.

    Entries before the point where an author compacted its log may be missing.
    """
    tip: tuple[bytes, int, bytes] | None = None  # the previous entry's author, position and hash
    gaps: list[tuple[bytes, int]] = []
    compacted_at: dict[bytes, int] = {}
    for author, position, data, proof in connection.execute(
        "SELECT author, position, data, proof FROM log_entries ORDER BY author, position"
    ):
        report.log_entries += 1
        row = f"{author.hex()[:16]}/{position}"
        if tip is None or tip[0] != author:
            tip = (author, -1, log.GENESIS_PREVIOUS)
        try:
            entry = _check_entry(data, proof, prover)
        except EconodeError as error:
            report.add("log_entries", row, str(error))
            continue
        _, tip_position, tip_hash = tip
        header = entry.header
        compaction_start = read_begin(entry)
        if compaction_start is not None:
            compacted_at[author] = compaction_start
        if (header.author, header.position) != (author, position):
            report.add("log_entries", row, "an entry of another author or position")
        elif header.position != tip_position + 1 and compaction_start is None:
            gaps.append((author, position))
        elif header.position == tip_position + 1 and header.previous != tip_hash:
            report.add("log_entries", row, "does not link to the entry before")
        tip = (author, position, header.hash())
    for author, position in gaps:
        if position > compacted_at.get(author, 0):
            report.add(
                "log_entries", f"{author.hex()[:16]}/{position}", "the entry before is missing"
            )
    for author, position, data in connection.execute("SELECT author, position, data FROM forks"):
        try:
            fork = check_fork(data, prover)
            if (fork.author, fork.position) != (author, position):
                raise InvalidSchema(
                    "the stored proof that a peer signed two versions of its log is filed under"
                    " the wrong peer or position"
                )
        except EconodeError as error:
            report.add("forks", f"{author.hex()[:16]}/{position}", str(error))


def check_evidence(
    connection: sqlite3.Connection, network: bytes, find: FindCommittee, report: LogReporter
) -> None:
    """Check that each row of evidence proves the offence under which it is filed.

    Signatures are checked only if this ledger holds the log of the accused's committee, and so
    knows its members.
    """
    for id_, data in connection.execute("SELECT id, data FROM evidence"):
        try:
            stored = schema.decode(data, Evidence, size_max=EVIDENCE_FILE_BYTES_MAX)
            try:
                claim = evidence.check(stored, network, find)
            except UnknownMembers as unknown:
                claim = unknown.claim
            if claim.id != id_:
                raise InvalidSchema(
                    "the stored proof of cheating is filed under the id of another offence"
                )
        except EconodeError as error:
            report.add("evidence", id_.hex()[:16], str(error))


def _check_entry(data: bytes, proof: bytes, prover: Prover) -> log.Entry:
    entry = schema.decode(data, log.Entry, size_max=LOG_ENTRY_BYTES_MAX)
    if not is_peer(entry.header.author):
        raise InvalidSchema("an entry of a committee's log is stored among the peers' own logs")
    if log.compute_root(entry.items) != entry.header.root:
        raise InvalidSchema(
            "the content of a log entry does not match the hash (Merkle root) in its header"
        )
    prover.check(get_head(entry.header), proof)
    return entry
