"""Tracks the progress of a devnet's job for display, from the log events that the nodes report.

It decides nothing: the verdict comes from the ledger files (`devnet/summary.py`).
"""

from collections import Counter, deque
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

from node.schemas.tasks import FINAL_STATES
from node.tasks.commands.phases import read_state

RECENT_MAX = 8


@dataclass(slots=True)
class TaskLine:
    """One task in the display; `executor` is the PeerId of the seller that runs it."""

    task: str
    state: str = "opened"
    round: int = 0
    executor: str = ""
    price: int | None = None
    grade: str = ""


@dataclass(slots=True)
class JobProgress:
    """The states of the tasks. Pass each fact (log event) to `apply` once, in order."""

    tasks: dict[str, TaskLine] = field(default_factory=dict)
    recent: deque[TaskLine] = field(default_factory=lambda: deque(maxlen=RECENT_MAX))
    slashed: dict[str, int] = field(default_factory=dict)
    """Credits burned, by PeerId."""

    def apply(self, fact: Mapping[str, Any]) -> None:
        if fact["kind"] == "slashed":
            offender = fact["offender"]
            self.slashed[offender] = self.slashed.get(offender, 0) + fact["amount"]
            return
        if fact["kind"] == "task_opened":
            self.tasks[fact["task"]] = TaskLine(fact["task"])
        line = self.tasks.get(fact.get("task", ""))
        if line is not None:
            self._apply_to_task(line, fact)

    def _apply_to_task(self, line: TaskLine, fact: Mapping[str, Any]) -> None:
        line.state = read_state(fact) or line.state
        match fact["kind"]:
            case "auction_opened":
                line.round = fact["round"]
            case "awarded":
                line.executor, line.price = fact["winner"], fact["price"]
            case "settled":
                line.grade = fact["grade"]
            case "task_ended":
                self.recent.append(line)

    def count_states(self, tasks: Iterable[str]) -> Counter[str]:
        """How many of `tasks` are in each state; one not seen yet counts as "submitted"."""
        return Counter(
            self.tasks[task].state if task in self.tasks else "submitted" for task in tasks
        )

    def count_ended(self, tasks: Iterable[str]) -> int:
        counts = self.count_states(tasks)
        return sum(counts[state] for state in FINAL_STATES)
