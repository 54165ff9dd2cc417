"""Runs a checked command at a seller, and keeps its output until the verdict."""

import os
import tempfile
import threading
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from concurrent.futures import Future
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from itertools import chain
from pathlib import Path

from econode.exec import transfer
from econode.exec.launch import Launch
from econode.exec.link import Seller
from econode.exec.remote import RemoteCommand
from econode.exec.verifying.results import Result
from econode.exec.verifying.voting import Witness
from econode.folders.baseline import Baseline
from econode.formats.commands.manifest import Entry
from econode.formats.commands.messages import (
    BATCH_BYTES,
    STDERR,
    STDOUT,
    Done,
    Input,
    Order,
    Outcome,
)
from econode.pool.termination import start_thread
from econode.problem import Problem
from econode.schemas.commands import CommandBid

_ABSENCE_SECONDS = 600.0
"""After this long out of reach, a witness is given up, unless it is the job's own seller."""


class SharedInput:
    """This process's standard input, which every run reads from its start. Thread-safe."""

    def __init__(self, folder: Path) -> None:
        self._path = folder / "input"
        self._path.touch()
        self._has_ended = False
        self._lock = threading.Lock()

    def read_all(self) -> Iterator[bytes]:
        """Yield the input in pieces. More is taken only when a run asks for it. Raises OSError."""
        with self._path.open("rb", buffering=0) as file:
            while data := file.read(BATCH_BYTES) or self._read_more(file.read):
                yield data

    def _read_more(self, read: Callable[[int], bytes]) -> bytes:
        with self._lock:
            data = read(BATCH_BYTES)  # another run may have taken more meanwhile
            if data or self._has_ended:
                return data
            more = os.read(0, BATCH_BYTES)
            self._has_ended = not more
            with self._path.open("ab") as file:
                file.write(more)
            return read(BATCH_BYTES)


@dataclass(frozen=True)
class Task:
    """What all witnesses get. A run sees the `common` entries, and in a sweep its input's `own`."""

    argv: Sequence[str]
    variables: Mapping[str, str]
    common: Mapping[bytes, Entry]
    own: Mapping[bytes, Entry] | None
    open_chunks: Callable[[Collection[Entry]], transfer.ChunkSource]
    baseline: Baseline
    cores: int
    folder: Path
    """For outputs and downloads. It is removed after the verdict."""
    stdin: SharedInput | None = None


def make_output(folder: Path) -> dict[int, Path]:
    """Empty files for a run's two streams."""
    parent = Path(tempfile.mkdtemp(dir=folder))
    output = {stream: parent / str(stream) for stream in (STDOUT, STDERR)}
    for path in output.values():
        path.touch()
    return output


def collect_result(command: RemoteCommand, outcome: Outcome, output: Mapping[int, Path]) -> Result:
    """List the changes of a run that has an exit code. Raises Problem."""
    display = command.seller.link.display
    return Result(
        outcome,
        output,
        command.list_changes(outcome),
        partial(command.download, None),
        lambda delivery: command.fetch(outcome, delivery, display),
        command.release,
    )


class SellerWitness:
    """A checked and admitted seller. If it `shows_errors`, its first run's are passed on live."""

    def __init__(self, launch: Launch, task: Task, bid: CommandBid, owner: str) -> None:
        self._launch = launch
        self._task = task
        self._cores = min(task.cores, bid.cores)
        self._order: Order | None = None
        self.seller = launch.checker.make_seller(bid)
        self.peer = bid.peer
        self.name = self.seller.name
        self.owner = owner
        self._is_first_run = True
        self.shows_errors = False
        self.is_patient = False
        """Whether to wait for an unreachable seller as long as the user does."""

    def send_files(self) -> Order:
        """Raises Problem, also if a file has changed since the scan."""
        if self._order is None:
            task = self._task
            seller = self._reach()
            included = self._launch.packer.upload_surroundings(seller)
            parts = [task.common] if task.own is None else [task.common, task.own]
            display = self._launch.display
            self._order = self._launch.orders.make_order(
                seller,
                task.argv,
                task.variables,
                manifests=tuple(
                    transfer.upload(seller, list(x.values()), task.open_chunks, display)
                    for x in parts
                ),
                included=included,
                has_input=task.stdin is not None,
                is_one_of_many=task.own is not None,
            )
        return self._order

    def _reach(self) -> Seller:
        return self.seller if self.is_patient else self.seller.with_timeout(_ABSENCE_SECONDS)

    def run(self) -> Result:
        order = self.send_files()
        display = self._launch.display
        command = RemoteCommand(self._reach())
        output = make_output(self._task.folder)
        shows_errors = self.shows_errors and self._is_first_run
        self._is_first_run = False
        with ExitStack() as on_failure, output[STDOUT].open("wb") as out:
            with output[STDERR].open("wb") as errors:

                def write(stream: int, data: bytes) -> None:
                    (out if stream == STDOUT else errors).write(data)
                    if shows_errors and stream == STDERR:
                        display.write(stream, data)

                command.buy(order, self._cores, self._launch.options)
                on_failure.callback(command.cancel)
                if self._task.stdin is not None:
                    start_thread(_feed, command, self._task.stdin)
                outcome = command.follow(write, partial(display.show_phase, self.name))
            on_failure.pop_all()
        assert outcome is not None
        if outcome.exit_code is None:
            command.release()
            raise command.find_problem() or self.seller.make_problem(outcome.failure)
        return collect_result(command, outcome, output)


def _feed(command: RemoteCommand, stdin: SharedInput) -> None:
    try:
        command.poll(None)
        offset = 0
        for data in chain(stdin.read_all(), [b""]):
            request = Input(command.run, offset, data, not data, is_spooled=False)
            while not command.seller.ask(request, Done).is_taken:
                if command.has_ended():
                    return
            if command.has_ended():
                return
            offset += len(data)
    except (Problem, OSError):  # with a part of its input, the run would prove nothing
        command.cancel()


def run_all(witnesses: Sequence[Witness]) -> list[Result | str]:
    """Run the command at all these witnesses at once. A text says why one has no result."""

    def run(witness: Witness, future: "Future[Result | str]") -> None:
        try:
            future.set_result(witness.run())
        except Problem as problem:
            future.set_result(problem.detail)
        except BaseException as error:  # the caller raises it
            future.set_exception(error)

    futures = [Future[Result | str]() for _ in witnesses]
    for pair in zip(witnesses, futures, strict=True):
        start_thread(run, *pair)
    return [future.result() for future in futures]
