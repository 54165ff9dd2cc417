"""Makes sure that a member remembers what it has signed before it signs anything new.

The vote log survives a crash. But after a restore from a backup, or when a node starts from a copy
of its data directory, votes are missing from it: such a member would vote a second time in slots
that it has forgotten. So after every start, and whenever it enters an epoch, it asks the others for
its own newest statements and keeps silent until q-1 of them have answered. If one of these, signed
with its own key, is newer than what it remembers, it only observes until a quorum has signed a head
of the log beyond every slot it may have voted in. After a restore from a backup, which the vote log
records, the member observes in this way regardless of the answers, since the others may have lost
votes too.

In a committee of one or two, no quorum can move on without the member:
- A member of a committee of two moves to a view in which it has signed nothing. Every committed
  batch needed the other's vote, so the other's VIEW-CHANGE carries all that must be kept.
- The only member stays silent until `end_wait`. Its node calls that once it has fetched what the
  committee's followers hold (`node/ledger/recovery/`).
"""

from typing import TYPE_CHECKING

from identity import envelope, schema
from identity.envelope import Statement
from identity.errors import InvalidSchema
from protocols.messages import (
    COMMIT_KIND,
    PRE_PREPARE_KIND,
    PREPARE_KIND,
    VIEW_CHANGE_BYTES_MAX,
    VIEW_CHANGE_KIND,
    AskMemory,
    Commit,
    GiveMemory,
    Prepare,
    PrePrepare,
    ViewChange,
)
from protocols.pbft.repeats import stretch
from protocols.step import Persist, Send, Step

if TYPE_CHECKING:
    from protocols.pbft.core import Core

ASK_MS = 300
BEYOND_MAX = 128
"""A member that lost its votes assumes that it may have voted this many slots beyond the highest
slot that others know. This is twice what a primary may propose beyond the last certified head."""

_KINDS: dict[str, type[PrePrepare | Prepare | Commit | ViewChange]] = {
    PRE_PREPARE_KIND: PrePrepare,
    PREPARE_KIND: Prepare,
    COMMIT_KIND: Commit,
    VIEW_CHANGE_KIND: ViewChange,
}


class SigningMemory:
    """Decides whether this member may sign, from the others' records of its earlier votes."""

    def __init__(self, core: Core) -> None:
        self._core = core
        self._answers: dict[bytes, GiveMemory] = {}
        self._forgotten: Statement | None = None
        self._forgotten_position = 0
        self._observe_until_position = 0
        self._asked_ms: int | None = None
        self._is_restored = False
        self._signed_view = 0
        """The highest view in which others have shown a statement of this member's."""
        self.is_settled = not core.is_member or core.committee.n == 1

    def may_sign(self) -> bool:
        """True once nothing that this member signs can contradict what it has signed before."""
        return not self._is_restored and self._is_past_forgotten_votes()

    def _is_past_forgotten_votes(self) -> bool:
        return self.is_settled and self._core.base >= self._observe_until_position

    def is_observing(self) -> bool:
        """True while this member must not sign, because it has lost some of its own statements or
        was restored from a backup."""
        has_forgotten = self._is_restored or self._forgotten is not None
        return self._core.is_member and has_forgotten and not self.may_sign()

    @property
    def is_restored(self) -> bool:
        """True from a restore until the `restored` mark in the vote log is cleared."""
        return self._is_restored

    def is_waiting_alone(self) -> bool:
        """True while the only member, restored from a backup, must not order anything."""
        return self._is_restored and self._core.is_member and self._core.committee.n == 1

    def needs_end_wait(self) -> bool:
        """True while only `end_wait` can clear the `restored` mark."""
        return self.is_waiting_alone() or (self._is_restored and not self._core.is_member)

    def mark_restored(self) -> None:
        """Note that the vote log was restored from a backup."""
        self._is_restored = True
        self.is_settled = not self._core.is_member

    def end_wait(self, now_ms: int, step: Step) -> None:
        """Clear the `restored` mark of the only member, or of a non-member. The caller knows that
        this node has signed nothing beyond its log, or accepts the risk.
        """
        if self.needs_end_wait():
            self.is_settled = True
            self._clear_restored_mark(step)
            self._core.speak(now_ms, step)

    def _clear_restored_mark(self, step: Step) -> None:
        self._is_restored = False
        committee = self._core.committee
        step.persist.append(Persist(committee.id, "passed", 0, 0, b"", committee.epoch))

    def follow(self, former: SigningMemory) -> None:
        """Carry the `restored` mark into a new epoch: forgotten statements may belong to it."""
        if former._is_restored:
            self.mark_restored()

    def on_timer(self, now_ms: int, step: Step) -> None:
        if self._is_restored and self._core.is_member and self._is_past_forgotten_votes():
            self._clear_restored_mark(step)
            self._core.speak(now_ms, step)
        pause_ms = stretch(ASK_MS, self._core.committee)
        if self.is_settled or (self._asked_ms is not None and now_ms < self._asked_ms + pause_ms):
            return
        self._asked_ms = now_ms
        step.sends.append(Send(None, self._make_query()))
        step.wake(now_ms + pause_ms)

    def on_ask(self, peer: bytes) -> Step:
        """Send a member the newest statements that it signed. If it has not answered this member's
        own question, ask again: it may have entered the epoch too late to receive it.
        """
        core = self._core
        step = Step()
        if not core.committee.is_member(peer):
            return step
        if self._is_restored and core.committee.n == 2:
            # The other member would rely on this answer alone, and it may be incomplete.
            return step
        newest: list[bytes] = []
        for _, slot in sorted(core.slots.items(), reverse=True):
            newest += [vote.data for vote in slot.get_statements() if vote.signer == peer]
            if newest:
                break
        change = core.views.get_newest(peer)
        answer = GiveMemory(
            committee=core.committee.id,
            epoch=core.committee.epoch,
            highest=max((core.executed, *core.slots)),
            statements=tuple(newest[:3]),  # PRE-PREPARE, PREPARE and COMMIT at most
            view_change=b"" if change is None else change.data,
        )
        step.sends.append(Send(peer, answer))
        if not self.is_settled and peer not in self._answers:
            step.sends.append(Send(peer, self._make_query()))
        return step

    def on_answer(self, peer: bytes, answer: GiveMemory, now_ms: int) -> Step:
        """Compare another member's record of this member's statements with the vote log. Raises
        InvalidBytes for statements that this member did not sign."""
        core = self._core
        step = Step()
        if self.is_settled or not core.committee.is_member(peer):
            return step
        for data in answer.statements:
            self._compare(data)
        if answer.view_change:
            self._compare(answer.view_change)
        self._answers[peer] = answer
        if len(self._answers) >= core.committee.q - 1:
            self.is_settled = True
            has_forgotten = self._is_restored or self._forgotten is not None
            if has_forgotten and core.committee.n == 2:
                if self._is_restored:
                    self._clear_restored_mark(step)
                core.views.leave_for(max(core.view, self._signed_view) + 1, now_ms, step)
                return step
            if has_forgotten:
                claims = sorted((reply.highest for reply in self._answers.values()), reverse=True)
                # The f highest claims may be lies.
                credible = claims[min(core.committee.f, len(claims) - 1)]
                self._observe_until_position = max(credible, self._forgotten_position) + BEYOND_MAX
            core.speak(now_ms, step)
        return step

    def _make_query(self) -> AskMemory:
        committee = self._core.committee
        return AskMemory(committee=committee.id, epoch=committee.epoch)

    def _compare(self, data: bytes) -> None:
        core = self._core
        statement = envelope.parse(data, size_max=VIEW_CHANGE_BYTES_MAX)
        kind = _KINDS.get(statement.kind)
        context = (statement.committee, statement.epoch, statement.signer)
        if kind is None or context != (core.committee.id, core.committee.epoch, core.me):
            raise InvalidSchema("not a statement of this member's")
        message = schema.decode(statement.payload, kind, size_max=VIEW_CHANGE_BYTES_MAX)
        if self._remembers(message):
            return
        core.check(statement)
        self._forgotten = statement
        self._signed_view = max(self._signed_view, message.view)
        if not isinstance(message, ViewChange):
            self._forgotten_position = max(self._forgotten_position, message.seq)

    def _remembers(self, message: PrePrepare | Prepare | Commit | ViewChange) -> bool:
        core = self._core
        if message.view != core.view:
            return message.view < core.view
        if isinstance(message, ViewChange):
            return True
        slot = core.slots.get(message.seq)
        if slot is None:
            return message.seq <= core.checkpoints.low
        if isinstance(message, Commit):
            return slot.own_commit is not None
        return slot.proposal is not None and slot.proposal.message.digest == message.digest
