"""Downloads the files that sellers return with the results of an Executor's calls.

A result only names its files, which are transferred separately. Downloads run in threads, so a slow
file delays only its own call.
"""

import threading
import time
from collections import Counter, deque
from collections.abc import Callable
from pathlib import Path

from econode.client.caller import Caller
from econode.client.files import has_fetched
from econode.client.transport import finish
from econode.errors import Error
from econode.formats.file_list import NamedFile
from econode.jobs.feeder import is_away
from econode.node import Node
from econode.pool.calls import Call, Delivery, Outcome
from econode.pool.progress import warn
from econode.pool.results.endings import Endings
from econode.pool.states import Event

AT_ONCE = 8
"""The most results of one seller whose files are downloaded at the same time."""
WAIT_SECONDS, BYTES_PER_SECOND_MIN = 120.0, 10_000
"""A seller counts as withholding a file if the download takes longer than `WAIT_SECONDS` plus the
time that its size needs at `BYTES_PER_SECOND_MIN`."""
AWAY_SECONDS_MAX = 3_600.0
"""How long to wait for the buyer's node while it is unreachable, before giving up on calls that
depend on sellers."""
_UNAVAILABLE = "file-unavailable"

Then = Callable[[Outcome | None], None]


class Downloads:
    """Downloads results' files. `withholding` lists the sellers whose files did not arrive."""

    def __init__(self, caller: Caller, endings: Endings) -> None:
        self._caller, self._endings, self._lock = caller, endings, threading.Lock()
        self._waiting: dict[str, deque[tuple[Call, Delivery, Then]]] = {}
        self._threads = Counter[str]()
        self.withholding: list[str] = []

    def fetch(self, call: Call, result: Delivery, then: Then) -> None:
        """Download a result's files, and call `then` with the outcome, maybe from another thread.

        `then` gets None if the call has ended meanwhile, or if a download failed. In that case the
        call has already been failed or queued for another run.
        """
        if not result.files:
            then(self._get(call, result))
            return
        with self._lock:
            self._waiting.setdefault(result.executor, deque()).append((call, result, then))
            if self._threads[result.executor] < AT_ONCE:
                self._threads[result.executor] += 1
                threading.Thread(target=self._work, args=(result.executor,), daemon=True).start()

    def _work(self, seller: str) -> None:
        while True:
            with self._lock:
                if not self._waiting[seller]:
                    self._threads[seller] -= 1
                    return
                call, result, then = self._waiting[seller].popleft()
            then(self._get(call, result))

    def _get(self, call: Call, result: Delivery) -> Outcome | None:
        paths: list[Path] = []
        try:
            if all(self._download(call, result, file, paths) for file in result.files):
                return Outcome(result.body, paths, result.checks, result.task, result.executor)
        except Exception as error:  # a future that never ends would hang its program
            self._give_up(call, result.executor, error)
        self._endings.discard(paths)
        return None

    def _download(self, call: Call, result: Delivery, file: NamedFile, paths: list[Path]) -> bool:
        """Download a file, and append its local path to `paths`. Returns False if the call ends
        before the file arrives."""
        began_s, known, away_s = time.monotonic(), len(paths), 0.0
        task, seller = (result.task, "") if result.task else (None, result.executor)
        while not call.future.done():
            asked_s = time.monotonic()
            try:
                if finish(has_fetched(self._caller, file, task, seller=seller)):
                    if len(paths) == known:
                        paths.append(self._endings.make_path(file.name))
                    Node(self._caller).files.get(file, paths[-1], task=task)
                    return True
            except Error as error:
                away_s += time.monotonic() - asked_s
                if not is_away(error) or away_s > AWAY_SECONDS_MAX:
                    raise
            waited_s = time.monotonic() - began_s - away_s
            if waited_s > WAIT_SECONDS + file.size / BYTES_PER_SECOND_MIN:
                raise Error(_UNAVAILABLE, f"{file.name!r} did not come in {waited_s:.0f} s")
        return False

    def _give_up(self, call: Call, seller: str, error: Exception) -> None:
        if is_withheld := isinstance(error, Error) and error.type == _UNAVAILABLE:
            with self._lock:
                if seller not in self.withholding:
                    self.withholding.append(seller)
                    warn(f"worker {seller} did not deliver a file; such calls run again: {error}")
        if not (is_withheld and self._endings.placement.queue.note(call, Event.LOST)):
            self._endings.rescue(call, error)
