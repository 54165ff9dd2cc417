"""Keeps runs for other accounts ("guests") from disturbing the machine's owner.

It sets their priority, and watches their memory and the time that the owner's programs keep them
waiting. A run that must give way is "handed back": it ends as a failure of this machine, which is
neither paid nor fined. A long run whose buyer waits is frozen during the owner's pause instead.
"""

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from math import inf

import trio

from econode.machine.machine_size import read_memory_bytes
from node.agents.work.context import RunContext
from node.agents.work.limits import count_workers
from node.agents.work.throttle import Affinity, SelfPlacing, Throttle
from node.home.config import Config
from node.machine.held_time import HeldTime
from node.machine.memory import read_available_bytes
from node.machine.owner_load import STAT
from node.machine.priority import NORMAL, Priority, yields_to_all_programs

RESERVE_PART = 10
"""Guests must leave 1/RESERVE_PART of the machine's memory available to the owner."""
SHORTAGE_SECONDS = 30.0
"""After memory has run short, the node takes fewer runs for this long."""
SMALL_BYTES = 256 << 20
"""Runs that together use less memory than this are not ended: that would not help."""
STARVED_SECONDS, STARVED_SHARE = 60.0, 0.9
"""A call is handed back once the owner's programs have kept it from the processor for
STARVED_SECONDS, and for STARVED_SHARE of the time since it began.

Another machine will be faster, and a buyer that cancels pays for all the time since the award.
"""
LONG_SECONDS = 10.0
"""After this much run time, a run whose buyer waits outlasts a pause and the owner's load."""
_PAUSE = "pause"
_OWNERS_LOAD = "load"
_POLL_SECONDS = 0.1
_KEEPS_BUSY = "the machine's owner keeps it busy"
NOT_FREE = "its owner has withdrawn the right to free work"
_NEEDS_MEMORY = "the machine's owner needs the memory"


@dataclass(slots=True, eq=False)
class Visit:
    """One run. `held_s` is how long the owner's programs have kept it from the processor.
    `ended_by` is the reason why it was handed back, or empty.
    """

    context: RunContext
    capability: bytes = b""
    scope: trio.CancelScope = field(default_factory=trio.CancelScope)
    held_s: float = 0.0
    ended_by: str = ""
    is_repeatable: bool = True
    """Whether its buyer would simply run it again elsewhere."""
    is_free: bool = False
    """Whether its buyer had the right to free work when it began."""

    @property
    def may_freeze(self) -> bool:
        return self.context.turn is not None and self.context.turn.may_freeze

    @property
    def is_worth_keeping(self) -> bool:
        """Whether the run is long, and its buyer would rather wait than lose the work."""
        turn = self.context.turn
        if turn is None or not turn.may_freeze:
            return False
        return turn.used_s >= LONG_SECONDS or not self.is_repeatable

    @property
    def is_frozen(self) -> bool:
        return self.context.turn is not None and self.context.turn.is_frozen

    @property
    def frozen_s(self) -> float:
        return 0.0 if self.context.turn is None else self.context.turn.frozen_s

    def set_paused(self, is_paused: bool) -> None:
        if self.context.turn is not None:
            self.context.turn.set_frozen(_PAUSE, is_paused)


@dataclass(slots=True, eq=False)
class _Watch:
    """The processes of a visit during one call. Without a `meter`, only memory is watched."""

    visit: Visit
    meter: HeldTime | None
    read_memory_bytes: Callable[[], int]
    frozen_before_s: float
    affinity: Affinity
    counted_s: float = 0.0
    began_s: float = field(default_factory=trio.current_time)
    displaced_since_s: float | None = None
    """Since when the owner's programs have needed every core; None while they do not."""

    @property
    def frozen_s(self) -> float:
        return self.visit.frozen_s - self.frozen_before_s

    def count_excess(self) -> int:
        """Its memory beyond its reservation, in steps. Among similar runs the newest should go."""
        needs = self.visit.context.terms.needs
        reserved_bytes = needs.memory_bytes if needs else 0
        return (self.read_memory_bytes() - reserved_bytes) // SMALL_BYTES

    def is_starved(self) -> bool:
        passed_s = trio.current_time() - self.began_s - self.frozen_s
        return self.counted_s > max(STARVED_SECONDS, STARVED_SHARE * passed_s)

    def is_long_displaced(self) -> bool:
        if self.displaced_since_s is None:
            return False
        return trio.current_time() - self.displaced_since_s > STARVED_SECONDS

    def end_throttling(self) -> None:
        self.affinity.restore()
        self.set_displaced(False)

    def set_displaced(self, is_displaced: bool) -> None:
        if not is_displaced:
            self.displaced_since_s = None
        elif self.displaced_since_s is None:
            self.displaced_since_s = trio.current_time()
        turn = self.visit.context.turn
        if turn is not None and turn.may_freeze:
            turn.set_frozen(_OWNERS_LOAD, is_displaced)

    @property
    def cpu_s(self) -> float:
        return 0.0 if self.meter is None else self.meter.cpu_s

    def count_held_time(self) -> None:
        if self.meter is None:
            return
        more_s = self.meter.read_s(self.frozen_s) - self.counted_s
        self.counted_s += more_s
        self.visit.held_s += more_s
        if self.visit.context.turn is not None:
            self.visit.context.turn.deduct(more_s)


class Guests:
    """Watches the runs of one executor. `slots` are its workers; `owner` is the node's account."""

    def __init__(self, slots: trio.CapacityLimiter) -> None:
        self._slots = slots
        self._workers = int(slots.total_tokens)
        self.owner = b""
        self.priority = NORMAL
        self.absence = ""
        """The reason why guests' runs are refused at present; empty if they are accepted."""
        self._memory_bytes_max = self._reserve_bytes = 0
        self._free_buyers = frozenset[bytes]()
        self._visits: set[Visit] = set()
        self._watches: list[_Watch] = []
        """The calls that are being metered, the oldest first."""
        self._watching = trio.Event()
        self._crowded_until_s = self._short_until_s = -inf
        self._throttle: Throttle | None = None
        self._ended_calls_cpu_s = 0.0

    def configure(self, settings: Config) -> None:
        """Runs that start from now on follow these settings."""
        is_idle = settings.sharing.priority == "idle"
        whole = read_memory_bytes()
        cpus = sorted(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else []
        is_narrowed = is_idle and 0 < settings.agent.cores < len(cpus)
        shared_cpus = cpus[-settings.agent.cores :] if is_narrowed else cpus
        self.priority = Priority(is_idle, tuple(shared_cpus) if is_narrowed else ())
        needs_throttle = is_idle and STAT.exists() and not yields_to_all_programs()
        self._throttle = Throttle(cpus, shared_cpus) if needs_throttle else None
        self._memory_bytes_max = settings.agent.memory_bytes or (whole // 2 if is_idle else 0)
        self._reserve_bytes = whole // RESERVE_PART
        self._slots.total_tokens = self._workers = count_workers(settings)

    def find_refusal(self, context: RunContext) -> str:
        """Why such a run must not start now; empty if it may."""
        if not self._is_guest(context):
            return ""
        if not self.absence and trio.current_time() < self._short_until_s:
            return _NEEDS_MEMORY
        return self.absence

    def _is_guest(self, context: RunContext) -> bool:
        return context.buyer not in (b"", self.owner) and not context.is_owed

    @contextmanager
    def receive(self, visit: Visit) -> Iterator[None]:
        """Track a run and its wait for a worker. The block is cancelled if it is handed back."""
        is_direct = visit.context.turn is not None  # a task is always paid
        visit.is_free = is_direct and visit.context.buyer in self._free_buyers
        self._visits.add(visit)
        try:
            with visit.scope:
                yield
        finally:
            self._visits.remove(visit)
            visit.set_paused(False)

    def pause(self, why: str) -> None:
        """Refuse guests' runs with the reason `why`. Freeze the long ones; hand back the rest."""
        self.absence = why
        for visit in self._visits:
            if visit.is_worth_keeping and self._is_guest(visit.context):
                visit.set_paused(True)
            else:
                self._end(visit, why)

    def resume(self) -> None:
        """Accept guests' runs again, and thaw those that `pause` has frozen."""
        self.absence = ""
        for visit in self._visits:
            visit.set_paused(False)

    def set_free_buyers(self, buyers: frozenset[bytes]) -> None:
        """End the free runs of all other accounts, since those have agreed to no price."""
        self._free_buyers = buyers
        self.hand_back(NOT_FREE, lambda visit: visit.is_free and visit.context.buyer not in buyers)

    def hand_back(self, why: str, is_meant: Callable[[Visit], bool] = lambda _: True) -> None:
        """End the guests' runs that `is_meant` selects, with the reason `why`."""
        for visit in self._visits:
            if is_meant(visit):
                self._end(visit, why)

    def _end(self, visit: Visit, why: str) -> None:
        if self._is_guest(visit.context):
            visit.ended_by = why
            visit.scope.cancel()

    @contextmanager
    def watch(
        self,
        visit: Visit,
        pid: int,
        read_memory_bytes: Callable[[], int] | None = None,
        placing: SelfPlacing | None = None,
    ) -> Iterator[None]:
        """Meter the process `pid` and its descendants during the block, which is one call.

        A runner that can freeze must give `read_memory_bytes`, and one that moves its processes
        among the cores must give `placing`.
        """
        if self._memory_bytes_max:
            needs = visit.context.terms.needs
            meter = HeldTime(pid, (needs and needs.cores) or 1)
            read_memory_bytes = read_memory_bytes or meter.read_memory_bytes
        elif visit.may_freeze:
            assert read_memory_bytes is not None
            meter = None
        else:  # the owner has asked for no protection
            yield
            return
        affinity = Affinity(lambda: meter.list_thread_ids() if meter else [], placing)
        watch = _Watch(visit, meter, read_memory_bytes, visit.frozen_s, affinity)
        self._watches.append(watch)
        self._watching.set()
        try:
            yield
        finally:
            self._watches.remove(watch)
            watch.count_held_time()
            watch.end_throttling()
            self._ended_calls_cpu_s += watch.cpu_s

    async def run(self) -> None:
        """Until cancelled, hand back runs that get too little processor time or use too much
        memory.
        """
        while True:
            await self._watching.wait()
            await trio.sleep(_POLL_SECONDS)
            for watch in self._watches:
                if watch.visit.is_frozen:
                    continue
                watch.count_held_time()
                if watch.is_starved() and not watch.visit.is_worth_keeping:
                    self._end(watch.visit, _KEEPS_BUSY)
            self._leave_owners_cores()
            self._guard_memory()
            if trio.current_time() > self._crowded_until_s:
                self._slots.total_tokens = self._workers
                self._watching = self._watching if self._watches else trio.Event()

    def _leave_owners_cores(self) -> None:
        if self._throttle is None:  # the owner may just have chosen the normal priority
            for watch in self._watches:
                watch.end_throttling()
            return
        running_cpu_s = sum(watch.cpu_s for watch in self._watches)
        self._throttle.measure_if_due(self._ended_calls_cpu_s + running_cpu_s)
        metered = [watch for watch in self._watches if watch.meter is not None]
        guests = [watch for watch in metered if self._is_guest(watch.visit.context)]
        usual_sets = [watch.affinity.read_usual_cpus() for watch in guests]
        for watch, cpus in zip(guests, self._throttle.assign_cpus(usual_sets), strict=True):
            watch.affinity.move_to(cpus)
            watch.set_displaced(self._throttle.is_machine_full)
            if watch.is_long_displaced() and not watch.visit.is_worth_keeping:
                self._end(watch.visit, _KEEPS_BUSY)

    def _guard_memory(self) -> None:
        """If guests use too much memory, hand back the run that is furthest above its reservation.

        A single remaining run is bounded by its own memory limit, and is handed back only if the
        whole machine runs short of memory. At normal priority, that counts only during a pause,
        or among several commands.
        """
        visits = (x for x in self._watches if self._is_guest(x.visit.context))
        running = [each for each in visits if not each.visit.ended_by]
        used = sum(each.read_memory_bytes() for each in running)
        is_shared = sum(not each.visit.is_repeatable for each in running) > 1
        is_guarded = self.priority.is_idle or bool(self.absence) or is_shared
        must_yield = is_guarded and used > SMALL_BYTES
        is_short = must_yield and read_available_bytes() < self._reserve_bytes
        if len(running) > 1 and (is_short or 0 < self._memory_bytes_max < used):
            self._crowded_until_s = trio.current_time() + SHORTAGE_SECONDS
            self._slots.total_tokens = len(running) - 1
        elif is_short:
            self._short_until_s = trio.current_time() + SHORTAGE_SECONDS
        else:
            return
        self._end(max(reversed(running), key=_Watch.count_excess).visit, _NEEDS_MEMORY)
