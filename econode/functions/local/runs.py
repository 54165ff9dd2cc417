"""Carries out the scheduler's runs on the buyer's machine, each in a thread with a worker."""

import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import CancelledError
from contextlib import suppress
from dataclasses import dataclass, field, replace
from queue import SimpleQueue
from typing import cast

from econode.errors import Error, FunctionFailed
from econode.functions.calls import FunctionCall, FunctionOutcome
from econode.functions.local.own_machine import LocalRunInterrupted, OwnWorker
from econode.functions.results.endings import CallCompleter
from econode.functions.results.variation import study
from econode.functions.scheduling.actions import StartRun, StopRun
from econode.functions.scheduling.events import ItemEnded, RunEnded
from econode.functions.scheduling.model import LocalRun
from econode.functions.termination import start_thread
from econode.runtime.output import Event

_GRACE_SECONDS = 1.0
"""The least age at which an unneeded run is stopped. Stopping it costs a process restart."""
_UNWIND_SECONDS = 5.0
"""How long a stopped call may take for its `finally` blocks, before it is killed."""


@dataclass(slots=True)
class _Running:
    worker: OwnWorker
    is_stopped: bool = False
    has_returned: threading.Event = field(default_factory=threading.Event)


def _is_authoritative(run: LocalRun) -> bool:
    """Whether no seller's result replaces this run's, so that its prints can be shown at once."""
    is_required_check = run.check is not None and not run.check.is_spare
    return run.is_alone or (is_required_check and not run.is_imitation)


class OwnRuns:
    """Starts and stops runs on the local `workers`.

    `supply` attaches a call's input files, so that its check sees the same files as its seller.
    """

    def __init__(
        self,
        workers: Sequence[OwnWorker],
        endings: CallCompleter,
        supply: Callable[[FunctionCall], None],
        tolerance: float = 0.0,
    ) -> None:
        self._tolerance = tolerance
        self._workers = workers
        self._idle = list(workers)
        """The idle workers. The last used is reused first, so that few processes are started."""
        self._endings = endings
        self._dispatcher = endings.dispatcher
        self._supply = supply
        self._queue: SimpleQueue[LocalRun | None] = SimpleQueue()
        self._running: dict[LocalRun, _Running] = {}
        self._is_killed = False
        self._dispatcher.on(StartRun, self._start)
        self._dispatcher.on(StopRun, self._stop_in_thread)
        endings.stop_run = self.stop
        self._threads = [start_thread(self._work) for _ in workers]

    def _start(self, action: StartRun) -> None:
        self._running[action.run] = _Running(self._idle.pop())
        self._queue.put(action.run)

    def _stop_in_thread(self, action: StopRun) -> None:
        start_thread(self.stop, action.run)

    def stop(self, run: LocalRun, may_stop: Callable[[], bool] = lambda: True) -> bool:
        """Stop a run, and wait for its end. Returns False if it has, or will have, a result.

        `may_stop` is asked while the run's processes are frozen.
        """
        running = self._running.get(run)
        grace_s = run.began_s + _GRACE_SECONDS - time.monotonic()
        if running is None or _is_authoritative(run) or running.has_returned.wait(grace_s):
            return False
        call = cast(FunctionCall, run.item)
        while not running.worker.interrupt(call, may_stop):  # its process may still be starting
            if not may_stop() or running.has_returned.wait(_GRACE_SECONDS):
                return False
        if not running.has_returned.wait(_UNWIND_SECONDS):
            running.worker.interrupt(call, kills=True)
            running.has_returned.wait()
        return running.is_stopped

    def kill(self) -> None:
        """Kill all runs, and start no further one."""
        self._is_killed = True
        for worker in self._workers:
            worker.stop()
        for call in self._dispatcher.list_calls():
            # A signal handler's exception may have lost the run's start.
            if call.run not in self._running:
                self._endings.end(call, CancelledError())

    def close(self) -> None:
        """Let the processes exit. Call it once all calls have ended."""
        for worker in self._workers:
            worker.kill_running_check()
        for _ in self._threads:
            self._queue.put(None)
        for thread in self._threads:
            thread.join()
        for thread in [start_thread(worker.close) for worker in self._workers]:
            thread.join()

    def _work(self) -> None:
        while run := self._queue.get():
            self._run_and_report(run)
            del run  # else an idle worker would keep its last result alive

    def _run_and_report(self, run: LocalRun) -> None:
        call = cast(FunctionCall, run.item)
        running = self._running[run]
        buffered_output: list[Event] = []
        outcome = self._run(
            run, running.worker, None if _is_authoritative(run) else buffered_output.append
        )
        running.is_stopped = outcome is None
        running.has_returned.set()
        if outcome is not None and not run.is_imitation:
            self._endings.end(call, outcome, output=buffered_output)
        elif call.future.cancelled():
            self._dispatcher.tell(ItemEnded(call))
        self._idle.append(self._running.pop(run).worker)
        self._dispatcher.tell(RunEnded(run, outcome))

    def _run(
        self, run: LocalRun, worker: OwnWorker, on_output: Callable[[Event], None] | None
    ) -> FunctionOutcome | BaseException | None:
        call = cast(FunctionCall, run.item)
        try:
            if run.is_imitation:
                self._supply(call)
                if run.is_study:
                    return study(worker, call, self._endings, self._tolerance)[0]
                return worker.check(call, self._endings.make_download_path)
            if call.future.done():
                return None
            if not run.is_alone:
                call.has_run_beside = True
            if run.check is not None:
                with suppress(Error, OSError):  # then the call is not sent, and needs no check
                    self._supply(call)
            outcome = worker.run(call, on_output, seeks_writes=run.check is not None)
            return replace(outcome, ended_ns=time.time_ns())
        except LocalRunInterrupted:
            if self._is_killed and run.is_imitation:
                return CancelledError()
            return None
        except FunctionFailed as failed:
            return CancelledError() if self._is_killed else failed
        except Exception as error:  # a future that never ends would hang its program
            return error
