"""The local API's responses about a task's run, and about packs."""

from typing import Annotated

import msgspec

from node.schemas.answer import Answer
from node.schemas.service import HexDigest
from node.schemas.task_options import TaskState


class TaskLog(Answer, frozen=True):
    """A piece of a task's standard error output, with the task's progress, as reported by the node
    that runs it. Nobody verifies this report.

    `agent` is that node, or None until there is one.

    `text` is the piece of standard error, with control characters escaped. Repeat the request
    with `agent` and `offset` to get the next piece; `more`: the next piece is already available.
    `skipped`: bytes before `text` that the agent no longer has. `failure`: why its last run gave no
    result.
    """

    task: str
    state: TaskState
    agent: str | None = None
    text: str = ""
    offset: int = 0
    more: bool = False
    skipped: int = 0
    running: bool = False
    progress_ppm: int = 0
    failure: str = ""


class PackSize(Answer, frozen=True):
    """How many inputs of a job to put into its next task, and why. More than one make a pack.

    `slots`: how many tasks the sellers can hold at once; 0 if the job's tasks are not packed.
    `measuring`: many of the job's tasks have no run time yet. `run_us`: the run time to state
    for each further input; 0 if none is known.
    """

    items: int
    slots: int
    why: str
    measuring: bool = False
    run_us: int = 0


class Rejections(Answer, frozen=True):
    """The inputs of a pack (a task with many inputs) that the capability rejected: for the number
    of each such input, the reason."""

    reasons: dict[str, str]


class Dispute(Answer, frozen=True):
    """Describes why a task with a tolerance failed as not reproducible.

    The results of the `executor` for the inputs with the numbers `items` have no majority; a task
    with one input has the number 0. `others_confirmed`: verifiers ran all other inputs, and agree
    with their results. `difference` says how a verifier's result for the input `item` differs, if
    that is known. `outvoted` are the agents whose results for the task lost a vote.
    """

    executor: str
    items: tuple[int, ...]
    others_confirmed: bool
    item: int
    difference: str
    outvoted: tuple[str, ...]


HURRIED_MAX = 512


class HurryOrder(Answer, frozen=True, forbid_unknown_fields=True):
    """The whole ids of this node's tasks whose slow runs may get a second copy."""

    tasks: Annotated[tuple[HexDigest, ...], msgspec.Meta(max_length=HURRIED_MAX)]


class Hurried(Answer, frozen=True):
    """How many of the tasks the node watches, and why some cannot be copied now."""

    watched: int
    notes: tuple[str, ...]
