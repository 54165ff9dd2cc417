"""Compares a seller's result with runs of the same call on the buyer's machine.

If this machine takes calls, its process pool runs the call first. That also reveals a function that
depends on the program's state, which all sellers lack. If the pool disagrees, or there is none, a
process that imitates a sandbox decides. Parts that vary by themselves are skipped (`variation.py`).
"""

import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from econode.errors import FunctionFailed, NotReproducible
from econode.formats.file_list import InvalidFileList, check_name
from econode.functions.calls import FunctionCall, FunctionOutcome, SellerResult
from econode.functions.results.archives import Blob
from econode.functions.results.arrivals import list_written
from econode.functions.results.decoding import decode_result
from econode.functions.results.endings import CallCompleter
from econode.functions.results.variation import compare_files, compare_values, list_files
from econode.functions.scheduling.actions import Recall
from econode.functions.scheduling.events import CheckVerdict
from econode.functions.scheduling.model import LocalRun, Workload
from econode.runtime.job import HOLDS_OWN_PATHS
from econode.values.closeness import have_same_bytes

_SANDBOX_TOLERANCE = 1e-5
"""The tolerance for comparing floats from the local process pool with floats from a sandbox. The
two may use different numeric routines."""
_FILES_DIFFER = "their files differ"
_RETURNED_FILES_DIFFER = "the returned files differ"
_WRITES_OTHER_FILES = "writes other files on a partner than on this machine"
_REMEDY = (
    "if the result depends on the machine, wrap that part in econode.Unchecked, or use"
    ' Executor(checks="none")'
)


class OutcomeComparer:
    """Gives the verdict on a seller's outcome (`theirs`), from the outcomes of the process pool
    (`own`) and of an imitated sandbox (`imitated`)."""

    def __init__(self, endings: CallCompleter, tolerance: float) -> None:
        self._endings = endings
        self._review = endings.review
        self._tolerance = tolerance
        self._pool_tolerance = max(tolerance, _SANDBOX_TOLERANCE)
        self._warned_of_files: set[Workload] = set()
        """Functions that only sellers run, and whose written files need no further study."""

    def judge(
        self, call: FunctionCall, theirs: FunctionOutcome, runs: Sequence[LocalRun]
    ) -> CheckVerdict:
        """Return the verdict on a seller's outcome, given this machine's `runs` of the call.

        Raises NotReproducible if the results differ, or the error of a run that has failed.
        """
        if self._review.may_differ(call, decode_result(call, theirs)):
            return CheckVerdict.INCONCLUSIVE
        own = _find_outcome([run for run in runs if not run.is_imitation])
        imitations = [run for run in runs if run.is_imitation]
        if (imitated := _find_outcome(imitations)) is None:
            return self._judge_own(call, own, theirs)
        if own is None and HOLDS_OWN_PATHS in decode_result(call, imitated).notes.read:
            raise FunctionFailed("its result holds the working folder's path, which a check lacks")
        is_studied = any(run.is_study for run in runs)
        if not is_studied and self._differs(call, own, imitated, theirs):
            return _choose_doubt(call, own, imitated)
        try:
            failure = _describe_failed_study(call, imitated, runs) if is_studied else ""
            if failure and self._describe_returned_difference(call, imitated, theirs):
                if own is not None:  # the process pool's result differs too
                    self._take_back(call, theirs, _describe_failed_check(failure))
                return self._judge_failed_study(call, imitated, failure)
            if is_studied:
                self._handle_unexplained(call, own, imitated, theirs)
        finally:
            for run in imitations:
                self._endings.delete_downloads(
                    run.outcome.files if isinstance(run.outcome, FunctionOutcome) else ()
                )
        is_uncompared = is_studied and call.program.keeps_history and not call.program.runs_here
        return CheckVerdict.INCONCLUSIVE if is_uncompared else CheckVerdict.PASSED

    def _judge_own(
        self, call: FunctionCall, own: FunctionOutcome | None, theirs: FunctionOutcome
    ) -> CheckVerdict:
        if own is None:
            return CheckVerdict.NEEDS_RUN
        if not _describe_difference(call, own, theirs, self._tolerance):
            return CheckVerdict.PASSED
        exceeds_tolerance = _describe_difference(call, own, theirs, self._pool_tolerance)
        return _choose_doubt(call, own) if exceeds_tolerance else CheckVerdict.NEEDS_RUN

    def _judge_failed_study(
        self, call: FunctionCall, imitated: FunctionOutcome, failure: str
    ) -> CheckVerdict:
        """Blame nobody for this machine's failure. Raises FunctionFailed if checks of the
        seller's other results would fail too."""
        program = call.program
        reason = _describe_failed_check(failure)
        if program.runs_here:
            self._review.mark_machine_dependent(program, reason)
        elif isinstance(decode_result(call, imitated).error, ImportError | MemoryError):
            raise FunctionFailed(f"it {reason}")
        else:
            warning = f"{program.name} {reason}, so a partner's result is used unchecked"
            self._endings.dispatcher.warn(warning, f"{program.name} fails in checks")
        return CheckVerdict.INCONCLUSIVE

    def _differs(
        self,
        call: FunctionCall,
        own: FunctionOutcome | None,
        imitated: FunctionOutcome,
        theirs: FunctionOutcome,
    ) -> bool:
        if self._describe_returned_difference(call, imitated, theirs):
            return True
        if own is not None:
            return bool(_describe_difference(call, own, theirs, self._pool_tolerance))
        if call.program in self._warned_of_files:
            return False
        files = _list_written_in_place(call, imitated, theirs) | list_files(call, imitated)
        return bool(compare_files(call.program, files, list_files(call, theirs)))

    def _describe_returned_difference(
        self, call: FunctionCall, imitated: FunctionOutcome, theirs: FunctionOutcome
    ) -> str:
        """Compare the values, the files that they name, and the number of other written files."""
        if difference := compare_values(call.program, imitated.body, theirs.body, self._tolerance):
            return difference
        notes = decode_result(call, imitated).notes
        their_notes = decode_result(call, theirs).notes
        if len(imitated.files) != len(theirs.files):
            return _RETURNED_FILES_DIFFER
        files = list_files(call, imitated)
        for (name, _), path in zip(notes.attached, theirs.files, strict=True):
            if compare_files(call.program, files, files | {name: path}):
                return _RETURNED_FILES_DIFFER
        own_file_count = len(notes.left) + len(_list_written_in_place(call, imitated, theirs))
        if own_file_count != len(their_notes.left):
            return f"{len(their_notes.left)} written files against {len(notes.left)}"
        return ""

    def _handle_unexplained(
        self,
        call: FunctionCall,
        own: FunctionOutcome | None,
        imitated: FunctionOutcome,
        theirs: FunctionOutcome,
    ) -> None:
        """Act on the differences that remain after a study (two local runs, see `variation.py`)."""
        program = call.program
        if program.keeps_history:
            self._review.mark_machine_dependent(
                program, "gives results that depend on its process's earlier calls"
            )
            return
        if own is not None and HOLDS_OWN_PATHS in decode_result(call, imitated).notes.read:
            if mismatch := _describe_difference(call, own, theirs, self._pool_tolerance):
                self._take_back(call, theirs, f"gives another result on a partner ({mismatch})")
            return
        if difference := self._describe_returned_difference(call, imitated, theirs):
            raise self._make_mismatch_error(call, theirs, difference)
        if own is None and self._differs(call, None, imitated, theirs):
            self._warned_of_files.add(program)
            self._endings.dispatcher.warn(f"{program.name} {_WRITES_OTHER_FILES}")
        if own is not None and (
            mismatch := _describe_difference(call, own, theirs, self._pool_tolerance)
        ):
            reason = (
                f"gives another result in this program's processes than in new ones ({mismatch});"
                " set up its state in an `initializer`"
            )
            if mismatch == _FILES_DIFFER:
                reason = _WRITES_OTHER_FILES
            self._take_back(call, theirs, reason)

    def _take_back(self, call: FunctionCall, theirs: FunctionOutcome, reason: str) -> None:
        """Act on a difference from the process pool, for which no seller is to blame."""
        program = call.program
        self._review.mark_machine_dependent(program, reason)
        self._endings.dispatcher.take_back(Recall(program, None, f"{program.name} {reason}"))
        if self._endings.cache is not None:
            self._endings.cache.invalidate_seller(theirs.executor)

    def _make_mismatch_error(
        self, call: FunctionCall, theirs: FunctionOutcome, difference: str
    ) -> NotReproducible:
        program = call.program
        reason = f"gives another result on worker {theirs.executor} than on this machine"
        reason += f" ({difference})"
        detail = f"{program.name} {reason}"
        error = NotReproducible(theirs.task, detail, theirs.executor, True, difference, None, ())
        error.remedy = _REMEDY
        if program.runs_here:
            self._review.pin_locally(program, f"{reason}; {_REMEDY}")
        return error


def _describe_failed_check(failure: str) -> str:
    return f"fails in a check on this machine ({failure})"


def _choose_doubt(call: FunctionCall, *outcomes: FunctionOutcome | None) -> CheckVerdict:
    """The verdict on a difference that needs a study, given this machine's outcomes."""
    has_raised = any(outcome and decode_result(call, outcome).raised for outcome in outcomes)
    return CheckVerdict.RAISED_HERE if has_raised else CheckVerdict.DOUBTFUL


def _describe_failed_study(
    call: FunctionCall, imitated: FunctionOutcome, runs: Sequence[LocalRun]
) -> str:
    """Describe the crash or the exception that ended a study; empty if it gave a value."""
    for run in runs:
        if run.is_study and isinstance(run.outcome, BaseException):
            return str(run.outcome)
    reply = decode_result(call, imitated)
    return reply.describe_error() if reply.raised else ""


def _list_written_in_place(
    call: FunctionCall, imitated: FunctionOutcome, theirs: FunctionOutcome
) -> dict[str, Blob]:
    """The seller's files that an imitation seems to have written into the program's own folder, as
    compiled code does by an absolute path."""
    files: dict[str, Blob] = {}
    for name in list_files(call, theirs).keys() - list_files(call, imitated).keys():
        with suppress(InvalidFileList, OSError):
            if not call.reads.predates_submission(path := _locate(call.context.folder, name)):
                files[name] = path
    return files


def _find_outcome(runs: Sequence[LocalRun]) -> FunctionOutcome | None:
    """The last outcome of these runs. Raises FunctionFailed if there are only failures."""
    ended = [run.outcome for run in runs if run.outcome is not None]
    outcomes = [outcome for outcome in ended if isinstance(outcome, FunctionOutcome)]
    if ended and not outcomes:
        raise FunctionFailed(str(ended[-1]))
    return outcomes[-1] if outcomes else None


def compare_deliveries(
    function: Workload, first: SellerResult, second: SellerResult, tolerance: float
) -> str:
    """Describe how two sellers' results differ. Returns an empty string if they agree."""
    if first.files != second.files:
        return _RETURNED_FILES_DIFFER
    if have_same_bytes(first.body, second.body):
        return ""
    return compare_values(function, first.body, second.body, tolerance)


def _describe_difference(
    call: FunctionCall, own: FunctionOutcome, theirs: FunctionOutcome, tolerance: float
) -> str:
    """Describe how a seller's outcome (`theirs`) differs from this machine's (`own`), in the value
    or in the written files. Returns an empty string if they agree."""
    if difference := compare_values(call.program, own.body, theirs.body, tolerance):
        return difference
    own_notes, their_notes = (decode_result(call, outcome).notes for outcome in (own, theirs))
    written = list_written(theirs, their_notes)
    seen = {*own_notes.wrote, *dict(own_notes.attached)}
    has_unseen = any(name not in seen and not name.endswith("/") for name in written)
    if own_notes.wrote_unseen and not (their_notes.watched or has_unseen):
        return _FILES_DIFFER
    if not written.keys() >= set(own_notes.wrote):
        return _FILES_DIFFER
    # The program has had this machine's result meanwhile, and may have consumed its files.
    folder = call.context.folder
    consumed = {name for name in seen if _has_changed(os.path.join(folder, name), own.ended_ns)}
    files = list_files(call, theirs)
    try:
        remaining: dict[str, Blob] = {
            name: _locate(folder, name) for name in files.keys() - consumed
        }
        if compare_files(call.program, files | remaining, files):
            return _FILES_DIFFER
        return ""
    except (InvalidFileList, OSError):
        return _FILES_DIFFER


def _locate(folder: str, name: str) -> Path:
    """Find the file that a seller names. Raises InvalidFileList or OSError."""
    path = Path(folder, *map(check_name, name.split("/")))
    if not path.is_file():
        raise FileNotFoundError(name)
    return path


def _has_changed(path: str, since_ns: int) -> bool:
    with suppress(OSError):
        return os.stat(path).st_ctime_ns > since_ns
    return True
