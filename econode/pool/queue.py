"""The queue from which the buyer's own machine and the network take an Executor's calls.

The own machine takes calls from the front, as a process pool would, and the network from the back.
A call that the network has taken is "out". Once no call waits, the own machine takes back the calls
that are out, in their order, and races the sellers. So it never begins a call later than it would
alone, except for the time that it spends on checking sellers' results.

The network stands for the sellers, which get calls in tasks or directly. A program is a pickled
function. A check runs a seller's call again on the own machine, to compare the results.
"""

import threading
import time
from collections import deque
from collections.abc import Callable
from math import inf

from econode.pool.calls import Call, Program
from econode.pool.local.own_machine import OwnWorker
from econode.pool.states import Event, State, advance

ALONE_SECONDS = 2.0
"""Work that the own machine finishes within this time is not worth a task."""
SENT_BYTES_PER_SECOND = 50_000_000
"""The assumed upload speed. Work that is done before its files would arrive is not sent."""
_LONG_ROUNDS = 4

Check = Callable[[OwnWorker], None]


class Queue:
    """The waiting calls, by program (pickled function). `workers` counts the local processes.

    The condition `changed` guards the queue. It is notified when calls begin to wait, and when all
    have ended.
    """

    def __init__(self, workers: int) -> None:
        self.changed = threading.Condition(lock := threading.RLock())
        self._has_work = threading.Condition(lock)
        """A separate condition for local workers, since needless wake-ups slow short calls down."""
        self.is_closed = False
        self.puts = self.own_calls = 0
        self.own_seconds = 0.0
        self.workers, self._idle = workers, 0
        self._first_s: dict[Program, float] = {}
        self._run_s: dict[Program, float] = {}
        self._waiting: dict[Program, deque[Call]] = {}
        self._out: set[Call] = set()
        self._lent: dict[Program, dict[Call, None]] = {}
        """By program, the calls that are out and that the own machine may still take back, in the
        order in which they were sent."""
        self._checks: deque[Check] = deque()

    @property
    def is_drained(self) -> bool:
        """Whether the queue is closed and every call has either ended or is running on the own
        machine."""
        return self.is_closed and not (self._waiting or self._out)

    @property
    def has_out(self) -> bool:
        return bool(self._out)

    def put(self, call: Call) -> None:
        """Queue a call for its first run or for another one, unless it has already ended."""
        self.note(call, Event.QUEUED)

    def note(self, call: Call, event: Event) -> bool:
        """Apply an event to a call's state (`states.py`). Returns False if the call is still out
        afterwards, for example because it was lost too often to be queued again."""
        with self.changed:
            before = call.status
            call.status = advance(before, Event.ENDED if call.future.done() else event)
            if call.status.state is not before.state:
                self._unlist(call, before.state)
                self._list(call, before.state)
            return not call.status.is_out

    def _unlist(self, call: Call, before: State) -> None:
        """Update the lists of calls that are out, after a call has left the state `before`.

        The list of waiting calls is not updated: a call that ends while waiting is dropped from it
        only when it would be taken.
        """
        if before is State.OUT:
            del (lent := self._lent[call.program])[call]
            if not lent:
                del self._lent[call.program]
        if not call.status.is_out:
            self._out.discard(call)

    def _list(self, call: Call, before: State) -> None:
        program, state = call.program, call.status.state
        if state is State.WAITING:
            calls = self._waiting.setdefault(program, deque())
            # A call that comes back is the next one that the network takes.
            if before is not State.NEW and not program.runs_here:
                calls.appendleft(call)
            else:
                calls.append(call)
            self.puts += 1
            self._first_s.setdefault(program, time.monotonic())
            if len(calls) <= self._idle + 1:  # else the network's thread was woken already
                self.changed.notify_all()
        elif state is State.OUT:
            self._out.add(call)
            self._lent.setdefault(program, {})[call] = None
        if state in (State.WAITING, State.OUT) and program.runs_here:
            self._has_work.notify()
        self._tell_if_drained()

    def _tell_if_drained(self) -> None:
        if self.is_drained:
            self.changed.notify_all()
            self._has_work.notify_all()

    def list_programs(self) -> list[Program]:
        with self.changed:
            return list(self._waiting)

    def count_spare(self, program: Program, worth_s: float = ALONE_SECONDS) -> int:
        """Count the program's waiting calls that are worth sending to the network.

        Returns 0 if the own machine will finish them within `worth_s`.
        """
        with self.changed:
            count = 0 if program.stays_home else len(self._waiting.get(program, ()))
            if not (count and program.runs_here):
                return count
            unsent = () if program.has_worked else self._waiting[program][-1].paths
            sending_s = sum(file.size for file in unsent) / SENT_BYTES_PER_SECOND
            is_new = time.monotonic() < self._first_s[program] + ALONE_SECONDS + sending_s
            # Ignore the time of the first runs, which includes imports and copying files.
            run_s = 0.0 if is_new else self._run_s.get(program, inf)
            if count * run_s < self.workers * (worth_s + sending_s):
                return 0
            return max(0, count - self._idle)

    def note_run(self, program: Program, seconds: float) -> None:
        """Record how long a call took on the own machine."""
        with self.changed:
            self._run_s[program] = (seconds + self._run_s.get(program, 0.0)) / 2
            self.own_calls, self.own_seconds = self.own_calls + 1, self.own_seconds + seconds

    def get_run_seconds(self, program: Program) -> float | None:
        """How long the program's calls have lately taken on the own machine; None before the
        first."""
        return self._run_s.get(program)

    def can_spare(self, program: Program) -> bool:
        """Whether one more run on the own machine hardly delays the program's calls: either each
        call takes only a moment, or many calls are waiting or out.
        """
        with self.changed:
            count = len(self._waiting.get(program, ())) + len(self._lent.get(program, ()))
            is_long = count >= _LONG_ROUNDS * self.workers
            return program.runs_here and (is_long or self._run_s.get(program, inf) < ALONE_SECONDS)

    def take(self, program: Program, *, is_last: bool = False) -> Call | None:
        """Take the program's next call that was not cancelled."""
        with self.changed:
            while calls := self._waiting.get(program):
                call = calls.pop() if is_last else calls.popleft()
                if not calls:
                    del self._waiting[program]
                    self._tell_if_drained()
                if call.begin():
                    return call
            return None

    def take_out(self, program: Program) -> Call | None:
        """Take a program's next call for the network, and mark it as out."""
        with self.changed:
            if call := self.take(program, is_last=program.runs_here):
                self.note(call, Event.SENT)
            return call

    def reserve(self, call: Call) -> bool:
        """Keep the own machine from taking a call back while a seller's outcome for it is handled.
        Returns False if the call was already taken back, or has ended."""
        with self.changed:
            self.note(call, Event.RESERVED)
            return call.needs_run

    def add_check(self, check: Check) -> None:
        """Queue a check of a seller's result for the next free local worker."""
        with self.changed:
            self._checks.append(check)
            self._has_work.notify()

    def is_for_own(self, program: Program) -> bool:
        return program.runs_here

    def await_own(self) -> Call | Check | None:
        """Wait for the next call or check for a local worker. Returns None once no more will come.

        Checks come first, and then calls that only this machine may run, because both show whether
        the sellers' results can be used.
        """
        with self.changed:
            while not self.is_drained:
                if self._checks:
                    return self._checks.popleft()
                programs = filter(self.is_for_own, self._waiting)
                for program in sorted(programs, key=lambda each: not each.is_pinned):
                    if call := self.take(program):
                        self.note(call, Event.TAKEN_HOME)
                        return call
                for program in filter(self.is_for_own, self._lent):
                    call = next(reversed(self._lent[program]))
                    self.note(call, Event.TAKEN_HOME)
                    return call
                if not self.is_drained:
                    self._idle += 1
                    self._has_work.wait()
                    self._idle -= 1
            return None

    def list_out(self) -> list[Call]:
        with self.changed:
            return list(self._out)

    def list_waiting(self) -> list[Call]:
        with self.changed:
            return [call for each in self._waiting.values() for call in each]

    def drop_ended(self, program: Program) -> None:
        """Remove cancelled calls from the front of the program's queue, so that the Executor can
        end even if no machine takes these calls."""
        with self.changed:
            while (calls := self._waiting.get(program)) and calls[0].future.done():
                calls.popleft().begin()
                if not calls:
                    del self._waiting[program]
                    self._tell_if_drained()

    def take_all(self) -> list[Call]:
        """Remove and return all waiting calls, without marking them as running."""
        with self.changed:
            calls = self.list_waiting()
            self._waiting.clear()
            self._tell_if_drained()
            return calls

    def close(self) -> None:
        """Record that no new calls will come. The network may still put some back."""
        with self.changed:
            self.is_closed = True
            self._tell_if_drained()
