"""The local API's response with the standard error and progress of a task's run."""

from node.schemas.answer import Answer
from node.schemas.task_options import TaskState


class TaskLog(Answer, frozen=True):
    """What the executor of a task reports; nobody checks it. `agent` is None until there is one.

    `text` is a piece of its standard error, with control characters escaped. Ask again with `agent`
    and `offset` for what follows; `more`: that is there already. `skipped`: bytes before `text`
    that the agent no longer has. `failure`: why its last run gave no result.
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
