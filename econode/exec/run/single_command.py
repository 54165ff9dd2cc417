"""Runs one command at the best seller, as if it ran here.

Invariants:
- A command goes to a second seller only after the first has confirmed its withdrawal, so it never
  runs at both.
- The baseline is saved before the order is sent, so `econode job fetch` can deliver the results
  even if this process is killed.
- An attended job counts as unfetched from its first output or its end at the latest, until its
  delivery has returned.

The main thread follows the command. Further threads pass on its input and Ctrl-C.
"""

import os
import select
import signal
import stat
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import ExitStack, suppress
from functools import partial

from msgspec.structs import replace

from econode.exec import transfer
from econode.exec.deliver import earlier_job
from econode.exec.deliver.reporter import choose_exit_code
from econode.exec.display import shorten
from econode.exec.launch import Launch, describe_cost
from econode.exec.link import Seller
from econode.exec.place.candidates import explain_no_seller
from econode.exec.routes import SHOW
from econode.exec.run.ports import Forwarder
from econode.exec.run.remote_command import RemoteCommand
from econode.exec.run.remote_stream import RemoteStream
from econode.folders.baseline import load_baseline, note_delivered, note_unfetched
from econode.folders.project import FileChanged
from econode.formats.commands.messages import BATCH_BYTES, Done, Input, Interrupt, Order, Outcome
from econode.formats.commands.queue_messages import Withdraw, Withdrawn
from econode.formats.commands.steps import WORKSPACE_ARGV
from econode.formats.commands.streams import MAIN_TERMINAL, Open
from econode.machine.machine_size import count_cores
from econode.pool.termination import start_thread
from econode.problem import Problem
from econode.project.file_kinds import compile_patterns
from econode.schemas.commands import CommandBid
from econode.text.quantities import format_count

_BID_SECONDS = 2.0
_CLEARLY_BIGGER = 2
_OUTPUT_TAIL_BYTES = 32 << 10
_SCANS_MAX = 3
_PIPE_SECONDS = 1.0
_GATHER_SECONDS = 0.002
_INTERRUPTED = 128 + signal.SIGINT
_MAY_OVERSUBSCRIBE = {
    "OMPI_MCA_rmaps_base_oversubscribe": "1",
    "PRTE_MCA_rmaps_default_mapping_policy": ":oversubscribe",
}
"""For Open MPI 4 and 5, which count CPUs at each `mpirun`. Borrowed ones may be gone by then."""


def run_single(launch: Launch) -> int:
    """Returns the exit code. Raises Problem."""
    with ExitStack() as cleanup:
        with launch.fail_job_on_error():
            ports = Forwarder(launch.options.ports, cleanup)
            if launch.options.after is not None:
                from econode.exec.chains.predecessor import resolve_after  # slow to import

                resolve_after(launch)
            command, order = _award(launch)
        if launch.options.is_detached:
            return _detach(launch, command, order)
        ports.start(command.seller, command.run)
        return _run_in_foreground(launch, command, order)


def _award(launch: Launch) -> tuple[RemoteCommand, Order]:
    bid = choose_bid(launch, launch.auction.list_bids())
    while True:
        command, order = _place(launch, bid)
        better = None if launch.options.is_detached else _wait_or_withdraw(launch, bid, command)
        if better is None:
            return command, order
        bid = better


def _place(launch: Launch, bid: CommandBid) -> tuple[RemoteCommand, Order]:
    """Send the project to the winning seller, and order the command."""
    launch.packer.prepare([bid])
    launch.probes.remember(launch.packer.shipment.project.history, bid.peer)
    seller = launch.checker.make_seller(bid)
    borrows = _borrows(launch, bid.peer)
    cores = bid.cores if borrows else launch.options.cores or bid.free_cores or bid.cores
    where = f"will run at {seller.name}, which is busy," if bid.wait_s else f"runs at {seller.name}"
    where = f"will run at {seller.name}" if launch.chain else where
    terms = _describe_terms(bid, cores, borrows, starts_later=launch.chain is not None)
    parts = [f"job {launch.job} {where} {terms}", launch.auction.explain_win(bid)]
    is_intended = launch.options.on is not None or launch.checker.terms[bid.peer].gpus
    if not is_intended and (own_cores := count_cores()) >= _CLEARLY_BIGGER * bid.cores:
        parts.append(f"this machine has {own_cores} cores, and may be quicker than {seller.name}")
    launch.display.print_status("; ".join([*parts, *launch.checker.describe_limits(seller)]))
    launch.note_award(bid)
    manifest, included = _upload(launch, seller)
    has_input = not launch.options.has_terminal and _has_input(launch)
    order = _make_order(launch, seller, manifest, included, has_input)
    if launch.chain:
        launch.chain.prepare(launch.packer.shipment)
    launch.packer.shipment.baseline.save(launch.packer.shipment.project.history, launch.job)
    if order.idle_s:
        from econode.folders.workspace_files import note_workspace

        note_workspace(launch.packer.shipment, launch.job)
    command = RemoteCommand(seller)
    command.buy(order, cores, launch.options)
    takes_signals = launch.checker.get_abilities(bid.peer).takes_steps
    launch.display.forward_signal = command.send_signal if takes_signals else None
    if not (launch.options.is_detached or order.idle_s):
        launch.display.announce_attended(launch.link.job)
    return command, order


def _borrows(launch: Launch, peer: str) -> bool:
    return launch.options.cores is None and launch.checker.get_abilities(peer).lends_idle_cores


def _wait_or_withdraw(launch: Launch, bid: CommandBid, command: RemoteCommand) -> CommandBid | None:
    """Wait until the command leaves the queue. Returns the bid for which it was withdrawn."""
    has_choice = launch.options.on is None or "," in launch.options.on
    may_get_rival = has_choice and (len(launch.auction.bids) > 1 or bid.wait_s)
    began_s = time.monotonic()
    while may_get_rival and (progress := command.poll(None)).is_queued:
        launch.display.print_status_once(f"{command.seller.name}: {progress.phase}")
        time.sleep(_BID_SECONDS)
        try:
            rivals = launch.auction.list_better(bid, time.monotonic() - began_s)
            allowed = [
                x for x in rivals if launch.packer.may_join(x.peer, launch.options.is_confirmed)
            ]
            better = choose_bid(launch, allowed)
        except Problem:  # nobody is better, or the own node restarts
            continue
        # The command may have got its turn since the poll. The seller then withdraws nothing.
        if command.seller.ask(Withdraw((command.run,)), Withdrawn).runs:
            launch.display.print_status(f"it leaves the queue of {command.seller.name}")
            return better
    return None


def _describe_terms(bid: CommandBid, cores: int, borrows: bool, starts_later: bool = False) -> str:
    rate = bid.rate
    size = format_count(cores, "core")
    price = f"{3_600 * rate * cores:,.0f} credits an hour"
    if borrows and cores > 1:
        size = _describe_borrowing(bid, starts_later)
        price = f"{3_600 * rate:,.0f} credits an hour for each busy one"
    return f"on {size}, for {price if rate else 'free'}"


def _describe_borrowing(bid: CommandBid, starts_later: bool) -> str:
    """A command counts only the cores that nobody else has reserved at its start."""
    if starts_later or bid.wait_s or not bid.free_cores:
        return f"those of its {bid.cores} cores that are then free"
    size = "1 core" if bid.free_cores == 1 else f"up to {bid.free_cores} cores"
    if bid.free_cores < bid.cores:
        size += f" (others have reserved the rest; --cores {bid.cores} waits for all)"
    return size


def choose_bid(launch: Launch, bids: list[CommandBid]) -> CommandBid:
    """The first of these sellers that can run the command."""
    problems = []
    for bid in bids:
        try:
            launch.checker.check(bid, launch.options.argv[0])
        except Problem as problem:
            problems.append(problem)
        else:
            return bid
    raise explain_no_seller(problems, launch.options.argv[0])


def _upload(launch: Launch, seller: Seller) -> tuple[bytes, bytes]:
    """Returns the recipes of the project's manifest, and of the included files'.

    A file may change between the scan and its upload. The project is then scanned again.
    """

    def attempt() -> tuple[bytes, bytes]:
        included = launch.packer.upload_surroundings(seller)
        entries = launch.packer.shipment.entries.values()
        source = launch.packer.shipment.open_unhashed_chunks
        may_enclose = launch.checker.get_abilities(seller.peer).stores_offered_chunks
        history = launch.packer.shipment.project.history if may_enclose else None
        return transfer.upload(seller, entries, source, launch.display, history), included

    for _ in range(_SCANS_MAX - 1):
        with suppress(FileChanged):
            return attempt()
        launch.packer.rescan()
    return attempt()


def _make_order(
    launch: Launch, seller: Seller, manifest: bytes, included: bytes, has_input: bool
) -> Order:
    options = launch.options
    terminals = [] if options.is_detached else launch.display.terminals
    variables = {"PYTHONUNBUFFERED": "1"} if options.is_detached else {}
    if _borrows(launch, seller.peer):
        variables |= _MAY_OVERSUBSCRIBE
    columns = rows = 0
    if terminals:
        variables["TERM"] = "dumb" if os.environ.get("TERM") == "dumb" else "xterm-256color"
        columns, rows = os.get_terminal_size(terminals[0])
    if options.has_terminal:
        from econode.exec.run.terminal import read_size

        rows, columns = read_size() or (0, 0)
        variables["PROMPT_TOOLKIT_NO_CPR"] = "1"  # nobody answers where the cursor is
    return launch.orders.make_order(
        seller,
        WORKSPACE_ARGV if options.idle_s else options.argv,
        variables,
        manifests=(manifest,),
        included=included,
        borrows=_borrows(launch, seller.peer),
        follows=launch.chain is not None,
        idle_s=options.idle_s,
        has_input=has_input,
        has_terminal=options.has_terminal,
        has_forwarded_ports=bool(options.ports),
        terminals=tuple(terminals),
        is_merged=not options.is_detached and os.path.sameopenfile(1, 2),
        size=(min(rows, 1_000), min(columns, 1_000)),
    )


def _has_input(launch: Launch) -> bool:
    status = os.fstat(0)
    if os.path.samestat(status, os.stat(os.devnull)):
        return False
    if not launch.options.is_detached or stat.S_ISREG(status.st_mode):
        return True
    if stat.S_ISCHR(status.st_mode):
        return False
    # A script's own input is often a pipe that stays open and silent.
    is_ready = _wait_for_input(_PIPE_SECONDS)
    if not is_ready:
        launch.display.print_status("standard input is silent, so the detached command gets none")
    return is_ready


def _wait_for_input(timeout_s: float | None) -> bool:
    readable, _, _ = select.select([0], [], [], timeout_s)
    return bool(readable)


def _is_in_background() -> bool:
    with suppress(OSError):
        return os.tcgetpgrp(0) != os.getpgrp()
    return False


def _read_input(is_over: threading.Event) -> bytes:
    """Wait for input, and take all that is ready, up to one message."""
    data = b""
    with suppress(OSError):  # the terminal has gone
        while len(data) < BATCH_BYTES and _wait_for_input(_GATHER_SECONDS if data else None):
            if is_over.is_set():  # the input now answers Econode's own question
                break
            if _is_in_background():  # a read would stop this process
                time.sleep(_PIPE_SECONDS)
                continue
            more = os.read(0, BATCH_BYTES - len(data))
            data += more
            if not more or os.isatty(0):
                break
    return data


def _forward_input(command: RemoteCommand, is_spooled: bool, is_over: threading.Event) -> int:
    """Returns the number of bytes sent."""
    offset = 0
    while True:
        data = _read_input(is_over)
        if is_over.is_set():
            return offset
        request = Input(command.run, offset, data, not data, is_spooled)
        while not command.seller.ask(request, Done).is_taken:
            if problem := command.find_problem():
                raise problem
        if not data:
            return offset
        offset += len(data)


def _report_failure(launch: Launch, reason: str) -> None:
    """Tell the node why the command is given up. Without a reason, it counts as cancelled.

    So this must precede the cancellation, which makes the node record the job's end.
    """
    with suppress(Problem):  # the first error is the one to report
        if launch.link.call(SHOW, prefix=launch.link.job).state == "running":
            launch.report(reason, failed=1, closed=True)


def _detach(launch: Launch, command: RemoteCommand, order: Order) -> int:
    try:
        progress = command.poll(None)
        if order.has_input and not _forward_input(command, True, is_over=threading.Event()):
            order = replace(order, has_input=False)  # an empty pipe ties the job to no seller
        may_be_off = launch.chain is None or launch.chain.announce()
    except (Problem, KeyboardInterrupt) as error:
        if isinstance(error, Problem):
            _report_failure(launch, error.detail)
        command.cancel()
        raise
    if progress.outcome is not None and progress.outcome.failure:
        raise command.seller.make_problem(progress.outcome.failure)
    if progress.is_queued and launch.chain is None:
        _let_it_move(launch, command, order)
    launch.orders.arrange_absence(may_be_off)
    return 0


def _let_it_move(launch: Launch, command: RemoteCommand, order: Order) -> None:
    from econode.exec.run.spares import leave_spares

    try:
        leave_spares(
            launch, command.seller.peer, order, partial(_make_order, launch, has_input=False)
        )
    except (Problem, OSError) as error:  # the job is queued all the same, so the user needs its id
        launch.display.print_status(f"it stays in that queue: {error}")


class _InputForwarder:
    """Passes input and Ctrl-C on. A second Ctrl-C kills the command, and a third this process.

    There is no lock, since each field has one writer. The main thread sets `is_over` and, in its
    signal handler, `interrupts`. The input's thread sets `problem` before it cancels the command,
    so the main thread finds that problem once it sees the cancellation.
    """

    def __init__(self, launch: Launch, command: RemoteCommand) -> None:
        self._launch = launch
        self._command = command
        self.is_over = threading.Event()
        self.interrupts = 0
        self.problem: Problem | None = None

    def forward_input(self) -> None:
        try:
            _forward_input(self._command, is_spooled=False, is_over=self.is_over)
        except Problem as problem:
            self.problem = problem
            if not self.interrupts:
                _report_failure(self._launch, problem.detail)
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
        stream = RemoteStream(command.polled_seller, Open(command.run, MAIN_TERMINAL))
        link = command.seller.link
        try:
            TerminalSession(stream, link.display).run()
        except KeyboardInterrupt:  # the line may be down, so nothing waits for the files
            with suppress(OSError):
                fetch = f"econode job fetch {shorten(link.job)}"
                link.display.print_status(f"that ends the command; to get its files: {fetch}")
            raise
    return outcome.result()


def _prepare_interaction(launch: Launch, command: RemoteCommand, order: Order) -> None:
    """A terminal or a workspace may make results without any logged output."""
    if order.has_terminal or order.idle_s:
        note_unfetched(launch.packer.shipment.project.history, launch.job)
    if order.idle_s:  # only now is its seller final, and knows of it
        command.poll(None)
        launch.display.announce_attended(launch.link.job)


def _explain_failure(launch: Launch, seller: Seller, output: bytes) -> None:
    from econode.exec.deliver.failure_hints import FailureHints  # slow to import

    hints = FailureHints(launch.packer.shipment, launch.consent, launch.options.argv)
    use = launch.checker.system.uses.get(seller.peer)
    installations = [path for part in use.installations for path in part.targets] if use else []
    for line in hints.explain_failure(output, bool(launch.options.image), installations):
        launch.display.print_status(line)
    launch.explain_system([seller.peer], output)


def _run_in_foreground(launch: Launch, command: RemoteCommand, order: Order) -> int:
    display = launch.display
    seller = command.seller
    forwarder = _InputForwarder(launch, command)
    history = launch.packer.shipment.project.history
    tail = bytearray()

    def write(stream: int, data: bytes) -> None:
        if not tail:  # it has begun, so it may have results even if this process is killed
            note_unfetched(history, launch.job)
        tail.extend(data)
        del tail[:-_OUTPUT_TAIL_BYTES]
        display.write(stream, data)

    if order.has_input:
        start_thread(forwarder.forward_input)
    previous_handler = signal.signal(signal.SIGINT, forwarder.on_interrupt)
    try:
        follow = partial(command.follow, write, partial(display.show_phase, seller.name))
        _prepare_interaction(launch, command, order)
        compile_patterns()  # the seller is starting the container meanwhile
        outcome = _attend_terminal(command, follow) if order.has_terminal else follow()
    except Problem as problem:
        if forwarder.interrupts:
            return _INTERRUPTED
        _report_failure(launch, problem.detail)
        if problem.type == "seller-failed":
            problem.remedy = (
                f"if it had begun, its files may still come: econode job fetch {launch.job}"
            )
        raise
    except OSError as error:
        if not isinstance(error, BrokenPipeError):  # by `| head`, the user ends the command
            _report_failure(launch, str(error))
        raise
    finally:
        forwarder.is_over.set()
        signal.signal(signal.SIGINT, previous_handler)
    assert outcome is not None
    launch.packer.stop_supplying()
    display.summary.exit_code = outcome.exit_code
    note_unfetched(history, launch.job)
    with earlier_job.explain_delivery_errors(launch.job):
        baseline = launch.packer.shipment.baseline
        if order.idle_s:  # its steps have moved the baseline
            baseline = load_baseline(history, launch.job)
        delivery = launch.make_delivery(seller, baseline)
        report = command.fetch(outcome, delivery, display)
    note_delivered(history, launch.job)
    ending = "stopped" if outcome.exit_code is None else f"exit code {outcome.exit_code}"
    with suppress(Problem):  # the node has just stopped
        ending += f", {describe_cost(launch.link.call(SHOW, prefix=launch.link.job))}"
    reporter = launch.make_reporter()
    display.print_status(f"{ending}; {reporter.describe_changes(report)}")
    if outcome.exit_code and not forwarder.interrupts:
        _explain_failure(launch, seller, bytes(tail))
    reporter.finish(report, may_ask=not launch.options.is_confirmed)
    if outcome.exit_code is not None:
        return choose_exit_code(outcome.exit_code, report)
    if forwarder.interrupts:
        return _INTERRUPTED
    raise forwarder.problem or command.find_problem() or seller.make_problem(outcome.failure)
