"""One command at its seller: its record, log and input, in a folder that outlives the node."""

import os
import threading
from collections.abc import Callable
from pathlib import Path

import msgspec
import trio

from node.containers.container import Container
from node.folders.checkout import Checkout
from node.machine.files import write_atomic
from node.machine.turn import Turn
from protocols.programs.messages import (
    BATCH_BYTES,
    LOG_HEAD,
    STDERR,
    Input,
    Leftovers,
    Outcome,
    split_log,
)

INPUT_AHEAD_BYTES_MAX = 2 << 20
"""The most unread standard input that is buffered for a command. Spooled input is exempt."""
_FROZEN = "it is frozen at no cost: its owner needs the machine, or the credits have run out"
_TAIL_BYTES = 64 << 10


class Record(msgspec.Struct):
    """A command's stored state. `checkout` names its working folder until its changes are
    collected. `mounted` are the paths in that folder which the container's mounts hide."""

    job: bytes
    path: bytes
    manifests: tuple[bytes, ...]
    checkout: str = ""
    mounted: tuple[bytes, ...] = ()
    outcome: Outcome | None = None
    ended_ms: int = 0
    tail_offset: int = 0
    is_fetched: bool = False
    included: bytes = b""
    leftovers: Leftovers = Leftovers()

    def list_inputs(self) -> tuple[bytes, ...]:
        """The recipes of all manifests that the buyer has sent for the command."""
        return (*self.manifests, self.included)


class HostedCommand:
    """A buyer's command on this machine. `news` is set at each change that a waiting buyer
    should see. Methods raise OSError."""

    def __init__(self, folder: Path, record: Record) -> None:
        self.folder = folder
        self.surroundings = folder / "surroundings"
        self.record = record
        self.checkout: Checkout | None = None
        self.container: Container | None = None
        self.turn: Turn | None = None
        self.is_paid: Callable[[], bool] = lambda: True
        self.is_interrupted = False
        self.is_over = record.outcome is not None
        """Whether the outcome is ready for the buyer."""
        self.collecting = trio.Lock()
        self._saving = threading.Lock()
        self.news = trio.Event()
        self._phase = "it starts"
        self._log = folder / "log"
        self.log_bytes = self._log.stat().st_size if self._log.exists() else 0
        self._next_tail_offset = 0
        self.input_bytes = self._consumed_bytes = 0
        self._has_all_input = False

    @property
    def phase(self) -> str:
        if self.record.outcome is not None:
            return ""
        return _FROZEN if self.turn and self.turn.is_frozen else self._phase

    def set_phase(self, phase: str) -> None:
        self._phase = phase
        self.notify_change()

    def warn(self, text: str) -> None:
        """Add a line to the command's standard error. The buyer may never see a short phase."""
        self.append_log(STDERR, f"econode: {text}\n".encode(errors="replace"))

    def notify_change(self) -> None:
        self.news.set()
        self.news = trio.Event()

    def save(self) -> None:
        with self._saving:
            write_atomic(self.folder / "record", msgspec.msgpack.encode(self.record), mode=0o600)

    def append_log(self, stream: int, data: bytes) -> None:
        with self._log.open("ab") as log:
            log.write(LOG_HEAD.pack(stream, len(data)) + data)
        self.log_bytes += LOG_HEAD.size + len(data)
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
        if message.offset != self.input_bytes or self._has_all_input or self.record.outcome:
            return  # it is a repeat, or too late
        with (self.folder / "input").open("ab") as spool:
            spool.write(message.data)
        self.input_bytes += len(message.data)
        self._has_all_input = message.is_last
        self.notify_change()

    async def read_input(self) -> bytes:
        """The next part of standard input; empty at its end."""
        while self._consumed_bytes == self.input_bytes:
            if self._has_all_input:
                return b""
            await self.news.wait()
        with (self.folder / "input").open("rb") as spool:
            data = os.pread(spool.fileno(), BATCH_BYTES, self._consumed_bytes)
        self._consumed_bytes += len(data)
        self.notify_change()
        return data
