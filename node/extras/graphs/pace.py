"""Decides how many tasks a step of a graph (a job of dependent tasks) may submit now.

It passes the step's load and measured run times to the scheduler, `choose_capacity`. The resulting
`TaskAllowance` gives the number of tasks, and how many inputs to pack into each.
"""

import trio

from econode.tasks.scheduler import (
    AHEAD,
    MEASURE_S_MAX,
    JobLoad,
    PackingAdvice,
    SchedulingOptions,
    TaskAllowance,
    choose_capacity,
)
from node.extras.graphs.run import GraphRun
from node.ledger.growth.chooser import Chooser
from node.place import Place
from node.tasks.run_times import RunTimes
from protocols.extras.graphs.graph import TASKS_MAX
from protocols.ledger.checking import WAYS


def find_room(run: GraphRun, place: Place, name: str) -> TaskAllowance:
    """Return how many tasks the step `name` may submit now, and how many inputs each may have.

    A step is throttled and packed only if it has many inputs and checkers can verify its results by
    running them again.
    """
    items = run.state.progress.items[name]
    step = run.order.job.graph.step[name]
    left = sum(item.state == "waiting" for item in items)
    work = run.order.works[name]
    is_packable = step.capability and (WAYS[work.verification].reruns or work.tolerance is not None)
    if not (is_packable and left and len(items) > AHEAD) or not place.committee.rules.packs:
        return TaskAllowance(TASKS_MAX)
    tasks = [*dict.fromkeys(item.task for item in items)]
    places = place.node.places.values()
    busy = sum(item.state == "taken" for item in items)
    advice = None
    is_young = True
    # Open tasks count as load only once a run time has been measured. After a restart there is
    # none, so the tasks that were opened before it do not hold back new ones.
    if any(each.services[RunTimes].list_measurements(tasks) for each in places):
        if step.anywhere and place is place.node.main:
            size = place.services[Chooser].choose_pack_size(tasks, left)
        else:
            size = place.services[RunTimes].choose_size(tasks, left)
        advice = PackingAdvice(size.items, size.slots, size.measuring, size.run_us)
        now = trio.current_time()
        busy += sum(item.state == "open" and item.speaks_for_task for item in items)
        is_young = now < run.began.setdefault(name, now) + MEASURE_S_MAX
    load = JobLoad(
        busy, committees=len({item.committee for item in items}), awaits_run_times=is_young
    )
    return choose_capacity(SchedulingOptions(), load, advice) or TaskAllowance(0)
