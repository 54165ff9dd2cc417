"""Ends the futures of an Executor's calls, and saves their results in the cache."""

import os
import shutil
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path

from econode.formats.file_list import InvalidFileList, check_name
from econode.pool.cache import Cache
from econode.pool.calls import Call, Outcome
from econode.pool.notes import Speaker
from econode.pool.placement import Placement
from econode.pool.progress import Warner
from econode.pool.queue import Queue
from econode.pool.results import Reply, read_result
from econode.runtime.output import Event

_DEPTH_MAX = 32


class Endings:
    """Gives each call its value or its exception. Returned files go below `folder`."""

    def __init__(
        self, folder: Path, cache: Cache | None, placement: Placement | None = None
    ) -> None:
        self._folder, self.cache = folder, cache
        self._warn, self.speaker = Warner(), Speaker()
        self.placement = placement or Placement(Queue(0), self._warn)
        self._queue = self.placement.queue
        self.checks = Counter[str]()

    def make_path(self, name: str) -> Path:
        """Make room for a returned file, which has a folder of its own."""
        folder = self._folder / os.urandom(6).hex()
        folder.mkdir(parents=True)
        return folder / name

    def end(
        self,
        call: Call,
        get: Callable[[], Outcome],
        *,
        is_new: bool = True,
        output: Sequence[Event] = (),
    ) -> None:
        """End a running call by the outcome that `get` returns, or by what that raises, unless
        another run was first. It may wait for the own machine instead. `output` was held back."""
        outcome: Outcome | Exception
        try:
            outcome = get()
        except Exception as raised:  # a future that never ends would hang its program
            outcome = raised
        with call.lock:
            try:
                if isinstance(outcome, Exception):
                    raise outcome
                if call.future.done() or not (reply := self._read(call, outcome, is_new)):
                    self.discard(outcome.files)
                    return
            except Exception as raised:  # whatever a result's reading raises ends its call
                reply = Reply(None, raised)
            if not call.future.done():
                for event in (*output, *reply.notes.output) if is_new else ():
                    self.speaker.repeat(event)
                if reply.error is None:
                    call.future.set_result(reply.value)
                else:
                    call.future.set_exception(reply.error)
        self._queue.release(call)

    def _read(self, call: Call, outcome: Outcome, is_new: bool) -> Reply | None:
        """The reply that ends the call; None if the own machine must give it."""
        reply = read_result(call, outcome, is_trusted=self.placement.trusts(outcome))
        is_final = self.placement.review(call, outcome, reply, is_new=is_new)
        if self.cache is not None and is_new:
            is_kept = reply.error is None and not (call.origin or call.program).reads_here
            if is_kept and not outcome.left:
                self.cache.keep(call, outcome)
            else:
                self.cache.forget(call)
        if not is_final:
            return None
        self._keep_left(call, outcome, reply)
        with self._queue.changed:
            call.future.checks = outcome.checks
            self.checks[outcome.checks] += 1
        return reply

    def discard(self, files: Sequence[Path]) -> None:
        """Delete files of `make_path` that no result names."""
        for path in files:
            if path.parent.parent == self._folder:
                shutil.rmtree(path.parent, ignore_errors=True)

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
        """End a call by an error, unless it has ended, was cancelled or was taken back."""
        self._queue.reserve(call)
        with call.lock:
            if not call.is_taken_back and call.begin():
                call.future.set_exception(error)
        self._queue.release(call)

    def fail_all(self, error: BaseException) -> None:
        """End the calls that wait or are out, and take no others."""
        self._queue.close()
        while calls := self._queue.list_out() + self._queue.take_all():
            for call in calls:
                self.fail(call, error)

    def rescue(self, call: Call, error: BaseException) -> None:
        """The network gave a call no result. The own machine runs it if it can; else it fails."""
        if not call.program.runs_here:
            self.fail(call, error)
        elif call.needs_run:
            told = f"this machine repeats calls that failed on the network, such as: {error}"
            self._warn(told, "rescue")
            self.placement.send_home(call)

    def copy_out(self, outcome: Outcome) -> Outcome:
        """Copy the files of an outcome in the cache to the folder of results."""
        files = [shutil.copyfile(path, self.make_path(path.name)) for path in outcome.files]
        return replace(outcome, files=files)
