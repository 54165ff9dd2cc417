"""Checks the results of direct packs by having a second seller run a sample again.

A direct pack is a batch of calls that goes straight to one seller (a `Partner`). The sample is
drawn after the delivery, and the pack's results are held until the sample has passed. Without a
second seller the buyer's own machine checks (`sampling.py`). The own machine also decides between
results that differ (`disputes.py`); if it runs no calls, a third seller decides.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial

from econode.errors import NotReproducible, TaskFailed
from econode.formats import failure_codes
from econode.formats.file_list import encode_with_files
from econode.pool.calls import Call, Delivery, Program
from econode.pool.intake import ACCEPTED, Intake
from econode.pool.queue import ALONE_SECONDS
from econode.pool.remote.packs import Pack
from econode.pool.remote.partners import Partner
from econode.pool.results.notes import clean
from econode.pool.scheduling.records import Records
from econode.pool.states import Event
from econode.values import find_difference


@dataclass(slots=True, eq=False)
class _Check:
    """The check of one pack's `outputs`.

    A checker is a second seller that runs sampled calls again. `open` has the sampled calls that no
    checker has confirmed yet; for each, it maps the checkers that disagreed to their outputs.
    `asked` are the partners that must not be chosen as the next checker.
    """

    pack: Pack
    outputs: dict[Call, Delivery]
    open: dict[Call, dict[str, Delivery]] = field(default_factory=dict)
    asked: set[Partner] = field(default_factory=set)


class CrossChecks:
    """Chooses checkers for packs, and compares their outputs.

    `checks` is the Executor's option of that name: "spot", "all" or "none". `list_able` returns the
    partners that take a program's calls, and `send` sends a pack.
    """

    def __init__(
        self,
        intake: Intake,
        records: Records,
        checks: str,
        tolerance: float,
        list_able: Callable[[Program], Sequence[Partner]],
        send: Callable[[Pack], None],
    ) -> None:
        self._intake, self._records, self._checks = intake, records, checks
        self._tolerance, self._list_able, self._send = tolerance, list_able, send
        self._queue = intake.endings.placement.queue
        self._confirmed: set[tuple[Program, Partner]] = set()

    def take(self, pack: Pack, outputs: dict[Call, Delivery]) -> None:
        """Start checking a pack's outputs. Its calls end once the check is over."""
        check, calls = _Check(pack, outputs, asked={pack.partner}), list(outputs)
        checker = None if self._checks == "none" else self._choose(check)
        # Two new sellers may be one dishonest party with two keys. So if the calls are short and
        # the checker is not trusted yet, this machine does the check itself.
        is_for_own = pack.program.runs_here and pack.seconds < ALONE_SECONDS
        is_for_own = is_for_own and not (checker and self._records.is_trusted(checker.peer))
        if checker is None or (is_for_own and self._checks == "spot"):
            self._end_unconfirmed(check)
            return
        drawn = calls if self._checks == "all" else self._records.draw(pack.partner.peer, calls)
        if not drawn and (pack.program, pack.partner) not in self._confirmed:
            drawn = [self._records.choose(calls)]
        check.open = {call: {} for call in drawn}
        self._go_on(check)

    def _choose(self, check: _Check) -> Partner | None:
        """Choose the next checker: the least busy partner, and a trusted one if there is any."""
        able = [each for each in self._list_able(check.pack.program) if each not in check.asked]
        trusted = [each for each in able if self._records.is_trusted(each.peer)]
        return min(trusted or able, key=lambda x: (x.busy_turns, x.packs / x.slots), default=None)

    def _go_on(self, check: _Check) -> None:
        program, is_disputed = check.pack.program, any(check.open.values())
        if all(call.future.done() for call in check.outputs):
            return
        if not check.open:
            self._confirmed.add((program, check.pack.partner))
            self._deliver(check, f"{self._checks}_within_tolerance")
        elif not (is_disputed and program.runs_here) and (checker := self._choose(check)):
            compare = partial(self._compare, check)
            self._send(Pack(program, checker, list(check.open), compare, is_second=True))
        elif is_disputed:
            self._end_disputed(check)
        else:
            self._end_unconfirmed(check)

    def _compare(self, check: _Check, again: Pack) -> None:
        seller, checker = check.pack.partner.peer, again.partner.peer
        has_outputs, is_outvoted = False, False
        for call, given in zip(again.calls, again.given, strict=True):
            if not isinstance(given, Delivery):
                continue
            rivals, has_outputs = check.open[call], True
            if not self._find_difference(check.outputs[call], given):
                self._records.note_passed(seller, min(check.pack.seconds, again.seconds))
                for rival in check.open.pop(call):
                    self._intake.disputes.note_wrong(rival)
                continue
            is_outvoted |= any(not self._find_difference(x, given) for x in rivals.values())
            rivals[checker] = given
            check.asked.add(again.partner)
        if not has_outputs:
            check.asked.add(again.partner)
        if not is_outvoted:
            self._go_on(check)
            return
        self._intake.disputes.note_wrong(seller)
        for call in check.outputs:
            self._queue.put(call)

    def _find_difference(self, first: Delivery, second: Delivery) -> str:
        """Describe how two sellers' outputs differ. Returns an empty string if they agree."""
        if first.files != second.files:
            return "the returned files differ"
        if first.body == second.body:
            return ""
        return clean(find_difference(first.body, second.body, self._tolerance) or "")

    def _deliver(self, check: _Check, checks: str) -> None:
        seller, outputs = check.pack.partner.peer, check.outputs.items()
        checked = [(call, x._replace(checks=checks, executor=seller)) for call, x in outputs]
        self._intake.take(checked, check.pack.seconds)

    def _end_unconfirmed(self, check: _Check) -> None:
        """Handle a pack that no other seller can check: leave the check to the own machine.

        With `checks="all"` its calls run again instead.
        """
        if self._checks != "all":
            self._deliver(check, ACCEPTED)
            return
        for call in check.outputs:
            if not self._queue.note(call, Event.LOST):
                detail = "no other seller could check its result"
                self._intake.endings.rescue(
                    call, TaskFailed("", detail, failure_codes.SELLERS_LEFT)
                )

    def _end_disputed(self, check: _Check) -> None:
        seller, errors = check.pack.partner.peer, list[tuple[Call, NotReproducible]]()
        for call, output in check.outputs.items():
            rival = next(iter(check.open.get(call, {}).values()), None)
            difference = "" if rival is None else self._find_difference(output, rival)
            detail = "a result of its pack differs between two sellers"
            if rival is not None:
                detail = f"its result differs between two sellers ({difference})"
            found = (seller, rival is not None, difference, _encode(output), ())
            errors.append((call, NotReproducible("", f"{call.program.name}: {detail}", *found)))
        if not check.pack.program.runs_here:
            self._records.note_failed(seller, is_outvoted=False)
        rivals = {
            call: {x: _encode(y) for x, y in each.items()} for call, each in check.open.items()
        }
        self._intake.take(errors, check.pack.seconds, rivals)


def _encode(output: Delivery) -> bytes:
    return encode_with_files(output.files, output.body)
