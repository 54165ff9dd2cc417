"""Sends an Executor's direct packs to sellers, and records each pack's bill, time and failures.

A direct pack is a batch of calls of one program (a pickled function). It goes straight to one
seller, a `Partner`, without an auction, and is billed by time.

A partner has slots, each of which runs one pack at a time. Packs travel on the `Line`, a WebSocket
to the buyer's node. The buyer's own machine races the sellers, so a pack becomes needless once all
its calls have finished elsewhere. A pack's allowance is the most run time that it may be billed
for. `Purse` adds up the bills, and `Intake` knows the sellers that must not be used.
"""

import time
from collections import defaultdict
from collections.abc import Callable
from functools import partial

from econode.errors import Error, NotRunning
from econode.formats.direct_packs import (
    ALLOWANCE_MS_MIN,
    MICRO,
    MS_MAX,
    Failure,
    Head,
    encode_input,
)
from econode.formats.pack_format import InvalidPack
from econode.pool.calls import Delivery, Program
from econode.pool.intake import Intake
from econode.pool.progress import Warner
from econode.pool.remote.line import Ending, Line
from econode.pool.remote.packs import Failed, Pack, read_given
from econode.pool.remote.partners import Partner, Partners
from econode.pool.remote.purse import Purse
from econode.pool.scheduling.timing import Timing

REFUSED_SECONDS = 30.0
"""After the node has refused to buy from a seller, the seller gets no packs for this long."""
NEEDLESS_SECONDS = 2.0
"""How long a needless pack may keep running before it is cancelled. Cancelling has a cost: it ends
the seller's sandbox, which later packs could reuse."""
_BUSY_SECONDS, _CHECKS_MIN = 0.5, 3


class Courier:
    """Tracks the packs in flight, and drops sellers that fail or cost too much.

    `seconds_max` is the user's time limit for a call. `on_free` is called whenever a pack has ended
    and freed its slot, after the pack's own callback. The lock `queue.changed` guards the courier.
    """

    def __init__(
        self,
        intake: Intake,
        partners: Partners,
        purse: Purse,
        seconds_max: float,
        on_free: Callable[[], None],
    ) -> None:
        self._intake, self._queue = intake, intake.endings.placement.queue
        self._partners, self._purse = partners, purse
        self._seconds_max = max(seconds_max, ALLOWANCE_MS_MIN / 1_000)
        self._on_free, self._warn = on_free, Warner()
        self.line: Line | None = None
        self.packs: set[Pack] = set()
        self.timings: defaultdict[Program, Timing] = defaultdict(Timing)
        self.unfit: set[tuple[Program, Partner]] = set()
        """Pairs of a program and a partner that cannot run it."""

    def list_able(self, program: Program) -> list[Partner]:
        """The partners that may get a program's calls now."""
        now_s, shunned = time.monotonic(), self._intake.shunned
        return [
            each
            for each in self._partners.able
            if now_s >= each.refused_until_s and (program, each) not in self.unfit
            if each.peer not in shunned and each.peer not in program.avoid
        ]

    def add(self, pack: Pack) -> None:
        """Count a pack against its partner's slots. The caller must then `send` or `end` it."""
        with self._queue.changed:
            if pack not in self.packs:
                self.packs.add(pack)
                pack.partner.packs += 1

    def send(self, pack: Pack) -> None:
        self.add(pack)
        timing, partner, line = self.timings[pack.program], pack.partner, self.line
        patience_s = max(partner.patience_s, timing.allowance_s * pack.is_second)
        seconds = min(timing.allowance_s, self._seconds_max), patience_s, timing.least_s
        allowance_ms, patience_ms, least_ms = (int(min(1_000 * x, MS_MAX)) for x in seconds)
        head = Head(allowance_ms, patience_ms, len(pack.calls), *self._partners.needs)
        data, pack.sent_s = encode_input(head, [x.data for x in pack.calls]), time.monotonic()
        if line is not None:
            pack.number = line.send(partner.peer, least_ms, data, partial(self.end, pack))
        if pack.number is None:
            self.end(pack, Ending(NotRunning("not-running", "the line to the node has closed")))

    def cancel_needless(self, *, is_last: bool) -> None:
        """Cancel the packs whose calls are all done elsewhere, unless the packs will end soon.

        A seller's first pack of short calls is left running, because the seller may be installing
        the packages that later packs need. With `is_last` the Executor is ending, and every
        needless pack is cancelled.
        """
        with self._queue.changed:
            packs = [x for x in self.packs if x.number is not None and not x.is_cancelled]
        for pack in packs:
            timing = self.timings[pack.program]
            call_s = timing.call_s or self._queue.get_run_seconds(pack.program)
            is_late = time.monotonic() > pack.sent_s + NEEDLESS_SECONDS
            is_late = is_late and timing.has_run_at(pack.partner.peer)
            is_slow = call_s is None or call_s > NEEDLESS_SECONDS or is_late
            if (is_last or is_slow) and all(call.future.done() for call in pack.calls):
                assert self.line is not None
                assert pack.number is not None
                pack.is_cancelled = True
                self.line.cancel(pack.number)

    def end(self, pack: Pack, ending: Ending) -> None:
        """Record a pack's bill and results, free its slot, and call its `then` callback."""
        self._purse.note_billed(ending.price)
        with self._queue.changed:
            if pack not in self.packs:  # Ctrl-C has ended it while it was being sent
                return
            self.packs.remove(pack)
            pack.partner.packs -= 1
            pack.given = [None] * len(pack.calls)
            if isinstance(ending.output, Error):
                self._note_error(pack, ending.output)
            else:
                self._read(pack, ending.output, ending)
            if self._queue.is_drained:
                self._queue.changed.notify_all()
        pack.then(pack)
        self._on_free()

    def _note_error(self, pack: Pack, error: Error) -> None:
        if isinstance(error, NotRunning):
            self._partners.drop()
        elif error.type == "seller-failed":
            pack.loss = error.detail
            self._partners.drop(pack.partner)
        elif error.type != "cancelled":
            pack.partner.refused_until_s = time.monotonic() + REFUSED_SECONDS

    def _read(self, pack: Pack, output: memoryview, ending: Ending) -> None:
        program, partner = pack.program, pack.partner
        try:
            pack.given = given = read_given(output, len(pack.calls))
        except InvalidPack as error:
            self._give_up(program, partner, f"sent a response that cannot be read ({error})")
            return
        failures = {each.failure for each in given if isinstance(each, Failed)}
        timing, ran = self.timings[program], len(given) - given.count(None)
        if not ran:
            partner.busy_until_s = time.monotonic() + _BUSY_SECONDS
        partner.busy_turns = 0 if ran else partner.busy_turns + 1
        pack.seconds = ending.billed_s / max(1, ran)
        if Failure.SELLER in failures:
            self.unfit.add((program, partner))
        elif Failure.ALLOWANCE in failures:
            self._note_overrun(pack, ending)
        elif ran and not failures:
            timing.note_time(ran, ending.billed_s)
        if ending.billed_s:
            results = sum(isinstance(each, Delivery) for each in given)
            timing.note_bill(partner.peer, partner.slots, results, ending.price / MICRO)
            self._compare_cost(program)

    def _note_overrun(self, pack: Pack, ending: Ending) -> None:
        if ending.billed_s < 0.9 * ending.allowance_s:
            self._give_up(pack.program, pack.partner, "stops calls before their time is up")
        elif ending.allowance_s + 0.001 < self._seconds_max:
            self.timings[pack.program].note_overrun(ending.billed_s)
        else:
            late = Failed(Failure.CALL, f"the call took more than {self._seconds_max:g} seconds")
            pack.given = [late if isinstance(each, Failed) else each for each in pack.given]

    def _compare_cost(self, program: Program) -> None:
        """Drop a partner whose calls of the program cost far more than usual.

        The usual cost is that of the other partners. If there is only one partner, it is compared
        with the time that this machine took to check its calls, since only those calls ran on both
        machines. If this machine runs no calls, the last partner is kept whatever it costs.
        """
        has_sample = program.runs_here and program.checked >= _CHECKS_MIN
        own_s = program.check_seconds / program.checked if has_sample else None
        able = self.list_able(program)
        working = [each.peer for each in able]
        for partner in able:
            own_credits = own_s and own_s * partner.rate
            if excess := self.timings[program].find_excess(partner.peer, working, own_credits):
                self._give_up(program, partner, f"costs {excess:.0f} times the usual for a call")
                return

    def _give_up(self, program: Program, partner: Partner, why: str) -> None:
        """Warn, and send the partner no further call of the program, not even in a task."""
        program.avoid.add(peer := partner.peer)
        self._warn(f"worker {peer} {why}, and gets no more calls of {program.name}", peer)
