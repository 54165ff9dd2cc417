"""Sends the runs of `econode serve --dask` to the owner's Dask cluster, and counts the cluster's
capacity.

A Dask worker gets runs only once it has passed a test on a sample input. A worker that lacks a file
could otherwise reject good inputs, and the owner would be fined for that.
"""

import hashlib
import logging
import secrets
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any, Literal

import dask
from distributed import Client

from econode.agents.runs import Control, get_control
from econode.agents.serving import CannotServe, RunFailed
from node.agents.offers.commands import cluster_worker
from node.agents.offers.commands.cluster_worker import DaskCall, Recipe
from node.agents.offers.commands.program import ServedProgram, translate_cannot_serve
from node.home.config import Config
from node.home.config_file import load_config
from node.home.folder import Home
from node.text.causes import name_cause

SILENT_SECONDS_MAX, LOST_SECONDS_MAX = 3.0, 15.0
"""How long the Dask scheduler may fail to respond. After `SILENT_SECONDS_MAX` the cluster counts as
having no capacity, and after `LOST_SECONDS_MAX` its runs fail.
"""
_CONNECT_SECONDS = 5.0
_RESULT_SECONDS = 120.0
_END_SECONDS = 2.0
_POLL_SECONDS = 0.5
_VERSION_HINT = (
    "the scheduler and each worker need the same releases of Python, Dask and Econode as here"
)


@dataclass(slots=True)
class _Log:
    """Copies the standard error of a run on the cluster to the run's local `Control`. The text
    arrives in parts that may overlap, so `offset` tracks how much has been copied.
    """

    control: Control
    offset: int = 0

    def write(self, start: int, text: bytes) -> None:
        self.control.errors.write(text[max(self.offset - start, 0) :])
        self.offset = max(self.offset, start + len(text))


class Cluster:
    """A connection to a Dask scheduler that reconnects whenever it is lost.

    `report` is called, from any thread, with status lines to show to the owner. Raises CannotServe
    if no scheduler answers.
    """

    def __init__(self, address: str, recipe: Recipe, report: Callable[[str], None]) -> None:
        self._address = address
        self._recipe = recipe
        self._report = report
        self._logs: dict[str, _Log] = {}
        self._lock = threading.Lock()
        self._closing = threading.Event()
        self._sample: tuple[bytes, str | None] | None = None
        self._trials: dict[str, Any] = {}
        self._verdicts: dict[str, bool] = {}
        """Whether each current Dask worker gave a good result for the sample input. Only the thread
        that runs `_monitor` uses this and `_trials`, so they need no lock.
        """
        self._admitted_workers: frozenset[str] = frozenset()
        self._capacity = 0
        self._last_response_at = time.monotonic()
        self._has_tested_all = False
        for handler in logging.getLogger("distributed").handlers:
            handler.setLevel(logging.CRITICAL)  # `report` shows failures, without tracebacks
        dask.config.set({"distributed.admin.large-graph-warning-threshold": "1GiB"})
        try:
            self._client: Any = self._connect()
        except Exception as error:  # Dask's errors have many types
            raise CannotServe(
                f"no Dask scheduler answers at {address}: {name_cause(error)}. Give the address"
                " that `dask scheduler` prints, such as tcp://127.0.0.1:8786"
            ) from None
        self._thread = threading.Thread(target=self._monitor, daemon=True)
        self._thread.start()

    def start(self) -> ServedProgram:
        """Load the program on a worker, as soon as there is one. Raises CannotServe."""
        self._report(f"waiting for a worker of {self._address} to load the program")
        try:
            program = self._compute(partial(cluster_worker.describe, self._recipe), _make_key())
        except RunFailed as failed:
            raise CannotServe(f"{failed}; {_VERSION_HINT}") from None
        if isinstance(program, CannotServe):
            raise CannotServe(f"on a worker of the Dask cluster: {program}")
        judge = partial(self._run, is_judge=True) if len(self._recipe.targets) > 1 else None
        return replace(program, run=partial(self._run, is_judge=False), judge=judge)

    def admit_workers(self, sample: bytes, digest: str | None) -> None:
        """From now on, use only Dask workers that succeed on the input `sample`. If `digest` is
        given, their result must also have that SHA-256.

        Returns once a worker has succeeded. Raises CannotServe if all workers fail.
        """
        self._sample = sample, digest
        while not self.count_capacity():
            if self._has_tested_all and not self._admitted_workers:
                raise CannotServe(
                    "no worker of the Dask cluster gave the right result for the test input"
                )
            time.sleep(_POLL_SECONDS / 5)

    def count_capacity(self) -> int:
        """The total number of threads of the workers that take runs now."""
        if time.monotonic() - self._last_response_at < SILENT_SECONDS_MAX:
            return self._capacity
        return 0

    def close(self) -> None:
        self._closing.set()
        self._thread.join(_END_SECONDS)
        if (client := self._client) is not None:
            with suppress(Exception):  # the workers then end the processes by themselves, later
                end = partial(cluster_worker.end_session, self._recipe.session)
                client.run(end, on_error="ignore", callback_timeout=_END_SECONDS)
            self._disconnect()

    # -- runs ----------------------------------------------------------------------------------

    def _run(self, data: bytes, *, is_judge: bool) -> bytes:
        """Run the owner's program on one input in the cluster; with `is_judge`, run the program
        that scores other sellers' results instead. Raises RunFailed.
        """
        key = _make_key()
        log = self._logs[key] = _Log(get_control())
        try:
            outcome, start, text = self._compute(DaskCall(self._recipe, key, data, is_judge), key)
        finally:
            with self._lock:
                del self._logs[key]
        log.write(start, text)
        if isinstance(outcome, RunFailed):
            raise outcome
        return outcome

    def _compute(self, function: Callable[[], Any], key: str) -> Any:
        """Run `function` as a Dask task, and wait for it. Raises RunFailed. Dask's own errors count
        as the cluster's fault, never as a rejection of the input."""
        client = self._client
        control = get_control()
        woken = threading.Event()
        workers = None if self._sample is None else self._admitted_workers
        future = None
        try:
            self._check_reachable(client, workers)
            future = client.submit(function, key=key, workers=workers and sorted(workers))
            future.add_done_callback(lambda _: woken.set())
            with control.stopped_by(woken.set):
                while not woken.wait(_POLL_SECONDS):
                    self._check_reachable(client, workers)
            if control.is_cancelled:
                raise RunFailed("crashed", "the run was cancelled")
            return future.result(_RESULT_SECONDS)
        except RunFailed:
            raise
        except Exception as error:  # Dask's errors have many types
            raise _make_failure(f"{type(error).__name__}: {error}") from None
        finally:
            if future is not None:
                future.release()  # which cancels it, if it still runs

    def _check_reachable(self, client: Any, workers: frozenset[str] | None) -> None:
        if client is None or client is not self._client:
            raise _make_failure("its scheduler is lost")
        if workers is not None and workers.isdisjoint(self._admitted_workers):
            raise _make_failure("its workers have gone")

    def _on_run_event(self, event: tuple[float, Any]) -> None:
        key, start, text, progress = event[1]
        with self._lock:
            if (log := self._logs.get(key)) is not None:
                log.write(start, text)
                log.control.report(progress)

    # -- following the cluster -----------------------------------------------------------------

    def _connect(self) -> Any:
        client = Client(self._address, timeout=_CONNECT_SECONDS, set_as_default=False)
        client.subscribe_topic(self._recipe.session, self._on_run_event)
        return client

    def _monitor(self) -> None:
        while not self._closing.wait(_POLL_SECONDS):
            try:
                self._client = self._client or self._connect()
                self._refresh_workers(self._client)
            # Dask reports a lost connection in many types, asyncio's cancellation among them.
            except BaseException as error:
                if self._client is not None and not self._closing.is_set():
                    self._report(f"the Dask scheduler is lost: {name_cause(error)}")
                    self._disconnect()

    def _disconnect(self) -> None:
        client = self._client
        self._client = None
        self._capacity = 0
        self._admitted_workers = frozenset()
        self._trials = {}
        self._verdicts = {}
        if client is not None:
            with suppress(Exception):  # the connection is lost already
                client.close(_END_SECONDS)

    def _refresh_workers(self, client: Any) -> None:
        if client.status != "running":
            raise ConnectionError("it closed the connection")
        ask = partial(client.sync, callback_timeout=LOST_SECONDS_MAX)
        present = ask(client.scheduler.ncores)
        running = ask(client.scheduler.ncores_running)
        self._verdicts = {
            worker: verdict for worker, verdict in self._verdicts.items() if worker in present
        }
        self._trials = {
            worker: future for worker, future in self._trials.items() if worker in present
        }
        if self._sample is not None:
            for worker in present.keys() - self._verdicts.keys():
                self._test_worker(client, worker, *self._sample)
        self._admitted_workers = frozenset(
            worker for worker, is_fit in self._verdicts.items() if is_fit
        )
        self._capacity = sum(running.get(worker, 0) for worker in self._admitted_workers)
        self._has_tested_all = bool(self._verdicts) and not self._trials
        self._last_response_at = time.monotonic()

    def _test_worker(self, client: Any, worker: str, sample: bytes, digest: str | None) -> None:
        """Test a new Dask worker on the sample input: start the test, or record its outcome if it
        has finished.
        """
        if worker not in self._trials:
            key = _make_key()
            job = DaskCall(self._recipe, key, sample)
            self._trials[worker] = client.submit(job, key=key, workers=[worker])
        if not self._trials[worker].done():
            return
        try:
            outcome = self._trials.pop(worker).result(LOST_SECONDS_MAX)[0]
        except Exception as error:  # Dask's errors have many types
            outcome = f"{type(error).__name__}: {error}; {_VERSION_HINT}"
        if isinstance(outcome, bytes) and digest not in (None, hashlib.sha256(outcome).hexdigest()):
            outcome = "its result differs from the first worker's"
        self._verdicts[worker] = isinstance(outcome, bytes)
        if not self._verdicts[worker]:
            self._report(f"the worker {worker} gets no runs, as it failed the sample: {outcome!s}")


@contextmanager
def open_cluster(
    home: Home,
    address: str,
    kind: Literal["function", "command"],
    targets: tuple[str, ...],
    limit_overrides: dict[str, Any],
    report: Callable[[str], None],
) -> Iterator[Cluster]:
    """Connect to the cluster for the duration of the block. Raises Problem in place of
    CannotServe."""
    settings = Config(limits=load_config(home.config_path).limits)
    recipe = Recipe(_make_key(), kind, targets, Path.cwd(), settings, limit_overrides)
    with translate_cannot_serve(), closing(Cluster(address, recipe, report)) as cluster:
        yield cluster


def _make_key() -> str:
    return f"econode-{secrets.token_hex(16)}"


def _make_failure(reason: str) -> RunFailed:
    return RunFailed("unreachable", f"the Dask cluster failed: {reason}", is_passing=True)
