"""Tracks the progress of tasks by following the events recorded in the committee's log."""

from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Any

_STATES = {
    "task_opened": "opened",
    "auction_opened": "bidding",
    "unsold": "opened",
    "undecided": "opened",
    "awarded": "working",
    "verifiers_drawn": "verifying",
    "accepted": "accepted",
}


def read_state(fact: Mapping[str, Any]) -> str | None:
    """The state that a fact (a log event) puts its task in; None if it changes no state."""
    if fact["kind"] == "task_ended":
        return str(fact["outcome"])
    if fact["kind"] == "output_held":
        return "verifying" if fact["deadline_ms"] is None else "delivered"
    return _STATES.get(fact["kind"])


class Phases:
    """Tracks the state of each task that a command is waiting for, to show progress to the user.

    A task is dropped once it has ended or only waits for its buyer to accept the result.
    """

    def __init__(self, tasks: Iterable[str]) -> None:
        self._states = dict.fromkeys(tasks, "opened")
        self._workers: dict[str, str] = {}

    def add(self, task: str) -> None:
        self._states.setdefault(task, "opened")

    def apply(self, fact: Mapping[str, Any]) -> str | None:
        """Apply a log event. Returns the new state if the event changes a tracked task."""
        task = fact.get("task")
        state = read_state(fact) if task in self._states else None
        if task is None or state is None:
            return None
        if fact["kind"] == "awarded":
            self._workers[task] = fact["winner"]
        if fact["kind"] == "task_ended" or state == "delivered":
            del self._states[task]
        else:
            self._states[task] = state
        return state

    def describe(self) -> str:
        """Summarise the states: `2 bidding, 5 working on 3 nodes`. A single task has no count."""
        counts = Counter(self._states.values())
        parts = []
        for state, count in counts.items():
            part = state if len(self._states) == 1 else f"{count} {state}"
            if state == "working":
                workers = {
                    self._workers[task]
                    for task, current in self._states.items()
                    if current == state
                }
                part += f" on {len(workers)} node{'s' if len(workers) > 1 else ''}"
            parts.append(part)
        return ", ".join(parts)
