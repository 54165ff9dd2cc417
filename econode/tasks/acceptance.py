"""Accepts or rejects the results of a job that no checker verifies.

Each answer takes a round of consensus. Answers that are sent together share that round.
"""

import time
from contextlib import aclosing
from functools import partial

from econode.client.caller import ApiCaller
from econode.client.transport import Step
from econode.errors import Refused
from econode.outcomes import Accept, OpenTask
from econode.tasks.follower import TaskFollower

ANSWERS_MAX = 32
"""The most answers that are sent together. Each takes a connection to the node."""
JUDGING_S_MAX = 1.0
"""After `accept` has taken this long in total, the verdicts so far are sent."""


async def answer_delivered(
    caller: ApiCaller, follower: TaskFollower, first: OpenTask, accept: Accept | None
) -> None:
    """Answer the result of `first`, and the others that wait for an answer by now."""
    answers: list[Step] = []
    judging_s = 0.0
    try:
        async with aclosing(follower.find_delivered(first)) as delivered:
            async for open_task in delivered:
                began_s = time.monotonic()
                paid_ppm = await open_task.judge(caller, accept)
                judging_s += time.monotonic() - began_s
                if paid_ppm is not None:
                    pay = open_task.pay_unless_ended
                    answers.append(partial(pay, caller, paid_ppm, is_judged=bool(accept)))
                if len(answers) == ANSWERS_MAX or judging_s >= JUDGING_S_MAX:
                    break
    finally:  # without its answer, a rejected result would be paid
        await _send(caller, answers)


async def _send(caller: ApiCaller, answers: list[Step]) -> None:
    """Send the answers together, and then one by one those that exceeded a limit.

    Each answer under way holds a fee of the API token's credits, and counts as a request.
    """
    postponed: list[Step] = []

    async def send_or_postpone(answer: Step) -> None:
        try:
            await answer()
        except Refused as refusal:
            if refusal.type != "limit-reached" and refusal.status != 429:
                raise
            postponed.append(answer)

    try:
        await caller.run_together([partial(send_or_postpone, answer) for answer in answers])
    finally:
        for answer in postponed:
            await answer()
