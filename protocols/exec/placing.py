"""The one rule that places the inputs of every sweep, attended or detached.

`SweepPlacement.decide` changes only the record. Its caller stores that, and then tells the sellers.
In order, it

1. takes inputs from a machine that has been unreachable for long, if they may be repeated;
2. withdraws the waiting inputs of a machine that has a fault, on which nothing succeeds, or whose
   seller is distrusted for wrong work;
3. deals the unplaced inputs;
4. moves waiting inputs to a machine that is idle.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from crdt.reputation import PPM
from econode.exec.formats.queue_messages import (
    FAILURES_MAX,
    MEMBERS_AT_ONCE,
    PAUSE_SECONDS,
    WAITING_MAX,
    Pause,
)
from econode.exec.formats.sweep_rules import ATTENDED_UNREACHABLE_SECONDS_MIN, UNREACHABLE, deal
from protocols.exec.sweeps import ANYWHERE, HOME, Array, SweepRecord

MOVES_MAX = 4
"""The most moves of one input to idle machines. Those may all lack the memory for it."""
_RETURNS_MAX = 4 * MOVES_MAX
"""After so many moves of any kind, an input returns to no machine that has failed it."""
UNREACHABLE_SECONDS_MAX = 600
"""With `--retry`, detached inputs leave a machine that has been unreachable for this long."""
REST_SECONDS = 20
_UNDELIVERED_PER_SLOT = 8
DISTRUSTED = "it has returned wrong results"
FULL_TRUST = 100
_TRUST_AT_ONE_WITNESS = 80


def compute_trust(witnesses_ppm: int) -> int:
    """The percentage of its usual share that a seller gets, if so many witnesses report wrong work.

    One witness may lie, so it costs only a fifth. With two the seller is distrusted: it has 0, and
    gets inputs only if no better seller takes them.
    """
    if witnesses_ppm <= PPM:
        return FULL_TRUST - (FULL_TRUST - _TRUST_AT_ONE_WITNESS) * witnesses_ppm // PPM
    return max(0, _TRUST_AT_ONE_WITNESS * (2 * PPM - witnesses_ppm) // PPM)


def deal_by_trust(count: int, sizes: Sequence[int], trusts: Sequence[int]) -> list[int]:
    """The place of each input, in proportion to size and trust. If all are distrusted, by size."""
    trusts = trusts if any(trusts) else [FULL_TRUST] * len(trusts)
    weights = [max(1, size) * trust for size, trust in zip(sizes, trusts, strict=True)]
    return deal(count, weights, [count if weight else 0 for weight in weights])


@dataclass
class SlotView:
    """What the buyer has last seen of one place. It is not stored.

    `unreachable_s` counts only while the buyer reaches some other place, so that its own broken
    line counts against no seller.
    """

    is_reachable: bool = False
    cores: int = 0
    free_cores: int = 0
    pause: Pause | None = None
    reason: str = ""
    """The seller's words for why its waiting inputs do not start."""
    is_frozen: bool = False
    has_files: bool | None = None
    """Whether it still has the files of the inputs that may move; None if that is unknown."""
    unreachable_s: float = 0.0
    busy_s: float = 0.0
    """The time for which inputs have run there since the last one ended."""
    takes_none_until_s: float = 0.0
    gives_none_until_s: float = 0.0
    trust: int = FULL_TRUST
    """See `compute_trust`."""


class SweepPlacement:
    """One look at a sweep. Make a new one after any change to the record or the views."""

    def __init__(self, sweep: SweepRecord, views: Mapping[Array, SlotView], now_s: float) -> None:
        self._sweep = sweep
        self._views = views
        self._now_s = now_s
        self._has_success = any(array.successes for array in sweep.arrays)

    def decide(self) -> None:
        for array in self._sweep.arrays:
            array.is_suspect |= self._views[array].pause is Pause.FAULT
        for array in self._sweep.arrays:
            self._leave_if_unreachable(array)
            self._end_if_unneeded(array)
            self._leave_if_bad(array)
            self._leave_if_distrusted(array)
        if self._sweep.is_attended:
            self._deal_as_room_comes()
        else:
            self._deal_at_once()
        for array in self._sweep.arrays:
            self._move_to_idle(array)

    # --- judging a place --------------------------------------------------------------------------

    def is_failing(self, array: Array) -> bool:
        """Whether inputs fail at this place, although they succeed at others."""
        return self._has_success and not array.successes and array.failures >= FAILURES_MAX

    def has_only_failed(self, array: Array) -> bool:
        """Such a machine may be idle, but it is not fast. A suspect one gets a trial instead."""
        return bool(array.failures) and not (array.successes or array.is_suspect)

    def _is_sound(self, array: Array) -> bool:
        """Whether a place deserves inputs, though it may be busy or briefly out of reach."""
        is_bad = array.is_suspect or self.is_failing(array)
        return array.takes_more and not is_bad and self._views[array].has_files is not False

    def _can_take(self, array: Array, despite: Pause | None = None) -> bool:
        view = self._views[array]
        is_ready = view.is_reachable and bool(view.has_files) and view.pause in (None, despite)
        return array.takes_more and is_ready

    def _list_heirs(self, source: Array) -> list[Array]:
        others = (array for array in self._sweep.arrays if array is not source)
        return [array for array in others if self._can_take(array) and self._is_sound(array)]

    def _is_better_seller(self, array: Array) -> bool:
        """Whether a seller can stand in for a distrusted one, now or after a brief absence."""
        view = self._views[array]
        is_due = not view.is_reachable and view.unreachable_s < REST_SECONDS
        has_slots = array.slots > 0 or not self._sweep.is_attended
        is_fit = array.seller != HOME and view.trust > 0 and has_slots and self._is_sound(array)
        return is_fit and (is_due or self._can_take(array))

    def _is_passed_over(self, array: Array, index: int | None = None) -> bool:
        """Whether a distrusted seller must leave an input, or any new one, to better sellers."""
        sweep = self._sweep
        if self._views[array].trust:
            return False
        better = filter(self._is_better_seller, sweep.arrays)
        return sweep.is_expecting or any(index is None or sweep.may_run(index, x) for x in better)

    def is_idle(self, array: Array) -> bool:
        is_wanted = self._is_sound(array) and not self._is_passed_over(array)
        return self._can_take(array) and is_wanted and self._count_idle_slots(array) > 0

    def _count_idle_slots(self, array: Array) -> int:
        """The inputs that could start there now."""
        sweep = self._sweep
        coming = sum(len(x.leaving) for x in sweep.arrays if self._is_giving_to(x, array))
        free_slots = self._views[array].free_cores // sweep.cores
        if array.is_direct:
            return array.slots - len(array.inputs) - coming
        if array.tally.waiting or coming:
            return 0
        if sweep.is_attended:
            free_slots = min(free_slots, array.slots - array.tally.started)
        return free_slots - sum(map(len, array.unsent))

    def _is_giving_to(self, source: Array, target: Array) -> bool:
        return source.target != ANYWHERE and self._sweep.arrays[source.target] is target

    def _may_give(self, array: Array) -> bool:
        view = self._views[array]
        has_waiting = bool(array.tally.waiting) and not (array.is_direct or array.has_ended)
        is_rested = self._now_s >= view.gives_none_until_s
        return has_waiting and view.is_reachable and array.is_settled and is_rested

    # --- leaving a bad place ----------------------------------------------------------------------

    def _leave_if_unreachable(self, array: Array) -> None:
        sweep = self._sweep
        view = self._views[array]
        if not (sweep.may_repeat and (view.unreachable_s or array.is_abandoned)):
            return
        heirs = self._list_heirs(array)
        if sweep.is_attended:
            is_overdue = view.unreachable_s >= max(ATTENDED_UNREACHABLE_SECONDS_MIN, view.busy_s)
            has_idle_heir = any(map(self.is_idle, heirs))
            if array.is_abandoned or (is_overdue and has_idle_heir):
                # The command itself gives back the inputs that it is sending or fetching.
                sweep.take_back(array, [*sweep.list_at_seller(array), *array.leaving])
                array.is_abandoned = True
                array.remark = UNREACHABLE
        elif view.unreachable_s >= UNREACHABLE_SECONDS_MAX and heirs and not array.has_ended:
            unfinished = sweep.list_unfinished(array)
            unconfirmed = {x for batch in array.unsent if sweep.pinned & set(batch) for x in batch}
            leaving = [
                index
                for index in unfinished
                if index not in unconfirmed and any(sweep.may_run(index, x) for x in heirs)
            ]
            array.is_abandoned = len(leaving) == len(unfinished)
            if not array.is_abandoned:
                array.disowned += map(sweep.compute_run_id, leaving)
            if leaving:
                sweep.take_back(array, leaving)
                array.remark = UNREACHABLE

    def _end_if_unneeded(self, array: Array) -> None:
        """An absent seller that has nothing left to do must not keep the sweep from its end."""
        if self._views[array].unreachable_s >= REST_SECONDS and not array.has_ended:
            array.is_abandoned |= not self._sweep.list_unfinished(array) and self.may_close(array)

    def _leave_if_bad(self, array: Array) -> None:
        view = self._views[array]
        if not (self._may_give(array) and (view.pause is Pause.FAULT or self.is_failing(array))):
            return
        heirs = self._list_heirs(array)
        if view.pause is not Pause.FAULT:
            heirs = [heir for heir in heirs if heir.successes]
        # A seller queues a run again at the end, so the order does not tell which ones wait.
        inputs = self._sweep.list_at_seller(array)
        movable = [x for x in inputs if any(self._sweep.may_run(x, heir) for heir in heirs)]
        if movable:
            array.leaving = movable[-MEMBERS_AT_ONCE:]
            array.target = ANYWHERE
            array.remark = view.reason if view.pause is Pause.FAULT else describe_failing(array)

    def _leave_if_distrusted(self, array: Array) -> None:
        sweep = self._sweep
        if self._views[array].trust or not self._may_give(array):
            return
        heirs = filter(self._is_better_seller, self._list_heirs(array))
        movable = sorted({x for heir in heirs for x in self._list_movable(array, heir)})
        if count := min(len(movable), MEMBERS_AT_ONCE, max(0, WAITING_MAX - sweep.withdrawals)):
            array.leaving = movable[-count:]
            array.target = ANYWHERE
            array.remark = DISTRUSTED

    # --- dealing ----------------------------------------------------------------------------------

    def _list_takers(self, index: int) -> list[Array]:
        """The places for an input: the sound ones, or all if it has no sound one left."""
        allowed = [x for x in self._sweep.arrays if x.takes_more and self._sweep.may_run(index, x)]
        sound = list(filter(self._is_sound, allowed)) or allowed
        # A follower must have its inputs before it gets its files.
        takers = (array for array in sound if self._can_take(array, despite=Pause.FOLLOWS))
        return [array for array in takers if not self._is_passed_over(array, index)]

    def _deal_at_once(self) -> None:
        """Keep no input of a detached sweep at the buyer, who may switch off at any time."""
        sweep = self._sweep
        by_takers = defaultdict[tuple[Array, ...], list[int]](list)
        equipped = [x for x in sweep.arrays if self._views[x].has_files is not False]
        for index in sweep.unplaced:
            # The machine that it has waited for is out, so one that has failed it gets another try.
            has_place = any(x.takes_more and sweep.may_run(index, x) for x in equipped)
            if not has_place and sweep.moves.get(index, 0) < _RETURNS_MAX:
                sweep.failed_at.pop(index, None)
            by_takers[tuple(self._list_takers(index))].append(index)
        sweep.unplaced = by_takers.pop((), [])
        for takers, inputs in by_takers.items():
            views = [self._views[array] for array in takers]
            places = deal_by_trust(len(inputs), [x.cores for x in views], [x.trust for x in views])
            for place, array in enumerate(takers):
                sweep.assign(
                    array, [x for x, at in zip(inputs, places, strict=True) if at == place]
                )

    def _deal_as_room_comes(self) -> None:
        """Fill the idle slots first. Only then give queues the inputs that they will need next."""
        by_trust = sorted(self._sweep.arrays, key=lambda array: -self._views[array].trust)
        for count_room in (self._count_idle_slots, self._count_queue_room):
            for array in filter(self._can_take, by_trust):
                undelivered_max = _UNDELIVERED_PER_SLOT * array.slots
                room = min(count_room(array), undelivered_max - len(array.undelivered))
                if room > 0:
                    self._sweep.assign(array, self._draw(array, room))

    def _count_queue_room(self, array: Array) -> int:
        """A seller gets a second input for each slot once its first have succeeded."""
        if array.is_direct:
            return 0
        backlog = min(array.slots, array.successes) * self._views[array].trust // FULL_TRUST
        return array.slots + backlog - len(array.inputs) + len(array.undelivered)

    def _draw(self, array: Array, count: int) -> list[int]:
        sweep = self._sweep
        drawn = [x for x in sweep.unplaced if array in self._list_takers(x)][:count]
        sweep.unplaced = [index for index in sweep.unplaced if index not in drawn]
        if array.seller == HOME:
            end = min(sweep.home_only, sweep.next_home_only + count - len(drawn))
            drawn += range(sweep.next_home_only, end)
            sweep.next_home_only = end
        if sweep.next_input == sweep.count:
            return drawn
        if array in self._list_takers(sweep.next_input):
            end = min(sweep.count, sweep.next_input + count - len(drawn))
        else:
            end = sweep.next_input + (array.is_suspect and self._take_trial(array))
        drawn += range(sweep.next_input, end)
        sweep.next_input = end
        return drawn

    def _take_trial(self, array: Array) -> bool:
        """Whether a suspect place may have one input now, to show that it has recovered."""
        view = self._views[array]
        if self._now_s < view.takes_none_until_s or self._sweep.list_unfinished(array):
            return False
        if self._is_passed_over(array):
            return False
        view.takes_none_until_s = self._now_s + PAUSE_SECONDS
        return True

    # --- moving to an idle place ------------------------------------------------------------------

    def _move_to_idle(self, target: Array) -> None:
        """Move so many inputs that both places end at the same time."""
        sweep = self._sweep
        if not self._can_take(target) or self._now_s < self._views[target].takes_none_until_s:
            return
        if self.has_only_failed(target) or self._is_passed_over(target):
            return
        # A seller remembers each withdrawn run, and has room for only so many.
        moves_left = WAITING_MAX - sweep.withdrawals
        if (idle_slots := self._count_idle_slots(target)) <= 0 or moves_left <= 0:
            return
        sources = (x for x in sweep.arrays if x is not target and self._may_give(x))
        movable = {x: inputs for x in sources if (inputs := self._list_movable(x, target))}
        if not movable or self.is_failing(target):
            return
        slots = idle_slots + target.tally.started

        def count_share(array: Array) -> int:
            return array.tally.waiting * slots // (slots + array.tally.started)

        source = max(movable, key=count_share)
        count = idle_slots if sweep.is_attended else max(idle_slots, count_share(source))
        if target.is_suspect:
            count = self._take_trial(target)
        if count:
            source.leaving = movable[source][-min(count, MEMBERS_AT_ONCE, moves_left) :]
            source.target = sweep.arrays.index(target)
            if self._views[source].free_cores >= sweep.cores:  # it cannot use them
                self._views[source].takes_none_until_s = self._now_s + REST_SECONDS

    def _list_movable(self, source: Array, target: Array) -> list[int]:
        """The inputs that may move, among those that waited at the source's last tally."""
        sweep = self._sweep
        waiting = sweep.list_at_seller(source)[-source.tally.waiting :]
        return [
            x for x in waiting if sweep.may_run(x, target) and sweep.moves.get(x, 0) < MOVES_MAX
        ]

    # --- what else to tell a seller ---------------------------------------------------------------

    def choose_pause_s(self, array: Array) -> int | None:
        """The time to which a seller's pause should be set; None to leave it."""
        pause = self._views[array].pause
        if pause not in (Pause.FAULT, Pause.FAILURES) or array.leaving:
            return None
        if any(self._may_succeed(other) for other in self._sweep.arrays if other is not array):
            # Its inputs may be long, so a first success elsewhere can take more than the pause.
            return PAUSE_SECONDS if pause is Pause.FAILURES and array.tally.waiting else None
        return 0 if self._sweep.is_attended else None  # the user waits, and nobody does better

    def _may_succeed(self, array: Array) -> bool:
        view = self._views[array]
        is_working = view.is_reachable and not view.pause and self._sweep.list_unfinished(array)
        return bool(is_working and (array.successes or array.failures < FAILURES_MAX))

    def may_close(self, array: Array) -> bool:
        """Whether no further input can come to an array, so that its sale may end."""
        sweep = self._sweep
        if sweep.is_attended or not array.is_settled:  # an attending command closes its arrays
            return False
        if sweep.awaits_inputs:
            return False
        if self._views[array].has_files is False or array.has_refused or array.is_closed:
            return True
        coming = list(sweep.unplaced)
        for other in sweep.arrays:
            # A sale that was stopped may have inputs that never began, if its seller still answers.
            is_out = other.has_ended and self._views[other].unreachable_s >= PAUSE_SECONDS
            if other is not array and not is_out:
                coming += sweep.list_unfinished(other)
        return not any(sweep.may_run(index, array) for index in coming)

    def is_finished(self) -> bool:
        """Whether an attended sweep has nothing under way, and no place for what is left."""
        sweep = self._sweep
        if any(array.inputs for array in sweep.arrays):
            return False
        left = list(sweep.unplaced)
        if sweep.next_home_only < sweep.home_only:
            left.append(sweep.next_home_only)
        if sweep.next_input < sweep.count:
            left.append(sweep.next_input)
        open_arrays = [array for array in sweep.arrays if array.takes_more]
        has_place = any(sweep.may_run(index, array) for index in left for array in open_arrays)
        return not (has_place or (left and sweep.is_expecting))

    # --- for the user -----------------------------------------------------------------------------

    def explain_standstill(self, array: Array) -> str | None:
        """Why the inputs that a place has, or that wait for it, do not get on; None if they do."""
        view = self._views[array]
        sweep = self._sweep
        is_awaited = array.takes_more and not (sweep.is_attended or self._can_take(array))
        is_awaited = is_awaited and any(sweep.may_run(index, array) for index in sweep.unplaced)
        if array.has_ended or array.is_direct or not (is_awaited or sweep.list_unfinished(array)):
            return None
        if not view.is_reachable:
            return UNREACHABLE if view.reason else None  # else it has not been asked yet
        if is_awaited and not array.tally.started:
            return view.reason or "it takes no further inputs now"
        is_waiting = array.tally.waiting and (view.pause or not array.tally.started)
        return (view.reason or None) if is_waiting or view.is_frozen else None


def describe_failing(array: Array) -> str:
    return f"{array.failures} inputs have failed there, and none has succeeded"
