"""Checks the invariants that make a PBFT view change safe, on each honest member's messages.

Violations are found without waiting for members to disagree: a VIEW-CHANGE that hides a
certificate, or a vote against an executed batch, counts at once, whether or not it misleads
anybody.

The module's name refers to the promises that a member makes by signing: a COMMIT binds its later
VIEW-CHANGEs, a NEW-VIEW its proposals, and a signed log head what its disk must hold. The codes S1,
S2 and S7 are the safety invariants of docs/development/testing.md.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

from crdt.log import HEAD_KIND
from identity import schema
from protocols.messages import (
    COMMIT_KIND,
    NEW_VIEW_KIND,
    PRE_PREPARE_KIND,
    VIEW_CHANGE_BYTES_MAX,
    VIEW_CHANGE_KIND,
    NewView,
    ViewChange,
)

if TYPE_CHECKING:
    from devnet.sim.member import SimulatedMember
    from devnet.sim.statements import SigningSlot

Report = Callable[[str, "SimulatedMember", str], None]
FindEnd = Callable[[int], int | None]
"""A function that gives the position that ended an epoch, or None if it has not ended."""


class Promises:
    """Checks each statement of an honest member, once, and the batches that those members
    execute."""

    def __init__(self, report: Report, find_end: FindEnd) -> None:
        self._report = report
        self._find_end = find_end
        self._prepared: dict[tuple[bytes, int], dict[int, int]] = {}
        """By signer and epoch: for each log position, the highest view in which it sent
        a COMMIT.
        """
        self._votes: dict[tuple[int, int], set[tuple[int, bytes]]] = {}
        """By epoch and log position, the (view, digest) of all honest members' COMMITs."""
        self._executed: dict[tuple[int, int], tuple[int, bytes]] = {}
        """By epoch and log position: the lowest view in which the executed batch was committed, and
        its digest.
        """
        self._announced: dict[tuple[bytes, int, int], dict[int, bytes]] = {}

    def on_statement(self, member: SimulatedMember, slot: SigningSlot, digest: bytes) -> None:
        """Check one signed statement. For one without a digest field, `digest` is its whole
        payload."""
        epoch, view, position = slot.place
        match slot.kind:
            case kind if kind == COMMIT_KIND:
                prepared = self._prepared.setdefault((slot.signer, epoch), {})
                prepared[position] = max(view, prepared.get(position, 0))
                self._votes.setdefault((epoch, position), set()).add((view, digest))
                self._compare(member, epoch, position)
            case kind if kind == HEAD_KIND:
                if position > member.disk.durable:
                    detail = f"signs {position} while its ledger holds {member.disk.durable}"
                    self._report("S7 a head covers what is durable", member, detail)
            case kind if kind == VIEW_CHANGE_KIND:
                self._check_view_change(member, epoch, digest)
            case kind if kind == NEW_VIEW_KIND:
                said = schema.decode(digest, NewView, size_max=VIEW_CHANGE_BYTES_MAX)
                proposals = {assigned.seq: assigned.digest for assigned in said.proposals}
                self._announced[slot.signer, epoch, view] = proposals
            case kind if kind == PRE_PREPARE_KIND:
                announced = self._announced.get((slot.signer, epoch, view), {})
                if announced.get(position, digest) != digest:
                    detail = f"(epoch, view, position) {slot.place}: {digest.hex()[:12]}"
                    self._report("S2 a primary proposes what its NEW-VIEW says", member, detail)

    def on_executed(
        self, member: SimulatedMember, position: int, epoch: int, view: int, digest: bytes
    ) -> None:
        """Record an executed batch. `epoch` and `view` are those of the COMMITs that prove it."""
        known = self._executed.get((epoch, position))
        if known is None or view < known[0]:
            self._executed[epoch, position] = (view, digest)
            self._compare(member, epoch, position)

    def _compare(self, member: SimulatedMember, epoch: int, position: int) -> None:
        """Check that no honest member voted, in a later view, for another batch than the one that
        was executed at this position.
        """
        executed = self._executed.get((epoch, position))
        if executed is None:
            return
        for view, digest in self._votes.get((epoch, position), ()):
            if view > executed[0] and digest != executed[1]:
                detail = (
                    f"view {view} prepares another batch at {position} than view {executed[0]} did"
                )
                self._report("S1 one digest per position", member, detail)
                return

    def _check_view_change(self, member: SimulatedMember, epoch: int, payload: bytes) -> None:
        """Check that a VIEW-CHANGE hides nothing that its signer has sent a COMMIT for.

        For each such position above its base (the last position that it proves executed), it must
        hold a prepared certificate of that view or a later one. Positions beyond the epoch's end do
        not count.
        """
        end = self._find_end(epoch)
        said = schema.decode(payload, ViewChange, size_max=VIEW_CHANGE_BYTES_MAX)
        shown = {proof.seq: proof.view for proof in said.prepared}
        for position, view in self._prepared.get((member.public, epoch), {}).items():
            if end is not None and position > end:
                continue
            if position > said.base and shown.get(position, -1) < view:
                detail = (
                    f"for view {said.view} hides what was prepared at {position} in view {view}"
                )
                self._report("S7 a VIEW-CHANGE hides nothing", member, detail)
                return
