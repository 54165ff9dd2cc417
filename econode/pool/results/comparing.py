"""Compares a seller's result with runs of the same call on the buyer's machine.

If this machine takes calls, its process pool runs the call first. That also reveals a function that
depends on the program's state, which all sellers lack. If the pool disagrees, or there is none, a
process that imitates a sandbox decides.
"""

import os
from collections.abc import Sequence
from contextlib import suppress

from econode.errors import FunctionFailed, NotReproducible
from econode.pool.calls import Call, Delivery, Outcome
from econode.pool.results.arrivals import have_same_files, list_written
from econode.pool.results.decoding import read_result
from econode.pool.results.disputes import have_equal_files
from econode.pool.results.endings import Endings
from econode.pool.results.notes import clean
from econode.pool.scheduling.events import Verdict
from econode.pool.scheduling.model import Run
from econode.values import find_difference

_OTHER_KERNELS = 1e-5
"""The tolerance for comparing floats from the local process pool with floats from a sandbox. The
two may use different numeric routines."""
_OTHER_FILES = "their files differ"
_REMEDY = (
    "if the result depends on the machine or the time, wrap that part in econode.Unchecked, or use"
    ' Executor(checks="none")'
)


class Comparer:
    def __init__(self, endings: Endings, tolerance: float) -> None:
        self._endings = endings
        self._review = endings.review
        self._tolerance = tolerance

    def judge(self, call: Call, theirs: Outcome, runs: Sequence[Run]) -> Verdict:
        """Raises NotReproducible if the results differ, or the error of a run that has failed."""
        if self._review.may_differ(call, read_result(call, theirs)):
            return Verdict.INCONCLUSIVE
        outcomes = {run.is_imitation: run.outcome for run in runs if run.outcome is not None}
        for outcome in outcomes.values():
            if isinstance(outcome, BaseException):
                raise FunctionFailed(str(outcome))
        own, imitated = outcomes.get(False), outcomes.get(True)
        if imitated is not None:
            self._compare_imitation(call, own, imitated, theirs)
        elif own is None:
            return Verdict.NEEDS_RUN
        elif _compare(call, own, theirs, self._tolerance):
            is_far = _compare(call, own, theirs, _OTHER_KERNELS)
            return Verdict.DOUBTFUL if is_far else Verdict.NEEDS_RUN
        return Verdict.PASSED

    def _compare_imitation(
        self, call: Call, own: Outcome | None, imitated: Outcome, theirs: Outcome
    ) -> None:
        program = call.program
        difference = find_difference(imitated.body, theirs.body, self._tolerance)
        if not (difference or have_equal_files(imitated, theirs)):
            difference = "the returned files differ"
        left, their_left = (read_result(call, each).notes.left for each in (imitated, theirs))
        self._endings.discard(imitated.files)
        if not difference and len(left) != len(their_left):
            difference = f"{len(their_left)} written files against {len(left)}"
        if difference:
            raise self._explain(call, theirs, clean(difference))
        if own is None and left != their_left:
            told = f"{program.name} writes files that differ from run to run, or by machine"
            self._endings.dispatcher.warn(told)
        if own is not None and (found := _compare(call, own, theirs, _OTHER_KERNELS)):
            why = (
                f"gives another result in this program's processes than in new ones ({found});"
                " set up its state in an `initializer`"
            )
            if found == _OTHER_FILES:
                why = "writes other files on a partner than on this machine"
            self._review.tie(program, why)

    def _explain(self, call: Call, theirs: Outcome, difference: str) -> NotReproducible:
        program = call.program
        told = f"gives another result on worker {theirs.executor} than on this machine"
        told += f" ({difference})"
        if program.used_results:
            told += f"; {program.used_results} of its results were used before"
        found = (theirs.executor, True, difference, None, ())
        error = NotReproducible(theirs.task, f"{program.name} {told}", *found)
        error.remedy = _REMEDY
        if program.runs_here:
            self._review.pin(program, f"{told}; {_REMEDY}")
        return error


def compare_deliveries(first: Delivery, second: Delivery, tolerance: float) -> str:
    """Describe how two sellers' results differ. Returns an empty string if they agree."""
    if first.files != second.files:
        return "the returned files differ"
    if first.body == second.body:
        return ""
    return clean(find_difference(first.body, second.body, tolerance) or "")


def _compare(call: Call, own: Outcome, theirs: Outcome, tolerance: float) -> str:
    """Describe how a seller's outcome (`theirs`) differs from this machine's (`own`), in the value
    or in the written files. Returns an empty string if they agree."""
    if difference := find_difference(own.body, theirs.body, tolerance):
        return clean(difference)
    own_notes, their_notes = (read_result(call, each).notes for each in (own, theirs))
    written = list_written(theirs, their_notes)
    seen = {*own_notes.wrote, *dict(own_notes.attached)}
    has_unseen = any(name not in seen and not name.endswith("/") for name in written)
    if own_notes.wrote_unseen and not (their_notes.watched or has_unseen):
        return _OTHER_FILES
    if not written.keys() >= set(own_notes.wrote):
        return _OTHER_FILES
    # The program has had this machine's result meanwhile, and may have consumed its files.
    folder = call.context.folder
    consumed = {name for name in seen if _has_changed(os.path.join(folder, name), own.ended_ns)}
    remaining = {name: content for name, content in written.items() if name not in consumed}
    return "" if have_same_files(folder, remaining) else _OTHER_FILES


def _has_changed(path: str, since_ns: int) -> bool:
    with suppress(OSError):
        return os.stat(path).st_ctime_ns > since_ns
    return True
