"""Snapshots of a committee's state in the ledger: their rows and SQL statements. No I/O here.

A snapshot is certified by a quorum, and stored in the chunks in which it is served. Its kind is
`own` (made here at a checkpoint; the newest few are kept), `coming` (being downloaded; one at most)
or `begin` (the log continues after it). The entries between the last batch before a `begin`
snapshot and its position are not stored.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from crdt import auctions, tasks
from identity import schema
from identity.certificate import Certificate
from identity.errors import InvalidBytes, InvalidCertificate, InvalidSchema
from node.ledger.rows import INSERTS, LedgerError, build_row
from protocols.ledger.proofs import light
from protocols.ledger.proofs.light import EpochEnd
from protocols.messages import (
    CERTIFICATE_BYTES_MAX,
    CHECKPOINT_KIND,
    VOTE_BYTES_MAX,
    Checkpoint,
)
from protocols.pbft.committee import Committee
from protocols.state_tree import (
    StateTree,
    compute_digest,
    count_chunks,
    cut,
    digest_state,
    hash_chunks,
)
from protocols.step import StateSnapshot, TransferBegun, Transferred

SNAPSHOTS_OWN_MAX = 2
"""The number of own snapshots kept. The older one serves peers that are still fetching it."""
RETENTION_PARTS = 4
"""If old log entries are pruned after a retention period, that period is divided into this many
parts, and one extra snapshot is kept for each part.

Pruning can only stop at a snapshot, so it keeps at most one part more than the period.
"""
SNAPSHOTS_SPACED_MAX = 4 * RETENTION_PARTS
"""The most extra snapshots that are kept for pruning, even if pruning is blocked for long."""

Statement = tuple[str, list[tuple[Any, ...]]]
Statements = list[Statement]

_INSERT_SNAPSHOT = "INSERT OR REPLACE INTO snapshots VALUES (?, ?, ?, ?, ?, ?, ?)"
_DELETE_UNFINISHED_DOWNLOAD = (
    (
        "DELETE FROM chunks WHERE committee = ?1 AND position IN "
        "(SELECT position FROM snapshots WHERE committee = ?1 AND kind = 'coming')"
    ),
    "DELETE FROM snapshots WHERE committee = ?1 AND kind = 'coming'",
)
_DELETE_OLD_SNAPSHOTS = (
    "DELETE FROM snapshots WHERE committee = ?1 AND kind = 'own' AND position NOT IN "
    "(SELECT position FROM snapshots WHERE committee = ?1 AND kind = 'own' "
    f"ORDER BY position DESC LIMIT {SNAPSHOTS_OWN_MAX})"
)
_EXCEPT_PRUNING_POINTS = (
    " AND position NOT IN (SELECT min(s.position) FROM snapshots s JOIN entries e USING "
    "(committee, position) WHERE s.committee = ?1 AND s.kind = 'own' GROUP BY e.time_ms / ?2 "
    f"ORDER BY 1 DESC LIMIT {SNAPSHOTS_SPACED_MAX})"
)
_DELETE_ORPHAN_CHUNKS = (
    "DELETE FROM chunks WHERE committee = ?1 AND position NOT IN "
    "(SELECT position FROM snapshots WHERE committee = ?1)"
)


SELECT_GAPS = (
    "SELECT (SELECT COALESCE(MAX(e.position), -1) + 1 FROM entries e WHERE "
    "e.committee = s.committee AND e.position <= s.position), s.position FROM snapshots s "
    "WHERE s.committee = ? AND s.kind = 'begin' ORDER BY s.position"
)
"""First and last position of each stretch of a committee's log that is not held."""


@dataclass(frozen=True, slots=True)
class StoredState:
    """A row of `snapshots`. `leaves` is empty while the snapshot is being downloaded."""

    committee: bytes
    position: int
    kind: str
    certificate: bytes
    size: int
    root: bytes
    leaves: bytes

    def read_epoch(self) -> int:
        """The epoch whose members certified it. Raises LedgerError."""
        return _decode_certificate(self.certificate).context.epoch

    def check(self, committee: Committee | None) -> Checkpoint:
        """Verify the certificate against `committee`, the members of the snapshot's epoch.

        Returns the certified checkpoint. Raises InvalidBytes.
        """
        if committee is None:
            raise InvalidCertificate(
                "a stored snapshot of the ledger is from an unknown epoch (membership period), so"
                " its signatures cannot be checked"
            )
        certificate = Certificate.decode(
            self.certificate, committee.network, size_max=CERTIFICATE_BYTES_MAX
        )
        context = certificate.context
        expected = (CHECKPOINT_KIND, committee.id, committee.epoch)
        if (context.kind, context.committee, context.epoch) != expected:
            raise InvalidCertificate(
                "the signatures stored with a snapshot of the ledger are not this committee's"
                " certificate of a snapshot"
            )
        certificate.check(committee.members, committee.q)
        checkpoint = schema.decode(certificate.payload, Checkpoint, size_max=VOTE_BYTES_MAX)
        stored = (self.position, compute_digest(self.size, self.root))
        if (checkpoint.seq, checkpoint.state) != stored:
            raise InvalidSchema(
                "the signatures stored with a snapshot of the ledger belong to another snapshot"
            )
        return checkpoint

    def join(self, chunks: Mapping[int, bytes]) -> bytes:
        """Join the snapshot's chunks. Raises InvalidSchema if they do not match its digest."""
        data = b"".join(chunk for _, chunk in sorted(chunks.items()))
        if (
            sorted(chunks) != list(range(count_chunks(self.size)))
            or len(data) != self.size
            or digest_state(data) != compute_digest(self.size, self.root)
        ):
            raise InvalidSchema(
                "the stored data of a snapshot of the ledger differs from what the members signed"
            )
        return data


def read_checkpoint(certificate: bytes) -> Checkpoint:
    """The checkpoint in a stored certificate, without verifying it. Raises LedgerError."""
    try:
        payload = _decode_certificate(certificate).payload
        return schema.decode(payload, Checkpoint, size_max=VOTE_BYTES_MAX)
    except InvalidBytes as error:
        raise LedgerError(
            f"the signatures stored with a snapshot of the ledger are damaged: {error}"
        ) from None


def _decode_certificate(certificate: bytes) -> Certificate:
    try:
        return Certificate.decode(certificate, bytes(32), size_max=CERTIFICATE_BYTES_MAX)
    except InvalidBytes as error:
        raise LedgerError(
            f"the signatures stored with a snapshot of the ledger are damaged: {error}"
        ) from None


def build_snapshot(snapshot: StateSnapshot, retention_ms: int = 0) -> Statements:
    """Statements that store a snapshot made by this node, and delete old ones. With `retention_ms`,
    some old snapshots are kept as points up to which the log can be pruned.
    """
    committee = snapshot.committee
    position = snapshot.position
    chunks = cut(snapshot.state)
    leaves = hash_chunks(chunks)
    row = (
        committee,
        position,
        "own",
        snapshot.certificate,
        len(snapshot.state),
        StateTree(leaves).root,
        leaves,
    )
    return [
        (_INSERT_SNAPSHOT, [row]),
        (INSERTS["chunks"], [(committee, position, i, data) for i, data in enumerate(chunks)]),
        _build_delete_old(committee, retention_ms),
        (_DELETE_ORPHAN_CHUNKS, [(committee,)]),
    ]


def _build_delete_old(committee: bytes, retention_ms: int) -> tuple[str, list[tuple[Any, ...]]]:
    if not retention_ms:
        return _DELETE_OLD_SNAPSHOTS, [(committee,)]
    spacing_ms = max(1, retention_ms // RETENTION_PARTS)
    return _DELETE_OLD_SNAPSHOTS + _EXCEPT_PRUNING_POINTS, [(committee, spacing_ms)]


def build_coming(begun: TransferBegun) -> Statements:
    """Statements that begin a snapshot's download, and drop any other unfinished one."""
    row = (
        begun.committee,
        begun.position,
        "coming",
        begun.certificate,
        begun.size,
        begun.root,
        b"",
    )
    return [
        *((sql, [(begun.committee,)]) for sql in _DELETE_UNFINISHED_DOWNLOAD),
        (_INSERT_SNAPSHOT, [row]),
    ]


def build_begin(state: Transferred) -> Statements:
    """Statements that continue the log after a downloaded snapshot whose chunks are all stored.

    Balances, open tasks and open auctions become the snapshot's. A task or auction that was open
    before and is not in the snapshot has ended in an unknown way, so its row is deleted.
    """
    committee = state.committee
    row = (
        committee,
        state.position,
        "begin",
        state.certificate,
        state.size,
        state.root,
        state.leaves,
    )
    return [
        (_INSERT_SNAPSHOT, [row]),
        build_ends(committee, state.epochs),
        ("DELETE FROM balances WHERE committee = ?", [(committee,)]),
        (
            "INSERT INTO balances VALUES (?, ?, ?, ?)",
            [(committee, *balance) for balance in state.balances],
        ),
        _build_delete_open("tasks", committee, tasks.ENDED_STATES),
        (INSERTS["tasks"], [build_row(committee, row) for row in state.tasks]),
        _build_delete_open("auctions", committee, auctions.ENDED_STATES),
        (INSERTS["auctions"], [build_row(committee, row) for row in state.auctions]),
    ]


def build_ends(committee: bytes, ends: Iterable[EpochEnd]) -> Statement:
    """A statement that stores proofs of membership changes, so that they outlast pruning."""
    rows = [
        (committee, light.read_ended(end), end.entry.header.position, schema.encode(end))
        for end in ends
    ]
    return "INSERT OR IGNORE INTO epoch_ends VALUES (?, ?, ?, ?)", rows


def _build_delete_open(table: str, committee: bytes, ended: tuple[str, ...]) -> Statement:
    placeholders = ", ".join("?" * len(ended))
    sql = f"DELETE FROM {table} WHERE committee = ? AND state NOT IN ({placeholders})"
    return sql, [(committee, *ended)]
