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
from econode.pool.calls import Delivery, Outcome
from econode.pool.results.endings import Endings
from econode.pool.scheduling.events import SellerBanned
from econode.pool.termination import start_thread

AT_ONCE = 8
"""The most results of one seller whose files are downloaded at the same time."""
WAIT_SECONDS, BYTES_PER_SECOND_MIN = 120.0, 10_000
"""A seller counts as withholding a file if the download takes longer than `WAIT_SECONDS` plus the
time that its size needs at `BYTES_PER_SECOND_MIN`."""
AWAY_SECONDS_MAX = 3_600.0
"""How long to wait for the buyer's node while it is unreachable, before giving up on calls that
depend on sellers."""
_UNAVAILABLE = "file-unavailable"

Then = Callable[[Outcome | Exception], None]
IsNeeded = Callable[[], bool]


def is_withheld(error: Exception) -> bool:
    return isinstance(error, Error) and error.type == _UNAVAILABLE


class Downloads:
    """Downloads results' files, and has the sellers banned whose files do not arrive."""

    def __init__(self, caller: Caller, endings: Endings) -> None:
        self._caller, self._endings, self._lock = caller, endings, threading.Lock()
        self._waiting: dict[str, deque[tuple[Delivery, IsNeeded, Then]]] = {}
        self._threads = Counter[str]()

    def fetch(self, result: Delivery, is_needed: IsNeeded, then: Then) -> None:
        """Download a result's files. `then` gets the outcome or the error, maybe in another thread.
        It is not called if the files cease to be needed before they have arrived."""
        if not result.files:
            self._get(result, is_needed, then)
            return
        with self._lock:
            self._waiting.setdefault(result.executor, deque()).append((result, is_needed, then))
            if self._threads[result.executor] < AT_ONCE:
                self._threads[result.executor] += 1
                start_thread(self._work, result.executor)

    def _work(self, seller: str) -> None:
        while True:
            with self._lock:
                if not self._waiting[seller]:
                    self._threads[seller] -= 1
                    return
                download = self._waiting[seller].popleft()
            self._get(*download)

    def _get(self, result: Delivery, is_needed: IsNeeded, then: Then) -> None:
        paths: list[Path] = []
        try:
            is_whole = all(self._download(is_needed, result, file, paths) for file in result.files)
        except Exception as error:  # a future that never ends would hang its program
            self._endings.discard(paths)
            self._note_failure(result.executor, error)
            then(error)
            return
        if is_whole:
            then(Outcome(result.body, paths, result.checks, result.task, result.executor))
        else:
            self._endings.discard(paths)

    def _download(
        self, is_needed: IsNeeded, result: Delivery, file: NamedFile, paths: list[Path]
    ) -> bool:
        """Download a file, and append its local path to `paths`. Returns False if it is no longer
        needed."""
        began_s, known, away_s = time.monotonic(), len(paths), 0.0
        task, seller = (result.task, "") if result.task else (None, result.executor)
        while is_needed():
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

    def _note_failure(self, seller: str, error: Exception) -> None:
        if is_withheld(error):
            told = f"worker {seller} did not deliver a file; such calls run again: {error}"
            self._endings.dispatcher.warn(told, f"{seller} withholds")
            self._endings.dispatcher.tell(SellerBanned(seller, is_outvoted=False))
