"""Drives the scheduler through one job, and checks its actions against the invariants."""

import heapq
import random
from collections import Counter, deque
from collections.abc import Callable
from functools import partial
from itertools import count
from math import inf
from typing import Any, cast

from devnet.sim.pool.market import SimulatedCall, SimulatedResult, SimulatedSellers
from devnet.sim.pool.plan import RATE, ExecutorPlan
from econode.functions.scheduling import actions, events
from econode.functions.scheduling.events import Cause, CheckVerdict, PackFailed, PackFault
from econode.functions.scheduling.model import (
    DirectPack,
    LocalRun,
    Policy,
    SecondRun,
    SellerPresence,
    Variation,
    WorkItem,
    Workload,
)
from econode.functions.scheduling.records import Records
from econode.functions.scheduling.scheduler import FunctionScheduler

_EVENTS_PER_CALL = 2_000
_PATIENCE_SECONDS = 3_600.0
"""Calls that no seller can take fail after this time, as those of an Executor do."""


class SchedulerViolation(Exception):
    """The scheduler has broken an invariant."""


def _require(holds: object, otherwise: str) -> None:
    if not holds:
        raise SchedulerViolation(otherwise)


class SchedulerWorld:
    """`ends` has how each call has ended: by a `SimulatedResult`, an exception, "own" or
    "cancelled"."""

    def __init__(self, plan: ExecutorPlan) -> None:
        self.plan = plan
        self.now = self.seconds = 0.0
        self.market = SimulatedSellers(plan)
        records = Records(random.Random(plan.seed))
        listed = [{"peer": x.peer, "passed": x.passed, "suspect": False} for x in plan.sellers]
        records.update(records.make_report(), listed)
        trusted = frozenset(x.peer for x in plan.sellers if x.is_trusted and plan.checks != "all")
        policy = Policy(
            plan.workers, plan.checks, trusted=trusted, spare_workers=plan.spare_workers
        )
        self.scheduler = FunctionScheduler(policy, records, self._agree)
        self.workload = Workload(runs_here=plan.runs_here)
        self.calls = [SimulatedCall(*each, plan.call_bytes) for each in enumerate(plan.seconds)]
        self.ends: dict[WorkItem, Any] = {}
        self.log: list[tuple[float, actions.Action]] = []
        self._timers: list[tuple[float, int, Callable[[], None]]] = []
        self._order = count()
        self._chance = random.Random(plan.seed)
        self._due: deque[actions.Action] = deque()
        self._runs: set[LocalRun] = set()
        self._packs = Counter[str]()
        self._unpaid: deque[actions.SendPack] = deque()
        self._samples: dict[WorkItem, list[SecondRun]] = {}
        self._longest_s = max(plan.seconds)

    def run(self) -> SchedulerWorld:
        """Run the job to its end. Raises SchedulerViolation."""
        for call in self.calls:
            self._tell(events.Submitted(self.workload, call, has_more=True))
        self._tell(events.SellersListed(self.market.list_quotes()))
        self._tell(events.LineChanged(True))
        for number in sorted(self.plan.cancelled):
            self._at(self.plan.seconds[number], self._cancel, self.calls[number])
        for _ in range(_EVENTS_PER_CALL * (10 + len(self.calls))):
            self._perform()
            if len(self.ends) == len(self.calls):
                self._judge_end()
                return self
            self._advance()
        raise SchedulerViolation("the job does not end")

    def _agree(self, workload: Workload, first: SimulatedResult, second: SimulatedResult) -> bool:
        is_comparable = bool(workload.variation.parts) or not self.plan.has_timing
        return is_comparable and first.value == second.value

    def _at(self, time_s: float, work: Callable[..., None], *args: Any) -> None:
        timer: Callable[[], None] = partial(work, *args)
        heapq.heappush(self._timers, (time_s, next(self._order), timer))

    def _tell(self, event: events.Event) -> None:
        self._due += self.scheduler.handle(event, self.now)

    def _advance(self) -> None:
        next_s = self._timers[0][0] if self._timers else inf
        patience_s = _PATIENCE_SECONDS + 20 * self._longest_s
        is_stuck = min(next_s, self.scheduler.wake_s) > self.seconds + patience_s
        busy = {x.peer for x in self.plan.sellers if x.kind == "busy"} if is_stuck else set()
        if busy - self.market.gone and not self.plan.runs_here:
            self.market.gone |= busy  # else two of them could pass a call back and forth for ever
            self._tell(events.SellersListed(self.market.list_quotes()))
        elif is_stuck and self.workload.waiting and not self.plan.runs_here:
            self._tell(events.WaitingFailed(self.workload, LookupError("no seller")))
        elif self.scheduler.wake_s < next_s:
            self.now = max(self.now, self.scheduler.wake_s)
            self._tell(events.Tick())
        else:
            _require(self._timers, "a call waits for nothing")
            self.now, _, work = heapq.heappop(self._timers)
            work()

    def _perform(self) -> None:
        while self._due or self._open_task():
            action = self._due.popleft()
            self.log.append((self.now, action))
            match action:
                case actions.StartRun(run):
                    self._start_run(run)
                case actions.StopRun(run):
                    self._end_run(run, None)
                case actions.SendPack():
                    self._send(action)
                case actions.Compare(check, runs):
                    self._compare(check, runs)
                case actions.ReleaseResult(item, result, label):
                    self._release(item, result, label)
                case actions.DisputeResult():
                    self._dispute(action)
                case actions.FailItem(item, error):
                    _require(not self.plan.runs_here, "a call fails that this machine could run")
                    self._end(item, error)

    def _end(self, item: WorkItem, how: Any) -> None:
        _require(item not in self.ends, "a call ends twice")
        self.ends[item] = how
        self.seconds = self.now
        self._tell(events.ItemEnded(item, has_succeeded_away=isinstance(how, SimulatedResult)))

    def _cancel(self, call: SimulatedCall) -> None:
        if call not in self.ends and call.run is None:
            self._end(call, "cancelled")

    def _judge_end(self) -> None:
        state = self.scheduler.state
        _require(not (state.items or state.workloads or state.home_checks), "work is left over")
        _require(self.market.free > -1e-6, "the budget is exceeded")
        has_liar = any(seller.kind == "lies" for seller in self.plan.sellers)
        _require(has_liar or self.workload.error is None, "truthful sellers lose the job")
        for peer, seller in state.sellers.items():
            _require(not seller.pending_weight, "a check is left over")
            is_liar = self.market.sellers[peer].kind == "lies"
            _require(
                is_liar or seller.presence is not SellerPresence.BANNED,
                "a truthful seller is banned",
            )

    # --- the buyer's machine ----------------------------------------------------------------------

    def _start_run(self, run: LocalRun) -> None:
        self._runs.add(run)
        spare = self.plan.spare_workers if run.check and run.check.is_first else 0
        _require(len(self._runs) <= self.plan.workers + spare, "more runs than workers")
        _require(self.plan.runs_here or run.is_imitation, "a call runs at home against the policy")
        if run.item in self.ends and not run.is_imitation:
            self._end_run(run, None)
        else:
            seconds = cast(SimulatedCall, run.item).seconds * (2 if run.is_study else 1)
            self._at(self.now + seconds, self._end_run, run, "right")

    def _end_run(self, run: LocalRun, outcome: str | None) -> None:
        if run in self._runs:
            self._runs.remove(run)
            if outcome and run.is_study and self.plan.has_timing:
                self.workload.variation = Variation(frozenset({"seconds"}))
            if outcome and not run.is_imitation:
                self._end(run.item, "own")
            self._tell(events.RunEnded(run, outcome))

    def _compare(self, check: SecondRun, runs: tuple[LocalRun, ...]) -> None:
        verdict = CheckVerdict.NEEDS_RUN
        if any(run.outcome for run in runs) and self._agree(
            self.workload, SimulatedResult(""), check.result
        ):
            verdict = CheckVerdict.PASSED
        elif any(run.outcome and run.is_study for run in runs):
            verdict = CheckVerdict.DIFFERS
        elif any(run.outcome for run in runs):
            verdict = CheckVerdict.DOUBTFUL
        if check.batch and not runs and self._chance.random() < self.plan.unfetched_share:
            verdict = CheckVerdict.UNFETCHED
        self._tell(events.Compared(check, len(runs), verdict, ValueError("the results differ")))

    def _release(self, item: WorkItem, result: SimulatedResult, label: str) -> None:
        is_early = any(check.is_open and check.batch for check in self._samples.pop(item, ()))
        _require(label == "none" or not is_early, "a result precedes the check of its pack")
        if result.value != "right":
            _require(self.plan.checks != "all", "a wrong result passes full checks")
            always_lies = not self.market.sellers[result.peer].turns_s
            is_short = self._longest_s < 1
            _require(label == "none" or not (always_lies and is_short), "a first check is missing")
        self._tell(events.Reserved(item))
        if item.run is not None:
            self._end_run(item.run, None)
        self._end(item, result)

    def _dispute(self, action: actions.DisputeResult) -> None:
        if not self.plan.runs_here:
            for item in action.results:
                if item not in self.ends:
                    self._end(item, ValueError("the results differ"))
            return
        for result in (action.results[action.item], *action.rivals.values()):
            if result.value != "right":
                self._tell(events.SellerBanned(result.peer))
        for item in action.results:
            cause = Cause.NEEDS_HOME if item is action.item else Cause.DOUBTED
            self._tell(events.Returned(item, cause))

    # --- sellers ----------------------------------------------------------------------------------

    def _send(self, send: actions.SendPack) -> None:
        pack = send.pack
        peer = pack.account.seller.peer
        if not pack.checks:
            sample = [x.check for x in pack.items if x.check]
            self._samples |= dict.fromkeys(pack.items, sample)
        if not (pack.checks or pack.is_retry):
            self._packs[peer] += 1
            _require(
                self._packs[peer] <= 2 * self.market.sellers[peer].slots, "a seller is flooded"
            )
        self._unpaid.append(send)
        self._buy()

    def _buy(self) -> None:
        market = self.market
        while self._unpaid:
            allowance_s = market.fit_allowance(self._unpaid[0])
            if allowance_s is None and market.under_way:
                return
            send = self._unpaid.popleft()
            end_s = self.now
            ended = events.PackEnded(send.pack, PackFailed(PackFault.REFUSED, "budget"))
            if allowance_s is not None:
                end_s, ended = market.run_pack(send, allowance_s, self.now)
            market.held += (allowance_s or 0) * RATE
            market.under_way += 1
            self._at(end_s, self._end_pack, ended, (allowance_s or 0) * RATE)

    def _end_pack(self, ended: events.PackEnded, held: float) -> None:
        pack: DirectPack = ended.pack
        self._packs[pack.account.seller.peer] -= not (pack.checks or pack.is_retry)
        self.market.under_way -= 1
        self.market.held -= held
        self.market.spent += ended.credits
        fault = ended.answers.fault if isinstance(ended.answers, PackFailed) else None
        if fault is PackFault.LEFT:
            self.market.gone.add(pack.account.seller.peer)
        self._tell(ended)
        if fault is PackFault.REFUSED:
            self._tell(events.WaitingFailed(self.workload, OverflowError("budget")))
        self._buy()

    def _open_task(self) -> bool:
        """Open tasks as the scheduler advises. Returns whether that has caused actions."""
        while self.workload.waiting and not self._due:
            advice = self.scheduler.advise_tasks(self.workload)
            if not (advice.is_wanted and advice.items):
                break
            excluded = {*advice.serving, *advice.excluded, *self.scheduler.list_banned()}
            seller = self.market.find_bidder(excluded, self.now)
            if seller is None or self.market.free < 2 * RATE * self._longest_s:
                break
            self._tell(events.TaskWanted(self.workload))
            call = cast(SimulatedCall, cast(actions.PutInTask, self._due.popleft()).item)
            end_s, result = self.market.run_task(seller, call, self.now)
            self.market.spent += RATE * call.seconds * min(2, seller.slowness)
            self._at(end_s, self._end_task, seller.peer, call, result)
        return bool(self._due)

    def _end_task(self, peer: str, call: SimulatedCall, result: SimulatedResult | None) -> None:
        if result is None:
            self.market.gone.add(peer)
            self._tell(events.Returned(call, Cause.LOST, ConnectionError("its seller left")))
        elif self.plan.checks != "all":
            self._tell(events.TaskDelivered(peer, {call: result}, "", call.seconds))
        else:  # the network's checkers outvote a liar
            self._tell(
                events.TaskDelivered(peer, {call: SimulatedResult(peer)}, "all", call.seconds)
            )
