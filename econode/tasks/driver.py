"""Runs a job in one loop: opens tasks while sellers have capacity, and follows the open ones.

A `TaskInputs` holds the inputs of one task. A task with several inputs is a pack.

A job is all tasks of one `map` or submission. The `Feeder` uploads inputs and opens tasks, and the
`TaskFollower` waits for tasks to end. Each open task reserves some of the buyer's credits, so
further tasks may have to wait until credits are free. A job that was interrupted can be resumed,
and then reuses the tasks of its earlier attempt.
"""

from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Any

from econode.errors import Error
from econode.outcomes import OpenTask
from econode.tasks.feeder import Feeder, TaskInputs
from econode.tasks.follower import TaskFollower
from econode.tasks.scheduler import AHEAD, TaskAllowance

CREDITS_RETRY_S = 0.5
"""Seconds between two attempts to open a task while other jobs hold the credits."""


async def submit_all(feeder: Feeder[Any]) -> AsyncGenerator[TaskInputs[Any], None]:
    """Open one task for each input, as fast as credits allow, and yield its parcel.

    Raises the error of the first input that cannot be submitted.
    """
    while feeder.has_more:
        if (parcels := await feeder.advance(TaskAllowance(AHEAD))) is None:
            await feeder.caller.sleep(CREDITS_RETRY_S)
        for parcel in parcels or ():
            if parcel.fault is not None:
                raise parcel.fault
            yield parcel


async def drive(
    feeder: Feeder[Any], follower: TaskFollower
) -> AsyncGenerator[TaskInputs[Any] | OpenTask, None]:
    """Run a job: open tasks with `feeder`, and wait for them with `follower`.

    Yields each parcel once it has a task or an error, and each task once it has ended or has
    delivered a result.

    The caller must accept or reject a delivered result, or remove its task from the follower. If an
    Error prevents opening further tasks, it is raised only after the open tasks have ended.
    """
    submit_error: Error | None = None
    async with aclosing(follower):
        while follower.tasks or (feeder.has_more and not submit_error):
            parcels = None
            try:
                may_submit = feeder.has_more and not submit_error
                if may_submit and (capacity := await feeder.find_capacity()):
                    parcels = await feeder.advance(capacity)
            except Error as error:
                submit_error = error
            for parcel in parcels or ():
                if parcel.fault is None:
                    _follow(feeder, follower, parcel)
                yield parcel
            if parcels is None and follower.tasks:
                open_task = await follower.next()
                yield open_task
                if open_task.task not in follower.tasks:
                    is_untimed = open_task.is_from_earlier_attempt or open_task.is_missing
                    timing_sample = None if is_untimed else open_task.task
                    feeder.scheduler.note_ended(
                        timing_sample, len(open_task.inputs), open_task.size_bytes
                    )
            elif parcels is None and not submit_error:
                await feeder.caller.sleep(CREDITS_RETRY_S)
    if submit_error:
        raise submit_error


def _follow(feeder: Feeder[Any], follower: TaskFollower, parcel: TaskInputs[Any]) -> None:
    if followed := follower.tasks.get(parcel.task):  # a resumed job found more inputs of this pack
        pairs = zip(followed.inputs, parcel.inputs, strict=True)
        # A negative number marks a placeholder, which must not replace a known input.
        followed.inputs = [old if new.number < 0 else new for old, new in pairs]
        return
    open_task = OpenTask(parcel.task, parcel.inputs, parcel.size_bytes)
    if parcel.position is None:
        open_task.is_from_earlier_attempt = True
        feeder.scheduler.note_adopted(len(parcel.inputs), parcel.size_bytes)
    follower.add(open_task, parcel.position, parcel.committee)
