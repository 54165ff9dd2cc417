"""Lets a new primary propose again the batches that its NEW-VIEW announced by digest.

The primary may lack a batch whose prepared certificate came from others. It fetches such a batch by
its digest, and proposes nothing new before it has proposed all of them.
"""

from typing import TYPE_CHECKING

from identity.errors import InvalidSchema
from protocols.messages import FetchBody, GiveBody, compute_batch_digest
from protocols.pbft.new_view import NULL_DIGEST
from protocols.pbft.pool import VerifiedOperation
from protocols.step import Send, Step

if TYPE_CHECKING:
    from protocols.pbft.core import Core, Load


class Reproposals:
    """The announced batches that this primary has not proposed yet."""

    def __init__(self, core: Core) -> None:
        self._core = core
        self._pending: dict[int, bytes] = {}

    def is_done(self) -> bool:
        return not self._pending

    def begin(self) -> None:
        """List the batches that the present view announced and this primary has yet to propose."""
        core = self._core
        self._pending = {}
        if core.is_primary and core.views.is_active:
            low, high = core.checkpoints.low, core.checkpoints.high
            for position, digest in core.views.expected.items():
                slot = core.slots.get(position)
                if low < position <= high and (slot is None or slot.proposal is None):
                    self._pending[position] = digest

    def clear(self) -> None:
        """Drop the pending re-proposals, because this member has left the view."""
        self._pending = {}

    def forget(self, executed: int) -> None:
        """Drop the re-proposals up to position `executed`, which a certified state already
        covers."""
        self._pending = {
            position: digest for position, digest in self._pending.items() if position > executed
        }

    def go_on(self, now_ms: int, step: Step) -> None:
        """Propose the announced batches that this node holds, and ask all members for the rest."""
        core = self._core
        if not self._may_propose():
            return
        for position, digest in sorted(self._pending.items()):
            body = self._find_batch(position, digest)
            if body is None:
                fetch = FetchBody(committee=core.committee.id, seq=position, digest=digest)
                step.sends.append(Send(None, fetch))
            else:
                time_ms, requests = body
                self._propose(position, time_ms, requests, now_ms, step)

    def on_fetch_body(self, peer: bytes, fetch: FetchBody) -> Step:
        step = Step()
        slot = self._core.slots.get(fetch.seq)
        if slot is not None and slot.prepared and slot.prepared.proof.digest == fetch.digest:
            hop = slot.prepared.hop
            answer = GiveBody(
                committee=self._core.committee.id,
                seq=fetch.seq,
                time_ms=hop.time_ms,
                operations=hop.operations,
            )
            step.sends.append(Send(peer, answer, is_repeat=True))
        return step

    def on_give_body(self, answer: GiveBody, load: Load, now_ms: int) -> Step:
        """Propose a batch that another member sent on request. Raises InvalidBytes."""
        step = Step()
        digest = self._pending.get(answer.seq)
        if digest is None or not self._may_propose():
            return step
        requests = load(answer.operations)
        if compute_batch_digest(answer.time_ms, [r.digest for r in requests]) != digest:
            raise InvalidSchema("a batch with another digest than was asked for")
        self._propose(answer.seq, answer.time_ms, requests, now_ms, step)
        self._core.propose(now_ms, step)
        return step

    def _may_propose(self) -> bool:
        core = self._core
        return core.is_primary and core.views.is_active and core.memory.may_sign()

    def _find_batch(
        self, position: int, digest: bytes
    ) -> tuple[int, tuple[VerifiedOperation, ...]] | None:
        if digest == NULL_DIGEST:
            return 0, ()
        slot = self._core.slots.get(position)
        if slot is not None and slot.prepared and slot.prepared.proof.digest == digest:
            return slot.prepared.hop.time_ms, slot.prepared.requests
        return None

    def _propose(
        self,
        position: int,
        time_ms: int,
        requests: tuple[VerifiedOperation, ...],
        now_ms: int,
        step: Step,
    ) -> None:
        del self._pending[position]
        self._core.pool.note_proposed(requests)
        self._core.propose_at(position, requests, time_ms, (), now_ms, step)
