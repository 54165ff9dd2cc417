"""Runs a checked command at a seller, and keeps its output until the verdict."""

import os
import shutil
import tempfile
import threading
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from concurrent.futures import Future, wait
from contextlib import ExitStack, suppress
from dataclasses import dataclass, replace
from functools import partial
from itertools import chain
from math import inf
from pathlib import Path

import msgspec

from econode.exec import routes, transfer
from econode.exec.checks.comparison import WitnessResult
from econode.exec.checks.vote import Witness
from econode.exec.describe.options import Options
from econode.exec.folders.baseline import Baseline
from econode.exec.folders.sending.shipment import Shipment
from econode.exec.formats.manifest import ManifestEntry
from econode.exec.formats.messages import (
    BATCH_BYTES,
    STDERR,
    STDOUT,
    Done,
    Input,
    Order,
    Outcome,
)
from econode.exec.link import NodeLink
from econode.exec.pack.payload import PackedJob, SellerPayload
from econode.exec.place.award import LATE_SECONDS, is_late
from econode.exec.run.project_site import order_payload
from econode.exec.run.remote_command import RemoteCommand
from econode.exec.run.upload import Uploader
from econode.functions.termination import start_thread
from econode.problem import Problem

_LOOK_SECONDS = 30.0
_FREE_BYTES_MIN = 256 << 20


class _Lateness:
    """Confirms that a witness is late: it also seems so while the buyer's own line is down."""

    def __init__(self, link: NodeLink) -> None:
        self._link = link
        self._looked_s = -inf
        self._was_online = False

    def is_confirmed(self) -> bool:
        """Whether other sellers have answered at two looks in a row."""
        if time.monotonic() < self._looked_s + _LOOK_SECONDS:
            return False
        is_recent = time.monotonic() < self._looked_s + 3 * _LOOK_SECONDS
        was_online = self._was_online and is_recent
        self._looked_s = time.monotonic()
        self._was_online = False
        with suppress(Problem):  # the own node restarts
            self._was_online = any(not x.obstacle for x in self._link.call(routes.BIDS).bids)
        return was_online and self._was_online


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
class WitnessTask:
    """The command and the files that each witness runs.

    A run sees the `common` entries, and in a sweep also its input's `own`.
    """

    packed_job: PackedJob
    argv: Sequence[str]
    variables: Mapping[str, str]
    common: Mapping[bytes, ManifestEntry]
    own: Mapping[bytes, ManifestEntry] | None
    open_chunks: Callable[[Collection[ManifestEntry]], transfer.ChunkSource]
    baseline: Baseline
    cores: int
    folder: Path
    """For outputs and downloads. It is removed after the verdict."""
    stdin: SharedInput | None = None

    @property
    def shipment(self) -> Shipment:
        return self.packed_job.shipment


def make_output(folder: Path) -> dict[int, Path]:
    """Empty files for a run's two streams."""
    parent = Path(tempfile.mkdtemp(dir=folder))
    output = {stream: parent / str(stream) for stream in (STDOUT, STDERR)}
    for path in output.values():
        path.touch()
    return output


def collect_result(
    command: RemoteCommand, outcome: Outcome, output: Mapping[int, Path]
) -> WitnessResult:
    """List the changes of a run that has an exit code. Raises Problem."""
    display = command.seller.link.display
    # Asked twice, a seller could name other files for the delivery than for the comparison.
    outcome = msgspec.structs.replace(outcome, changes=command.find_changes(outcome))
    return WitnessResult(
        outcome,
        output,
        command.list_changes(outcome),
        partial(command.download, None),
        lambda delivery: command.fetch(outcome, delivery, display),
        command.release,
    )


class SellerWitness:
    """A seller with its payload. If it `shows_errors`, its first run's are passed on live."""

    def __init__(
        self,
        options: Options,
        uploader: Uploader,
        task: WitnessTask,
        payload: SellerPayload,
        owner: str,
        shows_errors: bool,
    ) -> None:
        self._options = options
        self._uploader = uploader
        self._task = task
        self.payload = payload
        self._cores = min(task.cores, payload.candidate.bid.cores)
        self._order: Order | None = None
        self.seller = replace(payload.candidate.seller, on_unreachable=self._give_up)
        self.peer = self.seller.peer
        self.name = self.seller.name
        self.owner = owner
        self._shows_errors = shows_errors
        self._lateness = _Lateness(self.seller.link)
        self._command: RemoteCommand | None = None
        self._is_cancelled = False

    def send_files(self) -> Order:
        """Raises Problem, also if a file has changed since the scan."""
        if self._order is None:
            task = self._task
            seller = self.seller
            included = self._uploader.upload_surroundings(self.payload, seller)
            parts = [task.common] if task.own is None else [task.common, task.own]
            display = self.seller.link.display
            self._order = order_payload(
                self._options,
                self.payload,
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

    def _give_up(self, unreachable_s: float) -> None:
        if self._is_cancelled or (unreachable_s >= LATE_SECONDS and self._lateness.is_confirmed()):
            raise self.seller.make_problem("it cannot be reached")

    def cancel(self) -> None:
        self._is_cancelled = True
        if self._command is not None:
            self._command.cancel()

    def run(self) -> WitnessResult:
        order = self.send_files()
        display = self.seller.link.display
        command = self._command = RemoteCommand(self.seller)
        folder = self._task.folder
        output = make_output(folder)
        shows_errors = self._shows_errors
        self._shows_errors = False
        with ExitStack() as on_failure, output[STDOUT].open("wb") as out:
            with output[STDERR].open("wb") as errors:

                def write(stream: int, data: bytes) -> None:
                    if shutil.disk_usage(folder).free < _FREE_BYTES_MIN:
                        raise self.seller.make_problem("its output does not fit on this disk")
                    (out if stream == STDOUT else errors).write(data)
                    if shows_errors and stream == STDERR:
                        display.write(stream, data)

                command.buy(order, self._cores, self._options)
                on_failure.callback(command.cancel)
                if self._is_cancelled:  # while its files were under way
                    command.cancel()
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


class WitnessRunner:
    """Runs one task at several witnesses at once, and gives up one that is far behind."""

    def __init__(self, link: NodeLink, longest_s: float | None = None) -> None:
        self._link = link
        self._longest_s = longest_s
        """The longest time that a finished run has taken."""

    def run_all(self, witnesses: Sequence[Witness]) -> list[WitnessResult | str]:
        """Each witness's result, or the reason why it has none. Raises OSError."""
        began_s = time.monotonic()

        def run(witness: Witness, future: "Future[WitnessResult | str]") -> None:
            try:
                result = witness.run()
                self._longest_s = max(self._longest_s or 0, time.monotonic() - began_s)
                future.set_result(result)
            except Problem as problem:
                future.set_result(self._link.display.word(problem.texts.detail))
            except BaseException as error:  # the caller raises it
                future.set_exception(error)

        futures = {witness: Future[WitnessResult | str]() for witness in witnesses}
        for pair in futures.items():
            start_thread(run, *pair)
        lateness = _Lateness(self._link)
        while wait(futures.values(), _LOOK_SECONDS).not_done:
            waited_s = time.monotonic() - began_s
            is_overdue = self._longest_s is not None and is_late(self._longest_s, waited_s)
            if is_overdue and lateness.is_confirmed():
                break
        return [_take_result(*pair) for pair in futures.items()]


def _take_result(witness: Witness, future: "Future[WitnessResult | str]") -> WitnessResult | str:
    if future.done():
        return future.result()
    witness.cancel()
    return f"{witness.name}: it has taken far longer than the others"
