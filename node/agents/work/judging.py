"""Runs judges: programs that score another seller's output from 0 to 100.

A judge is run like any capability. It gets one JSON object, {"input": base64, "output": base64},
and prints the score as decimal text. A capability without a judge is run again instead: equal bytes
score 100, and others 0.
"""

import base64
import json
import re

from crdt.facts.tasks import SCORE_MAX
from node.agents.work.context import NO_TASK, RunContext
from node.agents.work.executor import (
    CapabilityExecutor,
    Completed,
    FailedRun,
    FailureReason,
    Outcome,
)

SCORE_BYTES_MAX = 16
_SCORE = re.compile(rb"\s*([0-9]{1,3})\s*\Z")


def encode_case(given: bytes, output: bytes) -> bytes:
    """The judge's input: the task's input and output as JSON."""
    case = {
        "input": base64.b64encode(given).decode(),
        "output": base64.b64encode(output).decode(),
    }
    return json.dumps(case).encode()


def parse_score(answer: bytes) -> int | None:
    """The score that a judge gave, or None for anything else."""
    match = _SCORE.match(answer) if len(answer) <= SCORE_BYTES_MAX else None
    score = int(match[1]) if match else -1
    return score if 0 <= score <= SCORE_MAX else None


async def run_judge(
    executor: CapabilityExecutor,
    capability: bytes,
    judge: bytes | None,
    given: bytes,
    output: bytes,
    context: RunContext = NO_TASK,
) -> int | FailedRun:
    """Score `output`. Cancelling kills the run. Raises ExecutorClosed."""
    outcome: Outcome
    if judge is None:
        outcome = await executor.execute(capability, given, context=context)
        if isinstance(outcome, Completed):
            return SCORE_MAX if outcome.output == output else 0
        return outcome
    outcome = await executor.execute(judge, encode_case(given, output), context=context)
    if isinstance(outcome, FailedRun):
        return outcome
    score = parse_score(outcome.output)
    if score is None:
        return FailedRun(
            FailureReason.CRASHED, f"the judge's answer is not a number from 0 to {SCORE_MAX}"
        )
    return score
