"""Runs further commands in a running job. In a workspace, edits go first and results come after."""

import dataclasses
import io
import os
import secrets
import signal
import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial

from msgspec.structs import replace

from econode.exec import transfer
from econode.exec.deliver.earlier_command import explain_end
from econode.exec.deliver.reporter import JobReporter
from econode.exec.display import Display, shorten
from econode.exec.folders.chunking import cut_bytes
from econode.exec.folders.project import FileChanged
from econode.exec.folders.receiving.placing import DeliveryReport
from econode.exec.folders.scope import is_within
from econode.exec.folders.workspace_files import Edits, WorkspaceEnded, WorkspaceFiles
from econode.exec.formats import manifest, messages
from econode.exec.formats.messages import ENCLOSED_BYTES_MAX, Done, RefusalCause
from econode.exec.formats.steps import (
    INPUT_BYTES_MAX,
    FeedStep,
    PollStep,
    StartStep,
    StepProgress,
)
from econode.exec.link import SellerFailed, SellerLink
from econode.exec.path_names import PathNames
from econode.exec.run.remote_command import CommandForgotten, RemoteCommand
from econode.exec.workspaces.bundles import Bundler, Write
from econode.exec.workspaces.git_setup import plan_setup
from econode.exec.workspaces.remarks import describe_edits
from econode.functions.termination import start_thread
from econode.problem import Problem

_ATTEMPTS_MAX = 4
_SIGNAL_SECONDS = 5.0


@dataclass(frozen=True)
class StepOptions:
    """`read_input` waits for the next part of standard input, which is empty at the end."""

    argv: Sequence[str]
    variables: Mapping[str, str] = field(default_factory=dict)
    read_input: Callable[[], bytes] | None = None
    is_merged: bool = False


class WorkspaceStep:
    """One step. `files` are those of a workspace. Methods raise Problem or OSError."""

    def __init__(
        self, command: RemoteCommand, files: WorkspaceFiles | None, display: Display
    ) -> None:
        self._command = command
        self._seller: SellerLink = command.seller
        self._files = files
        self._display = display
        self._job = shorten(command.seller.link.job)
        self._number = secrets.randbits(60)
        self._report = DeliveryReport()
        self._turn = 0
        self._known: bytes | None = None
        self._bundles: list[bytes] = []
        self._is_over = threading.Event()
        self._has_exit_code = False

    def send_signal(self, number: int, timeout_s: float) -> bool:
        """Whether the signal has reached the step. It does not before the start."""
        if number == signal.SIGKILL and self._files is not None and not self._has_exit_code:
            self._files.note_killed(self._number)
        return self._command.send_signal(number, timeout_s, self._number)

    def _close_output(self, stream: int) -> None:
        if not self._command.close_output(stream, self._number):
            self.send_signal(signal.SIGKILL, _SIGNAL_SECONDS)

    def run(self, options: StepOptions, on_start: Callable[[], None]) -> int:
        """Returns the step's exit code, or 125 if it has succeeded and a result is not in place."""
        write = partial(self._display.relay, on_closed=self._close_output)
        try:
            progress = self._attend(options, on_start, write)
        except WorkspaceEnded as ended:
            problem = explain_end(self._seller.link, self._job, ended.detail)
            raise ended.reword(detail=problem.detail) from None
        except SellerFailed as refusal:
            if refusal.cause != RefusalCause.HAS_ENDED:
                raise
            raise explain_end(self._seller.link, self._job, refusal.detail) from None
        if progress.failure:
            raise explain_end(self._seller.link, self._job, self._quote(progress.failure))
        assert progress.exit_code is not None
        self._has_exit_code = True
        self._display.note_state(progress.exit_code)
        if self._files is None:
            return progress.exit_code
        return self._finish(self._files, progress, progress.exit_code)

    def _attend(
        self, options: StepOptions, on_start: Callable[[], None], write: Write
    ) -> StepProgress:
        request = StartStep(
            self._command.run,
            self._number,
            tuple(map(os.fsencode, options.argv)),
            {os.fsencode(name): os.fsencode(x) for name, x in options.variables.items()},
            has_input=options.read_input is not None,
            is_merged=options.is_merged,
            skips_unwritable=True,
        )
        try:
            progress = self._start(request)
            on_start()
            if options.read_input is not None:
                start_thread(self._feed, options.read_input)
            return self._follow(self._number, progress, write)
        finally:
            self._is_over.set()

    def _run_unseen(self, argv: Sequence[str], given: bytes, write: Write) -> int:
        read_input = partial(io.BytesIO(given).read, INPUT_BYTES_MAX) if given else None
        step = WorkspaceStep(self._command, None, self._display)
        try:
            progress = step._attend(StepOptions(argv, {}, read_input), lambda: None, write)
        except (Problem, OSError):
            with suppress(Problem):
                step.send_signal(signal.SIGKILL, _SIGNAL_SECONDS)
            raise
        assert progress.exit_code is not None
        return progress.exit_code

    def _quote(self, text: str) -> str:
        """A seller's words must not pass for Econode's advice."""
        return f"{self._seller.name} says: {text!r}"

    def _start(self, request: StartStep) -> StepProgress:
        if self._files is None:
            return self._ask_until_started(request)
        with self._files.lock():
            if self._files.list_killed():  # else this step's files would count as theirs
                self._deliver(self._files, self._collect())
            for _ in range(_ATTEMPTS_MAX - 1):
                with suppress(FileChanged):
                    if progress := self._start_with_edits(self._files, request, is_last=False):
                        return progress
                    request = replace(request, overwrites=True)
            if progress := self._start_with_edits(self._files, request, is_last=True):
                return progress
        raise self._seller.make_problem("it refuses the edits")

    def _ask_until_started(self, request: StartStep) -> StepProgress:
        while not (progress := self._seller.ask(request, StepProgress)).has_started:
            if not progress.is_known:
                raise CommandForgotten(self._seller)
            if progress.conflicts:
                break
            if progress.phase:
                self._display.print_status_once(f"{self._seller.name}: {progress.phase}")
        return progress

    def _start_with_edits(
        self, files: WorkspaceFiles, request: StartStep, is_last: bool
    ) -> StepProgress | None:
        """None after a conflict. The workspace's versions have then come home, and may be replaced.

        The last attempt also replaces later ones, since some process keeps writing the file.
        """
        edits = files.plan()
        setup = plan_setup(files, self._job, edits)
        recipe, chunks = self._upload(files, edits)
        known = None if is_last and request.overwrites else files.read_position()[1]
        pending = files.note_sending(edits)
        first = request = replace(request, known_changes=known)
        if setup:  # it must come between the edits and the step
            argv = b"sh", b"-c", setup.script
            first = replace(first, step=secrets.randbits(60), argv=argv, has_input=False)
        first = replace(first, edits=recipe, chunks=chunks)
        if not (progress := self._ask_until_started(first)).has_started:
            files.note_refused(pending)
            self._deliver(files, progress)
            return None
        unwritten = {x.path for x in edits.entries if is_within(x.path, *progress.unwritten)}
        displaced = files.commit(edits, unwritten)
        displaced.lost.update(progress.discarded)
        self._turn, self._known = files.read_position()
        paths = {held.entry.path for held in displaced.held}
        still_held = [held for held in self._report.held if held.entry.path not in paths]
        self._report = dataclasses.replace(self._report, held=still_held + displaced.held)
        self._display.note_stayed_home(edits.scan.left)
        names = PathNames(os.fsencode(files.project.folder), files.find_working_folder())
        for line in describe_edits(names, edits, displaced, unwritten):
            self._display.print_status(line)
        if setup is None:
            return progress
        if line := setup.finish(self._follow(first.step, progress, lambda *_: None).exit_code):
            self._display.print_status(line)
        return self._ask_until_started(replace(request, known_changes=self._known))

    def _upload(self, files: WorkspaceFiles, edits: Edits) -> tuple[bytes, list[bytes]]:
        """The recipe of the edits, and all their chunks if those can go with the request."""
        if not edits.entries:
            return b"", []
        source = files.open_chunks(edits)
        recipe, chunks = cut_bytes(manifest.encode_manifest(edits.entries))
        keys = manifest.list_keys(edits.entries)
        if manifest.count_bytes(recipe + b"".join(keys)) <= ENCLOSED_BYTES_MAX:
            return recipe, [*chunks.values(), *source.read(keys)]
        return transfer.upload(self._seller, edits.entries, lambda _: source, self._display), []

    def _feed(self, read_input: Callable[[], bytes]) -> None:
        offset = 0
        with suppress(Problem):  # the step has ended, or its polls report the same
            while True:
                data = read_input()
                request = FeedStep(self._command.run, self._number, offset, data, not data)
                while not (self._is_over.is_set() or self._seller.ask(request, Done).is_taken):
                    pass
                if self._is_over.is_set() or not data:
                    return
                offset += len(data)

    def _follow(self, step: int, progress: StepProgress, write: Write) -> StepProgress:
        offset = 0
        while True:
            offset += len(progress.log)
            for stream, data in messages.split_log(progress.log):
                write(stream, data)
            if progress.exit_code is not None:
                if progress.remark:
                    self._display.print_status(self._quote(progress.remark))
                return progress
            if progress.phase:
                self._display.print_status_once(f"{self._seller.name}: {progress.phase}")
            poll = PollStep(self._command.run, step, offset, self._known)
            progress = self._seller.ask(poll, StepProgress)

    def _collect(self) -> StepProgress:
        return StepProgress(True, changes=self._command.find_changes(None))

    def _finish(self, files: WorkspaceFiles, progress: StepProgress, exit_code: int) -> int:
        with files.lock():
            if exit_code != 128 + signal.SIGKILL:  # a kill has come too late, if at all
                files.forget_killed([self._number])
            # Another step has come between, or the seller could not collect the changes.
            if files.read_position()[0] != self._turn or progress.changes is None:
                progress = self._collect()
            self._deliver(files, progress)
        self._display.note_folder(files.project.folder)
        reporter = JobReporter(self._display, files.project, self._job, files.find_working_folder())
        if self._report != DeliveryReport():
            self._display.print_status(reporter.describe_changes(self._report))
            reporter.finish(self._report, may_ask=False)
        self._display.note_delivery([], [], {os.fsdecode(x): "commits" for x in self._bundles}, {})
        # Edits of source code are meant for the next steps, which have them. Those edits, and what
        # the workspace has only started from, count at its end.
        own = [x for x in self._report.held if x.run == self._job and not x.is_own_source]
        return reporter.conclude(exit_code, dataclasses.replace(self._report, held=own))

    def _deliver(self, files: WorkspaceFiles, progress: StepProgress) -> None:
        if (recipe := progress.changes) is None:
            return
        killed = files.list_killed()
        if recipe != files.read_position()[1]:
            self._download(files, recipe, progress.chunks)
        files.forget_killed(killed)

    def _download(self, files: WorkspaceFiles, recipe: bytes, chunks: Sequence[bytes]) -> None:
        seller = self._seller
        enclosed = {manifest.make_key(chunk): chunk for chunk in chunks}
        changes = transfer.download_manifest(seller, recipe, enclosed)
        bundler = Bundler(files, self._job, self._run_unseen, self._display)
        self._bundles += bundler.bring_commits(changes)
        download = partial(transfer.download, seller, self._display, enclosed=enclosed)
        self._report.add(files.deliver(seller.peer, seller.is_trusted(), recipe, changes, download))


def run_attended(step: WorkspaceStep, options: StepOptions, display: Display, job: str) -> int:
    """Run a step on this process's own streams. Its signals, and its end, reach the step."""
    display.forward_signals(step.send_signal)
    has_started = threading.Event()
    interrupts = 0

    def on_start() -> None:
        has_started.set()
        display.announce_attended(job)

    def on_interrupt(*_: object) -> None:
        nonlocal interrupts
        interrupts += 1
        if interrupts > 1 or not has_started.is_set():
            raise KeyboardInterrupt
        start_thread(display.pass_signal, signal.SIGINT)

    previous = {signal.SIGINT: signal.signal(signal.SIGINT, on_interrupt)}
    for number in (signal.SIGTERM, signal.SIGHUP):
        previous[number] = signal.signal(number, signal.default_int_handler)
    try:
        return step.run(options, on_start)
    except (KeyboardInterrupt, OSError):
        display.pass_signal(signal.SIGKILL)
        raise
    finally:
        for number, handler in previous.items():
            signal.signal(number, handler)
