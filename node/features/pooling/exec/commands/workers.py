"""The threads of an attended `--each`: each runs one input at a time, and prints its output."""

import tempfile
import threading
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import IO

from econode.exec.resuming import Item
from econode.exec.sweep_notes import explain_failure
from econode.folders.placing import Report
from econode.formats.commands.messages import BATCH_BYTES, STDERR, STDOUT
from node.features.pooling.exec.commands.sweep import Sweep
from node.features.pooling.exec.commands.work_list import WorkList
from node.problem import Problem

TIMED_OUT = "it has reached its time limit"
"""A seller's reason begins with these words, too."""
_SINGLE_RUN_PROBLEMS = ("run-failed", "file-changed")

Output = Mapping[int, IO[bytes]]
_Run = Callable[[Item, Output], str]
"""Returns why the input has failed, or "". Raises Problem or OSError if its machine has."""


class HandedOver(Exception):
    """A run was withdrawn before its start, since `machine` is idle."""

    def __init__(self, machine: str) -> None:
        self.machine = machine


class Workers:
    """Starts the threads, and adds up their results."""

    def __init__(self, sweep: Sweep) -> None:
        self._resume_log = sweep.resume_log
        self._display = sweep.launch.display
        self.work_list = WorkList(())
        self.done = len(sweep.items) - len(sweep.list_unfinished())
        self.failed = 0
        self.runs_by_location = Counter[str]()
        self.report = Report()
        self.fatal_error: BaseException | None = None

    def start(self, machine: str | None, work: Callable[[], None]) -> None:
        """Start a thread. The job waits for it only if it works for a `machine`."""

        def guard() -> None:
            try:
                work()
            except BaseException as error:  # the main thread raises it
                self.fatal_error = error
                self.work_list.stop()
            finally:
                if machine is not None:
                    self.work_list.leave(machine)

        if machine is not None:
            self.work_list.join(machine)
        threading.Thread(target=guard, daemon=True).start()

    def process_items(self, machine: str, location: str, run: _Run) -> None:
        while (item := self.work_list.take(machine)) is not None:
            with tempfile.TemporaryFile() as out, tempfile.TemporaryFile() as errors:
                output = {STDOUT: out, STDERR: errors}
                try:
                    failure = run(item, output)
                except HandedOver as move:
                    self.work_list.hand_over(item, move.machine)
                except (Problem, OSError) as error:
                    item.failure = str(error)
                    if not self.work_list.is_stopped:
                        self._display.print_status_once(
                            f"{error}; other machines take over if they can"
                        )
                    self.work_list.finish(item, machine)
                    if isinstance(error, Problem) and error.type not in _SINGLE_RUN_PROBLEMS:
                        return
                else:
                    self._finish(item, failure, location, output)

    def _finish(self, item: Item, failure: str, location: str, output: Output) -> None:
        with self._display.lock:
            if self.work_list.is_stopped:
                return
            for stream, file in output.items():
                file.seek(0)
                while data := file.read(BATCH_BYTES):
                    self._display.write(stream, data)
            self.runs_by_location[location] += 1
            if failure:
                item.failure = f"{failure}, {location}"
                self.failed += 1
            else:
                item.has_succeeded = True
                self.done += 1
                self._resume_log.note_success(item.key, item.text)
        self.work_list.finish(item)

    @contextmanager
    def stop_if_undelivered(self, item: Item) -> Iterator[None]:
        try:
            yield
        except OSError as error:  # further results would be paid for, and lost as well
            detail = f"the files of {item.text} cannot be written: {error}"
            self.fatal_error = Problem(
                "undelivered", detail, remedy="correct that, and add --resume"
            )
            self.work_list.stop()
            raise

    def conclude(self, report: Report, exit_code: int) -> str:
        """Add a run's delivery to the job's, and return why its input has failed, if it has."""
        with self._display.lock:
            self.report.add(report)
        return explain_failure(exit_code, report)
