"""Defines the HTTP requests and responses for submitting a task whose settings, such as the budget
and the way to verify the result, the node chooses for the user."""

from typing import Annotated

import msgspec

from crdt.facts.votes import QUESTIONS_MAX
from identity.schema import Amount, Positive
from node.schemas.answer import Answer
from node.schemas.task_options import TaskOptions
from node.schemas.tasks import CAPABILITY_CHARS_MAX, HexDigest
from protocols.extras.ask.rules import Stakes

_Capability = Annotated[str, msgspec.Meta(min_length=1, max_length=CAPABILITY_CHARS_MAX)]
_Questions = Annotated[int, msgspec.Meta(ge=1, le=QUESTIONS_MAX)]


class AskOrder(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to run a task on an uploaded input, leaving it to the node to choose how the task
    is auctioned and verified.

    `input` is the input's digest. `budget` limits the total cost, including verification and fee;
    the node chooses `budget` and `duration_ms` if they are omitted. `stakes`: how costly a wrong
    result would be. `questions`: the number of questions in the input, in case agents vote.
    `after`: an earlier task for this request that found no executor or no reproducible result; the
    retry gets its remaining credits and time.
    """

    capability: _Capability
    input: HexDigest
    budget: Positive | None = None
    duration_ms: Positive | None = None
    stakes: Stakes = "normal"
    questions: _Questions = 1
    after: HexDigest | None = None


class AskPlanOrder(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to preview the settings and cost that the node would choose for a task, without
    submitting the task.

    It is like AskOrder, but gives only the input's size and whether it is encrypted (`sealed`).
    """

    capability: _Capability
    budget: Positive | None = None
    duration_ms: Positive | None = None
    stakes: Stakes = "normal"
    questions: _Questions = 1
    input_bytes: Amount = 0
    sealed: bool = False


class AskPlan(Answer, frozen=True):
    """The node's proposal for how to auction a task and verify its result, with the reason and the
    cost. The node takes it from a table of rules.

    `rule` names the rule, and `why` gives a one-line reason. `POST /v1/tasks` in `committee` with
    `capability`, `budget` and `options` opens the same task. Its total cost is at most `most`
    credits, and about `expected` if known.
    """

    why: str
    rule: str
    committee: str
    capability: str
    budget: int
    options: TaskOptions
    most: int
    expected: int | None
    asks: tuple[int, ...] = ()
    """Agents' prices for this input, ascending."""
    recent: tuple[int, ...] = ()
    """The prices of the capability's last awards, the newest first."""


class Asked(Answer, frozen=True):
    """Confirms that a task was submitted, and gives the settings that the node chose for it.

    The task was opened in the plan's committee; it ends in a log entry after `position`.
    """

    task: str
    position: int
    plan: AskPlan
