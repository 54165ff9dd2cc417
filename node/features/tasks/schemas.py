"""The local API's response with the standard error and progress of a task's run."""

from node.schemas.answer import Answer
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
