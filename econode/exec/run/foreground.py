"""Follows a bought command until it ends.

The main thread follows its output. Further threads pass on its input and Ctrl-C. The job counts as
unfetched from its first output or its end at the latest.
"""

import signal
import threading
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from functools import partial

import msgspec

from econode.exec.folders.baseline import note_unfetched
from econode.exec.formats.messages import Done, Interrupt, Outcome
from econode.exec.formats.streams import MAIN_TERMINAL, Open
from econode.exec.run.early_download import EarlyDownload
from econode.exec.run.purchase import CommandPurchase
from econode.exec.run.remote_command import CommandForgotten, RemoteCommand
from econode.exec.run.standard_input import forward_input
from econode.functions.termination import start_thread
from econode.problem import Problem
from econode.project.file_kinds import compile_patterns

_OUTPUT_TAIL_BYTES = 32 << 10


class Ending(msgspec.Struct, frozen=True):
    """How a command has ended. `problem` is why its input could not be passed on."""

    outcome: Outcome
    output_tail: bytes
    is_interrupted: bool
    problem: Problem | None


def attend(
    purchase: CommandPurchase, early: EarlyDownload, report_abandoned: Callable[[str], None]
) -> Ending | None:
    """None if the user has interrupted the command, and no outcome has come. Raises Problem.

    `report_abandoned` gets the reason before a command is given up.
    """
    command, order = purchase.command, purchase.order
    link = command.seller.link
    display = link.display
    forwarder = _InputForwarder(command, report_abandoned)
    note_begun = partial(note_unfetched, purchase.payload.shipment.project.history, link.short_id)
    tail = bytearray()

    def close_output(stream: int) -> None:
        if not command.close_output(stream):
            command.cancel()

    def write(stream: int, data: bytes) -> None:
        if not tail:  # it may have results now, even if this process is killed
            note_begun()
        tail.extend(data)
        del tail[:-_OUTPUT_TAIL_BYTES]
        display.relay(stream, data, close_output)

    if order.has_input:
        start_thread(forwarder.forward_input)
    previous_handler = signal.signal(signal.SIGINT, forwarder.on_interrupt)
    try:
        on_phase = partial(display.show_phase, command.seller.name)
        on_pieces = None if order.idle_s else early.add_pieces  # steps move a workspace's baseline
        follow = partial(command.follow, write, on_phase, on_pieces=on_pieces)
        if order.has_terminal or order.idle_s:  # these may make results without any logged output
            note_begun()
        if order.idle_s:  # only now is its seller final, and knows of it
            command.poll(None)
            display.announce_attended(link.job)
        compile_patterns()  # the seller is starting the container meanwhile
        outcome = _attend_terminal(command, follow) if order.has_terminal else follow()
    except Problem as problem:
        if forwarder.interrupts:
            return None
        report_abandoned(problem.detail)
        if problem.type != "seller-failed" or isinstance(problem, CommandForgotten):
            raise
        remedy = f"if it had begun, its files may still come: econode job fetch {link.short_id}"
        raise problem.reword(remedy=remedy) from None
    except OSError as error:
        report_abandoned(str(error))
        raise
    finally:
        forwarder.is_over.set()
        signal.signal(signal.SIGINT, previous_handler)
    assert outcome is not None
    display.note_state(outcome.exit_code)
    note_begun()
    early.finish()
    return Ending(outcome, bytes(tail), bool(forwarder.interrupts), forwarder.problem)


class _InputForwarder:
    """Passes input and Ctrl-C on. A second Ctrl-C kills the command, and a third this process.

    There is no lock, since each field has one writer. The main thread sets `is_over` and, in its
    signal handler, `interrupts`. The input's thread sets `problem` before it cancels the command,
    so the main thread finds that problem once it sees the cancellation.
    """

    def __init__(self, command: RemoteCommand, report_abandoned: Callable[[str], None]) -> None:
        self._report_abandoned = report_abandoned
        self._command = command
        self.is_over = threading.Event()
        self.interrupts = 0
        self.problem: Problem | None = None

    def forward_input(self) -> None:
        try:
            forward_input(self._command, is_spooled=False, is_over=self.is_over)
        except Problem as problem:
            self.problem = problem
            if not self.interrupts:
                self._report_abandoned(problem.detail)
            self._command.cancel()

    def on_interrupt(self, *_: object) -> None:
        self.interrupts += 1
        if self.interrupts > 2:
            raise KeyboardInterrupt
        # A signal handler interrupts the main thread anywhere, so another thread does the sending.
        start_thread(self._interrupt if self.interrupts == 1 else self._command.cancel)

    def _interrupt(self) -> None:
        command = self._command
        with suppress(Problem):
            if command.seller.with_timeout(0).ask(Interrupt(command.run), Done).is_taken:
                return
        command.cancel()


def _attend_terminal(
    command: RemoteCommand, follow: Callable[[], Outcome | None]
) -> Outcome | None:
    """Connect the command's terminal, while a thread follows the seller's remarks."""
    from econode.exec.run.terminal import TerminalSession

    outcome: Future[Outcome | None] = Future()

    def follow_remarks() -> None:
        try:
            outcome.set_result(follow())
        except (Problem, OSError) as error:
            outcome.set_exception(error)

    command.poll(None)
    start_thread(follow_remarks)
    with suppress(Problem):  # the run has ended, and its outcome says why
        from econode.exec.run.remote_stream import RemoteStream  # only a terminal needs it

        stream = RemoteStream(command.polled_seller, Open(command.run, MAIN_TERMINAL))
        link = command.seller.link
        try:
            TerminalSession(stream, link.display).run()
        except KeyboardInterrupt:  # the line may be down, so nothing waits for the files
            with suppress(OSError):  # the terminal may be gone, too
                fetch = f"econode job fetch {link.short_id}"
                link.display.print_status(f"that ends the command; to get its files: {fetch}")
            raise
    return outcome.result()
