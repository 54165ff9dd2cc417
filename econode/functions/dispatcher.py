"""Connects the scheduler with the clock and the threads of an Executor.

Any thread may report an event. The scheduler handles it under one lock, and the same thread then
carries out the actions, so a short call passes through no further thread.
"""

import os
import random
import threading
import time
from collections import deque
from collections.abc import Callable
from types import MethodType
from typing import Any, TypeVar, cast

from econode.functions.calls import CallFuture, FunctionCall, PickledFunction
from econode.functions.progress import Warner
from econode.functions.scheduling.actions import Action, PutInTask, Recall, SendPack, StartRun, Warn
from econode.functions.scheduling.checking import Agree
from econode.functions.scheduling.events import Event, ItemEnded, Submitted, TaskWanted, Tick
from econode.functions.scheduling.model import ItemStage, Policy, WorkItem
from econode.functions.scheduling.records import Records
from econode.functions.scheduling.scheduler import FunctionScheduler
from econode.functions.termination import run_uninterrupted, start_thread

A = TypeVar("A", bound=Action)


class Dispatcher:
    """The condition `changed` guards `scheduler`. It is notified when calls begin to wait, and when
    all have ended. `on_fault` gets any exception of an action."""

    def __init__(self, policy: Policy, agree: Agree) -> None:
        self.changed = threading.Condition(threading.RLock())
        self.scheduler = FunctionScheduler(policy, Records(random.Random(os.urandom(32))), agree)
        self.warn = Warner()
        self.on_fault: Callable[[Exception], None] = _raise
        self.recall: Callable[[Recall, bool], list[FunctionCall]] = lambda *_: []
        """Takes results back, and returns the calls to repeat if the second argument allows any."""
        self.is_closed = False
        self.submissions = 0
        self._state = self.scheduler.state
        self._action_handlers: dict[type, Callable[[Any], None]] = {
            Warn: lambda warning: self.warn(*warning)
        }
        self._note_cancelled = lambda call: self.tell(ItemEnded(call))
        self._thread_local = threading.local()

    def on(self, kind: type[A], perform: Callable[[A], None]) -> None:
        self._action_handlers[kind] = perform

    @property
    def has_calls(self) -> bool:
        return bool(self._state.items)

    @property
    def is_drained(self) -> bool:
        return self.is_closed and not self._state.items

    def close(self) -> None:
        """Record that no new calls will come."""
        with self.changed:
            self.is_closed = True
            self.changed.notify_all()

    def check_open(self) -> None:
        if self.is_closed:
            raise RuntimeError("cannot schedule new futures after shutdown")

    def list_calls(self, *stages: ItemStage) -> list[FunctionCall]:
        """List the calls that have not ended; with `stages`, only those in one of them."""
        with self.changed:
            return [
                cast(FunctionCall, item)
                for item in self._state.items
                if not stages or item.stage in stages
            ]

    def list_programs(self) -> list[PickledFunction]:
        """List the programs that have waiting calls."""
        with self.changed:
            return [
                cast(PickledFunction, workload)
                for workload in self._state.workloads
                if workload.waiting
            ]

    def submit(
        self,
        call: FunctionCall,
        stage: ItemStage = ItemStage.WAITING,
        *,
        has_more: bool = False,
        follow: Callable[[CallFuture], None] = lambda _: None,
    ) -> None:
        """Add a call. `follow` gets its future once it is accepted. Raises RuntimeError."""
        run_uninterrupted(self._submit, Submitted(call.program, call, has_more, stage), follow)

    def _submit(self, event: Submitted, on_accepted: Callable[[CallFuture], None]) -> None:
        call = cast(FunctionCall, event.item)
        with self.changed:
            self.check_open()
            on_accepted(call.future)
            call.future.on_cancel = MethodType(self._note_cancelled, call)
            self.submissions += 1
            actions = self._handle(event)
            if event.stage is not ItemStage.WAITING:
                call.future.mark_running()
            elif len(call.program.waiting) == 1:
                self.changed.notify_all()
        self._perform(actions)

    def tell(self, event: Event) -> None:
        """Report an event. The caller must not hold `changed`."""
        run_uninterrupted(self._dispatch, event)  # else Ctrl-C could lose an action

    def take_back(self, recall: Recall) -> None:
        """Act on a difference that the scheduler does not learn of. Do not hold `changed`."""
        with self.changed:
            actions = self._begin([recall], can_repeat=not self.is_drained)
        self._perform(actions)

    def _dispatch(self, event: Event) -> None:
        with self.changed:
            actions = self._handle(event)
        self._perform(actions)

    def tick_if_due(self) -> None:
        if time.monotonic() >= self.scheduler.wake_s:
            self.tell(Tick())

    def take_for_task(self, program: PickledFunction) -> FunctionCall | None:
        with self.changed:
            actions = self._handle(TaskWanted(program))
        self._perform([action for action in actions if not isinstance(action, PutInTask)])
        return next(
            (
                cast(FunctionCall, action.item)
                for action in actions
                if isinstance(action, PutInTask)
            ),
            None,
        )

    def _handle(self, event: Event) -> list[Action]:
        can_repeat = not self.is_drained
        return self._begin(self.scheduler.handle(event, time.monotonic()), can_repeat)

    def _begin(self, actions: list[Action], can_repeat: bool) -> list[Action]:
        """Do what must precede the Executor's end, and return the remaining actions."""
        remaining: list[Action] = []
        for action in actions:  # the list grows meanwhile
            for item in _list_begun(action):
                cast(FunctionCall, item).future.mark_running()
            if not isinstance(action, Recall):
                remaining.append(action)
                continue
            for call in self.recall(action, can_repeat):
                call.stays_home = call.program.runs_here
                call.future.mark_running()  # its first future has ended, so nothing may cancel it
                actions += self.scheduler.handle(Submitted(call.program, call), time.monotonic())
            self.changed.notify_all()
        if self.is_drained:
            self.changed.notify_all()
        return remaining

    def _perform(self, actions: list[Action]) -> None:
        """Carry out actions. Those that they cause follow in the same loop, to bound the stack."""
        if (pending := getattr(self._thread_local, "due", None)) is not None:
            pending.extend(actions)
            return
        pending = self._thread_local.due = deque(actions)
        try:
            while pending:
                action = pending.popleft()
                try:
                    self._action_handlers[type(action)](action)
                except Exception as error:  # a future that never ends would hang its program
                    self.on_fault(error)
        finally:
            self._thread_local.due = None
            if pending:  # a callback or a signal handler of the program has raised
                start_thread(self._perform, list(pending))


def _list_begun(action: Action) -> list[WorkItem]:
    """The items whose futures can no longer be cancelled after this action."""
    if isinstance(action, SendPack):
        return action.pack.items
    if isinstance(action, StartRun):
        return [action.run.item]
    return [action.item] if isinstance(action, PutInTask) else []


def _raise(error: Exception) -> None:
    raise error
