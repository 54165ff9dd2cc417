"""View change (sections 4.4 and 4.5 of the PBFT paper): how a committee replaces a primary that
makes no progress. A view is one primary's term of office; f members may be faulty, and q are a
quorum.

    active ──timer──► VIEW-CHANGE(v+1) sent, inactive ──NEW-VIEW(v+1)──► active in v+1
                        │  f+1 members are above us: join the smallest of their views
                        └─ q have left and no NEW-VIEW in time: VIEW-CHANGE(v+2), ...

A member's choice to leave a view is durable before it is sent, and it takes no further part in that
view, so the list of prepared certificates in its VIEW-CHANGE stays complete. The timer runs while
something waits to be executed, doubles with each view change and is reset by progress. A member
that hears of fewer than q-1 others, or is behind, does not blame the primary: if it left the view
alone, it could no longer vote while the others carry on. `suspicion.py` says when a view is left
before its timer ends.
"""

import hashlib
from collections import deque
from functools import lru_cache
from itertools import chain
from typing import TYPE_CHECKING

import msgspec

from identity import envelope, schema
from identity.envelope import Statement
from identity.errors import InvalidBytes, InvalidSchema
from protocols.messages import (
    NEW_VIEW_KIND,
    VIEW_CHANGE_BYTES_MAX,
    VIEW_CHANGE_KIND,
    CarryNewView,
    CarryViewChange,
    Commit,
    NewView,
    Prepare,
    Submit,
    ViewChange,
)
from protocols.pbft.new_view import check_view_change, compute_proposals
from protocols.pbft.repeats import stretch
from protocols.pbft.suspicion import RELAY_AFTER_MS
from protocols.step import Equivocation, Persist, Send, Step

if TYPE_CHECKING:
    from protocols.pbft.core import Core

TIMEOUT_MS = 2_000
"""How long a request or proposal may wait for the primary before the first view change."""
TIMEOUT_MS_MAX = 64_000
VIEWS_KEPT_PER_SIGNER = 4
EARLY_VOTES_MAX = 512
"""The most votes kept per member for views that this node has not entered yet. This exceeds what a
member's open slots need."""
VERIFIED_MAX = 2_048
RESEND_MS = 300
RELAYED_MAX = 64
RELAYED_BYTES_MAX = 256 * 1024
"""Limits on the requests that a backup forwards in one message to a primary that seems to lack
them."""
HEARD_MS_MAX = 1_500
"""A member that was silent for longer does not count as connected."""


class ViewRow(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The current view as stored in the vote log. `new_view` is empty until the view has begun;
    `support` holds the VIEW-CHANGEs that the NEW-VIEW names."""

    view: int
    view_change: bytes
    new_view: bytes
    support: tuple[bytes, ...]


class ViewChanger:
    """Tracks one member's current view and whether that view has begun, and performs view
    changes."""

    def __init__(self, core: Core) -> None:
        self._core = core
        self.is_active = True
        self.expected: dict[int, bytes] = {}
        """Digests that the present view proposes again, by sequence number."""
        self._view_changes: dict[int, dict[bytes, tuple[Statement, ViewChange]]] = {}
        """The verified VIEW-CHANGEs, by view and signer."""
        self._missing_support: tuple[int, frozenset[bytes]] = (-1, frozenset())
        """The view of a NEW-VIEW, and the VIEW-CHANGEs that it names but that are missing here."""
        self._late_support: dict[bytes, tuple[Statement, ViewChange]] = {}
        """Wanted VIEW-CHANGEs that have since arrived, by signer. Each differs from the first
        VIEW-CHANGE that its signer sent to this node for that view."""
        self._own: Statement | None = None
        """This member's latest VIEW-CHANGE."""
        self._new_view: Statement | None = None
        self._support: tuple[Statement, ...] = ()
        self._early_votes: dict[bytes, deque[tuple[Statement, Prepare | Commit, bool]]] = {}
        self._timeout_ms = TIMEOUT_MS
        self._deadline_ms: int | None = None
        self._entered_ms = 0
        self._last_executed = -1
        self._resend_after_ms = 0
        self._relay_after_ms = 0
        self._last_seen_ms: dict[bytes, int] = {}
        self._check = lru_cache(VERIFIED_MAX)(lambda statement: core.check(statement))
        """A cached signature check, since the members' VIEW-CHANGEs hold mostly the same votes."""

    # --- time ---------------------------------------------------------------------------------

    def on_timer(self, now_ms: int, step: Step) -> None:
        """Run the view timer, and leave the view if the primary has kept work waiting too long."""
        core = self._core
        if not core.is_member or core.committee.n == 1:
            return
        if not core.memory.may_sign():
            # The wait until the members first meet is not the primary's fault.
            if not core.executed:
                self._entered_ms = now_ms
            return
        is_starving = self.is_active and core.is_starving(
            now_ms, self._entered_ms, 2 * self._timeout_ms
        )
        if core.executed > self._last_executed:
            self._last_executed = core.executed
            self._deadline_ms = None
            if self.is_active:
                self._timeout_ms = TIMEOUT_MS
        # Act on VIEW-CHANGEs that arrived while this member was not allowed to sign.
        self._join(now_ms, step)
        self._try_begin(now_ms, step)
        if not self.is_active and now_ms >= self._resend_after_ms:
            self._resend_after_ms = now_ms + stretch(RESEND_MS, core.committee)
            self._broadcast_own(step, is_repeat=True)
        is_waiting = self._is_waiting(now_ms)
        may_leave = self._timeout_ms == TIMEOUT_MS and core.suspicion.may_leave(now_ms)
        if may_leave and (is_waiting or core.suspicion.has_resigned()):
            core.suspicion.on_left(now_ms)
            self._leave(core.view + 1, now_ms, step)
        elif not is_waiting:
            self._deadline_ms = None
        elif is_starving or (self._deadline_ms is not None and now_ms >= self._deadline_ms):
            self._timeout_ms = min(2 * self._timeout_ms, TIMEOUT_MS_MAX)
            self._leave(core.view + 1, now_ms, step)
        elif self._deadline_ms is None:
            self._deadline_ms = now_ms + self._timeout_ms
        if self.is_active and self._deadline_ms is not None:
            self._relay(now_ms, step)
        step.wake(self._deadline_ms)

    def _is_waiting(self, now_ms: int) -> bool:
        """Whether the view timer should run. During a view change it runs once q members have left
        for this view or a later one. Later ones count because a member repeats only its newest
        VIEW-CHANGE, and members that restarted have forgotten the one before.
        """
        core = self._core
        if not self.is_active:
            departed = {
                signer
                for view, signers in self._view_changes.items()
                if view >= core.view
                for signer in signers
            }
            return len(departed) >= core.committee.q
        return self._is_connected(now_ms) and core.is_waiting(now_ms)

    def note_heard(self, peer: bytes, now_ms: int) -> None:
        """Note that a message came from `peer`, so that it counts as connected."""
        if self._core.committee.is_member(peer):
            self._last_seen_ms[peer] = now_ms

    def _is_connected(self, now_ms: int) -> bool:
        """True while at least q-1 other members have sent a message within HEARD_MS_MAX."""
        connected = sum(now_ms - seen_ms <= HEARD_MS_MAX for seen_ms in self._last_seen_ms.values())
        return connected >= self._core.committee.q - 1

    def _relay(self, now_ms: int, step: Step) -> None:
        """Forward the oldest waiting requests to the primary, which may not have received them."""
        core = self._core
        since_ms = core.pool.get_oldest_ms()
        if core.is_primary or since_ms is None or now_ms - since_ms < RELAY_AFTER_MS:
            return
        if now_ms < self._relay_after_ms:
            return
        self._relay_after_ms = now_ms + stretch(RELAY_AFTER_MS, core.committee)
        oldest = core.pool.list_oldest(RELAYED_MAX, RELAYED_BYTES_MAX)
        if oldest:
            operations = tuple(request.data for request in oldest)
            submit = Submit(committee=core.committee.id, operations=operations)
            step.sends.append(Send(core.committee.get_primary(core.view), submit, is_repeat=True))

    # --- leaving a view -----------------------------------------------------------------------

    def leave_for(self, view: int, now_ms: int, step: Step) -> None:
        """Send a VIEW-CHANGE for `view` although the primary is not at fault. A member that has
        lost its votes uses this to reach a view in which it has signed nothing."""
        self._leave(view, now_ms, step)

    def _leave(self, view: int, now_ms: int, step: Step) -> None:
        """Leave the current view, and send a VIEW-CHANGE for `view` with this member's prepared
        certificates."""
        core = self._core
        core.view, self.is_active = view, False
        core.again.clear()
        base, certificate = core.get_base()
        prepared = tuple(
            slot.prepared.proof
            for position, slot in sorted(core.slots.items())
            if position > base and slot.prepared is not None
        )
        message = ViewChange(view, base, certificate, prepared)
        self._own = core.sign(VIEW_CHANGE_KIND, message)
        self._new_view, self._support, self.expected = None, (), {}
        self._late_support = {}
        self._persist(step)
        self._add(self._own, message)
        self._broadcast_own(step)
        self._deadline_ms = None
        self._try_begin(now_ms, step)

    def _broadcast_own(self, step: Step, *, is_repeat: bool = False) -> None:
        if self._own is not None:
            step.sends.append(Send(None, self._wrap_view_change(self._own), is_repeat))

    def on_view_change(self, statement: Statement, now_ms: int) -> Step:
        """A member's VIEW-CHANGE. Raises InvalidBytes."""
        step, core = Step(), self._core
        if not core.committee.is_member(statement.signer) or statement.signer == core.me:
            return step
        message = schema.decode(statement.payload, ViewChange, size_max=VIEW_CHANGE_BYTES_MAX)
        if message.view < core.view or (message.view == core.view and self.is_active):
            return step
        known = self._view_changes.get(message.view, {}).get(statement.signer)
        if known is not None:
            if known[0].data != statement.data:
                core.check(statement)
                if known[0].payload != statement.payload:
                    step.evidence.append(Equivocation(known[0], statement))
                self._keep_if_support(statement, message)
            return step
        core.check(statement)
        check_view_change(core.committee, message, core.checkpoints.window, self._check)
        self._add(statement, message)
        self._join(now_ms, step)
        self._try_begin(now_ms, step)
        return step

    def _keep_if_support(self, statement: Statement, message: ViewChange) -> None:
        """Keep a signer's second VIEW-CHANGE if the NEW-VIEW builds on it. Otherwise a liar that
        sends different ones to different members could keep some of them out of every view.
        """
        view, digests = self._missing_support
        if message.view == view and hashlib.sha256(statement.data).digest() in digests:
            core = self._core
            check_view_change(core.committee, message, core.checkpoints.window, self._check)
            self._late_support[statement.signer] = (statement, message)

    def _add(self, statement: Statement, message: ViewChange) -> None:
        self._view_changes.setdefault(message.view, {})[statement.signer] = (statement, message)
        views = sorted(
            v for v, signers in self._view_changes.items() if statement.signer in signers
        )
        for view in views[:-VIEWS_KEPT_PER_SIGNER]:
            del self._view_changes[view][statement.signer]
            if not self._view_changes[view]:
                del self._view_changes[view]

    def _join(self, now_ms: int, step: Step) -> None:
        """If f+1 members have left for later views, one of them is honest: follow them to the
        lowest of those views."""
        core = self._core
        highest: dict[bytes, int] = {}
        for view, signers in self._view_changes.items():
            for signer in signers:
                if view > core.view:
                    highest[signer] = min(view, highest.get(signer, view))
        if len(highest) > core.committee.f and core.is_member and core.memory.may_sign():
            self._leave(min(highest.values()), now_ms, step)

    # --- beginning a view ---------------------------------------------------------------------

    def _try_begin(self, now_ms: int, step: Step) -> None:
        """As the new primary, send the NEW-VIEW once q members' VIEW-CHANGEs have arrived."""
        core = self._core
        if self.is_active or core.committee.get_primary(core.view) != core.me:
            return
        if not core.memory.may_sign():
            return
        known = self._view_changes.get(core.view, {})
        if len(known) < core.committee.q or core.me not in known:
            return
        chosen = sorted(known.items())
        own = next(item for item in chosen if item[0] == core.me)
        others = [item for item in chosen if item[0] != core.me][: core.committee.q - 1]
        support = [own, *others]
        _, proposals = compute_proposals(message for _, (_, message) in support)
        statements = tuple(statement for _, (statement, _) in support)
        digests = tuple(hashlib.sha256(statement.data).digest() for statement in statements)
        self._new_view = core.sign(NEW_VIEW_KIND, NewView(core.view, digests, proposals))
        self._support = statements
        self._enter([message for _, (_, message) in support], now_ms, step)
        step.sends += [Send(None, hop) for hop in self._list_new_view_messages()]
        core.again.go_on(now_ms, step)
        core.propose(now_ms, step)

    def on_new_view(self, statement: Statement, now_ms: int) -> Step:
        """Verify a NEW-VIEW by recomputing its proposals, and enter it. Raises InvalidBytes."""
        step, core = Step(), self._core
        message = schema.decode(statement.payload, NewView, size_max=VIEW_CHANGE_BYTES_MAX)
        if message.view < core.view or (message.view == core.view and self.is_active):
            self._compare_new_view(statement, message, step)
            return step
        if statement.signer != core.committee.get_primary(message.view):
            raise InvalidSchema("a NEW-VIEW that is not its view's primary's")
        core.check(statement)
        known = {
            hashlib.sha256(change.data).digest(): (change, body)
            for change, body in (
                *self._view_changes.get(message.view, {}).values(),
                *self._late_support.values(),
            )
        }
        missing = frozenset(message.view_changes) - known.keys()
        if missing:  # they come with the next transmission
            if not core.view <= self._missing_support[0] < message.view:
                self._missing_support = (message.view, missing)
            return step
        support = [known[digest] for digest in message.view_changes]
        if len({change.signer for change, _ in support}) < core.committee.q:
            raise InvalidSchema("a NEW-VIEW needs VIEW-CHANGEs of q distinct members")
        _, proposals = compute_proposals(body for _, body in support)
        if proposals != message.proposals:
            raise InvalidSchema("a NEW-VIEW whose proposals do not follow from its VIEW-CHANGEs")
        core.view = message.view
        self._new_view = statement
        self._support = tuple(change for change, _ in support)
        self._enter([body for _, body in support], now_ms, step)
        return step

    def _compare_new_view(self, statement: Statement, message: NewView, step: Step) -> None:
        """A second NEW-VIEW for the present view is evidence against its primary."""
        accepted = self._new_view
        if (
            accepted is not None
            and message.view == self._core.view
            and statement.signer == accepted.signer != self._core.me
            and statement.payload != accepted.payload
        ):
            self._core.check(statement)
            step.evidence.append(Equivocation(accepted, statement))

    def _enter(self, support: list[ViewChange], now_ms: int, step: Step) -> None:
        """Become active in the current view; `support` holds the VIEW-CHANGEs that justify it."""
        core = self._core
        base, proposals = compute_proposals(support)
        self.expected = {assigned.seq: assigned.digest for assigned in proposals}
        self.is_active = True
        self._entered_ms = now_ms
        core.suspicion.pace.begin_view(now_ms)
        self._deadline_ms = None
        self._missing_support = (-1, frozenset())
        self._late_support = {}
        self._check.cache_clear()
        self._persist(step)
        for view in [v for v in self._view_changes if v < core.view]:
            del self._view_changes[view]
        last = max(self.expected, default=base)
        core.on_view_entered(base, last)
        early = self._early_votes
        self._early_votes = {}
        for statement, vote, direct in chain.from_iterable(early.values()):
            try:
                core.on_vote(statement, vote, step, direct=direct, now_ms=now_ms)
            except InvalidBytes:
                continue  # drop the vote; its sender was not stored, so nobody can be blamed

    # --- early votes and retransmission -------------------------------------------------------

    def keep_early(self, statement: Statement, vote: Prepare | Commit, direct: bool) -> None:
        """Keep a vote for a view that this member has not entered yet; each signer's newest are
        kept. Raises InvalidSignature, so that forged votes cannot push out real ones.
        """
        if not direct:
            self._core.check(statement)
        early_votes = self._early_votes.setdefault(statement.signer, deque(maxlen=EARLY_VOTES_MAX))
        early_votes.append((statement, vote, direct))

    def get_newest(self, signer: bytes) -> Statement | None:
        """The VIEW-CHANGE of a member for the highest view, if one is here."""
        for _, signers in sorted(self._view_changes.items(), reverse=True):
            if signer in signers:
                return signers[signer][0]
        return next((change for change in self._support if change.signer == signer), None)

    def resend(self, peer: bytes, view: int, active: bool, step: Step) -> None:
        """Send a peer that is still in `view` the messages that lead to this member's view."""
        if view > self._core.view or (view == self._core.view and active):
            return
        if self.is_active:
            step.sends += [
                Send(peer, hop, is_repeat=True) for hop in self._list_new_view_messages()
            ]
        elif self._own is not None:
            step.sends.append(Send(peer, self._wrap_view_change(self._own), is_repeat=True))

    def restore(self, row: ViewRow) -> None:
        """Continue in the view that the vote log holds."""
        core = self._core
        core.view = row.view
        self._own = self._parse(row.view_change) if row.view_change else None
        self._support = tuple(self._parse(data) for data in row.support)
        self.is_active = bool(row.new_view)
        if row.new_view:
            self._new_view = self._parse(row.new_view)
            message = schema.decode(self._new_view.payload, NewView, size_max=VIEW_CHANGE_BYTES_MAX)
            self.expected = {assigned.seq: assigned.digest for assigned in message.proposals}
            core.next_position = max(core.next_position, max(self.expected, default=0) + 1)
        elif self._own is not None:
            self._add(
                self._own,
                schema.decode(self._own.payload, ViewChange, size_max=VIEW_CHANGE_BYTES_MAX),
            )

    def _list_new_view_messages(self) -> list[CarryViewChange | CarryNewView]:
        if self._new_view is None:
            return []
        committee = self._core.committee.id
        new_view = CarryNewView(committee=committee, statement=self._new_view.data)
        return [*(self._wrap_view_change(statement) for statement in self._support), new_view]

    def _wrap_view_change(self, statement: Statement) -> CarryViewChange:
        return CarryViewChange(committee=self._core.committee.id, statement=statement.data)

    def _parse(self, data: bytes) -> Statement:
        return envelope.parse(data, size_max=VIEW_CHANGE_BYTES_MAX)

    def _persist(self, step: Step) -> None:
        core = self._core
        row = ViewRow(
            view=core.view,
            view_change=self._own.data if self._own is not None else b"",
            new_view=self._new_view.data if self._new_view is not None else b"",
            support=tuple(statement.data for statement in self._support),
        )
        data = schema.encode(row)
        epoch = core.committee.epoch
        step.persist.append(Persist(core.committee.id, "view", core.view, 0, data, epoch))
