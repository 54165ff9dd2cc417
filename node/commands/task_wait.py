"""Waits for tasks that were submitted, and shows how far they are."""

import sys
from typing import TYPE_CHECKING, Any

from node.commands.common import hint, shorten
from node.commands.task_phases import Phases
from node.commands.waits import tell_delivery, tell_halt, tell_halt_fact

if TYPE_CHECKING:
    from node.client.client import NodeClient


def wait(client: "NodeClient", waiting: set[str], start: int) -> None:
    """Read the log from `start` on until every task has ended in it, or was delivered."""
    for halt in client.status().halts:
        hint(f"halted: {tell_halt(halt)}", False)
    phases = Phases(waiting)
    with Progress("opened", len(waiting)) as progress:
        events = client.events(start)
        while phases.count_left():
            for fact in next(events).facts:
                if fact["kind"] == "market_halted":
                    hint(tell_halt_fact(fact), False)
                before, state = phases.count_left(), phases.apply(fact)
                if state == "delivered":
                    hint(tell_delivery(fact), False)
                progress.advance(before - phases.count_left())
            progress.tell(phases.describe())


def tell_goes_on(ids: list[str], json: bool) -> None:
    """What whoever stops waiting needs to know; `ids` are of tasks or of their payments."""
    if len(ids) == 1:
        name = shorten(ids[0])
        hint(f"task {name} goes on without you; see it: `econode task show {name}`", json)
    else:
        hint(f"{len(ids)} tasks go on without you; see them: `econode task list`", json)


def tell_unsure() -> None:
    """Tell whoever interrupts a submission that its request may have been sent."""
    hint("what was being submitted may go on without you; see `econode task list`", False)


class Progress:
    """A bar on standard error when that is a terminal, else nothing."""

    def __init__(self, text: str, total: int) -> None:
        self._bar: Any = None
        if sys.stderr.isatty():
            import rich.progress
            from rich.console import Console

            columns = (
                rich.progress.TextColumn("{task.description}", markup=False),
                rich.progress.BarColumn(20),
                rich.progress.MofNCompleteColumn(),
            )
            console = Console(stderr=True)
            self._bar = rich.progress.Progress(*columns, console=console, transient=True)
            self._task = self._bar.add_task(text, total=total)

    def __enter__(self) -> "Progress":
        if self._bar is not None:
            self._bar.start()
        return self

    def __exit__(self, *_: object) -> None:
        if self._bar is not None:
            self._bar.stop()

    def advance(self, count: int) -> None:
        if self._bar is not None:
            self._bar.advance(self._task, count)

    def tell(self, text: str) -> None:
        """What happens now."""
        if self._bar is not None:
            self._bar.update(self._task, description=text)
