"""Accepts or rejects the results of a job that no checker verifies.

Each answer takes a round of consensus. Answers that are sent together share that round.
"""

import time
from contextlib import aclosing
from functools import partial

from econode.client.caller import Caller
from econode.client.transport import Step
from econode.jobs.follower import Follower
from econode.outcomes import Accept, OpenTask

ANSWERS_MAX = 32
"""The most answers that are sent together. Each takes a connection to the node."""
JUDGING_S_MAX = 1.0
"""How long a verdict waits for those on other results, since `accept` may be slow."""


async def answer_delivered(
    caller: Caller, follower: Follower, first: OpenTask, accept: Accept | None
) -> None:
    """Answer the result of `first`, and the others that wait for an answer by now."""
    answers: list[Step] = []
    due_s = time.monotonic() + JUDGING_S_MAX
    try:
        async with aclosing(follower.find_delivered(first)) as delivered:
            async for open_task in delivered:
                paid_ppm = await open_task.judge(caller, accept)
                answers.append(partial(open_task.pay, caller, paid_ppm, is_judged=bool(accept)))
                if len(answers) == ANSWERS_MAX or time.monotonic() >= due_s:
                    break
    except Exception:
        await caller.run_together(answers)  # a rejected result without an answer would be paid
        raise
    await caller.run_together(answers)
