"""The calls of an Executor's functions, and the queue from which the own machine and the network
take them."""

import os
import sys
import threading
import time
from collections import deque
from collections.abc import Mapping, Sequence
from concurrent.futures import Future
from dataclasses import dataclass, field
from math import inf
from pathlib import Path
from typing import Any, NamedTuple

from econode.file_list import NamedFile
from econode.pool.shared_copies import SharedCopy

OWN = "own"
"""Stands for the checks of a result that this machine computed."""
TRIAL_SECONDS = 20.0
"""A new function has one task at most, until a worker has run it or so long has passed."""
ALONE_SECONDS = 2.0
"""Work that the own machine does in so long is not worth a task."""


class Source(NamedTuple):
    """The place of a function's code, whose pickle does not name its file."""

    name: str
    lines: range
    file: str


class Context(NamedTuple):
    """The program's folder, `sys.path` and environment at a submission. They never travel."""

    folder: str
    path: list[str]
    variables: dict[str, str]


def read_context() -> Context:
    return Context(os.getcwd(), [*map(os.path.abspath, sys.path)], dict(os.environ))


@dataclass(slots=True, eq=False)
class Program:
    """A pickled function with its environment. `runs_here`: this machine has its packages.
    `sources` are the places of its code."""

    lock: NamedFile
    code: NamedFile
    runs_here: bool
    sources: frozenset[Source]
    name: str = "the function"
    is_pinned: bool = False
    """Only the own machine gets its calls."""
    reads_here: bool = False
    """Its results may depend on something that only the own machine has."""
    is_tried: bool = False
    has_worked: bool = False
    avoid: set[str] = field(default_factory=set)
    """Workers whose pickles of its results were not accepted."""
    suspect: "Future[Any] | None" = None
    """A call that failed in a sandbox before any worked there, and that the own machine repeats."""

    @property
    def stays_home(self) -> bool:
        return self.is_pinned or not (self.suspect is None or self.suspect.done())


@dataclass(slots=True, eq=False)
class Call:
    """One call of a program. `data` is its input for the capability `native`, and `paths` are this
    machine's copies of the files that the input names."""

    program: Program
    data: bytes
    paths: Mapping[NamedFile, Path]
    copies: Mapping[NamedFile, SharedCopy] = field(default_factory=dict)
    context: Context = field(default_factory=read_context)
    classes: Mapping[str, type] = field(default_factory=dict)
    """The user's classes that its result may hold."""
    key: bytes = b""
    """Its name in the cache: a digest of all that travels, except its seed."""
    origin: Program | None = None
    """Its first program, after it was sent home; `failure` says how it failed in a sandbox."""
    failure: str = ""
    future: "Future[Any]" = field(default_factory=Future)
    doubts: int = 0
    """How often its task has ended as not reproducible."""

    def __bytes__(self) -> bytes:
        return self.data

    def begin(self) -> bool:
        """Mark the call as running. Returns False if it was cancelled."""
        return self.future.running() or self.future.set_running_or_notify_cancel()


@dataclass(frozen=True, slots=True)
class Outcome:
    """The outcome of a call: its result's body, the returned files on this machine, and the checks
    that it had. `task` and `executor` are empty if this machine ran the call."""

    body: bytes
    files: Sequence[Path] = ()
    checks: str = OWN
    task: str = ""
    executor: str = ""
    left: Mapping[str, Path] = field(default_factory=dict)
    """The files that a call on this machine wrote and did not return."""


class Queue:
    """The calls that wait, by program. The own machine has so many `workers`. `changed` guards the
    queue, and is notified of all that a taker waits for."""

    def __init__(self, workers: int) -> None:
        self.changed = threading.Condition()
        self.is_closed = self._has_ended = False
        self.puts = 0
        self._workers, self._idle = workers, 0
        self._first_s: dict[Program, float] = {}
        self._run_s: dict[Program, float] = {}
        self._waiting: dict[Program, deque[Call]] = {}

    def put(self, call: Call, *, is_first: bool = False) -> None:
        with self.changed:
            calls = self._waiting.setdefault(call.program, deque())
            (calls.appendleft if is_first else calls.append)(call)
            self.puts += 1
            self._first_s.setdefault(call.program, time.monotonic())
            if len(calls) <= self._idle + 1:  # else all who could take it know of the others
                self.changed.notify_all()

    def list_programs(self) -> list[Program]:
        with self.changed:
            return list(self._waiting)

    def count_spare(self, program: Program) -> int:
        """Count the program's calls that the own machine will not do in a moment."""
        with self.changed:
            count = 0 if program.stays_home else len(self._waiting.get(program, ()))
            if not (count and program.runs_here):
                return count
            is_new = time.monotonic() < self._first_s[program] + ALONE_SECONDS
            run_s = self._run_s.get(program, 0.0 if is_new else inf)
            if count * run_s < self._workers * ALONE_SECONDS:
                return 0
            return max(0, count - self._idle)

    def note_run(self, program: Program, seconds: float) -> None:
        """Record how long a call took on the own machine."""
        with self.changed:
            self._run_s[program] = (seconds + self._run_s.get(program, 0.0)) / 2

    def take(self, program: Program) -> Call | None:
        """Take the program's next call that was not cancelled."""
        with self.changed:
            while calls := self._waiting.get(program):
                call = calls.popleft()
                if not calls:
                    del self._waiting[program]
                    self.changed.notify_all()
                if call.begin():
                    return call
            return None

    def is_for_own(self, program: Program) -> bool:
        return program.runs_here

    def await_own(self) -> Call | None:
        """Wait for a call that this machine can run; None after `end`. Those that no other may run
        come first: they show whether the network's results are of any use."""
        with self.changed:
            while True:
                programs = filter(self.is_for_own, self._waiting)
                for program in sorted(programs, key=lambda each: not each.is_pinned):
                    if call := self.take(program):
                        return call
                if self._has_ended:
                    return None
                self._idle += 1
                self.changed.wait()
                self._idle -= 1

    def take_all(self) -> list[Call]:
        """Empty the queue, and begin none of its calls."""
        with self.changed:
            calls = [call for each in self._waiting.values() for call in each]
            self._waiting.clear()
            self.changed.notify_all()
            return calls

    def close(self) -> None:
        """Record that no new calls will come. The network may still put some back."""
        with self.changed:
            self.is_closed = True
            self.changed.notify_all()

    def end(self) -> None:
        """Record that the network has ended."""
        with self.changed:
            self._has_ended = True
            self.changed.notify_all()
