"""Waits for submitted tasks, and shows their progress."""

import sys
import time
from collections.abc import Callable, Mapping
from contextlib import nullcontext
from typing import TYPE_CHECKING, Any

from node.commands.common import hint, shorten
from node.commands.progress import LINE_S as LINE_S
from node.commands.progress import NOTE
from node.features.tasks.commands.files import show_sending
from node.features.tasks.commands.phases import Phases
from node.features.tasks.commands.wait_reasons import tell_delivery, tell_halt, tell_halt_fact

if TYPE_CHECKING:
    from node.client.client import NodeClient


def wait(
    client: "NodeClient",
    waiting: set[str],
    start: int,
    on_result: Callable[[str], object] = lambda _: None,
    has_files: bool = False,
) -> None:
    """Read the log from `start` on until every task has ended in it, or was delivered.
    `on_result` gets each task that then has a result. With `has_files` their transfer is shown."""
    for halt in client.status().halts:
        hint(f"halted: {tell_halt(halt)}", False)
    phases = Phases(waiting)
    progress = Progress("opened", len(waiting))
    sending = show_sending(client, progress.note_idly) if has_files else nullcontext()
    with progress, sending:
        events = client.events(start)
        while phases.count_left():
            before = phases.count_left()
            for fact in next(events).facts:
                if fact["kind"] == "market_halted":
                    hint(tell_halt_fact(fact), False)
                state = phases.apply(fact)
                if state == "delivered":
                    hint(tell_delivery(fact), False)
                if state in ("settled", "delivered"):
                    on_result(fact["task"])
            progress.tell(phases.describe(), before - phases.count_left())


def wait_elsewhere(
    client: "NodeClient", tasks: Mapping[str, str], on_result: Callable[[str], object]
) -> None:
    """`wait` for tasks in other committees, given with their committees' names."""
    for name in dict.fromkeys(tasks.values()):
        there = client.at(name)
        start, waiting = there.status().position + 1, set()
        for task in (task for task in tasks if tasks[task] == name):
            state = there.task(task).state
            if state in ("settled", "delivered"):
                on_result(task)
            elif state not in ("failed", "cancelled"):
                waiting.add(task)
        wait(there, waiting, start, on_result)


def tell_goes_on(ids: list[str], json: bool) -> None:
    """What whoever stops waiting needs to know; `ids` are of tasks or of their payments."""
    if len(ids) == 1:
        name = shorten(ids[0])
        hint(f"task {name} keeps running; see it: `econode task show {name}`", json)
    else:
        hint(f"{len(ids)} tasks keep running; see them: `econode task list`", json)


def tell_unsure() -> None:
    """Tell whoever interrupts a submission that its request may have been sent."""
    hint("tasks that were being submitted may keep running; see `econode task list`", False)


class Progress:
    """Shows progress on standard error: a bar on a terminal, otherwise occasional lines if there
    are several tasks."""

    def __init__(self, text: str, total: int) -> None:
        self._bar: Any = None
        self._text, self._total, self._done = text, total, 0
        self._told_s = time.monotonic()
        self._note = self._idle_note = ""
        if sys.stderr.isatty():
            import rich.progress
            from rich.console import Console

            columns = (
                rich.progress.TextColumn("{task.description}", markup=False),
                rich.progress.BarColumn(20),
                rich.progress.MofNCompleteColumn(),
                rich.progress.TextColumn("{task.fields[note]}", markup=False),
            )
            console = Console(stderr=True)
            self._bar = rich.progress.Progress(*columns, console=console, transient=True)
            self._task = self._bar.add_task(text, total=total, note="")

    def __enter__(self) -> "Progress":
        if self._bar is not None:
            self._bar.start()
        self._token = NOTE.set(self.note)
        return self

    def __exit__(self, *_: object) -> None:
        NOTE.reset(self._token)
        if self._bar is not None:
            self._bar.stop()

    def advance(self, count: int) -> None:
        if self._bar is not None:
            self._bar.advance(self._task, count)
        self._done += count
        if count:
            self._print()

    def tell(self, text: str, count: int = 0) -> None:
        """What happens now that `count` more are done."""
        if self._bar is not None:
            self._bar.update(self._task, description=text)
        is_new, self._text = text != self._text, text
        self.advance(count)
        if is_new:
            self._print()

    def note(self, text: str) -> None:
        """Show the state of a transfer beside the count; none if `text` is empty."""
        self._note = text
        self._show_note()

    def note_idly(self, text: str) -> None:
        """`note` for a text that yields to those of `note`. Another thread may call this."""
        self._idle_note = text
        self._show_note()

    def _show_note(self) -> None:
        note = self._note or self._idle_note
        if self._bar is not None:
            self._bar.update(self._task, note=note)
        elif note:
            self._print()

    def _print(self) -> None:
        now_s, note = time.monotonic(), self._note or self._idle_note
        if self._bar is None and (self._total > 1 or note) and now_s - self._told_s >= LINE_S:
            self._told_s = now_s
            parts = (f"progress: {self._done} of {self._total}", self._text, note)
            hint("; ".join(filter(None, parts)), False)
