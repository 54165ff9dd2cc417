"""Checks a lone seller: the buyer's own machine runs a sample of its calls again.

The sample is drawn after the delivery, and a task's results are held until its sample has passed.
Two machines cannot show which of them is right, so a difference only ends the sending of calls.
"""

import secrets
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from functools import partial

from econode.errors import NotReproducible
from econode.outcomes import Result
from econode.pool.calls import BY_BUYER, OWN, UNCHECKED, Call, Outcome, Program
from econode.pool.disputes import have_equal_files
from econode.pool.downloads import Downloads
from econode.pool.endings import Endings
from econode.pool.notes import clean
from econode.pool.own_machine import OwnWorker
from econode.pool.progress import Warner
from econode.pool.results import read_result
from econode.runtime.output import Event
from econode.values import find_difference

ONE_IN = 32
FIRST_SECONDS_MAX = 30.0
"""A machine that does not work along checks a first result for certain if it came in so long."""
_REMEDY = (
    "if the result depends on the machine or the time, wrap that part in econode.Unchecked, or use"
    ' Executor(checks="none")'
)

Pairs = Sequence[tuple[Call, Result]]


class Sampler:
    """`checks` are those that the user asked for. `may_run`: this machine may run such calls."""

    def __init__(
        self, endings: Endings, downloads: Downloads, checks: str, tolerance: float, may_run: bool
    ) -> None:
        self._endings, self._downloads, self._placement = endings, downloads, endings.placement
        self._checks, self._tolerance, self._may_run = checks, tolerance, may_run
        self._queue, self._warn = endings.placement.queue, Warner()
        self._confirmed: set[tuple[Program, str]] = set()
        self._delivered = Counter[Program]()

    def take(self, pairs: Pairs, seconds: float) -> None:
        """Begin to end the calls of one task, which took so many seconds for each."""
        program = pairs[0][0].program
        if self._checks == "all":  # an earlier program opened the task
            for call, _ in pairs:
                self._queue.put(call)
            return
        if self._checks == "none" or not (self._may_run and program.is_installed):
            if self._checks != "none":
                self._tell_unchecked(program, "this machine is not set up to run it")
            self._go_on([], pairs, UNCHECKED)
            return
        drawn = {call for call, _ in pairs if not secrets.randbelow(ONE_IN)}
        is_cheap = seconds < FIRST_SECONDS_MAX and not program.runs_here
        sample = [pair for pair in pairs if pair[0] in drawn]
        rest = [pair for pair in pairs if pair[0] not in drawn]
        self._go_on(sample, rest, BY_BUYER, insists=is_cheap or self._queue.is_quick(program))

    def _draw_first(self, pairs: Pairs) -> Pairs:
        """One call, unless a result of its program and seller has been compared."""
        unknown = [
            (call, result)
            for call, result in pairs
            if call.needs_run
            and not (call.program.doubt or (call.program, result.executor) in self._confirmed)
        ]
        return [secrets.choice(unknown)] if unknown else []

    def _go_on(self, sample: Pairs, rest: Pairs, checks: str, *, insists: bool = False) -> None:
        """Check the next call of the sample; after the last one, deliver the rest. `insists`:
        draw further calls until one could be compared."""
        if insists and not sample and (sample := self._draw_first(rest)):
            rest = [pair for pair in rest if pair[0] is not sample[0][0]]

        def check(outcome: Outcome, worker: OwnWorker) -> None:
            if self._check(sample[0][0], outcome, worker):
                self._go_on(sample[1:], rest, checks, insists=insists)
            else:
                self._go_on(sample[1:], rest, UNCHECKED)

        def begin(outcome: Outcome | None) -> None:
            if outcome is not None:
                self._queue.add_check(partial(check, outcome))
            elif sample[0][0].future.checks == OWN:  # another call is checked in its place
                needed = [pair for pair in rest if pair[0].needs_run]
                drawn = [secrets.choice(needed)] if needed else []
                others = [pair for pair in needed if pair not in drawn]
                self._go_on([*sample[1:], *drawn], others, checks, insists=insists)
            else:  # a seller must not evade a check by keeping its file
                for call, _ in (*sample[1:], *rest):
                    self._queue.put(call, is_first=True)

        if sample:
            self._downloads.fetch(*sample[0], begin)
        for call, result in () if sample else rest:
            self._downloads.fetch(call, result, partial(self._deliver, call, checks))

    def _deliver(self, call: Call, checks: str, outcome: Outcome | None) -> None:
        if outcome is None:
            return
        if (doubt := call.program.doubt) is None:
            self._delivered[call.program] += 1
            self._endings.end(call, lambda: replace(outcome, checks=checks))
            return
        self._endings.discard(outcome.files)
        if call.program.runs_here:
            self._queue.put(call)
        else:
            self._endings.fail(call, doubt)

    def _check(self, call: Call, theirs: Outcome, worker: OwnWorker) -> bool:
        """Run a call again, and end it. Returns False if this machine cannot check its program."""
        program, placement = call.program, self._placement
        if not self._queue.reserve(call):  # it gets this machine's result anyway
            self._endings.discard(theirs.files)
            return True
        output: list[Event] = []
        try:
            if program.doubt or placement.may_differ(call, read_result(call, theirs)):
                self._deliver(call, UNCHECKED, theirs)
                return not program.reads_here
            own = worker.run(call, self._endings.make_path, output.append)
            difference = find_difference(own.body, theirs.body, self._tolerance)
            if not (difference or have_equal_files(own, theirs)):
                difference = "the returned files differ"
        except Exception as error:  # a future that never ends would hang its program
            if call.needs_run:
                self._tell_unchecked(program, str(error))
            self._deliver(call, UNCHECKED, theirs)
            return False
        if difference:
            self._note_difference(program, theirs, clean(difference))
        else:
            self._confirmed.add((program, theirs.executor))
        if difference and program.runs_here:
            self._endings.discard(theirs.files)
            self._endings.end(call, lambda: own, output=output)
        else:
            self._endings.discard(own.files)
            self._deliver(call, BY_BUYER, theirs)
        return True

    def _note_difference(self, program: Program, theirs: Outcome, difference: str) -> None:
        seller, count = theirs.executor, self._delivered[program]
        told = f"gives another result on worker {seller} than on this machine ({difference})"
        told += f"; {count} of its results were used before" * bool(count)
        found = (seller, True, difference, None, ())
        program.doubt = NotReproducible(theirs.task, f"{program.name} {told}", *found)
        program.doubt.remedy = _REMEDY
        if self._endings.cache is not None:
            self._endings.cache.forget_worker(seller)
        if program.runs_here:
            self._placement.pin(program, f"{told}; {_REMEDY}")

    def _tell_unchecked(self, program: Program, why: str) -> None:
        told = f"nobody checks the results of {program.name}: there is only one seller, and {why}"
        self._warn(told, program.name)
