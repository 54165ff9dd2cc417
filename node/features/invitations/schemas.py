"""API schemas for invitations."""

from typing import Annotated, Literal

import msgspec

from identity.schema import Positive
from node.schemas.answer import Answer

DURATION_MS_MAX = 30 * 86_400_000
State = Literal["unpaid", "open", "used", "expired", "returned"]


class InvitationOrder(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to create an invitation that carries credits and is valid for `duration_ms`."""

    credits: Positive
    duration_ms: Annotated[int, msgspec.Meta(ge=1, le=DURATION_MS_MAX)]


class Invitation(Answer, frozen=True):
    """An invitation, without its secret line. `left` is the amount still unclaimed.

    `state`: `unpaid` until it is funded, `open` until somebody claims the credits, then `used`;
    `expired` while the rest is being reclaimed, then `returned`.
    """

    id: str
    state: State
    credits: int
    left: int
    returned: int
    created_ms: int
    expires_ms: int


class InvitationLine(Answer, frozen=True):
    """An invitation with its secret line. Anyone who has the line can claim the credits."""

    line: str
    invitation: Invitation


class Invitations(Answer, frozen=True):
    """Invitations, the oldest first."""

    invitations: tuple[Invitation, ...]
    next: str | None = None
