"""Decides where a job's items run: `FunctionScheduler.handle` turns each event into a list of
actions."""

from collections.abc import Callable
from math import inf
from typing import Any, NamedTuple

from econode.errors import TaskFailed
from econode.formats import failure_codes
from econode.functions.scheduling import events, home, sending
from econode.functions.scheduling.actions import Action, PutInTask
from econode.functions.scheduling.checking import Agree, JobChecks
from econode.functions.scheduling.events import Cause, Event, PackFailed, PackFault
from econode.functions.scheduling.idleness import Idleness
from econode.functions.scheduling.model import (
    AllowedMachines,
    Burst,
    DirectPack,
    Fitness,
    HeldBatch,
    ItemStage,
    Policy,
    SellerDealings,
    SellerPresence,
    WorkItem,
    Workload,
)
from econode.functions.scheduling.records import Records
from econode.functions.scheduling.roster import REFUSED_SECONDS, SellerRoster
from econode.functions.scheduling.state import SchedulerState

_SWEEP_SECONDS = 0.1
"""The interval between scans for unneeded packs and idle slots. A scan visits all of them."""
_DRIVER_OWNED_STAGES = (ItemStage.IN_TASK, ItemStage.RELEASED, ItemStage.RESERVED)


class TaskAdvice(NamedTuple):
    """How much of a workload may go into tasks now, if they are wanted at all."""

    is_wanted: bool
    items: int
    tasks_max: int | None
    serving: list[str]
    """The sellers that get packs instead."""
    excluded: list[str]


class FunctionScheduler:
    """Schedules the items of one job. Not thread-safe."""

    def __init__(self, policy: Policy, records: Records, agree: Agree) -> None:
        self.state = SchedulerState(policy)
        self.records = records
        self._roster = SellerRoster(self.state, records)
        self.checking = JobChecks(self.state, records, self._roster, agree)
        self.idleness = Idleness(self.state)
        self.own_runs = 0
        self.own_seconds = 0.0
        self._next_sweep_s = 0.0
        self._handlers: dict[type, Callable[[Any], None]] = {
            events.Tick: lambda _: None,
            events.Submitted: self._on_submitted,
            events.ItemEnded: self._on_ended,
            events.Reserved: self._on_reserved,
            events.Returned: self._on_returned,
            events.RunEnded: self._on_run_ended,
            events.KeptHome: self._on_kept_home,
            events.WaitingFailed: self._on_waiting_failed,
            events.SellersListed: self._roster.update,
            events.LineChanged: self._on_line_changed,
            events.SellerBanned: self._on_seller_banned,
            events.SellerExcluded: self._on_seller_excluded,
            events.TrustEnded: self._on_trust_ended,
            events.PackEnded: self._on_pack_ended,
            events.TaskWanted: self._on_task_wanted,
            events.TasksRefused: self._on_tasks_refused,
            events.TaskDelivered: self._on_task_delivered,
            events.Compared: self.checking.note_verdict,
        }

    @property
    def wake_s(self) -> float:
        """When a `Tick` is due, unless another event comes first."""
        return self.state.wake_s

    def handle(self, event: Event, now: float) -> list[Action]:
        """Apply an event at the time `now`, in seconds. Returns the actions to carry out."""
        state = self.state
        state.now = now
        self._handlers[type(event)](event)
        if self._can_defer(event):
            state.wake_at(now)
        else:
            self._plan()
        actions = state.actions
        state.actions = []
        return actions

    def _can_defer(self, event: Event) -> bool:
        """Whether planning can wait for a further event. Most events of a large job are such."""
        if isinstance(event, events.Submitted) and event.has_more:
            return not (event.workload.runs_here and self.state.idle_workers)
        if isinstance(event, events.ItemEnded) and self.state.items:
            return bool(event.item.run or event.item.workload.being_read)
        return isinstance(event, events.Reserved)

    def _plan(self) -> None:
        state = self.state
        state.wake_s = inf
        self._roster.end_pauses()
        self._fill_workers()
        for workload in state.workloads:
            self._fill_sellers(workload)
        self.checking.release_passed()
        self._fill_workers()
        self.checking.start_first_on_spare()
        if state.now >= self._next_sweep_s or not state.items:
            self._next_sweep_s = state.now + _SWEEP_SECONDS
            sending.cancel_needless(state)
            self.idleness.sample()
        else:
            state.wake_at(self._next_sweep_s)

    def _fill_workers(self) -> None:
        while self.state.idle_workers:
            if not (self.checking.start_next() or home.start_next(self.state)):
                return

    def _fill_sellers(self, workload: Workload) -> None:
        wave: dict[SellerDealings, list[WorkItem]] = {}
        while pack := sending.send_pack(self.state, workload):
            self.checking.draw_for_pack(pack)
            wave.setdefault(pack.account, []).extend(pack.items)
        for account, items in wave.items():
            self.checking.draw_first(account, items)

    # --- questions of the driver ------------------------------------------------------------------

    def list_sendable(self) -> list[Workload]:
        """List the workloads with items that are worth sending."""
        state = self.state
        return [
            workload
            for workload in state.workloads
            if sending.count_spare(state, workload, sending.WORTH_SENDING_SECONDS)
        ]

    def list_banned(self) -> list[str]:
        return [
            seller.peer
            for seller in self.state.sellers.values()
            if seller.presence is SellerPresence.BANNED
        ]

    def advise_tasks(self, workload: Workload) -> TaskAdvice:
        state = self.state
        serving = [account.seller.peer for account in sending.list_serving(state, workload)]
        items = sending.count_spare(state, workload, sending.ALONE_SECONDS)
        excluded = [
            peer
            for peer, account in workload.accounts.items()
            if account.fitness is Fitness.EXCLUDED
        ]
        tasks_max = sending.get_trial_task_limit(state, workload)
        return TaskAdvice(sending.wants_tasks(state, workload), items, tasks_max, serving, excluded)

    # --- items ------------------------------------------------------------------------------------

    def _on_submitted(self, event: events.Submitted) -> None:
        state = self.state
        workload = event.item.workload = event.workload
        if workload not in state.workloads:
            state.workloads[workload] = None
            workload.burst = Burst()
            workload.first_submitted_s = min(workload.first_submitted_s, state.now)
            if workload.home_reason:
                state.place(workload, AllowedMachines.HOME, workload.home_reason)
        workload.burst.submitted += 1
        workload.burst.open += 1
        workload.burst.idle_since_s = inf
        state.items[event.item] = None
        if event.stage is not ItemStage.WAITING:
            state.move(event.item, event.stage)
        else:
            state.queue(event.item)

    def _on_ended(self, event: events.ItemEnded) -> None:
        state = self.state
        item = event.item
        workload = item.workload
        if item not in state.items:
            return
        del state.items[item]
        workload.has_ended_item |= item.stage not in (
            ItemStage.WAITING,
            ItemStage.IN_TASK,
            ItemStage.IN_PACK,
        )
        workload.has_succeeded_remotely |= event.has_succeeded_away
        workload.burst.done_remotely += event.has_succeeded_away
        workload.burst.open -= 1
        state.move(item, ItemStage.ENDED)
        if item.stays_home:
            state.place(workload, AllowedMachines.ANYWHERE)
        if item.check and not (item.check.batch or (item.run and item.run.check)):
            state.close_check(item.check)
        if not workload.burst.open:
            del state.workloads[workload]
            for account in workload.accounts.values():
                self.checking.close_account(account)

    def _on_reserved(self, event: events.Reserved) -> None:
        if event.item.stage is not ItemStage.ENDED:
            self.state.move(event.item, ItemStage.RESERVED)

    def _on_returned(self, event: events.Returned) -> None:
        if event.item.stage in _DRIVER_OWNED_STAGES:
            self.state.retry(*event)

    def _on_run_ended(self, event: events.RunEnded) -> None:
        run = event.run
        item = run.item
        del self.state.runs[run]
        run.outcome = event.outcome
        run.seconds = self.state.now - run.began_s
        if event.outcome is not None and not run.is_study:
            item.workload.timing.note_local_run(run.seconds)
            item.workload.burst.next_repeat_at_s = 0.0
        if run.check is not None:
            self.checking.note_run(run.check, run)
        if not run.is_imitation:
            self.own_runs += event.outcome is not None
            self.own_seconds += run.seconds
            item.run = None
            if item.stage is ItemStage.AT_HOME:  # it was stopped for a result that was then refused
                self.state.queue(item)

    def _on_kept_home(self, event: events.KeptHome) -> None:
        if event.workload.runs_here:
            self.state.place(event.workload, AllowedMachines.HOME, event.reason)

    def _on_waiting_failed(self, event: events.WaitingFailed) -> None:
        if not event.workload.runs_here:
            for item in list(event.workload.waiting):
                self.state.fail(item, event.error)

    # --- sellers ----------------------------------------------------------------------------------

    def _on_line_changed(self, event: events.LineChanged) -> None:
        self.state.is_connected = event.is_open

    def _on_seller_banned(self, event: events.SellerBanned) -> None:
        self._roster.ban(event.peer, is_outvoted=event.is_outvoted)

    def _on_seller_excluded(self, event: events.SellerExcluded) -> None:
        self._roster.exclude(self.state.get_account(event.workload, event.peer), event.reason)

    def _on_trust_ended(self, event: events.TrustEnded) -> None:
        policy = self.state.policy
        self.state.policy = policy._replace(trusted=policy.trusted - {event.peer})

    def _on_pack_ended(self, event: events.PackEnded) -> None:
        pack = event.pack
        if pack not in self.state.packs:
            return
        del self.state.packs[pack]
        pack.account.seller.pack_count -= 1
        if isinstance(event.answers, PackFailed):
            self._roster.note_fault(pack.account, event.answers)
            answers = [event.answers] * len(pack.items)
        else:
            answers = self._apply_time_limit(event, event.answers)
            self._roster.note_answers(event, answers)
        if pack.checks:
            self.checking.note_votes(pack, answers)
            return
        pairs = list(zip(pack.items, answers, strict=True))
        results = {
            item: answer
            for item, answer in pairs
            if answer is not None and not isinstance(answer, PackFailed)
        }
        for item, answer in reversed(pairs):
            if item not in results:
                self._retry(pack, item, answer)
        if results:
            batch = HeldBatch(pack.account, event.billed_s / len(results), is_direct=True)
            self.checking.hold_results(batch, results)

    def _apply_time_limit(self, event: events.PackEnded, answers: list[Any]) -> list[Any]:
        """Fail an item that has used up the user's time limit, instead of allowing it more time."""
        limit_s = self.state.policy.seconds_max
        was_allowed_less = event.allowance_s + 0.001 < limit_s  # allowances are in whole ms
        has_stopped_early = event.billed_s < 0.9 * limit_s
        if was_allowed_less or has_stopped_early:
            return answers
        timed_out = PackFailed(PackFault.ITEM, f"the call took more than {limit_s:g} seconds")
        return [
            timed_out
            if isinstance(answer, PackFailed) and answer.fault is PackFault.OVERRUN
            else answer
            for answer in answers
        ]

    def _retry(self, pack: DirectPack, item: WorkItem, failed: PackFailed | None) -> None:
        state = self.state
        if item.check is not None:
            state.close_check(item.check)
        if item.stage is ItemStage.ENDED:
            return
        if failed is None or failed.fault not in (PackFault.ITEM, PackFault.LEFT):
            state.queue(item)
        elif failed.fault is PackFault.LEFT:
            state.retry(item, Cause.LOST, TaskFailed("", failed.detail, failure_codes.SELLERS_LEFT))
        elif sending.send_elsewhere(state, pack, item) and item.pack:
            self.checking.draw_for_pack(item.pack)
        else:
            detail = f"worker {pack.account.seller.peer}: {failed.detail}"
            state.retry(item, Cause.FAILED, TaskFailed("", detail, failure_codes.RUN_FAILED))

    # --- tasks ------------------------------------------------------------------------------------

    def _on_task_wanted(self, event: events.TaskWanted) -> None:
        state = self.state
        workload = event.workload
        if workload.waiting and workload.placement is AllowedMachines.ANYWHERE:
            workload.first_task_s = min(workload.first_task_s, state.now)
            state.actions.append(PutInTask(state.take_for_sellers(workload, ItemStage.IN_TASK)))

    def _on_tasks_refused(self, event: events.TasksRefused) -> None:
        event.workload.no_tasks_until_s = self.state.now + REFUSED_SECONDS

    def _on_task_delivered(self, event: events.TaskDelivered) -> None:
        by_workload: dict[Workload, dict[WorkItem, Any]] = {}
        for item, result in event.results.items():
            if item.stage is ItemStage.IN_TASK:
                by_workload.setdefault(item.workload, {})[item] = result
        for workload, results in by_workload.items():
            account = self.state.get_account(workload, event.peer)
            batch = HeldBatch(account, event.item_s, is_direct=False, label=event.label)
            self.checking.hold_results(batch, results)
