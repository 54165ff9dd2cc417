"""Requests and answers of the local API where the node chooses how a task is done."""

from typing import Annotated

import msgspec

from crdt.facts.votes import QUESTIONS_MAX
from identity.schema import Amount
from node.schemas.answer import Answer
from node.schemas.service import CAPABILITY_CHARS_MAX, HexDigest, Positive
from node.schemas.task_options import TaskOptions
from protocols.ask.rules import Stakes

_Capability = Annotated[str, msgspec.Meta(min_length=1, max_length=CAPABILITY_CHARS_MAX)]
_Questions = Annotated[int, msgspec.Meta(ge=1, le=QUESTIONS_MAX)]


class AskOrder(Answer, frozen=True, forbid_unknown_fields=True):
    """Work on the blob `input`. `budget` is the most that it may cost in all, with checks and fee;
    without it, or without `duration_ms`, the node chooses as for any task.
    `stakes`: how much harm a wrong result does. `questions`: how many the input holds, should
    agents vote. `after`: the task of a first attempt at the same request, which nobody took or
    nobody could repeat; this one gets the credits and the time that it left."""

    capability: _Capability
    input: HexDigest
    budget: Positive | None = None
    duration_ms: Positive | None = None
    stakes: Stakes = "normal"
    questions: _Questions = 1
    after: HexDigest | None = None


class AskPlanOrder(Answer, frozen=True, forbid_unknown_fields=True):
    """As AskOrder, for an input of this size that is `sealed` or not."""

    capability: _Capability
    budget: Positive | None = None
    duration_ms: Positive | None = None
    stakes: Stakes = "normal"
    questions: _Questions = 1
    input_bytes: Amount = 0
    sealed: bool = False


class AskPlan(Answer, frozen=True):
    """What the `rule` of that name chose, and `why` in one line. `POST /v1/tasks` in `committee`
    with `capability`, `budget` and `options` opens the same task. In all it costs `most` credits at
    most, and about `expected`, where that is known."""

    why: str
    rule: str
    committee: str
    capability: str
    budget: int
    options: TaskOptions
    most: int
    expected: int | None
    asks: tuple[int, ...] = ()
    """What agents ask for this input, ascending."""
    recent: tuple[int, ...] = ()
    """The prices of the capability's last awards, the newest first."""


class Asked(Answer, frozen=True):
    """The task that was opened in the plan's committee; it ends in an entry after `position`."""

    task: str
    position: int
    plan: AskPlan
