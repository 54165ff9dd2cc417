"""Checkpoints and watermarks (section 4.3 of the PBFT paper). The window is the range of sequence
numbers, above the last stable checkpoint, on which members may vote.

Every K batches (`interval`), and at the end of the epoch, a member signs the state it has reached.
q equal signatures make the checkpoint stable: the slots up to it are forgotten and the window
moves. A member that finds q others agreeing on something else than its own state has diverged and
must stop. For one in every few stable checkpoints the state itself is kept, so that others can
start from it (`state_transfer.py`).
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

from identity import schema
from identity.certificate import Certificate
from identity.envelope import Context, Statement
from identity.errors import EconodeError
from protocols.messages import CHECKPOINT_KIND, Checkpoint
from protocols.pbft.quorum import VoteTally
from protocols.pbft.trail import WINDOW_CHECKPOINTS, Passed
from protocols.step import Equivocation, Persist, StateSnapshot, Step

if TYPE_CHECKING:
    from protocols.pbft.core import Core


SNAPSHOT_CHECKPOINTS = 5
"""The state is stored at one in this many checkpoints: every 500 batches at K = 100."""
STATES_PENDING_MAX = 2
"""The most state snapshots kept while their checkpoints are not yet stable; older ones are
dropped."""


class Diverged(EconodeError):
    """A quorum signed a different state than this member computed. The member stops and sends
    nothing."""


class Checkpoints:
    """The stable checkpoint, the window above it, and the votes towards the next ones."""

    def __init__(self, core: Core, interval: int, snapshot_checkpoints: int) -> None:
        self._core = core
        self.interval = interval
        self.snapshot_checkpoints = snapshot_checkpoints
        self._tallies: dict[int, VoteTally] = {}
        self._own: dict[int, Checkpoint] = {}
        self.window = WINDOW_CHECKPOINTS * interval
        self._signed_position = 0
        self._states: dict[int, bytes] = {}
        self._adopted_position: int | None = None
        self.low = core.committee.start
        """The low watermark: the position of the last stable checkpoint."""
        self.certificate: Certificate | None = None

    @property
    def high(self) -> int:
        """The last sequence number that may be voted on: no epoch goes beyond its end."""
        high = self.low + self.window
        end = self._core.end
        return high if end is None else min(high, end)

    def is_pending(self) -> bool:
        """True while a checkpoint that this member has reached is not stable yet."""
        return bool(self._own)

    def on_executed(self, position: int, step: Step) -> None:
        """At a multiple of K and at the end of the epoch, remember the state there."""
        core = self._core
        is_checkpoint = position % self.interval == 0 or position == core.end
        if not is_checkpoint or position <= self.low:
            return
        self._record_own(Passed.make(core.application))
        self._try_stabilise(position, step)

    def recall(self, passed: Iterable[Passed]) -> None:
        """After a restart, note the checkpoints of this epoch that the replay of the ledger passed,
        so that this member votes on them again. Call this before `restore`."""
        for each in passed:
            if each.checkpoint.seq > self.low:
                self._record_own(each)

    def _record_own(self, passed: Passed) -> None:
        position = passed.checkpoint.seq
        self._own[position] = passed.checkpoint
        if position % (self.snapshot_checkpoints * self.interval) == 0:
            self._states[position] = passed.state
            for old in sorted(self._states)[:-STATES_PENDING_MAX]:
                del self._states[old]

    def sign(self, durable: int, step: Step) -> None:
        """Sign the checkpoints up to `durable`, the last position that the ledger has stored
        durably."""
        core = self._core
        unsigned = [seq for seq in sorted(self._own) if self._signed_position < seq <= durable]
        for position in unsigned:
            self._signed_position = position
            if core.is_member:
                statement = core.sign(CHECKPOINT_KIND, self._own[position])
                self._get_tally(position).add(
                    statement, statement.payload, is_verified=True, check=core.check
                )
                step.votes.append((core.committee.id, statement.data))
            self._try_stabilise(position, step)

    def on_vote(self, statement: Statement, vote: Checkpoint, direct: bool, step: Step) -> None:
        horizon = max(self.low, self._core.executed) + self.window
        if not self.low < vote.seq <= horizon:
            return  # the epoch may end at any position, so any may have a checkpoint
        tally = self._get_tally(vote.seq)
        if not direct:
            self._core.check(statement)
        earlier = tally.add(
            statement, statement.payload, is_verified=not direct, check=self._core.check
        )
        if earlier is not None:
            step.evidence.append(Equivocation(earlier, statement))
        self._try_stabilise(vote.seq, step)

    def restore(self, certificate: Certificate, position: int) -> None:
        """Continue from a stable checkpoint in the vote log, unless a newer one is already
        known."""
        if position > self.low:
            self.certificate = certificate
            self.low = position
            self._forget(position)

    def adopt(self, certificate: Certificate, position: int) -> None:
        """Adopt the checkpoint of a state fetched from others. The votes up to it may be deleted
        only once the ledger holds the state: see `on_durable`.
        """
        self.certificate = certificate
        self.low = position
        self._adopted_position = position
        self._forget(position)

    def on_durable(self, position: int, step: Step) -> None:
        """Note that the ledger is durable up to `position`. If that includes a state fetched from
        others, write that state's checkpoint to the vote log."""
        if self._adopted_position is None or position < self._adopted_position:
            return
        if self._adopted_position == self.low:
            assert self.certificate is not None
            self._persist(self.certificate, self.low, step)
        self._adopted_position = None

    def get_statements(self) -> list[bytes]:
        """This member's votes for checkpoints that are not stable yet, and the q votes that prove
        the stable checkpoint."""
        core = self._core
        own = [
            statement.data
            for tally in self._tallies.values()
            for statement in tally.get_statements()
            if statement.signer == core.me
        ]
        if self.certificate is None:
            return own
        return own + [statement.data for statement in self.certificate.rebuild_statements()]

    def _get_tally(self, position: int) -> VoteTally:
        return self._tallies.setdefault(position, VoteTally())

    def _try_stabilise(self, position: int, step: Step) -> None:
        own = self._own.get(position)
        if own is None:
            return
        core, payload = self._core, schema.encode(own)
        tally = self._get_tally(position)
        found = tally.collect(payload, core.committee.q, core.check)
        if found is None:
            self._check_no_other_quorum(tally, payload, position)
            return
        context = Context(
            core.committee.network, core.committee.id, core.committee.epoch, CHECKPOINT_KIND
        )
        signatures = {signer: statement.signature for signer, statement in found.items()}
        self._stabilise(Certificate.collect(context, payload, signatures), position, step)

    def awaits_certificate(self) -> bool:
        """True while this non-member has a state to store, but lacks its certificate. Votes go to
        members only, so a follower must ask for the certificate.
        """
        return bool(self._states) and not self._core.is_member

    def accept(self, checkpoint: Checkpoint, certificate: Certificate, step: Step) -> None:
        """Accept the verified certificate of a checkpoint that this node has reached, too."""
        own = self._own.get(checkpoint.seq)
        if own is None:
            return
        if own != checkpoint:
            raise Diverged(f"at {own.seq} a quorum signed another state than this node's")
        self._stabilise(certificate, own.seq, step)

    def _stabilise(self, certificate: Certificate, position: int, step: Step) -> None:
        self.certificate = certificate
        self.low = position
        self._persist(certificate, position, step)
        state = self._states.get(position)
        if state is not None:
            slot = (self._core.committee.id, position)
            step.states.append(StateSnapshot(*slot, certificate.encode(), state))
        self._forget(position)

    def _persist(self, certificate: Certificate, position: int, step: Step) -> None:
        core, data = self._core, certificate.encode()
        committee = core.committee
        row = Persist(committee.id, "stable", core.view, position, data, committee.epoch)
        step.persist.append(row)

    def _forget(self, position: int) -> None:
        """Delete the slots, checkpoint votes and state snapshots up to `position`."""
        kept: tuple[dict[int, Any], ...] = (
            self._core.slots,
            self._tallies,
            self._own,
            self._states,
        )
        for known in kept:
            for old in [s for s in known if s <= position]:
                del known[old]

    def _check_no_other_quorum(self, tally: VoteTally, own: bytes, position: int) -> None:
        core = self._core
        for other in {statement.payload for statement in tally.get_statements()} - {own}:
            if tally.collect(other, core.committee.q, core.check) is not None:
                raise Diverged(f"at {position} a quorum signed another state than this member's")
