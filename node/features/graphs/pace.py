"""Decides how many inputs of a graph's step to submit now, and how many of them share a task.

A step with many inputs begins with a few single tasks, whose run times size its packs.
"""

from dataclasses import dataclass

import trio

from econode.packing import AHEAD, FIRST_TASKS, MEASURE_S_MAX
from node.features.graphs.run import Run
from node.features.tasks.run_times import RunTimes
from node.place import Place
from protocols.agents.pack_sizes import PackSize
from protocols.graphs.graph import TASKS_MAX


@dataclass(frozen=True, slots=True)
class Pace:
    """A step may now begin `inputs` more of its inputs, with up to `items` in each task."""

    inputs: int = TASKS_MAX
    items: int = 1


def choose_pace(size: PackSize | None, busy: int, *, may_wait: bool) -> Pace:
    """The pace of a step with many inputs, of which `busy` tasks are under way. `size` follows from
    its earlier tasks; None if the node knows none. `may_wait`: the first ones are still young."""
    if size is None:
        return Pace(max(0, FIRST_TASKS - busy))
    if not size.slots:
        return Pace()
    if size.is_measuring and may_wait:
        return Pace(0)
    if size.items == 1:
        return Pace(max(0, max(AHEAD, 2 * size.slots) - busy))
    return Pace(max(0, size.slots - busy) * size.items, size.items)


def find_pace(run: Run, place: Place, name: str) -> Pace:
    """The step's pace now. Only steps with many inputs that verifiers run again are held back."""
    items, step = run.state.progress.items[name], run.order.job.graph.step[name]
    left = sum(item.state == "waiting" for item in items)
    work = run.order.works[name]
    is_packable = step.capability and (work.verification == "exact" or work.tolerance is not None)
    if not (is_packable and left and len(items) > AHEAD) or not place.committee.rules.packs:
        return Pace()
    tasks = dict.fromkeys(item.task for item in items)
    run_times = place.services[RunTimes]
    size = run_times.measure(run_times.recall(tasks), left)
    busy = sum(item.state == "taken" for item in items)
    if size is None:  # tasks from before a restart tell no run time, so none is waited for
        return choose_pace(None, busy, may_wait=True)
    busy += sum(item.state == "open" and item.speaks_for_task for item in items)
    now = trio.current_time()
    return choose_pace(size, busy, may_wait=now < run.began.setdefault(name, now) + MEASURE_S_MAX)
