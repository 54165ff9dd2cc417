"""A JSON file of the home that holds a history for the owner to read."""

from collections.abc import Callable
from pathlib import Path

import msgspec
import trio

from node.machine.json_files import read_json, write_json
from node.problem import Problem


class HistoryFile[S: msgspec.Struct]:
    """No decision depends on such a file, so a failure to read or write it is only a warning.

    `loss` tells the owner what a damaged file costs.
    """

    def __init__(self, path: Path, kind: type[S], size_max: int, loss: str) -> None:
        self._path = path
        self._kind = kind
        self._size_max = size_max
        self._loss = loss
        self._saving = trio.Lock()
        self.is_changed = False
        self.warnings: list[str] = []

    def read(self) -> S | None:
        try:
            return read_json(self._path, self._kind, self._size_max, self._loss)
        except Problem as problem:
            self.warnings = [f"{problem.detail}; it will be written again, but {self._loss}"]
            return None

    async def save_changes(self, make_content: Callable[[], S]) -> None:
        async with self._saving:
            if not self.is_changed:
                return
            self.is_changed = False
            try:
                with trio.CancelScope(shield=True):  # the flag is cleared, so the write must end
                    await trio.to_thread.run_sync(write_json, self._path, make_content())
                self.warnings = []
            except Problem as problem:
                self.is_changed = True
                self.warnings = [f"{problem.detail}; {problem.remedy}"]
