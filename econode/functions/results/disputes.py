"""Resolves disputes: calls for which a seller and its checkers gave different results.

The buyer's own machine studies the call, to find the parts of its result that vary by themselves.
A task's results are used if only these parts differ. Otherwise a seller with another stable part
is wrong, and the call is queued for the own machine's process pool, which gives the result that the
program gets. In the code, `executor` and `agent` hold sellers' PeerIds.

A checker is another seller that ran the call again. Calls travel in auctioned tasks, or in packs:
batches that go straight to one seller.
"""

from collections.abc import Mapping, Sequence
from pathlib import Path

from econode.errors import FunctionFailed, NotReproducible
from econode.formats.file_list import decode_with_files
from econode.functions.calls import FunctionCall, FunctionOutcome, SellerResult
from econode.functions.local.own_machine import OwnWorker
from econode.functions.results.decoding import decode_result
from econode.functions.results.endings import CallCompleter
from econode.functions.results.large_values import has_value_in_file
from econode.functions.results.tolerances import Tolerances
from econode.functions.results.variation import compare_values, study
from econode.functions.scheduling.events import Cause, Returned, SellerBanned, TaskDelivered
from econode.functions.scheduling.model import BY_BUYER
from econode.functions.termination import start_thread
from econode.runtime.replies import INLINE_BYTES_MAX

CheckerOutputs = Mapping[FunctionCall, Mapping[str, bytes]]
"""For each disputed call of a direct pack, the outputs that its checkers gave, by PeerId."""
_Studies = dict[FunctionCall, tuple[FunctionOutcome, bool]]
"""For each call that ran twice here: the first outcome, and whether the stable parts agreed."""


class Disputes:
    """The disputes of one Executor.

    `dispatcher.changed` guards this object. With `sealed`, the files that sellers return
    are encrypted, so their sizes are not compared with those of the own machine's files.
    """

    def __init__(
        self,
        endings: CallCompleter,
        scratch: Path,
        tolerances: Tolerances,
        sealed: bool,
    ) -> None:
        self._endings = endings
        self._dispatcher = endings.dispatcher
        self._sealed = sealed
        self._scratch = scratch
        self._tolerances = tolerances
        self.workers: set[OwnWorker] = set()
        """One local worker for each dispute in progress."""
        self._is_stopped = False

    def settle(
        self,
        mismatches: Sequence[tuple[FunctionCall, NotReproducible]],
        rivals: CheckerOutputs | None = None,
        seconds: float = 0.0,
    ) -> None:
        """Start a thread that resolves the calls of a task or a pack whose results differed.
        `seconds` is the time that each call of a task took."""
        worker = OwnWorker(self._scratch)
        with self._dispatcher.changed:
            self.workers.add(worker)
        start_thread(self._resolve, worker, mismatches, rivals, seconds)

    def stop(self) -> None:
        """Kill the local runs of all disputes, and wait for their threads. On return each disputed
        call has either ended or waits for another run."""
        with self._dispatcher.changed:
            self._is_stopped = True
            for worker in self.workers:
                worker.stop()
            self._dispatcher.changed.wait_for(lambda: not self.workers)

    def _resolve(
        self,
        worker: OwnWorker,
        mismatches: Sequence[tuple[FunctionCall, NotReproducible]],
        rivals: CheckerOutputs | None = None,
        seconds: float = 0.0,
    ) -> None:
        is_reproducible = False
        studies: _Studies = {}
        try:
            if rivals is None and self._is_natural_variation(worker, mismatches, studies):
                mismatches = [pair for pair in mismatches if not self._deliver(*pair, seconds)]
            disputed = [
                (call, error)
                for call, error in mismatches
                if error.disputed and call.program.runs_here
            ]
            is_reproducible = bool(disputed) and all(
                self._ban_wrong_sellers(worker, call, error, (rivals or {}).get(call, {}), studies)
                for call, error in disputed
            )
        finally:
            worker.close()
            for outcome, _ in studies.values():
                self._endings.delete_downloads(outcome.files)
            for call, error in mismatches:
                may_run_remotely = is_reproducible and not error.disputed
                if not call.program.runs_here or self._is_stopped:
                    self._endings.fail(call, error)
                else:
                    cause = Cause.DOUBTED if may_run_remotely else Cause.NEEDS_HOME
                    self._dispatcher.tell(Returned(call, cause))
            with self._dispatcher.changed:
                self.workers.discard(worker)
                self._dispatcher.changed.notify_all()

    def _study(
        self, worker: OwnWorker, call: FunctionCall, studies: _Studies
    ) -> tuple[FunctionOutcome, bool]:
        if call not in studies:
            studies[call] = study(worker, call, self._endings, self._tolerances.alike)
        return studies[call]

    def _is_natural_variation(
        self,
        worker: OwnWorker,
        mismatches: Sequence[tuple[FunctionCall, NotReproducible]],
        studies: _Studies,
    ) -> bool:
        """Whether a task's disputed results vary by themselves, and are right in their stable
        parts. The network's checkers compare all parts."""
        disputed = [(call, error) for call, error in mismatches if error.disputed]
        if not (disputed and self._dispatcher.scheduler.state.policy.workers):
            return False
        try:
            return all(self._matches_in_stable_parts(worker, *pair, studies) for pair in disputed)
        except (FunctionFailed, OSError, ValueError):
            return False

    def _matches_in_stable_parts(
        self, worker: OwnWorker, call: FunctionCall, error: NotReproducible, studies: _Studies
    ) -> bool:
        program = call.program
        files, body = decode_with_files(error.output or b"")
        if files or not program.is_installed:
            return False
        if program.variation.parts:
            own = worker.check(call, self._endings.make_download_path)
            self._endings.delete_downloads(own.files)
            if not self._differ(call, own, body):
                return True
        own, _ = self._study(worker, call, studies)
        return bool(program.variation.parts) and not self._differ(call, own, body)

    def _deliver(self, call: FunctionCall, error: NotReproducible, seconds: float) -> bool:
        """Pass on a result of a task whose dispute is explained. Returns False if there is none."""
        try:
            files, body = decode_with_files(error.output or b"")
        except ValueError:
            return False
        checks_all = self._dispatcher.scheduler.state.policy.checks == "all"
        if files or (checks_all and not error.disputed):
            return False
        label = "all_within_tolerance" if checks_all else BY_BUYER
        result = SellerResult([], body, label, error.task, error.executor)
        self._dispatcher.tell(TaskDelivered(error.executor, {call: result}, label, seconds))
        return True

    def _ban_wrong_sellers(
        self,
        worker: OwnWorker,
        call: FunctionCall,
        error: NotReproducible,
        checker_outputs: Mapping[str, bytes],
        studies: _Studies,
    ) -> bool:
        """Mark each seller as wrong whose output differs from this machine's in a stable part.

        Returns False if this machine cannot tell.
        """
        try:
            own, is_stable = self._study(worker, call, studies)
        except (FunctionFailed, OSError):
            return False
        review = self._endings.review
        if not is_stable or (own.files and call.program.variation.parts):
            review.pin_locally(call.program, f"gives another result in each run; {error.remedy}")
            return False
        reply = decode_result(call, own)
        if review.may_differ(call, reply):
            return True
        outputs = {error.executor: error.output, **checker_outputs}
        wrong = [seller for seller in outputs if self._is_contradicted(call, own, outputs[seller])]
        if reply.raised and len(wrong) == len(outputs):  # only this machine has failed so
            return False
        for seller in wrong:
            self._dispatcher.tell(SellerBanned(seller))
        return True

    def _differ(self, call: FunctionCall, own: FunctionOutcome, body: bytes) -> bool:
        return bool(compare_values(call.program, own.body, body, self._tolerances.across))

    def _is_contradicted(
        self, call: FunctionCall, own: FunctionOutcome, output: bytes | None
    ) -> bool:
        try:
            files, body = decode_with_files(output or b"")
            if has_value_in_file(
                body
            ):  # its file is not here, so only a far smaller value refutes it
                return len(own.body) < INLINE_BYTES_MAX // 2
            reply = decode_result(call, FunctionOutcome(body, [Path(file.name) for file in files]))
            if reply.missing is not None or self._endings.review.list_missing_resources(
                call, reply
            ):
                return False  # the seller lacked files, packages or programs
            sizes = [file.stat().st_size for file in own.files]
            has_other_files = not self._sealed and sizes != [file.size for file in files]
            return has_other_files or self._differ(call, own, body)
        except ValueError:  # the bytes cannot be decoded as a result
            return True
