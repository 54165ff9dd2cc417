"""The operation that reopens a stale border (a bridge for transfers to another committee)."""

from typing import Annotated

import msgspec

from identity.schema import U63, CommitteeId, Key
from protocols.genesis import MEMBERS_MAX
from protocols.ledger.operations.body import Body


class ReopenBorder(Body, frozen=True, tag="reopen_border"):
    """A member's statement of who the members of the other `committee` are in `epoch`, which began
    after position `start`. The signer has verified this by following that committee's log.
    """

    committee: CommitteeId
    epoch: U63
    start: U63
    members: Annotated[tuple[Key, ...], msgspec.Meta(min_length=1, max_length=MEMBERS_MAX)]
