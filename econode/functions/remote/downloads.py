"""Downloads the files that sellers return with the results of an Executor's calls.

A result only names its files, which are transferred separately. Downloads run in threads, so a slow
file delays only its own call.
"""

import threading
import time
from collections import Counter, deque
from collections.abc import Callable
from pathlib import Path

from econode.client.caller import ApiCaller
from econode.client.files import try_fetch
from econode.client.transport import finish
from econode.errors import Error
from econode.formats.file_list import NamedFile
from econode.functions.calls import FunctionOutcome, SellerResult
from econode.functions.results.endings import CallCompleter
from econode.functions.results.large_values import restore_value
from econode.functions.scheduling.events import SellerBanned
from econode.functions.termination import start_thread
from econode.node import Node
from econode.tasks.feeder import is_unanswered

THREADS_PER_SELLER = 8
"""The most results of one seller whose files are downloaded at the same time."""
WAIT_SECONDS = 120.0
BYTES_PER_SECOND_MIN = 10_000
"""A seller counts as withholding a file if the download takes longer than `WAIT_SECONDS` plus the
time that its size needs at `BYTES_PER_SECOND_MIN`. For a direct call, only the time counts in
which the seller is reachable and this machine is awake."""
OUTAGE_SECONDS = 180.0
"""How long to wait for an unreachable seller if another machine can repeat its calls."""
SOLE_OUTAGE_SECONDS = 7 * 86_400.0
"""How long to wait for an unreachable seller if no other machine can repeat its calls."""
_POLL_SECONDS = 5.0
_FAILED_POLL_SECONDS = 300.0
"""The most time that one request to the node counts for, if it succeeds and if it fails. During a
longer one, this machine has slept."""
AWAY_SECONDS_MAX = 3_600.0
"""How long to wait for the buyer's node while it is unreachable, before giving up on calls that
depend on sellers."""
_UNAVAILABLE = "file-unavailable"

OnDone = Callable[[FunctionOutcome | Exception], None]
IsNeeded = Callable[[], bool]


class _SellerUnreachable(Error):
    """A result's files are given up because of an outage, for which no seller is banned."""


def is_withheld(error: Exception) -> bool:
    return isinstance(error, Error) and error.type == _UNAVAILABLE


class Downloads:
    """Downloads results' files, and has the sellers banned whose files do not arrive."""

    def __init__(self, caller: ApiCaller, endings: CallCompleter) -> None:
        self._caller = caller
        self._endings = endings
        self._lock = threading.Lock()
        self._waiting: dict[str, deque[tuple[SellerResult, IsNeeded, OnDone]]] = {}
        self._thread_counts = Counter[str]()
        self._outage_s: dict[str, float] = {}
        """The length of each seller's present outage, so that queued results do not wait anew."""

    def fetch(self, result: SellerResult, is_needed: IsNeeded, on_done: OnDone) -> None:
        """Download a result's files. `on_done` gets the outcome or the error, maybe in another
        thread. It is not called if the files cease to be needed before they have arrived."""
        if not result.files:
            self._fetch_files(result, is_needed, on_done)
            return
        with self._lock:
            self._waiting.setdefault(result.executor, deque()).append((result, is_needed, on_done))
            if self._thread_counts[result.executor] < THREADS_PER_SELLER:
                self._thread_counts[result.executor] += 1
                start_thread(self._drain_queue, result.executor)

    def _drain_queue(self, seller: str) -> None:
        while True:
            with self._lock:
                if not self._waiting[seller]:
                    self._thread_counts[seller] -= 1
                    return
                download = self._waiting[seller].popleft()
            self._fetch_files(*download)

    def _fetch_files(self, result: SellerResult, is_needed: IsNeeded, on_done: OnDone) -> None:
        paths: list[Path] = []
        try:
            is_complete = all(
                self._download(is_needed, result, file, paths) for file in result.files
            )
            outcome = FunctionOutcome(
                result.body, paths, result.checks, result.task, result.executor
            )
            if is_complete:
                outcome = restore_value(outcome)
        except Exception as error:  # a future that never ends would hang its program
            self._endings.delete_downloads(paths)
            self._report_failure(result.executor, error)
            on_done(error)
            return
        if is_complete:
            on_done(outcome)
        else:
            self._endings.delete_downloads(paths)

    def _download(
        self, is_needed: IsNeeded, result: SellerResult, file: NamedFile, paths: list[Path]
    ) -> bool:
        """Download a file, and append its local path to `paths`. Returns False if it is no longer
        needed."""
        path_count_before = len(paths)
        waited_s = node_outage_s = 0.0
        seller_outage_s = self._outage_s.get(result.executor, 0.0)
        while is_needed():
            began_s = time.monotonic()
            try:
                is_complete, is_unreachable = self._poll(result, file)
                if is_complete:
                    self._outage_s.pop(result.executor, None)
                    if len(paths) == path_count_before:
                        paths.append(self._endings.make_download_path(file.name))
                    Node(self._caller).files.get(file, paths[-1], task=result.task or None)
                    return True
            except Error as error:
                node_outage_s += min(time.monotonic() - began_s, _FAILED_POLL_SECONDS)
                if not is_unanswered(error) or node_outage_s > AWAY_SECONDS_MAX:
                    raise
                continue
            elapsed_s = time.monotonic() - began_s
            if not result.task:
                elapsed_s = min(elapsed_s, _POLL_SECONDS)
            if is_unreachable:
                seller_outage_s += elapsed_s
            else:
                seller_outage_s = 0.0
                waited_s += elapsed_s
            self._record_and_check_outage(result.executor, seller_outage_s)
            if waited_s > WAIT_SECONDS + file.size / BYTES_PER_SECOND_MIN:
                raise Error(_UNAVAILABLE, f"{file.name!r} did not come in {waited_s:.0f} s")
        return False

    def _poll(self, result: SellerResult, file: NamedFile) -> tuple[bool, bool]:
        """Have the node fetch a file. Returns whether the file is whole, and whether the seller of
        a direct call is unreachable."""
        if result.task:
            return finish(try_fetch(self._caller, file, result.task)), False
        body = {"root": file.root.hex(), "size_bytes": file.size, "seller": result.executor}
        params = {"brief": True, "patient": True}
        response = finish(self._caller.ask_json("POST", "/v1/files/fetches", params, body=body))
        return response["whole"], response["unreachable"]

    def _record_and_check_outage(self, seller: str, outage_s: float) -> None:
        """Record for how long a seller has been unreachable. Raises Error if that is too long."""
        self._outage_s[seller] = outage_s
        if outage_s <= OUTAGE_SECONDS:
            return
        if outage_s > SOLE_OUTAGE_SECONDS or self._can_replace(seller):
            raise _SellerUnreachable(
                _UNAVAILABLE, f"its seller was unreachable for {outage_s:.0f} s"
            )
        warning = f"waiting for worker {seller}, which has the files of results but is unreachable"
        self._endings.dispatcher.warn(warning, f"{seller} is awaited")

    def _can_replace(self, seller: str) -> bool:
        """Whether this machine or another seller could repeat the seller's calls."""
        dispatcher = self._endings.dispatcher
        with dispatcher.changed:
            state = dispatcher.scheduler.state
            if any(workload.runs_here for workload in state.workloads):
                return True
            eligible = (
                account for workload in state.workloads for account in state.list_eligible(workload)
            )
            return any(account.seller.peer != seller for account in eligible)

    def _report_failure(self, seller: str, error: Exception) -> None:
        if isinstance(error, _SellerUnreachable):
            warning = f"worker {seller} is unreachable; calls whose files it has run again"
            self._endings.dispatcher.warn(warning, f"{seller} is unreachable")
        elif is_withheld(error):
            warning = f"worker {seller} did not deliver a file; such calls run again: {error}"
            self._endings.dispatcher.warn(warning, f"{seller} withholds")
            self._endings.dispatcher.tell(SellerBanned(seller, is_outvoted=False))
