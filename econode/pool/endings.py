"""Ends the futures of an Executor's calls, and saves their results in the cache."""

import os
import shutil
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from econode.pool.cache import Cache
from econode.pool.calls import Call, Outcome
from econode.pool.results import read_result


class Endings:
    """Gives each call its value or its exception. Returned files go below `folder`."""

    def __init__(self, folder: Path, cache: Cache | None) -> None:
        self._folder, self.cache = folder, cache

    def make_path(self, name: str) -> Path:
        """Make room for a returned file, which has a folder of its own."""
        folder = self._folder / os.urandom(6).hex()
        folder.mkdir(parents=True)
        return folder / name

    def end(self, call: Call, get: Callable[[], Outcome], *, is_new: bool = True) -> None:
        """End a running call by the outcome that `get` returns, or by what that raises."""
        try:
            outcome = get()
            value, error = read_result(call, outcome)
            if self.cache is not None and is_new:
                self.cache.forget(call) if error else self.cache.keep(call, outcome)
        except Exception as raised:  # a future that never ends would hang its program
            value, error = None, raised
        if error is None:
            call.future.set_result(value)
        else:
            call.future.set_exception(error)

    def fail(self, call: Call, error: BaseException) -> None:
        """End a call by an error, unless it has ended or was cancelled."""
        if (call.future.cancelled() or not call.future.done()) and call.begin():
            call.future.set_exception(error)

    def copy_out(self, outcome: Outcome) -> Outcome:
        """Copy the files of an outcome in the cache to the folder of results."""
        files = [shutil.copyfile(path, self.make_path(path.name)) for path in outcome.files]
        return replace(outcome, files=files)
