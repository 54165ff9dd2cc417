"""One command at a seller, as `econode exec` sees it."""

import secrets
import signal
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, wait
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from econode.errors import Error
from econode.exec import transfer
from econode.exec.describe.options import Options
from econode.exec.display import Display
from econode.exec.formats import messages
from econode.exec.formats.manifest import ManifestEntry, count_bytes, make_key
from econode.exec.formats.messages import (
    Collect,
    Collected,
    Done,
    Fetched,
    FilePiece,
    Leftovers,
    Order,
    Outcome,
    Poll,
    Progress,
)
from econode.exec.formats.steps import CloseOutput, Signal
from econode.exec.link import SellerFailed, SellerLink
from econode.formats.direct_packs import MS_MAX, RUN_TERMS, PackHead, encode_input
from econode.functions.remote.line import PackEnding
from econode.problem import Problem

if TYPE_CHECKING:
    from econode.exec.folders.receiving.delivery import Delivery
    from econode.exec.folders.receiving.placing import DeliveryReport

_FIRST_HOLD_MS = 600_000
"""The run time for which credits are reserved at first."""
_SHARED_HOLD_MS = 1_000
"""The run time that an array or a checked run reserves of a budget at first. Others need some."""
CONNECT_TIMEOUT_SECONDS = 30.0
BILLING_TIMEOUT_SECONDS = 10.0
_WITHHELD_POLLS_MAX = 60
FORGOTTEN_REMEDY = "its log is gone, and so are any files that you have not fetched; run it again"


class CommandForgotten(SellerFailed):
    """The seller no longer has a command, so its results will never come."""

    def __init__(self, seller: SellerLink) -> None:
        super().__init__(seller.name, "it no longer has this command", FORGOTTEN_REMEDY)


def encode_purchase(
    order: Order, cores: int, memory_bytes: int, budget: int | None
) -> tuple[bytes, int]:
    """The input of the call that buys a command, and the most milliseconds to pay for."""
    has_whole_budget = budget is not None and order.is_whole_job
    limit_ms = MS_MAX
    if order.time_limit_s and not order.is_array:
        limit_ms = min(MS_MAX, 1_000 * (order.time_limit_s + 2 * messages.TERM_SECONDS))
    hold_ms = min(limit_ms, MS_MAX if has_whole_budget else _FIRST_HOLD_MS)
    if (order.is_array or order.is_checked) and budget is not None:
        hold_ms = _SHARED_HOLD_MS
    data = encode_input(PackHead(hold_ms, 0, 1, cores, memory_bytes), [messages.encode(order)])
    return data, limit_ms


class RemoteCommand:
    """Buys one run, follows its log and fetches its files. Methods raise Problem."""

    def __init__(
        self, seller: SellerLink, run: bytes | None = None, will_fetch: bool = False
    ) -> None:
        self._will_fetch = will_fetch
        self.changes: list[ManifestEntry] = []
        """Those of the last `fetch`."""
        self._enclosed: dict[bytes, bytes] = {}
        """The chunks that have come with the outcome."""
        self.run = run or secrets.token_bytes(16)
        self.seller = seller
        self.polled_seller = replace(seller, on_unreachable=self._on_unreachable)
        self._purchase: Future[PackEnding] | None = None
        self.cancel: Callable[[], None] = lambda: None

    def buy(self, order: Order, cores: int, options: Options) -> None:
        data, limit_ms = encode_purchase(order, cores, options.memory_bytes, options.budget)
        terms = RUN_TERMS.pack(self.run, limit_ms, options.is_detached)
        self._will_fetch = True
        request, self._purchase = self.seller.link.send(self.seller.peer, data, terms)
        self.cancel = partial(self.seller.link.runs.cancel, request)

    def find_problem(self) -> Problem | None:
        """Why this node has ended the run, or could not begin it."""
        if self._purchase is None or not self._purchase.done():
            return None
        if not isinstance(error := self._purchase.result().output, Error):
            return None
        detail = "the command was cancelled" if error.type == "cancelled" else error.detail
        return Problem(
            error.type, detail.replace(self.seller.peer, self.seller.name), remedy=error.remedy
        )

    def has_ended(self) -> bool:
        """Whether the purchase is over."""
        return self._purchase is not None and self._purchase.done()

    def await_bill(self) -> None:
        """Wait a while for the end of the purchase, after which the job's cost is final."""
        if self._purchase is not None:
            wait([self._purchase], BILLING_TIMEOUT_SECONDS)

    def _on_unreachable(self, unreachable_s: float) -> None:
        if problem := self.find_problem():
            raise problem
        self.seller.on_unreachable(unreachable_s)

    def poll(
        self, offset: int | None, phase: str | None = None, known_pieces: int | None = None
    ) -> Progress:
        """Ask for the log, once the seller has the command and its payment."""
        poll = Poll(self.run, offset, phase, self._will_fetch and phase is not None, known_pieces)
        empty_polls = 0
        while True:
            is_purchase_pending = self._purchase is not None and not self._purchase.done()
            progress = self.polled_seller.ask(poll, Progress)
            if progress.is_known and not progress.is_withheld:
                return progress
            if not is_purchase_pending:
                empty_polls += 1
            if problem := self.find_problem():
                raise problem
            empty_polls_max = _WITHHELD_POLLS_MAX if progress.is_known else 0
            if empty_polls > empty_polls_max:
                if progress.is_waiting:
                    raise self.seller.make_problem(progress.phase)
                raise CommandForgotten(self.seller)

    def follow(
        self,
        write: Callable[[int, bytes], object],
        on_phase: Callable[[Progress], None],
        *,
        waits: bool = True,
        on_pieces: Callable[[Sequence[FilePiece]], None] | None = None,
    ) -> Outcome | None:
        """Pass the whole output to `write`, and return the outcome.

        If `waits` is false, stop at the log's current end; None then means that it still runs.
        `on_pieces` learns which chunks of the results can be fetched before the outcome comes.
        """
        offset = known_pieces = 0
        phase = ""
        while True:
            progress = self.poll(
                offset, phase if waits else None, known_pieces if on_pieces else None
            )
            if on_pieces and progress.pieces:
                known_pieces += len(progress.pieces)
                on_pieces(progress.pieces)
            offset += len(progress.log)
            for stream, data in messages.split_log(progress.log):
                write(stream, data)
            if progress.is_waiting and progress.phase != phase:
                on_phase(progress)
            phase = progress.phase
            if progress.outcome is not None:
                self._enclosed = {make_key(chunk): chunk for chunk in progress.chunks}
                self.await_bill()
                return progress.outcome
            is_at_log_end = len(progress.log) < messages.BATCH_BYTES // 2
            if not waits and is_at_log_end:
                return None

    def fetch(
        self, outcome: Outcome | None, delivery: "Delivery", display: Display | None
    ) -> "DeliveryReport":
        """Deliver the command's changes; without an `outcome`, those so far. Raises OSError."""
        from econode.exec.folders.receiving.judging import RunEnd  # the delivery has imported it

        end = RunEnd.RUNNING
        if outcome is not None:
            end = RunEnd.STOPPED if outcome.exit_code is None else RunEnd.EXITED
        changes = self.changes = self.list_changes(outcome)
        if display and outcome and (line := outcome.describe_ended_programs()):
            display.print_status_once(line)
        if outcome is not None:  # first, since repeating a delivery would append its lines again
            self._fetch_leftovers(outcome.leftovers, delivery, display)
        delivery.deliver(changes, partial(self.download, display), end=end)
        if outcome is not None:
            delivery.close()
            self.release()
        self._enclosed = {}
        return delivery.report

    def find_changes(self, outcome: Outcome | None) -> bytes:
        """The recipe of the manifest of the run's changes."""
        if outcome is None or outcome.changes is None:
            return self.seller.ask(Collect(self.run), Collected).changes
        return outcome.changes

    def list_changes(self, outcome: Outcome | None) -> list[ManifestEntry]:
        return transfer.download_manifest(self.seller, self.find_changes(outcome), self._enclosed)

    def download(self, display: Display | None, keys: list[bytes]) -> Iterator[bytes]:
        return transfer.download(self.seller, display, keys, self._enclosed)

    def _fetch_leftovers(
        self, leftovers: Leftovers, delivery: "Delivery", display: Display | None
    ) -> None:
        files = transfer.download_manifest(self.seller, leftovers.files)
        size = count_bytes(b"".join(entry.recipe for entry in files))
        if len(files) > messages.LEFTOVER_FILES_MAX or size > messages.LEFTOVER_BYTES_MAX:
            raise self.seller.make_problem("it has sent too much from outside the project")
        if files:
            delivery.keep_outside(files, partial(transfer.download, self.seller, display))
        delivery.report.discarded.update(leftovers.discarded)
        delivery.report.lost.update(leftovers.lost)

    def send_signal(self, number: int, timeout_s: float, step: int | None = None) -> bool:
        """Whether a signal has reached the command, or one of its steps."""
        request = Signal(self.run, step, secrets.randbits(60), signal.Signals(number).name)
        return self.seller.with_timeout(timeout_s).ask(request, Done).is_taken

    def close_output(self, stream: int, step: int | None = None) -> bool:
        """Whether the seller has closed the pipe of an output. Release 0.7.0 refuses."""
        try:
            return self.polled_seller.ask(CloseOutput(self.run, step, stream), Done).is_taken
        except SellerFailed:
            return False

    def release(self) -> None:
        self.seller.link.send(self.seller.peer, messages.encode(Fetched(self.run)))
