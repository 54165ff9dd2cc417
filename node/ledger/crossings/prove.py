"""Builds, from this node's ledger file, the proof that credits have left one committee, which the
receiving committee needs before it pays them out.

The proof goes into an `Import`; see `protocols/ledger/members/borders.py`. Nothing is written.

A `Border` is the receiver's record of the sender, including its last known epoch (membership
period). A proof starts from that epoch and shows the end of each later one. If there are more
epochs than one operation may carry, renewals come first: imports without transfers, which only
advance the record.
"""

import sqlite3
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import msgspec

from crdt.facts import Exported, decode_fact
from identity.certificate import Certificate
from node.ledger.audit.prove import ProofReader, open_read_transaction
from node.problem import Problem
from protocols.ledger.bridge_model import Border
from protocols.ledger.operations.operation import (
    IMPORT_EPOCHS_MAX,
    IMPORT_PROOF_BYTES_MAX,
    ITEMS_MAX,
    Crossing,
    Import,
)
from protocols.ledger.proofs.light import HEADERS_MAX, Bundle, ProvenEntry, encode_bundle
from protocols.messages import CERTIFICATE_BYTES_MAX

EXPORTS_READ_MAX = 20_000
"""How many of a committee's newest exports are searched for those to one target."""


def prove_import(
    path: Path, network: bytes, source: bytes, target: bytes, border: Border
) -> Import | None:
    """Build the `Import` that proves to `target` the next pending transfers from `source`.

    `border` is the target's record of the source. Returns a renewal if that record is too many
    epochs behind. Returns None if no transfer is pending, it is not certified yet, or the ledger
    lacks it. Raises Problem for a damaged ledger.
    """
    with open_read_transaction(path) as connection:
        prover = _Prover(connection, path, network, source, border)
        with suppress(Problem):
            return prover.build_import(target)
    return None


def prove_renewal(path: Path, network: bytes, source: bytes, border: Border) -> Import | None:
    """Build a renewal: an import without transfers that carries `source`'s newest certificate.

    Returns None and raises Problem as `prove_import` does.
    """
    with open_read_transaction(path) as connection:
        prover = _Prover(connection, path, network, source, border)
        with suppress(Problem):
            return prover.build_renewal()
    return None


class _Prover:
    """Builds imports from one snapshot of the ledger, starting at the epoch that `border` knows."""

    def __init__(
        self,
        connection: sqlite3.Connection,
        path: Path,
        network: bytes,
        source: bytes,
        border: Border,
    ) -> None:
        self._connection = connection
        self._network = network
        self._source = source
        self._border = border
        self._known_epoch = border.epochs[-1]
        self._reader = ProofReader(connection, path, source)

    def build_import(self, target: bytes) -> Import | None:
        exports = self._find_exports(target)
        if not exports:
            return None
        position, item, _ = exports[-1]
        entry = self._reader.prove_items(position, [item])
        # The receiver ignores certificates from before the epoch that it knows.
        certified, certificate = self._reader.find_certificate(
            max(position, self._known_epoch.start + 1)
        )
        proof = self._prove(entry, certified, certificate)
        if proof is None:
            return self._build_partial_renewal(certified)
        return _make_import(proof, [crossing for _, _, crossing in exports])

    def build_renewal(self) -> Import | None:
        row = self._connection.execute(
            "SELECT position, data FROM certificates WHERE committee = ? AND position > ? "
            "ORDER BY position DESC LIMIT 1",
            (self._source, self._known_epoch.start),
        ).fetchone()
        if row is None:
            return None
        certified, certificate = row
        entry = self._reader.prove_items(certified, [])
        if self._is_known_to_receiver(entry, certificate):
            return None
        proof = self._prove(entry, certified, certificate)
        if proof is None:
            return self._build_partial_renewal(certified)
        return _make_import(proof, [])

    def _is_known_to_receiver(self, entry: ProvenEntry, certificate: bytes) -> bool:
        is_same_epoch = self._decode_epoch(certificate) == self._known_epoch.epoch
        return is_same_epoch and entry.header.time_ms <= self._border.time_ms

    def _build_partial_renewal(self, certified: int) -> Import | None:
        """Build a renewal that advances the receiver's record by as many epochs as one import may
        carry. Used when the certificate at position `certified` is too many epochs ahead.
        """
        epoch_ends = self._list_epoch_ends(certified)
        if len(epoch_ends) <= IMPORT_EPOCHS_MAX:
            return None  # too large for another reason: many headers, or many members
        end = self._reader.prove_epoch(epoch_ends[IMPORT_EPOCHS_MAX])
        entry = msgspec.structs.replace(end.entry, facts=())
        proof = self._prove(entry, entry.header.position, end.certificate)
        return None if proof is None else _make_import(proof, [])

    def _prove(self, entry: ProvenEntry, certified: int, certificate: bytes) -> Bundle | None:
        """Bundle the proof of `entry`.

        None if it needs more epochs or headers than one import may carry, or an epoch end is
        missing.
        """
        epoch_ends = self._list_epoch_ends(certified)
        position = entry.header.position
        if len(epoch_ends) > IMPORT_EPOCHS_MAX or certified - position > HEADERS_MAX:
            return None
        if self._known_epoch.epoch + len(epoch_ends) != self._decode_epoch(certificate):
            return None  # an epoch's end is missing: this node skipped it by a state transfer
        return Bundle(
            network=self._network,
            committee=self._source,
            epochs=tuple(map(self._reader.prove_epoch, epoch_ends)),
            entry=entry,
            headers=tuple(self._reader.read_headers(position + 1, certified)),
            certificate=certificate,
        )

    def _decode_epoch(self, certificate: bytes) -> int:
        decoded = Certificate.decode(certificate, self._network, size_max=CERTIFICATE_BYTES_MAX)
        return decoded.context.epoch

    def _list_epoch_ends(self, certified: int) -> list[int]:
        """List the log positions, before `certified`, at which epochs ended, beginning with the
        last epoch that the receiver knows.

        Returns at most one more than an import may carry.
        """
        return self._reader.list_ends(self._known_epoch.start, certified, IMPORT_EPOCHS_MAX + 1)

    def _find_exports(self, target: bytes) -> list[tuple[int, int, Crossing]]:
        """List the next transfers to import, in order, as (log position, index in the entry,
        transfer). The list is empty if the ledger lacks the first of them.
        """
        first = self._border.imported + 1
        rows = self._connection.execute(
            "SELECT position, item, data FROM records INDEXED BY records_by_kind "
            "WHERE committee = ? AND kind = 'exported' ORDER BY position DESC, item DESC LIMIT ?",
            (self._source, EXPORTS_READ_MAX),
        )
        newest_first: list[tuple[int, int, Crossing]] = []
        for position, item, data in rows:
            fact = decode_fact(data)
            if not isinstance(fact, Exported) or fact.committee != target:
                continue
            if fact.number < first:
                break
            newest_first.append((position, item, make_crossing(fact)))
            if fact.number == first:
                return newest_first[::-1][:ITEMS_MAX]
        return []


def make_crossing(fact: Exported) -> Crossing:
    """Convert the ledger's event of an export to the form in which an `Import` carries it."""
    return Crossing(fact.number, fact.operation, fact.account, fact.to, fact.amount)


def _make_import(bundle: Bundle, crossings: Sequence[Crossing]) -> Import | None:
    proof = encode_bundle(bundle)
    if len(proof) > IMPORT_PROOF_BYTES_MAX:
        return None
    return Import(proof, tuple(crossings))
