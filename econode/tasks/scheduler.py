"""Decides how many of a job's inputs to submit now, how many share a task, and how to react to a
refusal.

It does no I/O: callers pass in the time and the node's responses.

A task with many inputs is a pack. The node sizes packs by the run times of the job's earlier tasks,
so every job begins with tasks of one input.

A job is all tasks of one `map`, submission, graph or Executor. A slot is a seller's capacity for
one task. A refusal is the node's or the committee's rejection of a request to open tasks.
"""

from collections import deque
from math import inf
from typing import Literal, NamedTuple

from econode.formats.pack_format import PACK_ITEMS_MIN

AHEAD = 128
"""The number of single-input tasks that a job keeps in progress per committee. A job with fewer
inputs than this uses no packs."""
AHEAD_BYTES_MAX = 256 << 20
"""No further tasks are opened while the inputs of unfinished tasks total this many bytes."""
FIRST_TASKS = 16
TIMING_SAMPLES_MAX = 16
"""The most earlier tasks whose run times the node is asked to base its advice on."""
MEASURE_S_MAX = 2.0
GROWTH = 16
"""A job whose program may stop reading results early (`SchedulingOptions.is_lazy`) keeps at most
this many inputs in progress for each input that has finished."""
_SLOTS_PER_EARLY_PACK = 3
"""While `GROWTH` limits a job's inputs in progress, they are divided into as many packs as the
sellers have slots, divided by this number."""
_EARLY_PACKS_MIN, _EARLY_RUN_US = 3, 1_000_000
"""While `GROWTH` or its sellers' records limit a job, it makes fewer packs if each would run for
less than `_EARLY_RUN_US`, but at least `_EARLY_PACKS_MIN`. The reason is that every pack costs an
auction and checks."""
_ASSUMED_SLOTS = 32
SELLER_ABSENCE_S_MAX, SELLER_ABSENCE_RETRY_S = 120.0, 5.0
"""How long a job that has begun waits for sellers that withdrew, and how often it tries again."""
MUST_WAIT = "must-wait"
SPLITTABLE_REFUSALS = (
    *("insufficient-credits", "too-dear", "limit-reached"),
    *("not-offered", "too-few-verifiers", "too-few-to-compare", "bonds-too-small-to-sample"),
)
"""Refusals of a pack that smaller tasks might avoid. Each means that nothing was opened."""
CHARGED_REFUSALS = ("not-offered", "too-few-verifiers", "too-few-judges", "too-few-to-compare")
"""Refusals that come from the committee, and so cost a fee."""
NO_SELLER_REFUSALS = (*CHARGED_REFUSALS, "not-served", "needs-not-met", "too-few-fit")
"""Refusals that mean that sellers have withdrawn their offers."""
_NO_BOUND = 1 << 62


class SchedulingOptions(NamedTuple):
    """The scheduling options of a caller, such as `map` or an Executor."""

    may_pack: bool = True
    initial_tasks: int = FIRST_TASKS
    """The number of tasks that are opened first, to measure their run time."""
    measure_timeout_s: float = MEASURE_S_MAX
    """How long the job waits for those run times before it opens further single tasks."""
    ahead: int | None = None
    """The most inputs in progress."""
    is_lazy: bool = False
    """Whether the program may stop reading results early. It still pays for inputs in progress."""
    tasks_per_slot: float | None = None
    """The most open tasks for each slot that the sellers have. It is set by a buyer that can run
    the remaining inputs on its own machine."""


class PackingAdvice(NamedTuple):
    """The node's advice on packs.

    `items` is the size of the next pack, and `slots` the number of tasks that the sellers can hold
    (0 if unknown). `is_measuring` is True while many run times are missing. `run_us` is the run
    time of one input.
    """

    items: int = 1
    slots: int = 0
    is_measuring: bool = False
    run_us: int = 0


class JobLoad(NamedTuple):
    """A job's current load.

    `tasks` and `items` count the tasks and the inputs in progress, and `ended` the finished inputs.
    `affordable` is the number of further inputs that the budget can pay for. `awaits_run_times` is
    True while the job waits for its first run times. `items_on_trust` is the most inputs in
    progress that the sellers' records allow a job whose results are judged.
    """

    tasks: int = 0
    items: int = 0
    ended: int = 0
    affordable: int = _NO_BOUND
    committees: int = 1
    awaits_run_times: bool = False
    items_on_trust: int = _NO_BOUND


class TaskAllowance(NamedTuple):
    """Permission to open up to `tasks` tasks now, each with up to `items` inputs. `run_us` is the
    expected run time of one input."""

    tasks: int
    items: int = 1
    run_us: int = 0


def choose_capacity(
    pace: SchedulingOptions, load: JobLoad, advice: PackingAdvice | None
) -> TaskAllowance | None:
    """Decide what a job may open now. `advice` is None before the first task.

    Returns None if the job should wait. Each request to open tasks costs a round of consensus, so a
    job also waits while it could open only a few tasks.
    """
    if is_on_trust := load.items_on_trust < (pace.ahead or _NO_BOUND):
        pace = pace._replace(ahead=load.items_on_trust)
    if advice is None:
        free = min(pace.initial_tasks, pace.ahead or pace.initial_tasks) - load.tasks
        return TaskAllowance(free) if free > 0 else None
    if advice.is_measuring and load.awaits_run_times and load.tasks:
        return None
    slots = advice.slots
    if pace.tasks_per_slot is not None:
        slots = max(pace.initial_tasks, int(pace.tasks_per_slot * (slots or _ASSUMED_SLOTS)))
    items_max = _NO_BOUND if pace.ahead is None else pace.ahead
    target_pack_count = slots
    is_growing = pace.is_lazy and pace.ahead is None
    if is_growing:
        items_max = max(AHEAD, GROWTH * load.ended)
        target_pack_count = slots // _SLOTS_PER_EARLY_PACK
    if (is_growing or is_on_trust) and advice.run_us:
        target_pack_count = min(
            target_pack_count, max(_EARLY_PACKS_MIN, items_max * advice.run_us // _EARLY_RUN_US)
        )
    ideal_size = min(advice.items, load.affordable)
    pack_size = min(ideal_size, items_max // max(1, target_pack_count))
    if pack_size < PACK_ITEMS_MIN:
        pack_size = 1
        count = _count_singles(pace, load, advice._replace(slots=slots))
    elif is_growing and pack_size < ideal_size and load.tasks > target_pack_count // 2:
        return None  # wait: once the open tasks end, far larger packs may be allowed
    else:
        count = min(slots - load.tasks, (items_max - load.items) // pack_size)
        worthwhile_count = target_pack_count // 2 if is_growing else target_pack_count // 4
        if count < worthwhile_count:
            count = 0
    if count > 0 or not load.tasks:
        return TaskAllowance(max(1, count), pack_size, advice.run_us)
    return None


def _count_singles(pace: SchedulingOptions, load: JobLoad, advice: PackingAdvice) -> int:
    """The number of single-input tasks to open now."""
    if pace.ahead is None:
        limit = (
            advice.slots if pace.tasks_per_slot else max(AHEAD * load.committees, 2 * advice.slots)
        )
        free = limit - load.tasks
    else:
        limit = pace.ahead
        free = limit - load.items
    # Run times are unknown: open just enough tasks to keep the sellers busy, and save the other
    # inputs for packs.
    if advice.is_measuring and advice.items == 1:
        enough_tasks = max(min(pace.initial_tasks, FIRST_TASKS), advice.slots)
        return min(free, enough_tasks - load.tasks)
    worthwhile_count = limit // 4 if pace.tasks_per_slot else limit // 2
    return free if free >= worthwhile_count else 0


class TaskScheduler:
    """Tracks the load of one job, and says what it may open.

    `timing_samples` holds the ids of recent tasks of the job. The node advises on pack sizes from
    their run times. `other_jobs_tasks` counts other jobs' tasks that share the sellers' slots.
    `remaining_budget` is the remaining budget.
    """

    def __init__(self, pace: SchedulingOptions) -> None:
        self.pace = pace
        self.advice = PackingAdvice()
        self.timing_samples: deque[str] = deque(maxlen=TIMING_SAMPLES_MAX)
        self.tasks = self.other_jobs_tasks = self._items = self._bytes = self._ended = 0
        self.remaining_budget: int | None = None
        self.ahead_max: int | None = None
        """The node's limit on the inputs in progress, while the job's verdicts choose sellers."""
        self._committees: set[str] = set()
        self._item_cost = 1.0
        self._first_advice_s = inf
        self._absent_since_s = inf
        self.paused_until_s = -inf

    def share(self, pace: SchedulingOptions, open_tasks: int) -> None:
        """Set the pace, for one of several jobs that together have `open_tasks` tasks open."""
        self.pace, self.other_jobs_tasks = pace, open_tasks - self.tasks

    def forget_run_times(self) -> None:
        """Forget the measured tasks, because the next tasks are of another capability."""
        self.timing_samples.clear()

    def find_capacity(self, now_s: float = inf) -> TaskAllowance | None:
        """Return what may be opened now. Without `now_s`, do not wait for the first run times."""
        if self._bytes >= AHEAD_BYTES_MAX:
            return None
        affordable = (
            _NO_BOUND
            if self.remaining_budget is None
            else int(self.remaining_budget / self._item_cost)
        )
        load = JobLoad(
            tasks=self.tasks + self.other_jobs_tasks,
            items=self._items,
            ended=self._ended,
            affordable=affordable,
            committees=max(1, len(self._committees)),
            awaits_run_times=self.awaits_run_times(now_s),
            items_on_trust=_NO_BOUND if self.ahead_max is None else self.ahead_max,
        )
        is_first = self.pace.may_pack and not self.timing_samples
        return choose_capacity(self.pace, load, None if is_first else self.advice)

    def wants_advice(self) -> bool:
        is_unknown = self.advice.is_measuring and self.advice.items == 1
        return bool(
            self.pace.may_pack and self.timing_samples and (is_unknown or self.find_capacity())
        )

    def awaits_run_times(self, now_s: float) -> bool:
        """Whether the job waits for its first run times."""
        return (
            self.advice.is_measuring and now_s < self._first_advice_s + self.pace.measure_timeout_s
        )

    def expects_run_times(self, now_s: float) -> bool:
        """Whether the awaited run times will come while the job does nothing. Tasks beyond the
        sellers' slots may begin only once the job has accepted earlier results."""
        return self.awaits_run_times(now_s) and self.tasks <= self.advice.slots

    def note_advice(self, advice: PackingAdvice, now_s: float) -> None:
        self.advice, self._first_advice_s = advice, min(self._first_advice_s, now_s)

    def note_opened(self, task: str, items: int, size: int, committee: str, reserved: int) -> None:
        self.note_adopted(items, size)
        self._committees.add(committee)
        self._item_cost = max(1, reserved) / items
        self.end_seller_absence()
        if len(self.timing_samples) < TIMING_SAMPLES_MAX:
            self.timing_samples.append(task)

    def note_adopted(self, items: int, size: int) -> None:
        """Count an open task, such as one from an earlier attempt, as in progress."""
        self.tasks += 1
        self._items += items
        self._bytes += size

    def note_ended(self, task: str | None, items: int, size: int) -> None:
        """Count a task as ended. Pass its id only if its run time predicts that of later tasks."""
        self.tasks -= 1
        self._items -= items
        self._bytes -= size
        self._ended += items
        if task is not None and task not in self.timing_samples:
            self.timing_samples.append(task)

    def end_seller_absence(self) -> None:
        self._absent_since_s = inf
        self.paused_until_s = -inf

    def react_to_refusal(
        self, refusal: str, now_s: float, *, has_pack: bool, has_begun: bool
    ) -> Literal["wait", "split", "skip", "stop"]:
        """Decide how to react to a refused request: wait, split its packs, skip a task, or stop.

        If the sellers have withdrawn their offers, they may only be restarting, so a job that has
        begun waits for them. Each refusal can cost a fee, so it does not try again before the time
        `paused_until_s`.
        """
        if has_begun and refusal in NO_SELLER_REFUSALS:
            self._absent_since_s = min(self._absent_since_s, now_s)
            if now_s < self._absent_since_s + SELLER_ABSENCE_S_MAX:
                self.paused_until_s = now_s + SELLER_ABSENCE_RETRY_S
                return "wait"
        if has_pack and refusal in SPLITTABLE_REFUSALS:
            return "split"
        if refusal == MUST_WAIT:
            return "wait"
        if refusal == "too-dear":
            return "skip"
        return "stop"
