"""Decides when to replace the primary early, before the view's timeout: when a quorum of members
(q) each have a reason to. A view is one primary's term of office.

There are three reasons: the primary resigns because its node is being stopped; the connection to
the primary broke and was not restored, as when its process dies; or the primary is too slow
(`pace.py`). A member reports that it has a reason in its `Status`, and leaves the view only when q
members, itself among them, have one. So the view change is certain to find its quorum: a member
whose own connection fails does not leave alone, and the f members that may be faulty cannot replace
anybody.

An attacker that can reset connections may break a quorum's connections to one primary after
another. So at most f views (one where f is 0) are left early in any `EARLY_PAUSE_MS`, and none
while the view timeout is above its initial value, which shows that view changes have not helped.
Resignations do not count towards the `EARLY_PAUSE_MS` limit, since nobody can forge one.
"""

from collections import deque
from typing import TYPE_CHECKING, NamedTuple

from protocols.messages import Status
from protocols.pbft.pace import PrimaryPace
from protocols.step import Step

if TYPE_CHECKING:
    from protocols.pbft.core import Core

RELAY_AFTER_MS = 200
"""How long a request may wait before a backup passes it on to the primary."""
LINK_GRACE_MS = 100
"""A broken connection that is restored within this time does not count as lost."""
EARLY_PAUSE_MS = 4_000
STANDSTILL_MS_MAX = 3_000
"""How long a primary may keep dating its batches earlier than a deadline that has expired. With
old clock readings it could otherwise fake an outage (`protocols/ledger/outages.py`)."""
LAG_MS_MAX = 1_000
"""The most by which the next deadline may be overdue for a standstill to count as ended."""


class _Standstill(NamedTuple):
    """A deadline that a batch of `view` has left pending, and when that batch was executed."""

    view: int
    deadline_ms: int
    since_ms: int


class Suspicion:
    """The reasons that this member, and the others, have to replace the primary."""

    def __init__(self, core: Core) -> None:
        self._core = core
        self.pace = PrimaryPace(core.committee.n)
        self._lost_ms: dict[bytes, int] = {}
        """Members whose link broke, and when."""
        self._unwanted_views: dict[bytes, int] = {}
        """The last view that each member has left, or wants to leave."""
        self._early_changes_ms: deque[int] = deque(maxlen=max(1, core.committee.f))
        """The times at which the last few views were left early."""
        self._is_stopping = False
        self._standstill: _Standstill | None = None

    def resign(self, now_ms: int, step: Step) -> None:
        """This member is about to stop: have it replaced wherever it is primary."""
        self._is_stopping = True
        step.wake(now_ms)

    def is_handing_over(self) -> bool:
        """True while this member resigns as primary, and enough others are there to replace it."""
        core = self._core
        connected = core.committee.n - len(self._lost_ms)
        is_primary = core.is_member and core.is_primary
        return (
            self._is_stopping
            and is_primary
            and core.committee.f > 0
            and connected >= core.committee.q
        )

    def has_resigned(self) -> bool:
        """True when the primary of this member's view said that it should be replaced."""
        core = self._core
        return self._wants_to_leave(core.committee.get_primary(core.view))

    def follow(self, former: Suspicion) -> None:
        """Take over the state of the previous epoch, such as the connections that are still
        broken."""
        is_member = self._core.committee.is_member
        self._lost_ms = {
            peer: lost_ms for peer, lost_ms in former._lost_ms.items() if is_member(peer)
        }
        self._early_changes_ms.extend(former._early_changes_ms)
        self._is_stopping = former._is_stopping

    def on_link(self, peer: bytes, is_up: bool, now_ms: int, step: Step) -> None:
        """The connection to `peer` came up or broke. Only one that existed can break."""
        if not self._core.committee.is_member(peer):
            return
        if is_up:
            self._lost_ms.pop(peer, None)
            step.wake(now_ms)
        else:
            self._lost_ms.setdefault(peer, now_ms)
            step.wake(now_ms + LINK_GRACE_MS)

    def on_refused(self, peer: bytes, now_ms: int, step: Step) -> None:
        """Note that reconnecting to `peer` failed. The connection counts as lost at once, without
        waiting for LINK_GRACE_MS."""
        if peer in self._lost_ms:
            self._lost_ms[peer] = min(self._lost_ms[peer], now_ms - LINK_GRACE_MS)
            step.wake(now_ms)

    def on_waiting(self, now_ms: int, step: Step) -> None:
        """Requests arrived: wake up in time to pass them on to the primary, or to leave the
        view."""
        core = self._core
        if len(core.pool) and not core.is_primary:
            is_urgent = self.has_reason(now_ms)
            step.wake(now_ms if is_urgent else now_ms + RELAY_AFTER_MS)

    def on_batch(self, operations: int, since_ms: int | None, now_ms: int) -> None:
        """Measure the primary's speed after a batch was executed. `since_ms` is when the oldest
        request began to wait before the batch; None if none waited."""
        self.pace.on_batch(operations, since_ms, self._core.pool.get_oldest_ms(), now_ms)
        core = self._core
        deadline_ms = core.find_due_ms(now_ms) if core.committee.rules.paused_deadlines else None
        if deadline_ms is None:
            self._standstill = None
        elif not self._is_standing_still():
            began_ms = now_ms
            is_lagging = core.clock.estimate_ms(now_ms) - deadline_ms > LAG_MS_MAX
            if is_lagging and self._standstill and self._standstill.view == core.view:
                began_ms = self._standstill.since_ms
            self._standstill = _Standstill(core.view, deadline_ms, began_ms)

    def _is_standing_still(self) -> bool:
        if self._standstill is None:
            return False
        view, deadline_ms, _ = self._standstill
        return view == self._core.view and self._core.application.get_time_ms() < deadline_ms

    def _is_too_slow(self, now_ms: int) -> bool:
        is_long = self._standstill and now_ms - self._standstill.since_ms > STANDSTILL_MS_MAX
        return self.pace.is_too_slow() or bool(is_long and self._is_standing_still())

    def on_status(self, peer: bytes, status: Status, now_ms: int, step: Step) -> None:
        """Record from a member's `Status` which view it is in, and whether it wants a new
        primary."""
        committee = self._core.committee
        if not committee.is_member(peer):
            return
        if status.epoch != committee.epoch:
            self._unwanted_views.pop(peer, None)
            return
        former_view = self._unwanted_views.get(peer)
        unwanted_view = status.view if status.complains else status.view - 1
        self._unwanted_views[peer] = unwanted_view
        if unwanted_view != former_view and self._wants_to_leave(peer):
            step.wake(now_ms)

    def _wants_to_leave(self, peer: bytes) -> bool:
        """True when `peer` has left this member's view, or wants to."""
        return self._unwanted_views.get(peer, -1) >= self._core.view

    def has_reason(self, now_ms: int) -> bool:
        """True while this member wants to replace the primary of its view."""
        core = self._core
        primary = core.committee.get_primary(core.view)
        if not core.is_member:
            return False
        if primary == core.me:
            return self._is_stopping
        lost_ms = self._lost_ms.get(primary)
        is_lost = lost_ms is not None and now_ms - lost_ms >= LINK_GRACE_MS
        return (
            is_lost or self.has_resigned() or (core.views.is_active and self._is_too_slow(now_ms))
        )

    def get_due_ms(self, now_ms: int) -> int | None:
        """The future time, if any, at which a lost connection to the primary becomes a reason."""
        lost_ms = self._lost_ms.get(self._core.committee.get_primary(self._core.view))
        due_ms = None if lost_ms is None else lost_ms + LINK_GRACE_MS
        return due_ms if due_ms is not None and due_ms > now_ms else None

    def may_leave(self, now_ms: int) -> bool:
        """True when q members have a reason, and not too many views were left early of late."""
        core = self._core
        primary = core.committee.get_primary(core.view)
        if primary == core.me or not self.has_reason(now_ms):
            return False
        others = sum(
            self._wants_to_leave(peer) and peer != primary for peer in self._unwanted_views
        )
        is_within_rate_limit = (
            self.has_resigned()
            or len(self._early_changes_ms) < (self._early_changes_ms.maxlen or 0)
            or now_ms - self._early_changes_ms[0] >= EARLY_PAUSE_MS
        )
        return others >= core.committee.q - 1 and is_within_rate_limit

    def on_left(self, now_ms: int) -> None:
        """Count an early view change towards the rate limit, unless the primary resigned."""
        if not self.has_resigned():
            self._early_changes_ms.append(now_ms)
