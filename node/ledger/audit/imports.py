"""Imports exported logs into a ledger, or verifies an export without importing it.

The file is loaded into a temporary ledger, which `verify_ledger` checks from the genesis. Only then
is it merged: the node's ledger gains the entries after its last one, missing certificates, and
missing entries of peers' logs. A crash leaves a valid ledger with some of the new entries, and
importing again adds the rest.

If the file and the ledger hold different certified entries at one position, their committee has
cheated. That evidence is stored, so that the node stops taking part in that committee, and nothing
of that committee is merged.
"""

import shutil
import sqlite3
import tempfile
from collections.abc import AsyncIterator, Callable
from contextlib import closing
from dataclasses import dataclass, field
from pathlib import Path

from crdt.heads import Prover
from crdt.replica import MergeEffect, Replica, ReplicaFull
from identity import schema
from identity.errors import InvalidBytes
from node.ledger.audit.loading import InvalidArchive, load_archive, make_transferred, run_with_loop
from node.ledger.audit.verify import AuditReport, verify_ledger
from node.ledger.audit.verify_logs import check_logs
from node.ledger.epoch_ends import read_kept
from node.ledger.ledger import Ledger
from node.ledger.log_replay import replay_log
from node.ledger.states import StoredState, build_ends, read_checkpoint
from node.problem import Problem
from protocols.genesis import Genesis
from protocols.ledger import evidence
from protocols.ledger.evidence import Evidence
from protocols.ledger.proofs.archive import LogsHeader
from protocols.step import ChunkFetched, TransferBegun

READ_BATCHES = 256
READ_BYTES = 16 * 1024 * 1024
READ_COUNT = 1_000

Progress = Callable[[str], None]
"""Called with a description of each step, before it begins."""


@dataclass(slots=True)
class ImportCounts:
    """Counts of the records that an import added.

    `skipped_authors` counts peers whose logs were left out because they never held credits here.
    """

    batches: int = 0
    certificates: int = 0
    states: int = 0
    entries: int = 0
    forks: int = 0
    skipped_authors: int = 0
    committees: list[bytes] = field(default_factory=list)


def verify_archive(source: Path, genesis: Genesis) -> AuditReport:
    """Check an exported file against `genesis` alone. A malformed file is a finding, too."""
    with tempfile.TemporaryDirectory() as folder:
        _, report = load_and_check(source, Path(folder), genesis)
    return report


def import_archive(
    source: Path, target: Path, genesis: Genesis, now_ms: int, tell: Progress = lambda _: None
) -> ImportCounts:
    """Verify the exported file `source`, and merge it into the ledger `target`.

    The caller must hold the lock of the node's home. `now_ms` is the wall clock. Raises Problem if
    the file fails verification or contradicts the ledger; data merged before that stays.
    """
    for leftover in target.parent.glob(f"{_TEMP_FOLDER_PREFIX}*"):
        shutil.rmtree(leftover)  # left by an import that was killed
    with tempfile.TemporaryDirectory(dir=target.parent, prefix=_TEMP_FOLDER_PREFIX) as folder:
        tell("checking the file")
        header, report = load_and_check(source, Path(folder), genesis)
        if header is None or not report.is_valid:
            first = report.findings[0] if report.findings else None
            raise Problem(
                "not-proven",
                f"the file fails verification: {first.table} {first.row}: {first.problem}"
                if first is not None
                else "the credits in it are not conserved",
                where=str(source),
                remedy="export it again; `econode ledger verify FILE` lists what is wrong",
            )
        tell("adding what is new")
        merger = _Merger(genesis, header, now_ms)
        run_with_loop(merger.run, Path(folder) / _TEMP_LEDGER_NAME, target)
    return merger.counts


_TEMP_LEDGER_NAME = "archive.sqlite3"
_TEMP_FOLDER_PREFIX = ".import-"


def load_and_check(
    source: Path, folder: Path, genesis: Genesis
) -> tuple[LogsHeader | None, AuditReport]:
    """Load an exported file into a new ledger in `folder`, and verify that ledger."""
    ledger_path = folder / _TEMP_LEDGER_NAME
    try:
        header = load_archive(source, ledger_path, genesis)
    except InvalidArchive as error:
        report = AuditReport()
        report.add("file", f"record {error.record}", error.reason)
        return None, report
    report = (
        _check_peers(ledger_path, genesis)
        if not header.committees
        else verify_ledger(ledger_path, genesis)
    )
    missing = set(header.committees) - {part.id for part in report.parts}
    for committee in sorted(missing):
        report.add("file", committee.hex(), "a committee that the header names is not proven")
    return header, report


def _check_peers(ledger_path: Path, genesis: Genesis) -> AuditReport:
    """Verify an export that holds only peers' logs, and so has no credits to count."""
    report = AuditReport(without_committees=True)
    prover = Prover(genesis.compute_network_id(), {})
    with closing(
        sqlite3.connect(f"{ledger_path.absolute().as_uri()}?mode=ro", uri=True)
    ) as connection:
        check_logs(connection, prover, report)
    return report


class _Merger:
    """Adds one checked ledger to another."""

    def __init__(self, genesis: Genesis, header: LogsHeader, now_ms: int) -> None:
        self.counts = ImportCounts(committees=list(header.committees))
        self._genesis = genesis
        self._header = header
        self._now_ms = now_ms
        self._network = genesis.compute_network_id()

    async def run(self, source: Path, target: Path) -> None:
        async with (
            Ledger.open(source, self._network) as imported,
            Ledger.open(target, self._network) as local,
        ):
            for committee in self._header.committees:
                await self._check_agreement(committee, imported, local)
            for committee in self._header.committees:
                await local.change([build_ends(committee, await read_kept(imported, committee))])
                await self._merge_committee(committee, imported, local)
                await local.flush()
                await self._merge_certificates(committee, imported, local)
            await self._merge_peers(imported, local)
            await local.flush()

    # --- committees ---------------------------------------------------------------------------

    async def _check_agreement(self, committee: bytes, imported: Ledger, local: Ledger) -> None:
        """Raise Problem if the two ledgers have different entries at one position.

        Entries are hash-linked, so comparing the newest common position is enough.
        """
        heads = [await ledger.get_last(committee) for ledger in (imported, local)]
        gaps = [*await imported.read_gaps(committee), *await local.read_gaps(committee)]
        position = min(-1 if head is None else head[0] for head in heads)
        while any(first <= position <= end for first, end in gaps):
            position = min(first for first, end in gaps if first <= position <= end) - 1
        imported_hash, local_hash = [
            await ledger.get_entry_hash(committee, position) for ledger in (imported, local)
        ]
        if imported_hash == local_hash:
            return
        conflict = await self._find_conflicting_certificates(committee, imported, local)
        if conflict is None:
            raise Problem(
                "conflicting-logs",
                f"the file and this ledger disagree on the log of committee {committee.hex()} at"
                f" or before position {position}, and the members' signatures do not show which"
                " copy is wrong",
                remedy="ask members of that committee which of the two logs they hold",
                status=409,
            )
        claim = evidence.read_claim(conflict, self._network)
        local.put_evidence(claim.id, schema.encode(conflict), self._now_ms)
        await local.flush()
        raise Problem(
            "forked-committee",
            f"committee {committee.hex()} was caught cheating: its members certified two"
            f" conflicting logs at position {claim.position}: the evidence is stored as"
            f" {claim.id.hex()[:16]}, and the node no longer takes part in that committee",
            remedy="start the node and see `econode evidence show`; submit the evidence to a"
            " committee that exchanges credits with that one",
            status=409,
        )

    async def _find_conflicting_certificates(
        self, committee: bytes, imported: Ledger, local: Ledger
    ) -> Evidence | None:
        start = 0
        while rows := await imported.read_certificates(committee, start, count_max=READ_COUNT):
            for position, data in rows:
                other = await local.get_certificate(committee, position)
                if other is not None:
                    conflict = Evidence("committee", committee, min(data, other), max(data, other))
                    try:
                        evidence.read_claim(conflict, self._network)
                    except InvalidBytes:
                        continue  # both certify the same head
                    return conflict
            last_position, _ = rows[-1]
            start = last_position + 1
        return None

    async def _merge_committee(self, committee: bytes, imported: Ledger, local: Ledger) -> None:
        last = await local.get_last(committee)
        position = -1 if last is None else last[0]
        snapshots = [s for s in await imported.read_begins(committee) if s.position > position]
        while True:
            batches = await imported.read_batches(
                committee, position + 1, count_max=READ_BATCHES, bytes_max=READ_BYTES
            )
            first = batches[0].position if batches else None
            if first != position + 1:
                if not snapshots:
                    return
                state = snapshots.pop(0)
                await self._import_snapshot(state, imported, local)
                position = state.position
                continue
            for batch in batches:
                if batch.position != position + 1:
                    break
                await local.append_wait(batch)
                position = batch.position
                self.counts.batches += 1
            snapshots = [state for state in snapshots if state.position > position]

    async def _import_snapshot(self, state: StoredState, imported: Ledger, local: Ledger) -> None:
        slot = (state.committee, state.position)
        chunks = await imported.read_chunks(*slot)
        await local.keep_state(TransferBegun(*slot, state.certificate, state.size, state.root))
        for index, data in sorted(chunks.items()):
            await local.keep_state(ChunkFetched(*slot, index, data))
        await local.begin(make_transferred(self._genesis, state, chunks))
        self.counts.states += 1

    async def _merge_certificates(self, committee: bytes, imported: Ledger, local: Ledger) -> None:
        start = 0
        while certificates := await imported.read_certificates(
            committee, start, count_max=READ_COUNT
        ):
            for position, data in certificates:
                is_known = await local.get_certificate(committee, position) is not None
                if not is_known and await _get_head(local, committee, position) is not None:
                    await local.wait_room(len(data))
                    local.put_certificate(committee, position, data)
                    self.counts.certificates += 1
            last_position, _ = certificates[-1]
            start = last_position + 1

    # --- peers --------------------------------------------------------------------------------

    async def _merge_peers(self, imported: Ledger, local: Ledger) -> None:
        imported_forks = await _read_forks(imported)
        local_forks = await _read_forks(local)
        log_authors = {author for author, _ in await imported.read_log_authors()}
        authors = log_authors | imported_forks.keys()
        for author in sorted(authors):
            if not await local.has_account(author):
                self.counts.skipped_authors += 1
                continue
            replica = Replica(Prover(self._network, {}))
            # Replay the local log first, so that the imported one yields only new changes.
            async for _ in _replay_into(author, local, local_forks.get(author, []), replica):
                pass
            async for change in _replay_into(
                author, imported, imported_forks.get(author, []), replica
            ):
                await self._store_change(author, change, local)

    async def _store_change(self, author: bytes, change: MergeEffect, local: Ledger) -> None:
        if change.begun is not None:
            local.append_log_entry(change.begun.entry, change.begun.proof)
        for proven in change.entries:
            await local.wait_room(proven.count_bytes())
            local.append_log_entry(proven.entry, proven.proof)
            self.counts.entries += 1
        if change.fork is not None:
            data = change.fork.encode()
            await local.wait_room(len(data))
            local.put_fork(author, change.fork.position, data)
            self.counts.forks += 1


async def _read_forks(ledger: Ledger) -> dict[bytes, list[bytes]]:
    forks: dict[bytes, list[bytes]] = {}
    for author, _, proof in await ledger.read_forks():
        forks.setdefault(author, []).append(proof)
    return forks


async def _replay_into(
    author: bytes, ledger: Ledger, forks: list[bytes], replica: Replica
) -> AsyncIterator[MergeEffect]:
    """Merge an author's log and fork proofs from a ledger into `replica`, yielding changes."""
    try:
        async for change in replay_log(ledger, author, replica):
            yield change
    except ReplicaFull:
        return  # the author's log has reached the size limit
    for proof in forks:
        yield replica.merge_fork(proof)


async def _get_head(ledger: Ledger, committee: bytes, position: int) -> bytes | None:
    """The log's hash at `position`: of the entry, or of the snapshot that follows a gap."""
    entry_hash = await ledger.get_entry_hash(committee, position)
    if entry_hash is None:
        state = await ledger.get_snapshot(committee, position)
        if state is not None and state.kind == "begin":
            return read_checkpoint(state.certificate).head
    return entry_hash
