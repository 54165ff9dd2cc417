"""Carries out the scheduler's actions on sellers' results: comparing, disputing and using them.

It also reports the outcomes of tasks to the scheduler.
"""

from collections.abc import Iterable
from dataclasses import replace
from functools import partial
from typing import cast

from econode.errors import Error, NotReproducible
from econode.formats.file_list import encode_with_files
from econode.functions.calls import FunctionCall, FunctionOutcome, SellerResult
from econode.functions.remote.downloads import Downloads, is_withheld
from econode.functions.results.comparing import OutcomeComparer, compare_deliveries
from econode.functions.results.disputes import Disputes
from econode.functions.results.endings import CallCompleter
from econode.functions.results.tolerances import Tolerances
from econode.functions.scheduling.actions import Compare, DisputeResult, ReleaseResult
from econode.functions.scheduling.events import (
    Cause,
    CheckVerdict,
    Compared,
    Returned,
    TaskDelivered,
)
from econode.functions.scheduling.model import WorkItem
from econode.functions.termination import start_thread

ACCEPTED = "accepted"
"""The value of `checks` for a task's result that no other seller has checked."""
_REMEDY = 'for work that cannot repeat, use Executor(checks="none")'


class Intake:
    """Handles the scheduler's `Compare`, `ReleaseResult` and `DisputeResult` actions.
    Thread-safe."""

    def __init__(
        self,
        endings: CallCompleter,
        disputes: Disputes,
        downloads: Downloads,
        tolerances: Tolerances,
    ) -> None:
        self.endings = endings
        self._dispatcher = endings.dispatcher
        self._disputes = disputes
        self._downloads = downloads
        self._tolerance = tolerances.alike
        self._comparer = OutcomeComparer(endings, tolerances.across)
        self._dispatcher.on(Compare, self._compare)
        self._dispatcher.on(ReleaseResult, self._release)
        self._dispatcher.on(DisputeResult, self._dispute)

    def take(
        self, outcomes: Iterable[tuple[FunctionCall, SellerResult | Error]], seconds: float
    ) -> None:
        """Report the outcomes of one task. `seconds` is the time that each call took."""
        is_checked = self._dispatcher.scheduler.state.policy.checks != "none"
        mismatches = []
        delivered: dict[tuple[str, str], dict[WorkItem, SellerResult]] = {}
        for call, outcome in outcomes:
            if isinstance(outcome, SellerResult):
                label = "" if outcome.checks == ACCEPTED else outcome.checks
                delivered.setdefault((outcome.executor, label), {})[call] = outcome
            elif not isinstance(outcome, NotReproducible):
                self._dispatcher.tell(Returned(call, Cause.FAILED, outcome))
            elif is_checked or not call.program.runs_here:
                outcome.remedy = _REMEDY if is_checked else outcome.remedy
                mismatches.append((call, outcome))
            else:
                self.endings.review.pin_locally(
                    call.program, "returns files that differ between runs"
                )
                self._dispatcher.tell(Returned(call))
        for (seller, label), results in delivered.items():
            self._dispatcher.tell(TaskDelivered(seller, results, label, seconds))
        if mismatches:
            self._disputes.settle(mismatches, seconds=seconds)

    def _compare(self, action: Compare) -> None:
        check = action.check
        self._downloads.fetch(check.result, lambda: check.is_open, partial(self._judge, action))

    def _judge(self, action: Compare, theirs: FunctionOutcome | Exception) -> None:
        make_event = partial(Compared, action.check, len(action.runs))
        if isinstance(theirs, Exception):
            self._dispatcher.tell(make_event(CheckVerdict.UNFETCHED, theirs))
            return
        try:
            event = make_event(
                self._comparer.judge(cast(FunctionCall, action.check.item), theirs, action.runs)
            )
        except NotReproducible as error:
            event = make_event(CheckVerdict.DIFFERS, error)
        except Exception as error:  # a future that never ends would hang its program
            event = make_event(CheckVerdict.UNCHECKABLE, error)
        self.endings.delete_downloads(theirs.files)  # the node keeps them for the release
        self._dispatcher.tell(event)

    def _release(self, action: ReleaseResult) -> None:
        call = cast(FunctionCall, action.item)
        on_downloaded = partial(self._complete_call, call, action.label)
        self._downloads.fetch(action.result, lambda: not call.future.done(), on_downloaded)

    def _complete_call(
        self, call: FunctionCall, label: str, outcome: FunctionOutcome | Exception
    ) -> None:
        if isinstance(outcome, Exception):
            cause = Cause.LOST if is_withheld(outcome) else Cause.FAILED
            self._dispatcher.tell(Returned(call, cause, outcome))
        elif call.run is None:
            self.endings.end(call, replace(outcome, checks=label))
        else:  # stopping this machine's run may take seconds
            start_thread(self.endings.end, call, replace(outcome, checks=label))

    def _dispute(self, action: DisputeResult) -> None:
        errors = []
        for item, result in action.results.items():
            is_disputed = item is action.item
            difference = ""
            detail = "a result of its pack differs between two sellers"
            if is_disputed:
                rival = next(iter(action.rivals.values()))
                difference = compare_deliveries(item.workload, result, rival, self._tolerance)
                detail = f"its result differs between two sellers ({difference})"
            evidence = (result.executor, is_disputed, difference, _encode(result), ())
            error = NotReproducible("", f"{item.workload.name}: {detail}", *evidence)
            error.remedy = _REMEDY
            errors.append((cast(FunctionCall, item), error))
        rivals = {peer: _encode(result) for peer, result in action.rivals.items()}
        self._disputes.settle(errors, {cast(FunctionCall, action.item): rivals})


def _encode(result: SellerResult) -> bytes:
    return encode_with_files(result.files, result.body)
