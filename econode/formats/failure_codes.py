"""The stable codes of a task's failures. Programs branch on these, never on a failure's text."""

from collections.abc import Mapping
from typing import Any

from econode.errors import Refused

RETRIES_MAX = 8
"""The most times that an input is ordered again after NOT_ACCEPTED."""

INPUT_REJECTED = "input-rejected"
NOT_REPRODUCIBLE = "not-reproducible"
NO_BID = "no-bid"
NO_SELLER_FREE = "no-seller-free"
SELLERS_LEFT = "sellers-left"
SELLER_SILENT = "seller-silent"
SELLER_WITHDREW = "seller-withdrew"
SELLER_UNREACHABLE = "seller-unreachable"
RUN_CRASHED = "run-crashed"
RUN_FAILED = "run-failed"
INVALID_ANSWERS = "invalid-answers"
TOO_FEW_ANSWERS = "too-few-answers"
TOO_FEW_SCORES = "too-few-scores"
TOO_FEW_IDENTICAL = "too-few-identical"
WRONG_RESULT = "wrong-result"
LOW_SCORE = "low-score"
KEY_WITHHELD = "key-withheld"
CANCELLED = "cancelled"
LEFT_OUT = "left-out"
OTHER = "other"

# The client finds these failures itself; no node reports them.
INVALID_RESULT = "invalid-result"
NOT_ACCEPTED = "not-accepted"
NOT_FETCHED = "not-fetched"
NOT_SUBMITTED = "not-submitted"

SELLER_LOST = frozenset({SELLER_SILENT, SELLER_WITHDREW, SELLERS_LEFT})
"""The seller went away, so another run of the same input may succeed."""

_FORMER_TEXTS = {
    "the input was rejected: ": INPUT_REJECTED,
    "not reproducible: ": NOT_REPRODUCIBLE,
    "no bid that counts": NO_BID,
    "no agent was free before the deadline": NO_SELLER_FREE,
    "the agents that could do it, or check it, have stopped": SELLERS_LEFT,
    "every agent that could do it has stopped": SELLERS_LEFT,
    "the executor gave no result in time": SELLER_SILENT,
    "the executor's capability failed: withdrawn": SELLER_WITHDREW,
    "the executor's capability failed: unreachable": SELLER_UNREACHABLE,
    "the executor's capability failed: crashed": RUN_CRASHED,
    "the executor's capability failed: invalid_answers": INVALID_ANSWERS,
    "the executor's capability failed: ": RUN_FAILED,
    "too few agents gave answers; the last one: invalid_answers": INVALID_ANSWERS,
    "too few agents gave answers": TOO_FEW_ANSWERS,
    "too few scores": TOO_FEW_SCORES,
    "too few identical results": TOO_FEW_IDENTICAL,
    "spot checks found a wrong result": WRONG_RESULT,
    "checks found a wrong result": WRONG_RESULT,
    "the judges' median is ": LOW_SCORE,
    "its requester gave agents no key": KEY_WITHHELD,
    "cancelled by its requester": CANCELLED,
    "the agent gave no result for this input of the pack": LEFT_OUT,
}
"""Nodes of release 0.2.0 and earlier send only a failure's text, without a code. This table maps
the beginnings of those texts to codes, and the first match counts. Do not reword the texts when the
node's current texts change."""
_FORMER_ENDED = "the task has ended: it is"


def choose_code(code: str, reason: str) -> str:
    """Return `code`, or else derive one from an earlier release's `reason`; empty if both are
    empty.
    """
    if code or not reason:
        return code
    return next(
        (candidate for prefix, candidate in _FORMER_TEXTS.items() if reason.startswith(prefix)),
        OTHER,
    )


def read_code(task: Mapping[str, Any]) -> str:
    """The code of the latest failure in a task's JSON document; empty if it had none."""
    return choose_code(task.get("reason_code", ""), task.get("reason", ""))


def is_task_ended_refusal(refused: Refused) -> bool:
    """Whether the buyer's own node refused a request because the request's task had already ended.

    Such a refusal costs no fee. If the request reached the committee that keeps the ledger, its
    refusal has the same type, but does cost a fee, and has no task in `where`.
    """
    is_by_node = bool(refused.where) or refused.detail.startswith(_FORMER_ENDED)
    return refused.type == "unknown-task" and is_by_node
