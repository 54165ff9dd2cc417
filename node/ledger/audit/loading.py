"""Turns an exported file into a separate ledger, which can then be checked like any other.

Only the form is checked here, and that each record follows the one before it. Nothing in the file
is believed before `verify_ledger` has checked the resulting ledger.
"""

from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path
from typing import BinaryIO

import trio

from crdt.facts import decode_fact
from crdt.heads import Prover, check_fork
from identity.errors import EconodeError, InvalidBytes, InvalidCbor, InvalidSchema
from node.ledger.audit.verify import make_chain
from node.ledger.ledger import Ledger
from node.ledger.rows import ExecutedBatch, LedgerError
from node.ledger.states import StoredState, build_ends, read_checkpoint
from node.text.files import LOOKED_AT_BYTES, explain_binary, explain_change
from protocols.genesis import Genesis
from protocols.ledger.proofs.archive import (
    AnyRecord,
    BatchRecord,
    CertificateRecord,
    ChunkRecord,
    EntryRecord,
    EpochEndRecord,
    ForkRecord,
    LogsHeader,
    StateRecord,
    read_records,
)
from protocols.pbft.committee import Committee
from protocols.state_tree import count_chunks
from protocols.step import ChunkFetched, TransferBegun, Transferred


class InvalidArchive(EconodeError):
    """The file is not what an export writes; `record` is the number of the one at fault."""

    def __init__(self, record: int, reason: str) -> None:
        super().__init__(f"record {record}: {reason}")
        self.record = record
        self.reason = reason


def load_archive(source: Path, target: Path, genesis: Genesis) -> LogsHeader:
    """Create the ledger `target` from the exported file `source`. Raises InvalidArchive, or OSError
    if a file cannot be read or written.
    """
    loader = _Loader(genesis)
    with source.open("rb") as file:
        try:
            run_with_loop(loader.run, file, target)
        except (InvalidBytes, LedgerError) as error:
            reason = error.reason if isinstance(error, InvalidBytes) else str(error)
            if isinstance(error, InvalidCbor):
                reason = explain_change(reason)
            file.seek(0)
            reason = explain_binary(file.read(LOOKED_AT_BYTES), reason)
            raise InvalidArchive(loader.records_loaded, reason) from None
    assert loader.header is not None
    return loader.header


def run_with_loop(function: Callable[..., Awaitable[None]], *arguments: object) -> None:
    """Run an async function that opens ledgers, and unwrap its error from exception groups."""
    try:
        trio.run(function, *arguments)
    except BaseExceptionGroup as group:
        expected_errors, _ = group.split(EconodeError)
        raise _find_leaf(expected_errors or group) from group


def _find_leaf(error: BaseException) -> BaseException:
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return error


class _Loader:
    """Writes the records of an exported file into a new ledger."""

    def __init__(self, genesis: Genesis) -> None:
        self.records_loaded = 0
        self.header: LogsHeader | None = None
        self._genesis = genesis
        self._network = genesis.compute_network_id()
        self._partial_snapshot: tuple[StateRecord, dict[int, bytes]] | None = None

    async def run(self, file: BinaryIO, target: Path) -> None:
        async with Ledger.open(target, self._network) as ledger:
            await self._load(read_records(file.read), ledger)
            await ledger.flush()

    async def _load(self, records: Iterator[AnyRecord], ledger: Ledger) -> None:
        for record in records:
            if self._partial_snapshot is not None and not isinstance(record, ChunkRecord):
                raise InvalidSchema("a snapshot of the ledger's state lacks some of its chunks")
            await self._load_record(record, ledger)
            self.records_loaded += 1
        if self._partial_snapshot is not None:
            raise InvalidSchema("a snapshot of the ledger's state lacks some of its chunks")

    async def _load_record(self, record: AnyRecord, ledger: Ledger) -> None:
        match record:
            case LogsHeader():
                if record.network != self._network:
                    raise InvalidSchema(
                        f"the file holds logs of another network, {record.network.hex()[:16]}"
                    )
                self.header = record
            case BatchRecord():
                await ledger.append_wait(self._make_batch(record))
            case CertificateRecord():
                self._check_committee(record.committee)
                await ledger.wait_room(len(record.certificate))
                ledger.put_certificate(record.committee, record.position, record.certificate)
            case StateRecord():
                self._check_committee(record.committee)
                self._partial_snapshot = (record, {})
                await ledger.keep_state(
                    TransferBegun(
                        record.committee,
                        record.position,
                        record.certificate,
                        record.size,
                        record.root,
                    )
                )
            case ChunkRecord():
                await self._load_chunk(record, ledger)
            case EntryRecord():
                self._check_author(record.entry.header.author)
                await ledger.wait_room(sum(map(len, record.entry.items)))
                ledger.append_log_entry(record.entry, record.proof)
            case EpochEndRecord():
                self._check_committee(record.committee)
                await ledger.change([build_ends(record.committee, [record.end])])
            case ForkRecord():
                fork = check_fork(record.proof, Prover(self._network, {}))
                self._check_author(fork.author)
                await ledger.wait_room(len(record.proof))
                ledger.put_fork(fork.author, fork.position, record.proof)

    def _make_batch(self, record: BatchRecord) -> ExecutedBatch:
        header = record.entry.header
        self._check_committee(header.author)
        return ExecutedBatch(
            committee=header.author,
            position=header.position,
            digest=record.digest,
            time_ms=record.time_ms,
            operations=record.operations,
            proof=record.proof,
            entry=record.entry,
            facts=tuple(map(decode_fact, record.entry.items)),
        )

    def _check_committee(self, committee: bytes) -> None:
        assert self.header is not None
        if committee not in self.header.committees:
            raise InvalidSchema(
                "the record belongs to a committee that the file's header does not name"
            )

    def _check_author(self, author: bytes) -> None:
        assert self.header is not None
        if self.header.peers == "none" or self.header.author not in (None, author):
            raise InvalidSchema("the record belongs to a peer that the file's header does not name")

    async def _load_chunk(self, record: ChunkRecord, ledger: Ledger) -> None:
        if self._partial_snapshot is None:
            raise InvalidSchema(
                "the record is a chunk of a snapshot, but no snapshot begins before it"
            )
        state, chunks = self._partial_snapshot
        slot = (state.committee, state.position)
        await ledger.keep_state(ChunkFetched(*slot, len(chunks), record.data))
        chunks[len(chunks)] = record.data
        if len(chunks) == count_chunks(state.size):
            self._partial_snapshot = None
            await ledger.begin(make_transferred(self._genesis, to_stored(state), chunks))


def to_stored(record: StateRecord) -> StoredState:
    leading_fields = (record.committee, record.position, "begin", record.certificate)
    return StoredState(*leading_fields, record.size, record.root, record.leaves)


def make_transferred(genesis: Genesis, state: StoredState, chunks: dict[int, bytes]) -> Transferred:
    """Build the event with which a ledger continues from a snapshot.

    The snapshot's form is checked, but not its certificate. Raises InvalidBytes or LedgerError.
    """
    network = genesis.compute_network_id()
    checkpoint = read_checkpoint(state.certificate)
    # The genesis members are placeholders: the loaded snapshot names the real members.
    members = genesis.get_member_keys()
    chain = make_chain(genesis, Committee(network, state.committee, 0, members))
    chain.load_state(state.join(chunks), state.position, checkpoint.head)
    return Transferred(
        state.committee,
        state.position,
        state.certificate,
        checkpoint.head,
        checkpoint.state,
        state.size,
        state.root,
        state.leaves,
        chain.list_balances(),
        chain.list_tasks(),
        chain.list_auctions(),
    )
