"""Schedules a task graph: which tasks are ready, whether the budget allows them, and what follows a
failure.

A pure state machine. The node reports events, and it returns the tasks to open next. It never
exceeds the budget, since a task under way counts with its highest possible cost. A `Place` is a
step's name and a task's number in it. Several items of a step may share one task, a pack.
"""

from collections.abc import Iterator, Mapping, Sequence
from itertools import accumulate, pairwise
from typing import Literal

import msgspec

from identity.schema import U63_MAX
from protocols.extras.graphs.graph import Graph, choose_budget
from protocols.extras.graphs.inputs import Place

FEES = 3
"""The most operations, each with a fee, for one task: open, cancel, and accept its result."""
ItemState = Literal["waiting", "taken", "open", "done", "failed"]
WalkState = Literal["running", "stopping", "done", "failed", "cancelled"]
ENDED: tuple[WalkState, ...] = ("done", "failed", "cancelled")
TOO_DEAR = "the rest of the budget is less than the next task can cost"


class StepItem(msgspec.Struct, array_like=True):
    """One unit of a step's work, which runs as a task or as part of a pack.

    `task`, `input` and `output` belong to the last attempt. `held` is the credits that the item may
    still cost, and `paid` the credits that its attempts have cost. The state "taken" means that its
    task is about to be opened. `is_asked` is set once an operation has been sent that cancels the
    task or accepts its result.
    """

    state: ItemState = "waiting"
    tries: int = 0
    held: int = 0
    paid: int = 0
    task: bytes = b""
    opened: int = 0
    """The log position at which `task` was opened."""
    input: bytes = b""
    output: bytes = b""
    reason: str = ""
    is_asked: bool = False
    number: int | None = None
    """The item's index in `task`, if that is a pack. `input` and `output` are then the item's."""
    is_alone: bool = False
    """Set after a pack gave no result for this item; the item then gets a task of its own."""
    committee: bytes = b""
    """The committee of `task`, if it is not the graph's own."""

    @property
    def speaks_for_task(self) -> bool:
        """True for one item of each task: the only one, or the first of a pack."""
        return not self.number


class StepPack(msgspec.Struct, array_like=True):
    """A task with several items of one step. `output` is the digest of its whole result."""

    places: tuple[Place, ...]
    output: bytes = b""


class Opening(msgspec.Struct, array_like=True, frozen=True):
    """A signed operation that opens tasks, and whose outcome is not known yet.

    `position` is the log's position when it was signed. `counts` says how many of the `places` each
    task holds; if it is empty, each task holds one.
    """

    statement: bytes
    position: int
    fee: int
    places: tuple[Place, ...]
    counts: tuple[int, ...] = ()
    committee: bytes = b""

    def list_tasks(self) -> list[tuple[Place, ...]]:
        """The places of the items, grouped by the task that holds them."""
        ends = accumulate(self.counts or [1] * len(self.places), initial=0)
        return [self.places[start:end] for start, end in pairwise(ends)]


class WalkProgress(msgspec.Struct):
    """The state that must survive a restart. `items` has the steps whose task count is known."""

    budget: int
    spent: int = 0
    retried: int = 0
    items: dict[str, list[StepItem]] = {}
    openings: list[Opening] = []
    failure: str = ""
    """Why no further task is begun; empty unless the graph has failed."""
    is_cancelled: bool = False
    packs: dict[bytes, StepPack] = {}
    """The packs, by task id."""


class GraphWalk:
    """The scheduler of one graph. `counts` are the most tasks of each step (`graph.count_most`)."""

    def __init__(self, graph: Graph, counts: Mapping[str, int], progress: WalkProgress) -> None:
        self.graph = graph
        self.progress = progress
        self._counts = counts
        self.lacking = 0
        """If the last `take` could not afford a task, that task's highest cost; otherwise 0."""
        self._order = graph.list_order()

    def resume(self) -> None:
        """After a restart, put back the tasks that were taken but never signed."""
        signed = {place for opening in self.progress.openings for place in opening.places}
        self.put_back(
            [
                place
                for place, item in self.list_items()
                if item.state == "taken" and place not in signed
            ]
        )

    # --- state ---------------------------------------------------------------------------------

    @property
    def state(self) -> WalkState:
        progress = self.progress
        if progress.is_cancelled or progress.failure:
            if self._is_under_way():
                return "stopping"
            return "cancelled" if progress.is_cancelled else "failed"
        return "done" if all(map(self.has_ended, self._order)) else "running"

    @property
    def held(self) -> int:
        """The most that the tasks under way may still cost."""
        return sum(item.held for _, item in self.list_items())

    def list_items(self) -> Iterator[tuple[Place, StepItem]]:
        for name, items in self.progress.items.items():
            for number, item in enumerate(items):
                yield (name, number), item

    def get(self, place: Place) -> StepItem:
        return self.progress.items[place[0]][place[1]]

    def list_fellows(self, place: Place) -> tuple[Place, ...]:
        """The places of all items that shared this item's latest task, its own included."""
        item = self.get(place)
        if item.number is None:
            return (place,)
        return self.progress.packs[item.task].places

    def has_ended(self, name: str) -> bool:
        """Whether all of the step's tasks are done."""
        items = self.progress.items.get(name)
        return items is not None and all(item.state == "done" for item in items)

    def list_outputs(self, name: str) -> list[bytes]:
        """The result digests of a step's tasks; empty bytes for those that are not done."""
        return [item.output for item in self.progress.items[name]]

    def is_working(self) -> bool:
        """Whether a task is open."""
        return any(item.state == "open" for _, item in self.list_items())

    def _is_under_way(self) -> bool:
        return any(item.state in ("taken", "open") for _, item in self.list_items())

    # --- scheduling ----------------------------------------------------------------------------

    def grow(self) -> list[str]:
        """Create the items of the steps whose task count is now known. Returns the steps whose
        input lists are ready; the caller counts their elements and calls `set_count`.
        """
        if self.state != "running":
            return []
        lists = []
        for name in self._order:
            if name in self.progress.items:
                continue
            step = self.graph.step[name]
            sources = step.list_sources()
            if step.each in ("line", "member"):
                if all(map(self.has_ended, sources)):
                    lists.append(name)
            elif step.each != "output":
                self.set_count(name, self._counts[name])
            elif all(source in self.progress.items for source in sources):
                self.set_count(name, sum(len(self.progress.items[s]) for s in sources))
        return lists

    def set_count(self, name: str, count: int) -> None:
        """Give a step `count` tasks, or stop the graph if that is more than it may have."""
        if count > self._counts[name]:
            most = self._counts[name]
            self.stop(f"step {name}: the list has {count} elements, and most = {most}")
        else:
            self.progress.items[name] = [StepItem() for _ in range(count)]

    def widen(self, costs: Mapping[str, int], fee: int) -> None:
        """If the user named no budget, raise the budget to cover all steps at these `costs` per
        task. Prices depend on the inputs, which become known only as the graph runs.
        """
        if self.graph.budget is None:
            each = {
                name: costs[name] + fee * (FEES + s.retries) for name, s in self.graph.step.items()
            }
            needed = choose_budget(self.graph, self._counts, each)
            self.progress.budget = max(self.progress.budget, needed)

    def take(
        self,
        costs: Mapping[str, int],
        fee: int,
        free: int = U63_MAX,
        room: Mapping[str, int] | None = None,
    ) -> list[Place]:
        """Take the tasks to open now, as many as the budget and the account's `free` credits allow.

        Each task counts as its step's entry in `costs`, plus FEES times `fee`. `room` limits the
        number of items taken from a step; items that must run alone are exempt from that limit.
        """
        self.lacking = 0
        if self.state != "running":
            return []
        left = self.progress.budget - self.progress.spent - self.held
        taken = []
        short = ""
        for name in self._order:
            most = costs[name] + FEES * fee
            allowed = (room or {}).get(name, U63_MAX)
            for number, item in self._list_ready(name):
                allowed -= not item.is_alone
                if allowed < 0 and not item.is_alone:
                    continue
                if most > min(left, free):
                    if most > left and not short:
                        why = f"{item.reason}; " if item.reason else ""
                        short = f"step {name}: {why}{TOO_DEAR}"
                    self.lacking = most
                    break
                item.state = "taken"
                item.held = most
                left = left - most
                free = free - most
                taken.append((name, number))
        if short and not self._is_under_way():
            self.stop(short)
        return taken

    def _list_ready(self, name: str) -> Iterator[tuple[int, StepItem]]:
        """The step's waiting tasks whose inputs are ready."""
        items = self.progress.items.get(name, [])
        step = self.graph.step[name]
        if step.each == "output" and items:
            before = [
                each for source in step.list_sources() for each in self.progress.items[source]
            ]
            is_ready = [each.state == "done" for each in before]
        else:
            is_ready = [all(map(self.has_ended, step.list_sources()))] * len(items)
        for number, item in enumerate(items):
            if item.state == "waiting" and is_ready[number]:
                yield number, item

    # --- events --------------------------------------------------------------------------------

    def list_spare(self) -> list[int]:
        """The credits of the user's budget that may be set aside for unexpectedly long runs.

        The amount is returned in a one-element list, or the list is empty if the user named no
        budget. Half of the unspent budget is kept for the tasks' ordinary costs.
        """
        spare = (self.progress.budget - self.progress.spent) // 2 - self.held
        return [] if self.graph.budget is None else [spare]

    def reserve(self, place: Place, credits: int) -> None:
        """Set `credits` aside for a taken task, in case its run is longer than expected. If the
        user named no budget, the budget grows by that amount.
        """
        self.get(place).held += credits
        if self.graph.budget is None:
            self.progress.budget += credits

    def put_back(self, places: Sequence[Place]) -> None:
        """Return taken tasks, which were not opened, to waiting."""
        for place in places:
            item = self.get(place)
            item.state = "waiting"
            item.held = 0

    def sign(self, opening: Opening, inputs: Sequence[bytes]) -> None:
        """Record that an operation which opens tasks is about to be sent, and charge its fee."""
        self.progress.openings.append(opening)
        self.progress.spent += opening.fee
        for place, input_ in zip(opening.places, inputs, strict=True):
            item = self.get(place)
            item.input = input_
            item.held -= opening.fee

    def open(self, opening: Opening, tasks: Sequence[bytes], position: int = 0) -> None:
        """Record that the operation opened these tasks, at this position of the log."""
        self.progress.openings.remove(opening)
        for places, task in zip(opening.list_tasks(), tasks, strict=True):
            if len(places) > 1:
                self.progress.packs[task] = StepPack(places)
            for number, item in enumerate(map(self.get, places)):
                item.state = "open"
                item.task = task
                item.is_asked = False
                item.opened = position
                item.number = number if len(places) > 1 else None
                item.tries = item.tries + 1
                item.committee = opening.committee

    def refuse(self, opening: Opening, reason: str) -> None:
        """Record that the committee refused the operation, which costs only its fee. The items of a
        refused pack are tried again as single tasks, which the committee may accept.
        """
        self.progress.openings.remove(opening)
        for places in opening.list_tasks():
            if len(places) > 1:
                self.unpack(places)
            else:
                self.get(places[0]).tries += 1
                self._fail(places[0], reason, is_final=False)

    def unpack(self, places: Sequence[Place]) -> None:
        """Return these items to waiting, and mark each to run as a task of its own."""
        self.put_back(places)
        for place in places:
            self.get(place).is_alone = True

    def defer(self, opening: Opening) -> None:
        """Record a temporary refusal: the committee had too many tasks, or the account too few free
        credits. The fee is spent, and the tasks wait again without having used an attempt.
        """
        self.progress.openings.remove(opening)
        self.put_back(opening.places)

    def lose(self, opening: Opening) -> None:
        """Record that the operation will never be executed: refund its fee and requeue
        its tasks.
        """
        self.progress.openings.remove(opening)
        self.progress.spent -= opening.fee
        self.put_back(opening.places)

    def ask(self, place: Place, fee: int) -> None:
        """Charge the fee of the one operation that cancels an open task or accepts its result."""
        item = self.get(place)
        item.is_asked = True
        item.held -= fee
        item.paid += fee
        self.progress.spent += fee

    def refund(self, place: Place, fee: int) -> None:
        """Take back the fee that `ask` charged, since the operation was free."""
        self.get(place).paid -= fee
        self.progress.spent -= fee

    def end(self, place: Place, paid: int, output: bytes) -> None:
        """Record that an open task ended with a usable result."""
        self._pay(place, paid)
        item = self.get(place)
        item.state = "done"
        item.output = output
        item.reason = ""

    def fail(self, place: Place, paid: int, reason: str, *, is_final: bool) -> None:
        """Record that an open task failed. `is_final`: a retry would end the same way."""
        self._pay(place, paid)
        self._fail(place, reason, is_final=is_final)

    def leave_out(self, place: Place, paid: int) -> None:
        """Record that a pack gave no result for this item. It is retried alone, and this does not
        count as one of its attempts.
        """
        self._pay(place, paid)
        self.get(place).tries -= 1
        self.unpack([place])

    def _pay(self, place: Place, paid: int) -> None:
        item = self.get(place)
        assert item.state == "open", f"{place} is {item.state}"
        item.held = 0
        item.paid += paid
        self.progress.spent += paid

    def _fail(self, place: Place, reason: str, *, is_final: bool) -> None:
        name, number = place
        item = self.get(place)
        step = self.graph.step[name]
        progress = self.progress
        item.held = 0
        item.reason = reason
        most = self.graph.retries
        if progress.failure or progress.is_cancelled:
            item.state = "failed"
        elif is_final or item.tries > step.retries:
            item.state = "failed"
            which = f" {number + 1}" if len(progress.items[name]) > 1 else ""
            self.stop(f"step {name}: task{which} failed: {reason}")
        elif most is not None and progress.retried >= most:
            item.state = "failed"
            self.stop(f"step {name}: {reason}; tasks were begun anew {most} times already")
        else:
            item.state = "waiting"
            progress.retried += 1

    def stop(self, reason: str) -> None:
        """Fail the graph: open no further tasks. Tasks under way still finish and are paid."""
        self.progress.failure = self.progress.failure or reason

    def cancel(self) -> None:
        """Like `stop`, but at the owner's request."""
        self.progress.is_cancelled = True
