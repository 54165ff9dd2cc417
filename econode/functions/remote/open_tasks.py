"""Tracks an Executor's open tasks until they end.

A task is auctioned to a seller, and each of its inputs is one call of the Executor's function. The
buyer's own machine races the sellers, so a task is needless, and is cancelled, once all its calls
have finished elsewhere. A checker is a second node that runs the task again. A lone seller has no
checker, and is paid when the buyer accepts its result.

`ExecutorPurse` adds up the tasks' cost, and `Intake` passes their results on to the calls' futures.
"""

import threading
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from econode.client.caller import ApiCaller
from econode.client.transport import finish
from econode.errors import Error, Refused, TaskFailed
from econode.formats import failure_codes
from econode.formats.file_list import InvalidFileList, decode_with_files
from econode.functions.calls import FunctionCall, SellerResult
from econode.functions.progress import Warner
from econode.functions.remote.purse import ExecutorPurse
from econode.functions.remote.watcher import TaskWatcher
from econode.functions.results.intake import Intake
from econode.functions.scheduling.events import Cause, Returned, SellerBanned
from econode.outcomes import OpenTask, Result
from econode.tasks.feeder import BatchItem, TaskInputs, is_unanswered
from econode.tasks.record import InputLocation
from econode.work import FINAL_STATES

_CANCELS_AT_ONCE = 16
_CHECKER_WAIT_DIVISOR = 10
"""If only one seller is left, a task gives up waiting for a checker once the wait exceeds the
task's age divided by this number.

An older task thus waits longer, so that a long run is not lost while its checker restarts.
"""
_CANCELLABLE = ("opened", "bidding", "working")
_CANCEL_RETRIES_MAX = 4

OnEnd = Callable[[OpenTask, list[Any]], None]
"""A callback that gets an ended task, and its inputs that have no outcome and were not paid for."""


@dataclass(slots=True)
class _TrackedTask:
    """An open task. `on_end` is None if an earlier run of the program opened it."""

    task: OpenTask
    on_end: OnEnd | None
    needs_checker: bool
    opened_s: float = field(default_factory=time.monotonic)
    is_cancelled: bool = False
    cancel_attempts: int = 0
    is_given_up: bool = False
    has_lost_sellers: bool = False

    @property
    def is_needless(self) -> bool:
        calls: Iterable[Any] = (item.given for item in self.task.inputs)
        return all(call.future.done() for call in calls if call)


class ExecutorTasks:
    """The Executor's open tasks. Use this object from one thread. Its methods raise Error only if
    the node is unreachable."""

    def __init__(self, caller: ApiCaller, intake: Intake, purse: ExecutorPurse) -> None:
        self._caller = caller
        self._intake = intake
        self._purse = purse
        self._dispatcher = intake.endings.dispatcher
        self.watcher = TaskWatcher(caller, self._dispatcher.changed)
        self._open: dict[str, _TrackedTask] = {}
        self._to_poll: set[str] = set()
        self._warn = Warner()

    def __len__(self) -> int:
        return len(self._open)

    def add(self, parcel: TaskInputs[Any], on_end: OnEnd, needs_checker: bool) -> None:
        opened = OpenTask(parcel.task, parcel.inputs, parcel.size_bytes)
        self._open[parcel.task] = _TrackedTask(opened, on_end, needs_checker)
        self.watcher.add(parcel.task, parcel.position or 0, parcel.committee)

    def count_awaited(self) -> int:
        return sum(not tracked.is_given_up for tracked in self._open.values())

    def give_up_unchecked(self, lone_seconds: float) -> bool:
        """Queue again the calls of tasks that have waited too long for a checker.

        `lone_seconds` is how long there has been only one seller. Returns whether any task was
        given up.
        """
        oldest_s = time.monotonic() - lone_seconds * _CHECKER_WAIT_DIVISOR
        has_given_up = False
        for tracked in self._open.values():
            if tracked.on_end and tracked.needs_checker and tracked.opened_s > oldest_s:
                items: Sequence[Any] = tracked.task.inputs
                tracked.task.inputs = [BatchItem(item.number, b"", b"") for item in items]
                tracked.needs_checker = False
                tracked.is_given_up = True
                has_given_up = True
                tracked.on_end(tracked.task, [])
                for item in reversed(items):
                    self._dispatcher.tell(Returned(item.given))
        return has_given_up

    def note_sellers_left(self) -> None:
        """Record that the sellers have left. If an open task now fails, its calls are not to blame,
        and are run again."""
        for tracked in self._open.values():
            tracked.has_lost_sellers = True

    def poll_all(self) -> None:
        """Poll every task: the node was unreachable, and their events may have been missed."""
        self._to_poll.update(self._open)

    def adopt(self, call: FunctionCall, location: InputLocation) -> None:
        """Follow the task that an earlier program opened for the call."""
        task, number, count = location
        if task not in self._open:
            opened = OpenTask(task, [BatchItem(index, b"", b"") for index in range(count)])
            self._open[task] = _TrackedTask(opened, None, needs_checker=False)
            self.watcher.start_polling(task)
        inputs: Any = self._open[task].task.inputs
        if inputs[number].given:  # an identical call has already adopted that input
            self._dispatcher.tell(Returned(call))
        else:
            inputs[number] = BatchItem(number, call, call.data)
        self._to_poll.add(task)

    def drop_adopted(self) -> None:
        for task in [task for task, tracked in self._open.items() if tracked.on_end is None]:
            self._drop(task)

    def cancel_needless(self) -> None:
        """Cancel the tasks whose calls are all done.

        The requests are sent in parallel, so that the committee handles them in one round of
        consensus.
        """
        own = (
            tracked
            for tracked in self._open.values()
            if tracked.on_end and not tracked.is_cancelled
        )
        needless = [tracked for tracked in own if tracked.is_needless]
        errors = list[Error]()
        remaining = iter(needless)

        def cancel() -> None:
            for tracked in remaining:
                try:
                    self._cancel(tracked)
                except Error as error:
                    errors.append(error)
                    return

        threads = [
            threading.Thread(target=cancel, daemon=True) for _ in needless[:_CANCELS_AT_ONCE]
        ]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        if errors:
            raise errors[0]

    def _cancel(self, tracked: _TrackedTask) -> None:
        task = tracked.task.task
        try:
            key = f"cancel-{task}-{tracked.cancel_attempts}"
            finish(self._caller.send("POST", f"/v1/tasks/{task}/cancel", key=key))
            self._purse.note_fees()
        except Refused as refused:
            self._charge_or_raise_refusal(refused)
        tracked.is_cancelled = True
        tracked.cancel_attempts += 1
        self.watcher.start_polling(task)
        self._to_poll.add(task)

    def _charge_or_raise_refusal(self, refused: Refused) -> None:
        if is_unanswered(refused):
            raise refused
        if refused.status == 409 and not failure_codes.is_task_ended_refusal(refused):
            self._purse.note_fees()  # a refusal by the committee costs a fee

    async def collect(self) -> None:
        """End the calls of the tasks that have ended."""
        self._to_poll |= self.watcher.pop_updated() & self._open.keys()
        for task in list(self._to_poll):
            await self._collect(self._open[task])
            self._to_poll.discard(task)

    async def _collect(self, tracked: _TrackedTask) -> None:
        opened = tracked.task
        paid = None
        outcomes: list[tuple[Any, Result | Error]]
        try:
            status = await self._look(opened)
            if status["state"] not in FINAL_STATES:
                # Cancelling fails while a task's result awaits a check. If the task has since gone
                # back to auction (a new round), allow another attempt to cancel it.
                if opened.state in _CANCELLABLE:
                    retries_allowed = min(status["round"], _CANCEL_RETRIES_MAX)
                    if tracked.cancel_attempts <= retries_allowed:
                        tracked.is_cancelled = False
                return
            paid = status["paid"]
            finished, unfinished = (
                ([], []) if tracked.is_needless else await opened.fetch_outcomes(self._caller)
            )
            outcomes = [(done.input, done.outcome) for done in finished if done.input]
        except Error as error:
            if is_unanswered(error):
                raise
            outcomes = [(item.given, error) for item in opened.inputs if item.given]
            unfinished = []
        self._purse.note_ended(opened.task, paid)
        self._drop(opened.task)
        if tracked.on_end is None:  # an earlier program's task: queue its unfinished calls again
            failed_calls = [call for call, outcome in outcomes if isinstance(outcome, Error)]
            outcomes = [
                (call, result) for call, result in outcomes if not isinstance(result, Error)
            ]
            calls: list[Any] = [*failed_calls, *(item.given for item in unfinished)]
            for call in filter(None, calls):
                self._dispatcher.tell(Returned(call))
        elif not tracked.is_given_up:
            tracked.on_end(opened, unfinished)
        for seller in opened.outvoted:
            self._dispatcher.tell(SellerBanned(seller))
        seconds = (time.monotonic() - tracked.opened_s) / len(opened.inputs)
        outcomes = [(call, outcome) for call, outcome in outcomes if not call.future.done()]
        results = [
            (call, _decode_outcome(outcome))
            for call, outcome in outcomes
            if not self._requeue_if_lost(tracked, call, outcome)
        ]
        self._intake.take(results, seconds)

    def _requeue_if_lost(
        self, tracked: _TrackedTask, call: FunctionCall, outcome: Result | Error
    ) -> bool:
        """Report a call whose seller left or whose result is gone. Returns whether it is one."""
        if isinstance(outcome, Refused) and outcome.type == "not-found":
            self._dispatcher.tell(Returned(call, Cause.LOST, outcome))
            self._warn(f"calls run again although they may have been paid: {outcome}", "missing")
            return True
        if type(outcome) is not TaskFailed or tracked.task.state == "cancelled":
            return False
        is_unfetched = isinstance(cause := outcome.__cause__, Error) and is_unanswered(cause)
        is_lost = (
            is_unfetched or tracked.has_lost_sellers or outcome.code in failure_codes.SELLER_LOST
        )
        if not is_lost:
            return False
        self._dispatcher.tell(Returned(call, Cause.LOST, outcome))
        if is_unfetched:
            self._warn(f"calls run again although they were paid: {outcome}", "unfetched")
        return True

    async def _look(self, opened: OpenTask) -> Any:
        """Fetch the task's state, and accept a lone seller's result at once.

        The result is not checked first, because rejecting it would not return the payment to the
        buyer: those credits would be destroyed.
        """
        read = partial(self._caller.ask_json, "GET", f"/v1/tasks/{opened.task}", {"paid": "true"})
        opened.update(status := await read())
        if (status["state"], status["verification"]) == ("delivered", "accepted"):
            try:
                await opened.pay(self._caller)
            except Refused as refused:  # the seller is paid even if the buyer never answers
                self._charge_or_raise_refusal(refused)
            opened.update(status := await read())
        return status

    def _drop(self, task: str) -> None:
        self.watcher.drop(task)
        self._to_poll.discard(task)
        del self._open[task]


def _decode_outcome(outcome: Result | Error) -> SellerResult | Error:
    if isinstance(outcome, Error):
        return outcome
    try:
        return SellerResult(
            *decode_with_files(outcome), outcome.checks, outcome.task, outcome.executor
        )
    except InvalidFileList as error:
        detail = f"its result cannot be read: {error}"
        return TaskFailed(outcome.task, detail, failure_codes.INVALID_RESULT)
