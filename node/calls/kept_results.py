"""Stores the results of runs until their buyers fetch them, so that they survive a restart.

Each result is one file: the length of a header, the header, and the output.
"""

import zlib
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import BinaryIO

import msgspec
import trio

from crdt.facts.tasks import FileRef
from econode.exec.formats.states import RunState
from econode.machine.syncing import open_atomic
from identity.errors import InvalidBytes
from identity.schema import U63, Digest, Key
from node.calls.record_file import decode_record, encode_record
from node.calls.run_output import RunOutput
from node.calls.sales import Customer, SoldRun
from node.place import NodeContext
from node.services.files import Files
from protocols.calls.messages import RunId
from protocols.calls.rates import Rates

FOLDER = "call-results"
RETENTION_MS = 7 * 86_400_000
STORED_RETENTION_MS = 2 * RETENTION_MS
"""For commands, whose buyers may be off for a week even if they end at once."""
_LENGTH_BYTES = 3


class KeptResultHeader(msgspec.Struct, frozen=True, array_like=True):
    buyer: Key
    run: RunId
    capability: Digest
    rates: Rates
    units: tuple[U63, U63]
    billed: U63
    paid: U63
    ended_ms: U63
    files: tuple[FileRef, ...]
    output_bytes: U63
    checksum: U63


class ResultStore:
    """The results on disk. One that cannot be stored stays in memory, and `storage_error` says
    why."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._folder = node.home.path / FOLDER
        self._pins: dict[SoldRun, ExitStack] = {}
        self._bytes_by_buyer = Counter[bytes]()
        self._write_lock = trio.Lock()
        self.storage_error = ""

    def __contains__(self, run: SoldRun) -> bool:
        return run in self._pins

    def load(self, customers: dict[bytes, Customer]) -> None:
        """Add the stored results to their customers' runs."""
        for header in self._read_headers():
            customer = customers.setdefault(header.buyer, Customer(header.buyer))
            _, run_ms = header.units
            run = SoldRun(
                customer,
                header.run,
                header.capability,
                header.rates,
                state=RunState.ENDED,
                is_timed=True,
                ceiling_ms=run_ms,
                limit_ms=max(1, run_ms),
                is_in_window=False,
                output_bytes=header.output_bytes,
                files=list(header.files),
                ended_ms=header.ended_ms,
                units=header.units,
                paid=header.paid,
            )
            # Bills and payments may have followed after the file was written.
            run.billed = max(header.billed, run.compute_price())
            customer.unconfirmed += run.billed - run.paid
            customer.runs[run.id] = run
            self._register(run)

    def _read_headers(self) -> Iterator[KeptResultHeader]:
        for path in sorted(self._folder.glob("[!.]*")):
            try:
                with path.open("rb") as file:
                    yield _read_header(file)
            except (OSError, InvalidBytes) as error:
                self.storage_error = (
                    f"a buyer's result in {path} cannot be read ({error}); delete it"
                )

    async def store(self, run: SoldRun) -> None:
        async with self._write_lock:
            if run in self or not _is_still_wanted(run):
                return
            buyer_bytes = self._bytes_by_buyer[run.customer.buyer] + run.output_bytes
            total_bytes = self._bytes_by_buyer.total() + run.output_bytes
            quota = self._node.config.calls.result_bytes_max
            buyer_quota = quota // 2
            if buyer_bytes > buyer_quota or total_bytes > quota:
                self.storage_error = (
                    "buyers' results wait in memory; raise [calls] result_bytes_max"
                )
                return
            try:
                await trio.to_thread.run_sync(self._write, run)
            except OSError as error:
                self.storage_error = (
                    f"buyers' results wait in memory: {self._folder}: {error.strerror}"
                )
                return
            self.storage_error = ""
            self._register(run)
            if not _is_still_wanted(run):
                self.remove(run)

    async def read(self, run: SoldRun) -> RunOutput:
        """Read a run's stored output. Raises OSError or InvalidBytes."""
        return await trio.to_thread.run_sync(_read_output, self._locate(run))

    def remove(self, run: SoldRun) -> None:
        if (pins := self._pins.pop(run, None)) is not None:
            pins.close()
            self._bytes_by_buyer -= Counter({run.customer.buyer: run.output_bytes})
            with suppress(OSError):  # the file then expires after the next start
                self._locate(run).unlink()

    def _register(self, run: SoldRun) -> None:
        pins = self._pins[run] = ExitStack()
        for file in run.files:
            pins.enter_context(self._node.services[Files].store.pin(file))
        self._bytes_by_buyer[run.customer.buyer] += run.output_bytes

    def _locate(self, run: SoldRun) -> Path:
        return self._folder / f"{run.customer.buyer.hex()}-{run.id.hex()}"

    def _write(self, run: SoldRun) -> None:
        header = KeptResultHeader(
            buyer=run.customer.buyer,
            run=run.id,
            capability=run.capability,
            rates=run.rates,
            units=run.count_units(),
            billed=run.billed,
            paid=run.paid,
            ended_ms=run.ended_ms or 0,
            files=tuple(run.files),
            output_bytes=run.output_bytes,
            checksum=_compute_checksum(run.output),
        )
        encoded = encode_record(header)
        self._folder.mkdir(mode=0o700, exist_ok=True)
        with open_atomic(self._locate(run), mode=0o600) as file:
            file.write(len(encoded).to_bytes(_LENGTH_BYTES) + encoded)
            file.writelines(run.output.parts)


def _is_still_wanted(run: SoldRun) -> bool:
    return run.state is not RunState.RELEASED


def _compute_checksum(output: RunOutput) -> int:
    checksum = 0
    for part in output.parts:
        checksum = zlib.crc32(part, checksum)
    return checksum


def _read_header(file: BinaryIO) -> KeptResultHeader:
    return decode_record(file.read(int.from_bytes(file.read(_LENGTH_BYTES))), KeptResultHeader)


def _read_output(path: Path) -> RunOutput:
    with path.open("rb") as file:
        header = _read_header(file)
        output = RunOutput()
        output.append(file.read(header.output_bytes))
    if (len(output), _compute_checksum(output)) != (header.output_bytes, header.checksum):
        raise InvalidBytes("the checksum differs")
    return output
