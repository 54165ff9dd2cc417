"""The progress bar of the simulators' commands."""

from typing import Any


class open_progress:
    """A context manager that shows a progress bar on standard error, except with --json or without
    a terminal. It returns a function to call with each finished result.
    """

    def __init__(self, what: str, total: int, as_json: bool) -> None:
        self._what = what
        self._total = total
        self._as_json = as_json
        self._bar: Any = None
        self._violations = 0

    def __enter__(self) -> Any:
        from rich.console import Console
        from rich.progress import (
            BarColumn,
            MofNCompleteColumn,
            Progress,
            TextColumn,
            TimeRemainingColumn,
        )

        console = Console(stderr=True)
        self._bar = Progress(
            TextColumn("{task.description}"),
            BarColumn(),
            MofNCompleteColumn(),
            TimeRemainingColumn(),
            console=console,
            disable=self._as_json or not console.is_terminal,
        )
        self._bar.start()
        self._task = self._bar.add_task(self._what, total=self._total)
        return self._advance

    def _advance(self, result: Any) -> None:
        if getattr(result, "violations", None):
            self._violations += 1
        text = f"{self._what}, {self._violations} violations" if self._violations else self._what
        self._bar.update(self._task, advance=1, description=text)

    def __exit__(self, *_: object) -> None:
        self._bar.stop()
