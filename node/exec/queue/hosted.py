"""One run at its seller: its state, and its log and input in a folder that outlives the node.

Invariants:
- Only `change_state` changes the state.
- RUNNING is on disk before the first process starts, so no start goes uncounted.
- A run ceases to be repeatable on disk before a port, a step or a signal reaches it.
- A buyer learns of a run only once it is on disk, and of its outcome only once it is ENDED.
"""

import logging
import os
from contextlib import suppress

import trio
from msgspec.structs import replace

from econode.exec.formats.messages import (
    BATCH_BYTES,
    LOG_HEAD,
    STDERR,
    FilePiece,
    Input,
    Outcome,
    PhaseKind,
    split_log,
)
from econode.exec.formats.states import NEXT_STATES, RunState
from identity.keys import compute_peer_id
from node.calls.stored_calls import StoredCall
from node.exec.folders.checkout import Checkout
from node.exec.queue.records import RunRecord
from node.exec.queue.store import RunStore
from node.logger.lines import about
from node.machine.clock import read_clock_ms
from node.sandbox.containers.container import Container

logger = logging.getLogger("econode.runs")

INPUT_AHEAD_BYTES_MAX = 2 << 20
"""The most unread standard input that is buffered for a command. Spooled input is exempt."""
_TAIL_BYTES = 64 << 10
_QUIET_STATES = (RunState.QUEUED, RunState.PREPARING, RunState.RELEASED)


class BuyerRuns(dict[bytes, "HostedRun"]):
    """One buyer's runs by id. Change it only by `add` and `remove`.

    It keeps totals, since a sweep has thousands of runs and each start must check the quota.
    """

    def __init__(self) -> None:
        super().__init__()
        self.stream_bytes = 0
        """The size of all orders, logs and inputs."""
        self.with_checkout: set[HostedRun] = set()

    def add(self, run: HostedRun) -> None:
        self.remove(run.id)
        self[run.id] = run
        run.siblings = self
        self.stream_bytes += run.stream_bytes

    def remove(self, id_: bytes) -> HostedRun | None:
        if run := self.pop(id_, None):
            run.siblings = None
            self.stream_bytes -= run.stream_bytes
            self.with_checkout.discard(run)
        return run


class HostedRun:
    """A buyer's command on this machine. `news` is set at each change that a waiting buyer
    should see. The methods for its log and input raise OSError."""

    def __init__(self, store: RunStore, buyer: bytes, id_: bytes, record: RunRecord) -> None:
        self._store = store
        self.buyer = buyer
        self.id = id_
        self.record = record
        self.folder = store.folder / f"{buyer.hex()}/runs/{id_.hex()}"
        self.surroundings = self.folder / "surroundings"
        self.call: StoredCall | None = None
        """The call that pays for it, until its buyer has released that."""
        self.siblings: BuyerRuns | None = None
        self._checkout: Checkout | None = None
        self.container: Container | None = None
        self.is_interrupted = False
        self.collecting = trio.Lock()
        self.pieces: list[FilePiece] = []
        """What is stored of its final changes, while the rest is still being collected."""
        self.news = trio.Event()
        self.phase = ""
        self.phase_kind = ""
        """The present step of its preparation."""
        self._log = self.folder / "log"
        self._input = self.folder / "input"
        self.log_bytes = self._next_tail_offset = 0
        self.input_bytes = self._consumed_bytes = 0

    def read_sizes(self) -> None:
        """Take over the log and the input that an earlier start of the node has left."""
        with suppress(OSError):
            self._set_sizes(self._log.stat().st_size, self.input_bytes)
        with suppress(OSError):
            self._set_sizes(self.log_bytes, self._input.stat().st_size)

    @property
    def stream_bytes(self) -> int:
        return self.record.order_bytes + self.log_bytes + self.input_bytes

    def _set_sizes(self, log_bytes: int, input_bytes: int) -> None:
        if self.siblings is not None:
            self.siblings.stream_bytes += (
                log_bytes + input_bytes - self.log_bytes - self.input_bytes
            )
        self.log_bytes = log_bytes
        self.input_bytes = input_bytes

    @property
    def checkout(self) -> Checkout | None:
        return self._checkout

    @checkout.setter
    def checkout(self, checkout: Checkout | None) -> None:
        self._checkout = checkout
        if self.siblings is not None:
            holders = self.siblings.with_checkout
            (holders.discard if checkout is None else holders.add)(self)

    @property
    def is_withdrawn(self) -> bool:
        return self.record.outcome is not None and self.record.outcome.is_withdrawal

    def describe_outcome(self) -> Outcome | None:
        """The outcome as its buyer gets it; None until the run has ended."""
        record = self.record
        if record.outcome is None or not self.state.is_over:
            return None
        return replace(
            record.outcome,
            leftovers=record.leftovers,
            has_begun=bool(record.starts) or not record.sale,  # release 0.4.0 counted no starts
            run_ms=max(0, round(1_000 * record.ran_s)),
            memory_bytes=record.peak_memory_bytes,
        )

    @property
    def state(self) -> RunState:
        return self.record.state

    def change_state(self, state: RunState) -> None:
        assert state in NEXT_STATES[self.state], (self.state, state)
        self.record.state = state
        self.save()
        self.set_phase("it starts" if state is RunState.PREPARING else "", PhaseKind.PREPARATION)
        is_quiet = state in _QUIET_STATES or not self.record.starts  # an array has thousands
        logger.log(
            logging.DEBUG if is_quiet else logging.INFO,
            "a command of job %s is %s",
            self.record.job.hex()[:12],
            state,
            extra=about("run_state", buyer=compute_peer_id(self.buyer), run=self.id.hex()),
        )

    async def record_start(self) -> None:
        """Store a start before it happens, so that no crash can hide it."""
        self.record.starts += 1
        self.change_state(RunState.RUNNING)
        await self._store.flush()

    async def forbid_repeat(self) -> None:
        """Note that the buyer acts on the processes, which a new start would not repeat."""
        if not (self.record.was_reached or self.state.is_over):
            self.record.was_reached = True
            self.save()
            await self._store.flush()

    def end(self, outcome: Outcome) -> None:
        self.record.outcome = outcome
        self.record.ended_ms = read_clock_ms()
        self.change_state(RunState.ENDED)
        self._store.put(("member", self.buyer, self.id), None)
        if self.input_bytes:
            with suppress(OSError):  # it goes with the folder
                self._input.unlink()
                self._set_sizes(self.log_bytes, 0)

    def is_paid(self) -> bool:
        return self.call.is_paid() if self.call else not self.record.is_unpaid

    def save(self) -> None:
        """Have the store's next flush write the record."""
        self._store.put(("run", self.buyer, self.id), self.record)

    def delete_record(self) -> None:
        self._store.put(("run", self.buyer, self.id), None)

    def set_phase(self, phase: str, kind: PhaseKind | None = None) -> None:
        self.phase = phase
        self.phase_kind = kind or ""
        self.notify_change()

    def warn(self, text: str) -> None:
        """Add a line to the command's standard error. The buyer may never see a short phase."""
        self.append_log(STDERR, f"econode: {text}\n".encode(errors="replace"))

    def add_pieces(self, pieces: list[FilePiece]) -> None:
        self.pieces += pieces
        self.notify_change()

    def notify_change(self) -> None:
        self.news.set()
        self.news = trio.Event()

    def trim_log(self) -> None:
        """Drop the half record that a crash may have left, so that more can follow. Blocks."""
        offset = min(self.record.tail_offset, self.log_bytes)
        while data := self.read_log(offset)[0]:
            offset += len(data)
        if offset < self.log_bytes:
            os.truncate(self._log, offset)
            self._set_sizes(offset, self.input_bytes)

    def move_output_to_stderr(self) -> bool:
        """Relabel the log as standard error, since an interrupted attempt's output is no result.

        Offsets stay valid for those who read it. Returns whether it ends within a line. Blocks.
        """
        offset = 0
        last = b"\n"
        while data := self.read_log(offset)[0]:
            chunks = [chunk for _, chunk in split_log(data)]
            with self._log.open("r+b") as log:
                log.seek(offset)
                log.writelines(LOG_HEAD.pack(STDERR, len(chunk)) + chunk for chunk in chunks)
            offset += len(data)
            last = b"".join(chunks)[-1:] or last
        return last != b"\n"

    def append_log(self, stream: int, data: bytes) -> None:
        with self._log.open("ab") as log:
            log.write(LOG_HEAD.pack(stream, len(data)) + data)
        self._set_sizes(self.log_bytes + LOG_HEAD.size + len(data), self.input_bytes)
        if self.log_bytes >= self._next_tail_offset + _TAIL_BYTES:
            self.record.tail_offset = self._next_tail_offset
            self._next_tail_offset = self.log_bytes
        self.notify_change()

    def read_log(self, offset: int) -> tuple[bytes, bool]:
        """Whole records from `offset` on, and whether they are the last so far."""
        if offset >= self.log_bytes:
            return b"", True
        with self._log.open("rb") as log:
            data = os.pread(log.fileno(), BATCH_BYTES, offset)
        size = sum(LOG_HEAD.size + len(chunk) for _, chunk in split_log(data))
        # A crash may have left half a record, or zeros.
        is_last = not size or len(data) < BATCH_BYTES
        return data[:size], is_last

    def wants_input(self, message: Input) -> bool:
        return message.is_spooled or message.offset - self._consumed_bytes < INPUT_AHEAD_BYTES_MAX

    def append_input(self, message: Input) -> None:
        if message.offset < self.input_bytes or self.record.has_all_input or self.record.outcome:
            return  # it is a repeat, or too late
        if message.offset > self.input_bytes:
            raise OSError(0, "it has lost a part of the input in a crash; run the command again")
        self.folder.mkdir(exist_ok=True)
        with self._input.open("ab") as spool:
            spool.write(message.data)
        self._set_sizes(self.log_bytes, self.input_bytes + len(message.data))
        self.notify_change()

    async def close_input(self) -> None:
        """Note that the input is whole, in a way that survives a loss of power."""
        if self.record.has_all_input or self.record.outcome:
            return
        with self._input.open("rb") as spool:
            await trio.to_thread.run_sync(os.fsync, spool.fileno())
        self.record.has_all_input = True
        self.save()
        self.notify_change()
        await self._store.flush()

    async def read_input(self) -> bytes:
        """The next part of standard input; empty at its end."""
        while self._consumed_bytes == self.input_bytes:
            if self.record.has_all_input:
                return b""
            await self.news.wait()
        with self._input.open("rb") as spool:
            data = os.pread(spool.fileno(), BATCH_BYTES, self._consumed_bytes)
        self._consumed_bytes += len(data)
        self.notify_change()
        return data
