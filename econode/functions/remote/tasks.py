"""Opens auctioned tasks for an Executor's calls, as fast as the sellers have capacity.

It handles the calls that are not sent directly (`direct.py`). Each program (a pickled function) has
a lane, which takes its calls from the scheduler for a `Feeder` that opens tasks. One
thread does all of this, and the buyer's own worker processes never wait for that thread.

A task is a unit of work that the network auctions to a seller; it holds one or more calls. A
`PurchaseMethod` is the capability (kind of task) and the terms with which tasks are opened.
`Intake` passes the tasks' results on to the calls' futures. A lone seller has no second seller to
check it. A banned seller gave a wrong result or withheld its files.
"""

import threading
import time
from collections.abc import Callable, Iterator
from functools import partial
from math import inf
from typing import Any, cast

from econode import work
from econode.client.caller import ApiCaller
from econode.errors import Error
from econode.functions import explaining
from econode.functions.calls import FunctionCall, PickledFunction
from econode.functions.dispatcher import Dispatcher
from econode.functions.progress import Warner, show_line
from econode.functions.remote.direct import DirectSender
from econode.functions.remote.downloads import AWAY_SECONDS_MAX
from econode.functions.remote.market import (
    COMMITTEE_AWAY,
    PurchaseMethod,
    TaskMarket,
    is_for_lone_seller,
)
from econode.functions.remote.open_tasks import ExecutorTasks
from econode.functions.remote.purse import ExecutorPurse
from econode.functions.remote.sellers import REFRESH_SECONDS, PurchaseMethodCache, is_absence
from econode.functions.remote.traffic import FileTraffic
from econode.functions.results.intake import Intake
from econode.functions.scheduling.events import Cause, Returned, TasksRefused, WaitingFailed
from econode.functions.scheduling.model import ItemStage
from econode.functions.scheduling.roster import REFUSED_SECONDS
from econode.functions.scheduling.scheduler import TaskAdvice
from econode.outcomes import OpenTask
from econode.tasks.driver import CREDITS_RETRY_S
from econode.tasks.feeder import Feeder, TaskInputs, is_unanswered
from econode.tasks.record import InputLocation, JobAttempt
from econode.tasks.scheduler import SchedulingOptions, TaskAllowance, TaskScheduler

FIRST_TASKS = 4
"""The number of tasks that are opened before the node has reported the sellers' capacity."""
_POLL_SECONDS = 0.25
_SELLER_RETURN_SECONDS = 15.0
"""If no task can be opened and a seller of direct calls has gone missing, the calls wait this long
for that seller to return.

A node that has just started needs some seconds to reach the seller.
"""


class _Lane:
    """The calls of one program on their way into tasks.

    The lane is the `Feeder`'s iterator of inputs. It takes up to `allowed` calls.
    Unlike most iterators, it can yield again after it was exhausted.
    """

    def __init__(
        self,
        dispatcher: Dispatcher,
        program: PickledFunction,
        supply: Callable[[FunctionCall], None],
    ) -> None:
        self._dispatcher = dispatcher
        self.program = program
        self._supply = supply
        self.pending_calls: dict[FunctionCall, None] = {}
        """The calls that were taken from the scheduler, and are in no open task."""
        self.scheduler = TaskScheduler(SchedulingOptions())
        self.allowed = 0
        self.paused_until_s = 0.0
        self.refused_since_s = inf
        self.feeder: Feeder[Any] | None = None
        self.method: PurchaseMethod | None = None
        self.order: tuple[str, work.Terms] = "", {}
        """The capability and the terms of the feeder."""

    def __iter__(self) -> Iterator[FunctionCall]:
        return self

    def __next__(self) -> FunctionCall:
        if self.allowed < 1 or (call := self._dispatcher.take_for_task(self.program)) is None:
            raise StopIteration
        self.allowed -= 1
        self.pending_calls[call] = None
        try:
            self._supply(call)
        except Error:
            del self.pending_calls[call]
            self._dispatcher.tell(Returned(call))
            raise
        return call

    @property
    def capability(self) -> str:
        return self.order[0]

    @property
    def has_unanswered_request(self) -> bool:
        """Whether the last request got no response. It may have opened tasks, so it is repeated."""
        return self.feeder is not None and self.feeder.unanswered_request is not None

    def reset(self) -> None:
        """Drop the feeder, and return the calls that are in no open task to the scheduler."""
        pending = self.pending_calls
        self.pending_calls = {}
        self.feeder = None
        for call in reversed(pending):
            self._dispatcher.tell(Returned(call))

    def note_ended(self, capability: str, opened: OpenTask, unfinished: list[Any]) -> None:
        sample_task = opened.task if capability == self.capability else None
        self.scheduler.note_ended(sample_task, len(opened.inputs), opened.size_bytes)
        if (
            opened.state == "failed"
            and self.program.runs_here
            and not self.program.has_succeeded_remotely
        ):
            self.paused_until_s = time.monotonic() + REFUSED_SECONDS
        unfinished = [item for item in unfinished if item.given.needs_run]
        if self.feeder is None:
            for item in unfinished:
                self._dispatcher.tell(Returned(item.given))
        else:
            self.pending_calls.update(dict.fromkeys(item.given for item in unfinished))
            self.feeder.requeue(unfinished)


class TaskRunner:
    """Opens tasks for the scheduler's calls, and passes their outcomes to `intake`."""

    def __init__(
        self,
        caller: ApiCaller,
        market: TaskMarket,
        intake: Intake,
        purse: ExecutorPurse,
        direct: DirectSender,
        record: JobAttempt,
        count: Callable[[], dict[str, Any]],
        traffic: FileTraffic | None = None,
    ) -> None:
        self._caller = caller
        self._purse = purse
        self._direct = direct
        self._endings = intake.endings
        self._tasks = ExecutorTasks(caller, intake, purse)
        self._dispatcher = intake.endings.dispatcher
        self._supply = direct.complete_input
        self._warn = Warner()
        self._market = market
        self._sellers = PurchaseMethodCache(market)
        self._other_sellers: tuple[list[str], PurchaseMethodCache | None] = [], None
        """A cache: the sellers that get direct calls or are banned, and the market without
        them."""
        self._traffic = traffic
        self._record = record
        self._count_calls = count
        self._lanes: dict[PickledFunction, _Lane] = {}
        self._adopted: list[tuple[FunctionCall, InputLocation]] = []
        self._slots = FIRST_TASKS
        self._unreachable_since_s = inf
        self._has_ended = threading.Event()
        self._is_detached = False
        self._waits = ""

    def warn_working_alone(self, error: Error) -> None:
        self._warn(f"this machine works alone for now: {error}", "alone")

    def adopt(self, call: FunctionCall, location: InputLocation) -> None:
        """Follow the task that an earlier run of the user's program opened for the call. Called
        from another thread."""
        if self._direct.adopt(call, location):
            return
        with self._dispatcher.changed:
            self._adopted.append((call, location))
            self._dispatcher.changed.notify_all()

    def detach(self) -> None:
        """Make `run` end without cancelling the open tasks, so that the next run of the user's
        program can collect them. Called from another thread."""
        if self._record.status and self._record.status["state"] == "cancelled":
            return  # nothing goes on, and `run` has yet to learn what the cancelled tasks cost
        if (self._tasks or self._direct.is_busy) and self._record.status and not self._is_detached:
            remedy = f"to stop paying: econode job cancel {self._record.status['id'][:8]}"
            show_line(f"econode: partners' calls go on for the cache; {remedy}")
        self._is_detached = True
        self._direct.close_line()

    def end(self) -> None:
        """Tell `run` that all calls have ended. Called from another thread."""
        with self._dispatcher.changed:
            self._has_ended.set()
            self._dispatcher.changed.notify_all()

    async def run(self) -> None:
        """Work until all calls and their tasks have ended."""
        try:
            while not (
                self._is_detached
                or (self._has_ended.is_set() and not self._drop_adopted_and_check_busy())
            ):
                try:
                    await self._step()
                except Error as error:
                    if self._has_ended.is_set() or not is_unanswered(error):
                        raise
                    self._handle_node_unreachable(error)
            if self._unreachable_since_s == inf:
                await self._direct.close()
                await self._explain_idleness()
                await self._record.report(closed=True, **self._count_all())
                # The node's total also includes the fees of `econode job cancel`.
                if job := self._record.status:
                    self._purse.spent = max(self._purse.spent, job["paid"])
        except Exception as error:  # a future that never ends would hang its program
            self._endings.fail_all(error)
        finally:
            self._direct.close_line()

    def _count_all(self) -> dict[str, Any]:
        """The counts of calls that are reported to the node as the job's progress."""
        counts = self._count_calls()
        scheduler = self._dispatcher.scheduler
        counts["own_calls"] = scheduler.own_runs
        counts["own_ms"] = int(1_000 * scheduler.own_seconds)
        with self._dispatcher.changed:
            counts["notes"] = explaining.list_notes(scheduler)
        return counts

    async def _explain_idleness(self) -> None:
        with self._dispatcher.changed:
            line = explaining.explain_idleness(self._dispatcher.scheduler)
        if not line:
            return
        line = await self._caller.name_peers_in(line)
        if self._record.status:
            line += f"; see `econode job show {self._record.status['id'][:8]}`"
        show_line(f"econode: {line}")

    def _list_banned(self) -> list[str]:
        with self._dispatcher.changed:
            return self._dispatcher.scheduler.list_banned()

    def _get_task_advice(self, program: PickledFunction) -> TaskAdvice:
        with self._dispatcher.changed:
            return self._dispatcher.scheduler.advise_tasks(program)

    def _fall_back_to_direct(self, program: PickledFunction) -> bool:
        """Report that no task can be opened. Returns whether a seller takes the calls directly."""
        self._dispatcher.tell(TasksRefused(program))
        return bool(self._get_task_advice(program).serving)

    def _drop_adopted_and_check_busy(self) -> bool:
        self._tasks.drop_adopted()
        is_undecided = any(lane.has_unanswered_request for lane in self._lanes.values())
        return bool(self._tasks) or is_undecided or self._direct.is_busy

    def _handle_node_unreachable(self, error: Error) -> None:
        """Handle an unreachable node. Open tasks go on, and their results are collected later.

        After `AWAY_SECONDS_MAX` their calls run on this machine, or fail.
        """
        self._warn(f"partners' results wait until the node responds again: {error}", "away")
        self._unreachable_since_s = min(self._unreachable_since_s, time.monotonic())
        if time.monotonic() >= self._unreachable_since_s + AWAY_SECONDS_MAX:
            self._direct.runs.give_up_unsent()
            for call in self._dispatcher.list_calls(ItemStage.IN_TASK):
                self._dispatcher.tell(Returned(call, Cause.FAILED, error))
            for program in self._dispatcher.list_programs():
                self._fail_waiting(program, error)
        self._tasks.poll_all()

    async def _step(self) -> None:
        """Do one round: cancel needless work, collect results, and open further tasks. If no task
        was opened, wait briefly."""
        dispatcher = self._dispatcher
        tasks = self._tasks
        had_ended = self._has_ended.is_set()
        submissions = dispatcher.submissions
        while self._adopted:
            tasks.adopt(*self._adopted.pop())
        if had_ended:
            self._direct.cancel_all()
        else:
            await self._direct.refresh(self._report)
            await self._report()
        if self._traffic and not had_ended and dispatcher.has_calls:
            await self._traffic.poll()
        if tasks and not had_ended:
            await self._watch_sellers()
        if not self._is_detached:
            tasks.cancel_needless()
        await tasks.collect()
        has_opened = False
        for program in dict.fromkeys([*self._lanes, *dispatcher.list_programs()]):
            if program not in self._lanes:
                self._lanes[program] = _Lane(dispatcher, program, self._supply)
            has_opened |= await self._feed(self._lanes[program])
        self._unreachable_since_s = inf
        if not has_opened:
            self._wait(had_ended, submissions)

    def _wait(self, had_ended: bool, submissions: int) -> None:
        """Wait briefly, unless something has happened during the step.

        `had_ended` and `submissions`, a count, are the values from the start of the step.
        """
        dispatcher = self._dispatcher
        tasks = self._tasks
        direct = self._direct
        if direct.is_connected and not (tasks or self._adopted or had_ended):
            self._has_ended.wait(_POLL_SECONDS / 2)  # waking for each call would slow direct calls
            return
        with dispatcher.changed:
            is_ending = self._has_ended.is_set()
            if is_ending and had_ended and (tasks or direct.is_busy):
                is_ending = False  # the end is not new, and cancellations are still under way
            if not (tasks.watcher.has_updates or self._adopted or is_ending):
                dispatcher.changed.wait(
                    _POLL_SECONDS if dispatcher.submissions == submissions else _POLL_SECONDS / 10
                )

    async def _report(self) -> None:
        record = self._record
        dispatcher = self._dispatcher
        if not dispatcher.has_calls:
            self._waits = ""
        await record.report(closed=False, waits=self._waits, **self._count_all())
        if record.status and record.status["state"] == "cancelled":
            self._endings.fail_all(Error("job-cancelled", "the job was cancelled"))

    async def _watch_sellers(self) -> None:
        method = await self._sellers.refresh(self._list_banned())
        if not isinstance(method, Error):
            self._waits = ""
        elif is_absence(method):
            self._tasks.note_sellers_left()
            for program in (
                program for program, lane in self._lanes.items() if lane.scheduler.tasks
            ):
                self._warn_of_absence(program, method)
        if self._tasks.give_up_unchecked(self._sellers.lone_seconds):
            self._warn(
                "only one seller is left; until another comes, no partner checks its results"
            )

    def _has_capacity(self, lane: _Lane) -> bool:
        """Whether the sellers have capacity for another task of the lane.

        A lone seller gets more tasks in advance. It has no other seller's results to check, so it
        would be idle while the next task is opened.
        """
        scheduler = lane.scheduler
        depth = 1.5 if is_for_lone_seller(lane.capability) else 1
        first = FIRST_TASKS if scheduler.timing_samples else self._slots
        scheduler.share(
            SchedulingOptions(initial_tasks=first, measure_timeout_s=0, tasks_per_slot=depth),
            self._tasks.count_awaited(),
        )
        return scheduler.find_capacity() is not None

    async def _feed(self, lane: _Lane) -> bool:
        """Open further tasks for the lane's calls. Returns whether there was progress."""
        try:
            is_repeated = lane.has_unanswered_request
            capacity = TaskAllowance(1) if is_repeated else await self._prepare(lane)
            if capacity is None or (feeder := lane.feeder) is None:
                return False
            feeder.resume_reading()
            try:
                with self._tasks.watcher.holding_events():
                    parcels = await feeder.advance(capacity)
                    self._note_opened(lane, parcels or [], feeder.last_response)
            finally:
                self._purse.note_fees(feeder.pop_charged_refusals())
        except Error as error:
            if is_unanswered(error):
                raise
            await self._handle_refusal(lane, error)
            return False
        if is_repeated:
            self._tasks.poll_all()
        if parcels is None:
            lane.paused_until_s = time.monotonic() + CREDITS_RETRY_S
        return parcels is not None

    async def _prepare(self, lane: _Lane) -> TaskAllowance | None:
        """Give the lane a feeder, and return how many tasks it may open now, or None if none."""
        program = lane.program
        if not all(call.needs_run for call in lane.pending_calls):
            lane.reset()
        advice = self._get_task_advice(program)
        if not advice.is_wanted:
            lane.reset()
            self._waits = ""
            lane.refused_since_s = inf
            return None
        is_due = self._has_capacity(lane) and time.monotonic() >= lane.paused_until_s
        if not (is_due and (lane.pending_calls or advice.items)):
            return None
        self._record.order["name"] = self._record.order["name"] or program.name
        await self._record.open()
        if (method := await self._find_purchase_method(lane, advice.serving)) is None:
            return None
        self._purse.fee = method.fee
        lane.method = method
        self._waits = ""
        terms = method.terms.copy()
        terms["avoid"] = list(dict.fromkeys([*terms.get("avoid", ()), *sorted(advice.excluded)]))
        if lane.feeder is None or lane.order != (method.capability, terms):
            lane.reset()
            if lane.capability != method.capability:
                lane.scheduler.forget_run_times()
            lane.order = (method.capability, terms)
            calls = cast(Any, lane)
            lane.feeder = work.make_feeder(
                self._caller,
                method.capability,
                calls,
                terms,
                None,
                self._caller.allows_any_committee,
            )
            lane.feeder.join(self._record, lane.scheduler)
        available = self._get_task_advice(program).items
        # Leave half of the calls to this machine or to direct sellers, if they take any.
        lane.allowed = (available + 1) // 2 if program.runs_here or advice.serving else available
        if advice.tasks_max is not None:
            free = advice.tasks_max - lane.scheduler.tasks
            return TaskAllowance(free) if free > 0 else None
        capacity = await lane.feeder.find_capacity(available + len(lane.pending_calls))
        self._slots = max(FIRST_TASKS, lane.scheduler.advice.slots or self._slots)
        return capacity

    async def _find_purchase_method(self, lane: _Lane, serving: list[str]) -> PurchaseMethod | None:
        """Plan how to buy the lane's calls as tasks. The sellers in `serving` are left out, since
        they get direct calls. If no task can be bought now, pause the lane and return None."""
        banned = self._list_banned()
        method = None
        if not serving:
            method = await self._sellers.refresh(banned)
        else:
            avoided = [*serving, *banned]
            last_avoided, others = self._other_sellers
            if last_avoided != avoided:
                market = self._market.without(avoided)
                others = PurchaseMethodCache(market) if market else None
                self._other_sellers = avoided, others
            if others:
                method = await others.refresh(())
        if isinstance(method, PurchaseMethod):
            return method
        lane.reset()
        lane.paused_until_s = time.monotonic() + REFRESH_SECONDS
        if method is not None and not (serving or self._fall_back_to_direct(lane.program)):
            if method.type == COMMITTEE_AWAY and self._direct.partners.has_available:
                # Refresh first, since the warning names each seller's cause.
                await self._direct.partners.refresh(is_due=True)
            self._handle_unbuyable(lane, method)
        return None

    def _handle_unbuyable(self, lane: _Lane, error: Error) -> None:
        if lane.program.runs_here or self._sellers.should_wait_for_sellers:
            self._warn_of_absence(lane.program, error)
        else:
            self._fail_waiting(lane.program, error)

    def _warn_of_absence(self, program: PickledFunction, error: Error) -> None:
        awaited = "the committee" if error.type == COMMITTEE_AWAY else "a seller"
        if error.type == COMMITTEE_AWAY and (missing := self._direct.partners.missing):
            sellers = "; ".join(f"seller {peer}: {note}" for peer, note in missing.items())
            detail = f"{sellers}; and no task can be opened: {error.detail}"
            awaited = f"{awaited} or a seller"
            error = Error(error.type, detail, remedy=error.remedy)
        if program.runs_here:
            self.warn_working_alone(error)
        else:
            self._waits = f"calls wait for {awaited}: {error}"
            self._warn(self._waits, "waiting")

    def _note_opened(
        self, lane: _Lane, parcels: list[TaskInputs[FunctionCall]], response: Any
    ) -> None:
        opened = [parcel for parcel in parcels if parcel.fault is None]
        cache = self._endings.cache
        if opened:
            self._purse.note_opened(response["tasks"], response["reserved"], response["fees"])
        for parcel in parcels:
            for number, (_, call, *_) in enumerate(parcel.inputs):
                lane.pending_calls.pop(call, None)
                if parcel.fault is not None:
                    self._dispatcher.tell(Returned(call, Cause.FAILED, parcel.fault))
                elif cache is not None and not (call.run or call.future.checks):
                    # A call that Ctrl-C has just failed counts, too: the next run collects it.
                    cache.record_task(call, InputLocation(parcel.task, number, len(parcel.inputs)))
        on_end = partial(lane.note_ended, lane.capability)
        needs_checker = not is_for_lone_seller(lane.capability)
        for parcel in opened:
            self._tasks.add(parcel, on_end, needs_checker)

    async def _handle_refusal(self, lane: _Lane, error: Error) -> None:
        """Handle a refusal to open tasks.

        Direct calls or this machine take over if they can; otherwise the program's calls fail.
        """
        if error.type == "job-cancelled":
            self._endings.fail_all(error)
            return
        lane.reset()
        self._sellers.invalidate()
        if self._fall_back_to_direct(lane.program):
            lane.paused_until_s = time.monotonic() + REFUSED_SECONDS
            return
        now_s = time.monotonic()
        lane.refused_since_s = min(lane.refused_since_s, now_s)
        partners = self._direct.partners
        # A node that has just started lists no sellers yet, not even as missing.
        is_awaited = partners.missing or (
            partners.has_had_sellers and error.type == "duration-too-short"
        )
        if is_awaited and now_s < lane.refused_since_s + _SELLER_RETURN_SECONDS:
            lane.paused_until_s = now_s + REFRESH_SECONDS
            return
        may_be_absent = is_absence(error) or error.type == "files-not-held"
        if may_be_absent and await self._sellers.refresh(self._list_banned()) != lane.method:
            return
        self._fail_waiting(lane.program, error)
        if lane.program.runs_here:
            lane.paused_until_s = time.monotonic() + REFUSED_SECONDS
            self.warn_working_alone(error)

    def _fail_waiting(self, program: PickledFunction, error: Error) -> None:
        self._dispatcher.tell(WaitingFailed(program, error))
