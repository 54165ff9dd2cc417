"""Messages that explain why tasks are waiting."""

from collections import Counter
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

from node.machine.local_time import tell_clock

if TYPE_CHECKING:
    from node.schemas.status import HaltedMarket
    from node.schemas.tasks import Task


def tell_waiting(task: Task) -> str:
    """Why nobody works on the task yet, and until when; empty for a task that does not wait."""
    until_ms = task.waiting_until_ms
    if until_ms is None:
        return task.waiting
    return f"{task.waiting} until {tell_clock(until_ms)}"


def count_waiting(tasks: Iterable[Task]) -> list[str]:
    """One line for each reason for waiting, with its number of tasks."""
    counts = Counter(tell_waiting(task) for task in tasks if task.waiting)
    return [f"{count} waiting: {reason}" for reason, count in counts.items()]


def tell_halt(halt: HaltedMarket) -> str:
    return f"{halt.capability} until {tell_clock(halt.until_ms)}: its tasks wait"


def tell_halt_fact(fact: dict[str, Any]) -> str:
    """The message for a `market_halted` event in the log."""
    return f"a market is halted until {tell_clock(fact['deadline_ms'])}: its tasks wait"


def tell_delivery(fact: dict[str, Any]) -> str:
    """The message for an `output_held` event: the buyer should accept or reject the result."""
    task = fact["task"][:12]
    until = tell_clock(fact["deadline_ms"])
    return (
        f"delivered: run `econode task accept {task}`, or reject it; from {until} on it is paid in"
        " full"
    )
