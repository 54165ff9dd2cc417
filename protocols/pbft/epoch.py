"""Detects the end of an epoch, the period between two changes of a committee's membership.

An epoch ends with the batch that decides the next members (see
`protocols/ledger/members/membership.py`). The epoch's consensus core runs on until a quorum has
signed the log's head at that batch; then `protocols/router.py` enters the next epoch with a new
core.
"""

from dataclasses import dataclass
from typing import TYPE_CHECKING

from identity.certificate import Certificate
from protocols.pbft.application import Application
from protocols.pbft.committee import Committee
from protocols.step import Persist

if TYPE_CHECKING:
    from protocols.pbft.core import Core


def find_end(committee: Committee, application: Application) -> int | None:
    """The position of the last batch of the committee's epoch, or None if the epoch has not
    ended."""
    is_ended = application.get_committee().epoch > committee.epoch
    return application.get_position() if is_ended else None


def note_end(core: Core, position: int, now_ms: int) -> None:
    """Set `core.end` if the batch at `position`, just executed, ends the epoch.

    Later batches are not executed in this epoch, even if committed: no honest member signs a head
    beyond the end. Their operations return to the pool.
    """
    core.end = find_end(core.committee, core.application)
    if core.end is None:
        return
    for later in [s for s in core.slots if s > position]:
        proposal = core.slots.pop(later).proposal
        for request in () if proposal is None else proposal.requests:
            if core.application.admit(request.signer, request.operation) is None:
                core.pool.add(request, now_ms)
    core.pool.begin_view()


@dataclass(frozen=True, slots=True)
class EpochEntry:
    """The proof needed to enter an epoch: `certificate` is of the head at `committee.start`."""

    committee: Committee
    certificate: Certificate
    stable: Persist | None = None
    """The vote log row of the checkpoint whose state this member fetched, if it skipped epochs."""


def find_entry(core: Core, skipped: EpochEntry | None) -> EpochEntry | None:
    """Return the proof for entering the next epoch, or None if it is too early. The present epoch
    is over once q members have signed its last head, and this node has stored that head durably.
    `skipped` is the proof for a later epoch whose state this node has fetched; it takes precedence.
    """
    if core.end is None or core.durable < core.end:
        return None
    if skipped is not None:
        return skipped
    if core.heads.certified < core.end or core.heads.certificate is None:
        return None
    return EpochEntry(core.application.get_committee(), core.heads.certificate)


def is_over(core: Core) -> bool:
    """True once the next epoch may be entered; see `find_entry`."""
    return find_entry(core, None) is not None
