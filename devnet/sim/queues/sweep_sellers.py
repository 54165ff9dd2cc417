"""A simulated seller of one array. It has the real rule of pausing, and accidents."""

import random
from dataclasses import dataclass, field

from econode.exec.formats import messages
from econode.exec.formats.messages import (
    WITHDRAWN,
    Done,
    Lacking,
    Offer,
    Outcome,
    Poll,
    Progress,
    Refusal,
    RunStatus,
    Surveyed,
)
from econode.exec.formats.queue_messages import (
    Add,
    QueueEntry,
    QueueListing,
    SetPause,
    StageCounts,
    Survey,
    Withdraw,
    Withdrawn,
)
from econode.exec.formats.revisions import REVISION
from econode.exec.formats.states import RunState
from protocols.exec.pausing import Brake

JOB = bytes(32)
NEVER = (0.0, 0.0)


@dataclass(kw_only=True)
class SweepSeller:
    """`full` and `off` are the times between which its disk is full, and its power is off.

    One that `is_old` behaves like release 0.5.0. It never pauses, and knows no `Survey`.
    """

    dice: random.Random
    cores: int
    run_s: float
    fails_everything: bool = False
    full: tuple[float, float] = NEVER
    off: tuple[float, float] = NEVER
    is_old: bool = False
    has_files: bool = True
    room: int = 1 << 30
    may_retry: bool = False
    awaits_recovery: bool = True
    is_open: bool = True
    starts: list[int] = field(default_factory=list)
    _inputs: dict[bytes, int] = field(default_factory=dict)
    _waiting: dict[bytes, None] = field(default_factory=dict)
    _running: dict[bytes, float] = field(default_factory=dict)
    _begun: set[bytes] = field(default_factory=set)
    outcomes: dict[bytes, Outcome] = field(default_factory=dict)
    _brake: Brake = field(default_factory=Brake)
    _done: int = 0
    _failed: int = 0
    _now_s: float = 0.0

    @property
    def is_over(self) -> bool:
        return not (self.is_open or self._waiting or self._running)

    def is_off(self, now_s: float) -> bool:
        return self.off[0] <= now_s < self.off[1]

    def tally(self) -> StageCounts:
        return StageCounts(len(self._waiting), len(self._running), self._done, self._failed)

    def cancel(self) -> None:
        self.is_open = False
        for run in [*self._waiting, *self._running]:
            self._end(run, Outcome(failure="it was cancelled"))

    # --- time -------------------------------------------------------------------------------------

    def advance(self, until_s: float) -> None:
        """Let time pass, from one run's end to the next, and for at most a second at once."""
        while self._now_s < until_s:
            self._now_s = min(until_s, self._now_s + 1, *self._running.values())
            if self.is_off(self._now_s):
                self._lose_power()
                self._now_s = min(until_s, self.off[1])
                continue
            for run in [run for run, end_s in self._running.items() if end_s <= self._now_s]:
                self._end(run, Outcome(int(self.fails_everything)))
            self._start_runs()
            if not (self._waiting or self._running):
                self._now_s = until_s

    def _lose_power(self) -> None:
        self._brake = Brake()
        for run in list(self._running):
            if self.may_retry:
                del self._running[run]
                self._waiting = {run: None} | self._waiting
            else:
                self._end(run, Outcome(failure="its node has stopped", is_lost=True))

    def _start_runs(self) -> None:
        while self._waiting and len(self._running) < self.cores and not self._is_paused():
            run = next(iter(self._waiting))
            del self._waiting[run]
            if not self.full[0] <= self._now_s < self.full[1]:
                self._running[run] = self._now_s + self.run_s * self.dice.uniform(0.5, 1.5)
                self._begun.add(run)
                self.starts.append(self._inputs[run])
                continue
            self._brake.note_fault("its disk is full", self._now_s)
            if self.awaits_recovery and not (self.is_old or run in self._begun):
                self._waiting[run] = None
            else:
                self._end(run, Outcome(failure="its disk is full"))

    def _is_paused(self) -> bool:
        return not self.is_old and self._brake.find_pause(self._now_s) is not None

    def _end(self, run: bytes, outcome: Outcome) -> None:
        self._waiting.pop(run, None)
        self._running.pop(run, None)
        has_begun = run in self._begun
        self.outcomes[run] = Outcome(outcome.exit_code, outcome.failure, has_begun=has_begun)
        self._done += outcome.exit_code == 0
        self._failed += outcome.exit_code != 0 and not outcome.is_withdrawal
        if outcome.exit_code is not None:
            self._brake.note_exit()
        self._brake.note_totals(self._done, self._failed, self._now_s)

    # --- requests ---------------------------------------------------------------------------------

    def serve(self, request: messages.Request) -> messages.Response:
        match request:
            case Add():
                return self._add(request)
            case Withdraw():
                for run in self._waiting.keys() & set(request.runs) - self._begun:
                    self._end(run, WITHDRAWN)
                known = (run for run in request.runs if run in self.outcomes)
                return Withdrawn(tuple(x for x in known if self.outcomes[x].is_withdrawal))
            case Offer():
                return Lacking(True, bytes([not self.has_files]))
            case Poll():
                outcome = self.outcomes.get(request.run)
                return Progress(request.run in self._inputs, outcome=outcome, revision=REVISION)
            case Survey() | SetPause() if self.is_old:
                return Refusal("a message about a command cannot be read")
            case Survey():
                return Surveyed(tuple(map(self._describe, request.runs)))
            case SetPause():
                self._brake.set_rest(request.seconds, self._now_s)
                return Done()
        return self._list_queue()

    def _add(self, request: Add) -> messages.Response:
        new = {x.run: int(x.argv[0]) for x in request.members if x.run not in self._inputs}
        if request.members and (len(self._inputs) >= self.room or (new and not self.is_open)):
            return Refusal("it takes no more")
        self._inputs |= new
        self._waiting |= dict.fromkeys(new)
        self.is_open &= not request.is_last
        return Done()

    def _describe(self, run: bytes) -> RunStatus:
        if run in self.outcomes:
            return RunStatus(RunState.ENDED, self.outcomes[run])
        return RunStatus(RunState.QUEUED if run in self._inputs else None)

    def _list_queue(self) -> QueueListing:
        entry = QueueEntry(
            buyer=JOB,
            job=JOB,
            command="",
            state=RunState.QUEUED,
            reason=self._brake.reason if self._is_paused() else "",
            age_ms=0,
            cores=1,
            borrows=False,
            memory_bytes=0,
            gpus=0,
            tally=self.tally(),
            pause=self._brake.find_pause(self._now_s) if self._is_paused() else None,
        )
        return QueueListing(
            self.cores, self.cores - len(self._running), (entry,) * (not self.is_over)
        )
