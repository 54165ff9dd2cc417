"""Ends the futures of an Executor's calls, and saves their results in the cache."""

import os
import shutil
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from econode.file_list import InvalidFileList, check_name
from econode.pool.cache import Cache
from econode.pool.calls import Call, Outcome, Queue
from econode.pool.notes import Speaker
from econode.pool.placement import Placement
from econode.pool.progress import Warner
from econode.pool.results import Reply, read_result

_DEPTH_MAX = 32


class Endings:
    """Gives each call its value or its exception. Returned files go below `folder`."""

    def __init__(
        self, folder: Path, cache: Cache | None, placement: Placement | None = None
    ) -> None:
        self._folder, self.cache = folder, cache
        self._warn, self.speaker = Warner(), Speaker()
        self.placement = placement or Placement(Queue(0), self._warn)

    def make_path(self, name: str) -> Path:
        """Make room for a returned file, which has a folder of its own."""
        folder = self._folder / os.urandom(6).hex()
        folder.mkdir(parents=True)
        return folder / name

    def end(self, call: Call, get: Callable[[], Outcome], *, is_new: bool = True) -> None:
        """End a running call by the outcome that `get` returns, or by what that raises. It may
        wait for the own machine instead."""
        try:
            outcome = get()
            reply = read_result(call, outcome, is_trusted=self.placement.trusts(outcome))
            is_final = self.placement.review(call, outcome, reply, is_new=is_new)
            value, error = reply[:2]
            if self.cache is not None and is_new:
                is_kept = error is None and not (call.origin or call.program).reads_here
                if is_kept and not outcome.left:
                    self.cache.keep(call, outcome)
                else:
                    self.cache.forget(call)
            if not is_final:
                return
            for event in reply.notes.output if is_new else ():
                self.speaker.repeat(event)
            self._keep_left(call, outcome, reply)
        except Exception as raised:  # a future that never ends would hang its program
            value, error = None, raised
        if error is None:
            call.future.set_result(value)
        else:
            call.future.set_exception(error)

    def _keep_left(self, call: Call, outcome: Outcome, reply: Reply) -> None:
        """Save the files that a call wrote and did not return, in a folder of their own."""
        files: dict[str, Path | bytes | None] = {**dict(reply.notes.left), **outcome.left}
        folder = self._folder / os.urandom(6).hex() if files else self._folder
        for name, content in files.items():
            told = f"{call.program.name} wrote files that it did not return, such as {name[:200]!r}"
            try:
                path = folder.joinpath(*map(check_name, name.split("/", _DEPTH_MAX)))
                if content is None:
                    raise InvalidFileList("they are too large or too many")
                path.parent.mkdir(parents=True, exist_ok=True)
                if isinstance(content, Path):
                    shutil.move(content, path)
                else:
                    path.write_bytes(content)
            except (InvalidFileList, OSError) as error:
                self._warn(f"{told}; some are lost: {error}. Return their Paths", "lost")
            else:
                self._warn(f"{told}; they are kept, unchecked, below {self._folder}", "kept")

    def fail(self, call: Call, error: BaseException) -> None:
        """End a call by an error, unless it has ended or was cancelled."""
        if (call.future.cancelled() or not call.future.done()) and call.begin():
            call.future.set_exception(error)

    def copy_out(self, outcome: Outcome) -> Outcome:
        """Copy the files of an outcome in the cache to the folder of results."""
        files = [shutil.copyfile(path, self.make_path(path.name)) for path in outcome.files]
        return replace(outcome, files=files)
