"""Waits for submitted tasks, and shows their progress."""

import sys
import time
from typing import TYPE_CHECKING, Any

from node.commands.common import hint, shorten
from node.commands.progress import LINE_S, SHOW_BESIDE_BAR
from node.tasks.commands.phases import Phases
from node.tasks.commands.wait_reasons import tell_delivery, tell_halt, tell_halt_fact

if TYPE_CHECKING:
    from econode.outcomes import OpenTask
    from node.client.client import NodeClient


class TaskProgressWatcher:
    """Shows the progress of tasks. Its `follower` receives the events of the committee's log, from
    which the tasks' states are derived.
    """

    def __init__(self, client: NodeClient, progress: WaitProgress) -> None:
        from econode.tasks.follower import TaskFollower

        for halt in client.status().halts:
            hint(f"halted: {tell_halt(halt)}", False)
        self.follower = TaskFollower(client.caller, self._on_fact, is_whole=True)
        self.phases = Phases(())
        self._progress = progress

    def _on_fact(self, fact: Any) -> None:
        if fact and fact["kind"] == "market_halted":
            hint(tell_halt_fact(fact), False)
        if fact and (state := self.phases.apply(fact)):
            if state == "delivered":
                hint(tell_delivery(fact), False)
            elif fact["kind"] != "task_ended":
                self._progress.tell(self.phases.describe())

    def drop(self, opened: OpenTask, count: int = 1) -> None:
        """Stop following a task with `count` inputs that has ended or awaits acceptance."""
        self.follower.tasks.pop(opened.task, None)
        self.phases.apply({"kind": "task_ended", "task": opened.task, "outcome": opened.state})
        self._progress.tell(self.phases.describe(), count)


def wait(client: NodeClient, waiting: set[str], start: int) -> None:
    """Follow the log from position `start` until every task has ended or delivered its result."""
    from econode.client.transport import finish
    from econode.outcomes import OpenTask
    from node.client.http import explain

    with WaitProgress("opened", len(waiting)) as progress, explain():
        watch = TaskProgressWatcher(client, progress)
        for task in waiting:
            watch.phases.add(task)
            watch.follower.add(OpenTask(task), start - 1)
        try:
            while watch.follower.tasks:
                watch.drop(finish(watch.follower.next()))
        finally:
            finish(watch.follower.aclose())


def tell_goes_on(ids: list[str], json: bool) -> None:
    """Tell a user who stops waiting that the tasks keep running. `ids` name tasks, or the transfers
    that pay for them."""
    if len(ids) == 1:
        name = shorten(ids[0])
        hint(f"task {name} keeps running; see it: `econode task show {name}`", json)
    else:
        hint(f"{len(ids)} tasks keep running; see them: `econode task list`", json)


def warn_may_be_submitted() -> None:
    """Tell a user who interrupts a submission that its request may have been sent."""
    hint("tasks that were being submitted may keep running; see `econode task list`", False)


class WaitProgress:
    """Shows progress on standard error: a bar on a terminal, otherwise occasional lines if there
    are several tasks."""

    def __init__(self, text: str, total: int) -> None:
        self._bar: Any = None
        self._text = text
        self._total = total
        self._done = 0
        self._last_printed_at = time.monotonic()
        self._note = self._fallback_note = ""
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

    def __enter__(self) -> WaitProgress:
        if self._bar is not None:
            self._bar.start()
        self._token = SHOW_BESIDE_BAR.set(self.set_note)
        return self

    def __exit__(self, *_: object) -> None:
        SHOW_BESIDE_BAR.reset(self._token)
        if self._bar is not None:
            self._bar.stop()

    def advance(self, count: int) -> None:
        if self._bar is not None:
            self._bar.advance(self._task, count)
        self._done += count
        if count:
            self._print_line_if_due()

    def tell(self, text: str, count: int = 0) -> None:
        """Set the progress text, and count `count` more tasks as done."""
        if self._bar is not None:
            self._bar.update(self._task, description=text)
        is_new = text != self._text
        self._text = text
        self.advance(count)
        if is_new:
            self._print_line_if_due()

    def set_note(self, text: str) -> None:
        """Show the state of a transfer beside the count; none if `text` is empty."""
        self._note = text
        self._show_note()

    def set_fallback_note(self, text: str) -> None:
        """Set a fallback text to show beside the count whenever no other note is set.
        Another thread may call this.
        """
        self._fallback_note = text
        self._show_note()

    def _show_note(self) -> None:
        note = self._note or self._fallback_note
        if self._bar is not None:
            self._bar.update(self._task, note=note)
        elif note:
            self._print_line_if_due()

    def _print_line_if_due(self) -> None:
        now_s = time.monotonic()
        note = self._note or self._fallback_note
        if (
            self._bar is None
            and (self._total > 1 or note)
            and now_s - self._last_printed_at >= LINE_S
        ):
            self._last_printed_at = now_s
            parts = (f"progress: {self._done} of {self._total}", self._text, note)
            hint("; ".join(filter(None, parts)), False)
