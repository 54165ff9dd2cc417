"""Sends an Executor's short calls straight to sellers, in batches (packs) and without an auction.

Sellers are paid for their run time through a payment channel (a tab). All packs travel on one
WebSocket to the buyer's node, called the line. Whichever thread submits a call or ends a pack sends
the next pack. The thread of `tasks.py` finds the sellers, and opens tasks for the calls that stay
in the queue. See docs/adr/0092-direct-calls-of-functions.md.

A program is a pickled function, and a partner is a seller that takes direct calls. Each of a
partner's slots runs one pack at a time. A task is the other way to buy: it is auctioned, and starts
more slowly. `Courier` tracks the packs in flight, `CrossChecks` has a second seller check their
results, and `Intake` passes results and failures on to the calls' futures.
"""

import threading
import time
from contextlib import suppress

from econode.client.caller import Caller
from econode.errors import Error, Refused, TaskFailed
from econode.formats import failure_codes
from econode.formats.direct_packs import DIRECT_BYTES_MAX, SUBPROTOCOL, Failure
from econode.jobs.feeder import is_away
from econode.jobs.record import Record
from econode.pool.calls import Call, Delivery, Program
from econode.pool.capture.offer import Offer
from econode.pool.courier import REFUSED_SECONDS, Courier
from econode.pool.cross_checks import CrossChecks
from econode.pool.intake import Intake
from econode.pool.progress import Warner
from econode.pool.remote.line import Ending, Line
from econode.pool.remote.market import Market
from econode.pool.remote.packs import Pack
from econode.pool.remote.partners import PATH, Partner, Partners
from econode.pool.remote.purse import Purse
from econode.pool.scheduling.records import Records
from econode.pool.scheduling.timing import LONG_SECONDS, PACK_SECONDS
from econode.pool.states import Event
from econode.pool.termination import masking

WORTH_SECONDS = 0.05
"""Work that this machine finishes within this time is not worth sending in a pack."""
BACKLOG_SECONDS = 5.0
"""Sellers that take only auctioned tasks are used too once the waiting calls would keep the direct
sellers and this machine busy for more than this many seconds."""
PACK_BYTES = 1 << 20
_BUSY_TURNS = 2
"""Once all direct sellers were too busy for this many packs in a row, tasks are used instead."""
_CALL_BYTES_MAX = DIRECT_BYTES_MAX - 2 * PACK_BYTES
_UNSENT = Ending(Error("cancelled", "the pack was not sent"))


class Direct:
    """Forms packs from the queue's calls, and chooses a seller for each.

    `checks` is the Executor's option of that name, or None to turn direct calls off. All calls then
    go into tasks, and this object only keeps `records`, the sellers' history of passed and failed
    checks, up to date.
    """

    def __init__(
        self,
        caller: Caller,
        market: Market,
        intake: Intake,
        records: Records,
        purse: Purse,
        record: Record,
        offer: Offer,
        checks: str | None,
    ) -> None:
        self._caller, self._market, self._intake, self._record = caller, market, intake, record
        self._records, self._offer, self._checks, self._warn = records, offer, checks, Warner()
        self._queue, self._endings = intake.endings.placement.queue, intake.endings
        self.partners = Partners(caller, market, records)
        self._courier = Courier(intake, self.partners, purse, market.task_seconds, self.feed)
        tolerance, send = market.terms.get("tolerance") or 0.0, self._courier.send
        self._cross = CrossChecks(
            intake, records, checks or "", tolerance, self._courier.list_able, send
        )
        self._taken_over: dict[Program, float] = {}
        """For each program, the time until which even its long calls are sent directly."""

    @property
    def is_busy(self) -> bool:
        return bool(self._courier.packs)

    @property
    def is_connected(self) -> bool:
        return self._courier.line is not None and self._courier.line.is_open

    # --- for the thread that opens tasks ----------------------------------------------------------

    async def look(self) -> None:
        """Refresh the list of sellers, and open the line, once there are calls to send.

        Raises Error while the node is unreachable.
        """
        queue = self._queue
        leaving = [x for x in queue.list_programs() if queue.count_spare(x, WORTH_SECONDS)]
        if leaving or queue.has_out or self._records.has_news:
            await self.partners.look()
        if leaving and self._checks and self.partners.able and not self.is_connected:
            self._record.order["name"] = self._record.order["name"] or leaving[0].name
            await self._connect()
        self.feed()

    async def has_sellers(self) -> bool:
        """Whether some seller takes direct calls now."""
        with suppress(Error):  # the error is reported when the first call is sent
            await self.partners.look()
        return bool(self._checks and self.partners.able)

    async def _connect(self) -> None:
        try:
            await self._record.open()
            params = {"run": self._record.run, "capability": self._market.capability}
            opened = await self._caller.open_socket(PATH, params, SUBPROTOCOL)
        except Refused as refused:
            if is_away(refused):
                raise
            self._checks = None
            self._warn(f"calls are slow, since the node or a proxy refuses a WebSocket: {refused}")
        else:
            self._courier.line = Line(opened, self._endings.fail_all)

    def list_serving(self, program: Program) -> list[str]:
        """List the sellers that get the program's calls directly. The list is empty if the calls
        must go into auctioned tasks instead."""
        able = self._courier.list_able(program) if self._takes(program) else []
        if self.partners.has_others and all(each.busy_turns >= _BUSY_TURNS for each in able):
            return []
        return [each.peer for each in able]

    def has_backlog(self, program: Program) -> bool:
        """Whether so many of the program's calls are waiting that sellers which take only auctioned
        tasks should be used too."""
        slots = sum(each.slots for each in self._courier.list_able(program)) + self._queue.workers
        work_s = (self._courier.timings[program].call_s or 0) * self._queue.count_spare(program)
        return self.partners.has_others and work_s > BACKLOG_SECONDS * slots

    def take_over(self, program: Program) -> bool:
        """For a while, send even a program's long calls directly, because no task can be opened for
        them. Returns False if no seller takes them directly either."""
        self._taken_over[program] = time.monotonic() + REFUSED_SECONDS
        return bool(self.list_serving(program))

    def cancel_needless(self, *, is_last: bool) -> None:
        self._courier.cancel_needless(is_last=is_last)

    def hang_up(self) -> None:
        """Close the line, which cancels the packs that are under way."""
        if self._courier.line is not None:
            self._courier.line.close()

    async def close(self) -> None:
        """Close the line, and report the last results of checks to the node."""
        self.hang_up()
        if self._records.has_news:
            # If the report fails, the node only misses this job's checks of the sellers.
            with suppress(Error):
                await self.partners.look(is_due=True)

    # --- packs ------------------------------------------------------------------------------------

    def feed(self) -> None:
        """Send packs while sellers have free slots and calls are waiting."""
        while self.is_connected and (pack := self._make_pack()):
            if self._offer.rules.roots:  # reading and storing files may take long
                with masking(is_blocked=True):
                    threading.Thread(target=self._send, args=[pack], daemon=True).start()
            else:
                self._send(pack)

    def _takes(self, program: Program) -> bool:
        if program.doubt or not (self._checks and self.is_connected):
            return False
        if self._checks == "all" and len(self._courier.list_able(program)) < 2:
            return False
        own_s = self._queue.get_run_seconds(program)
        # This machine works on a program for some seconds before any of its calls is sent. So if no
        # call has finished here yet, the calls are long.
        is_long = program.runs_here and (own_s is None or own_s > LONG_SECONDS)
        is_long = is_long or self._courier.timings[program].is_long
        is_taken_over = time.monotonic() < self._taken_over.get(program, 0.0)
        return not is_long or not self.partners.is_trading or is_taken_over

    def _make_pack(self) -> Pack | None:
        if all(each.packs >= 2 * each.slots for each in self.partners.able):
            return None
        with self._queue.changed:
            for program in self._queue.list_programs():
                spare = self._queue.count_spare(program, WORTH_SECONDS)
                if not (spare and self._takes(program) and (plan := self._plan(program, spare))):
                    continue
                calls, size = list[Call](), 0
                while len(calls) < plan[1] and size < PACK_BYTES:
                    if (call := self._queue.take_out(program)) is None:
                        break
                    calls.append(call)
                    size += len(call.data)
                if calls:
                    self._courier.add(pack := Pack(program, plan[0], calls, self._take))
                    return pack
        return None

    def _plan(self, program: Program, spare: int) -> tuple[Partner, int] | None:
        """Choose the partner for the next pack, and the pack's number of calls. `spare` is the
        number of waiting calls that may be sent. Returns None if no partner has capacity."""
        now_s, timing = time.monotonic(), self._courier.timings[program]
        able = [each for each in self._courier.list_able(program) if now_s >= each.busy_until_s]
        slots = sum(each.slots for each in able) + self._queue.workers * program.runs_here
        free = sum(max(0, each.slots - each.packs) for each in able)
        # Queue a second pack behind a running one only if no slot is free, and there is more work
        # than one full pack for each slot.
        has_much = timing.call_s is not None and spare > timing.calls_max * slots
        depth = 2 if has_much and not free and timing.calls_max > 1 else 1
        if not (roomy := [each for each in able if each.packs < depth * each.slots]):
            return None

        def rank(each: Partner) -> tuple[int, bool, float, int]:
            return each.busy_turns, not timing.has_run_at(each.peer), each.rate, each.packs

        # A little work is divided among the slots that are free now. Otherwise it is divided among
        # all slots, including this machine's.
        is_few = spare * (timing.call_s or 0) < PACK_SECONDS and not program.runs_here
        share = -(-spare // (max(1, free) if is_few else slots))
        return min(roomy, key=rank), min(timing.calls_max, share)

    def _send(self, pack: Pack) -> None:
        try:
            for call in pack.calls:
                self._offer.supply(call)
            if len(pack.calls[-1].data) > _CALL_BYTES_MAX:
                raise Error("too-large", "the call is too large for a direct pack")
            self._courier.send(pack)
        except Exception as error:  # the calls then go into tasks, which report the error
            if isinstance(error, Error) and is_away(error):
                self.partners.drop()
            else:
                self._courier.unfit.add((pack.program, pack.partner))
            self._courier.end(pack, _UNSENT)
        except BaseException:  # a notebook may keep using the Executor after Ctrl-C
            self._courier.end(pack, _UNSENT)
            raise

    def _take(self, pack: Pack) -> None:
        """Pass on the results and failures of an ended pack.

        The next pack is sent first, so that the seller stays busy.
        """
        outputs, failed = dict[Call, Delivery](), list[tuple[Call, Error]]()
        for call, given in reversed([*zip(pack.calls, pack.given, strict=True)]):
            if isinstance(given, Delivery):
                outputs[call] = given
            elif given is not None and given.failure is Failure.CALL:
                detail = f"worker {pack.partner.peer}: {given.detail}"
                if not self._send_elsewhere(pack, call):
                    failed.append((call, TaskFailed("", detail, failure_codes.RUN_FAILED)))
            elif not self._queue.note(call, Event.LOST if pack.loss else Event.QUEUED):
                failed.append((call, TaskFailed("", pack.loss, failure_codes.SELLERS_LEFT)))
        # Until a call of the function has succeeded, read the results before sending more: they may
        # show that its calls must stay on this machine.
        if pack.program.has_worked:
            self.feed()
        self._intake.take(failed, pack.seconds)
        if needed := {x: outputs[x] for x in pack.calls if x in outputs and not x.future.done()}:
            self._cross.take(pack, needed)

    def _send_elsewhere(self, pack: Pack, call: Call) -> bool:
        """Send a failed call to a second partner, whose limits may be higher, unless this machine
        can run it.

        Returns whether the call was sent.
        """
        others = [
            each for each in self._courier.list_able(pack.program) if each is not pack.partner
        ]
        if pack.is_second or pack.program.runs_here or not (others and call.needs_run):
            return False
        other = min(others, key=lambda each: each.packs / each.slots)
        self._courier.send(Pack(pack.program, other, [call], self._take, is_second=True))
        return True
