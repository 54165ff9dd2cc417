"""Checks a lone seller by running a sample of its calls again on the buyer's own machine.

A seller is lone if no second seller is there to check it. The sample is drawn after the delivery,
and the results of a pack (a batch of calls) are held until its sample has passed. Two machines
cannot show which of them is right, so a difference only stops further calls of the function from
being sent.

If the own machine runs calls too, it also repeats each seller's first result of a function. This
reveals a function that depends on the buyer's local state, such as a file. Sellers that check each
other cannot notice that, since they all lack the state.
"""

import time
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from functools import partial

from econode.errors import NotReproducible
from econode.pool.calls import BY_BUYER, OWN, UNCHECKED, Call, Delivery, Outcome, Program
from econode.pool.local.own_machine import OwnWorker
from econode.pool.progress import Warner
from econode.pool.remote.downloads import Downloads
from econode.pool.results.arrivals import have_same_files, list_written
from econode.pool.results.decoding import read_result
from econode.pool.results.disputes import have_equal_files
from econode.pool.results.endings import Endings
from econode.pool.results.notes import clean
from econode.pool.scheduling.records import Records
from econode.runtime.output import Event
from econode.values import find_difference

FIRST_SECONDS_MAX = 30.0
"""If the buyer's machine runs no calls except checks, it still checks a seller's first result of
each function, provided that the call took less than this."""
_OTHER_KERNELS = 1e-5
"""The tolerance for comparing floats from the local process pool with floats from a sandbox. The
two may use different numeric routines."""
_OTHER_FILES = "their files differ"
_REMEDY = (
    "if the result depends on the machine or the time, wrap that part in econode.Unchecked, or use"
    ' Executor(checks="none")'
)

Pairs = Sequence[tuple[Call, Delivery]]


class Sampler:
    """Checks samples of sellers' results on this machine, and then ends their calls.

    `checks` is the Executor's option of that name. `may_run` is True if this machine may run calls
    in order to check them.
    """

    def __init__(
        self,
        endings: Endings,
        downloads: Downloads,
        checks: str,
        tolerance: float,
        may_run: bool,
        records: Records,
    ) -> None:
        self._records = records
        self._endings, self._downloads, self._placement = endings, downloads, endings.placement
        self._checks, self._tolerance, self._may_run = checks, tolerance, may_run
        self._queue, self._warn = endings.placement.queue, Warner()
        self._confirmed: set[tuple[Program, str]] = set()
        self._delivered = Counter[Program]()

    def take(self, pairs: Pairs, seconds: float) -> None:
        """Check a sample of one task's or pack's results, and then end its calls.

        `seconds` is the time that each call took.
        """
        program = pairs[0][0].program
        if self._checks == "all":  # a sample is not enough; an earlier run opened this task
            for call, _ in pairs:
                self._queue.put(call)
            return
        if self._checks == "none" or not (self._may_run and program.is_installed):
            if self._checks != "none":
                self._tell_unchecked(program, "this machine is not set up to run it")
            self._go_on([], pairs, UNCHECKED)
            return
        is_cheap = seconds < FIRST_SECONDS_MAX and not program.runs_here
        is_cheap = is_cheap or self._queue.can_spare(program)
        calls = [call for call, _ in pairs]
        drawn = set(self._records.draw(pairs[0][1].executor, calls, is_dear=not is_cheap))
        sample = [pair for pair in pairs if pair[0] in drawn]
        rest = [pair for pair in pairs if pair[0] not in drawn]
        self._go_on(sample, rest, BY_BUYER, insists=is_cheap)

    def take_checked(self, pairs: Pairs) -> None:
        """End the calls of a task that other sellers have checked.

        If this machine has time to spare, it may first run one of them again.
        """
        program, checks = pairs[0][0].program, pairs[0][1].checks
        if self._checks == "none":
            self._go_on([], pairs, UNCHECKED)
        else:
            self._go_on([], pairs, checks, insists=self._queue.can_spare(program))

    def _draw_first(self, pairs: Pairs) -> Pairs:
        """Pick one call to check, unless this seller's results of the program were confirmed
        before.
        """
        unknown = [
            (call, result)
            for call, result in pairs
            if call.needs_run
            and not (call.program.doubt or (call.program, result.executor) in self._confirmed)
        ]
        return [self._records.choose(unknown)] if unknown else []

    def _go_on(self, sample: Pairs, rest: Pairs, checks: str, *, insists: bool = False) -> None:
        """Check the next call of the sample; after the last one, deliver the rest.

        With `insists`, further calls are added to the sample until one of the seller's results of
        this function has been confirmed.
        """
        if insists and not sample and (sample := self._draw_first(rest)):
            rest = [pair for pair in rest if pair[0] is not sample[0][0]]

        def check(outcome: Outcome, worker: OwnWorker) -> None:
            if self._check(sample[0][0], outcome, worker, checks):
                self._go_on(sample[1:], rest, checks, insists=insists)
            else:
                self._go_on(sample[1:], rest, _lower(checks))

        def begin(outcome: Outcome | None) -> None:
            if outcome is not None:
                self._queue.add_check(partial(check, outcome))
            elif sample[0][0].future.checks == OWN:  # already run here: check another call instead
                needed = [pair for pair in rest if pair[0].needs_run]
                drawn = [self._records.choose(needed)] if needed else []
                others = [pair for pair in needed if pair not in drawn]
                self._go_on([*sample[1:], *drawn], others, checks, insists=insists)
            # The download failed: rerun all, or a seller could evade checks by withholding a file.
            else:
                for call, _ in (*sample[1:], *rest):
                    self._queue.put(call)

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

    def _check(self, call: Call, theirs: Outcome, worker: OwnWorker, checks: str) -> bool:
        """Run a call again, and end it. Returns False if this machine cannot check its program."""
        program, placement = call.program, self._placement
        if not self._queue.reserve(call):  # this machine has taken the call over anyway
            self._endings.discard(theirs.files)
            return True
        own, output, is_checked, began_s = None, list[Event](), True, time.monotonic()
        try:
            reply = read_result(call, theirs)
            if program.doubt or placement.may_differ(call, reply):
                self._deliver(call, _lower(checks), theirs)
                return not program.reads_here
            if call.own is not None and not reply.notes.watched:
                call.own = call.own._replace(seeks_writes=True)
            own = worker.run(call, output.append) if program.runs_here else None
            if own is not None and not _compare(call, own, theirs, self._tolerance):
                self._confirmed.add((program, theirs.executor))
            else:
                self._check_as_sandbox(call, own, theirs, worker)
            if not program.doubt:
                self._records.note_passed(theirs.executor, seconds := time.monotonic() - began_s)
                program.checked += 1
                program.check_seconds += seconds
        except Exception as error:  # a future that never ends would hang its program
            if call.needs_run and checks == BY_BUYER:
                self._tell_unchecked(program, str(error))
            is_checked = False
        if own is None:
            self._deliver(call, checks if is_checked else _lower(checks), theirs)
        else:
            self._endings.discard(theirs.files)
            self._endings.end(call, lambda: own, output=output)
        return is_checked

    def _check_as_sandbox(
        self, call: Call, own: Outcome | None, theirs: Outcome, worker: OwnWorker
    ) -> None:
        """Compare the seller's outcome (`theirs`) with a local run that imitates a sandbox, and so
        has only the state that sellers get.

        `own` is the outcome of the local process pool, if that ran the call and disagreed with the
        seller. If the imitated sandbox agrees with the seller, the function then depends on the
        program's local state.
        """
        program, again = call.program, worker.check(call, self._endings.make_path)
        difference = find_difference(again.body, theirs.body, self._tolerance)
        if not (difference or have_equal_files(again, theirs)):
            difference = "the returned files differ"
        left, their_left = (read_result(call, each).notes.left for each in (again, theirs))
        self._endings.discard(again.files)
        if not difference and len(left) != len(their_left):
            difference = f"{len(their_left)} written files against {len(left)}"
        if difference:
            self._note_difference(program, theirs, clean(difference))
            return
        self._confirmed.add((program, theirs.executor))
        if own is None and left != their_left:
            self._warn(f"{program.name} writes files that differ from run to run, or by machine")
        if own is not None and (found := _compare(call, own, theirs, _OTHER_KERNELS)):
            why = (
                f"gives another result in this program's processes than in new ones ({found});"
                " set up its state in an `initializer`"
            )
            if found == _OTHER_FILES:
                why = "writes other files on a partner than on this machine"
            self._placement.tie(program, why)

    def _note_difference(self, program: Program, theirs: Outcome, difference: str) -> None:
        seller, count = theirs.executor, self._delivered[program]
        told = f"gives another result on worker {seller} than on this machine ({difference})"
        if count:
            told += f"; {count} of its results were used before"
        found = (seller, True, difference, None, ())
        program.doubt = NotReproducible(theirs.task, f"{program.name} {told}", *found)
        program.doubt.remedy = _REMEDY
        self._records.note_failed(seller, is_outvoted=False)
        if self._endings.cache is not None:
            self._endings.cache.forget_worker(seller)
        if program.runs_here:
            self._placement.pin(program, f"{told}; {_REMEDY}")

    def _tell_unchecked(self, program: Program, why: str) -> None:
        told = f"nobody checks the results of {program.name}: there is only one seller, and {why}"
        self._warn(told, program.name)


def _lower(checks: str) -> str:
    """The value of `checks` for a result that this machine could not check."""
    return UNCHECKED if checks == BY_BUYER else checks


def _compare(call: Call, own: Outcome, theirs: Outcome, tolerance: float) -> str:
    """Describe how a seller's outcome (`theirs`) differs from this machine's (`own`), in the value
    or in the written files. Returns an empty string if they agree."""
    if difference := find_difference(own.body, theirs.body, tolerance):
        return clean(difference)
    own_notes, their_notes = (read_result(call, each).notes for each in (own, theirs))
    written = list_written(theirs, their_notes)
    if own_notes.wrote_unseen and not their_notes.watched:
        seen = {*own_notes.wrote, *dict(own_notes.attached)}
        if all(name in seen or name.endswith("/") for name in written):
            return _OTHER_FILES
    is_complete = written.keys() >= set(own_notes.wrote)
    is_equal = is_complete and have_same_files(call.context.folder, written)
    return "" if is_equal else _OTHER_FILES
