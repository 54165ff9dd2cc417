"""Answers and requests of the local API about invitations."""

from typing import Annotated, Literal

import msgspec

from identity.schema import Positive
from node.schemas.answer import Answer

DURATION_MS_MAX = 30 * 86_400_000
State = Literal["unpaid", "open", "used", "expired", "returned"]


class InvitationOrder(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to pay credits to whoever has the line, which holds for `duration_ms`."""

    credits: Positive
    duration_ms: Annotated[int, msgspec.Meta(ge=1, le=DURATION_MS_MAX)]


class Invitation(Answer, frozen=True):
    """An invitation, without its line. `left` is what nobody has taken yet.

    `state`: `unpaid` while the credits are not there, `open` until somebody takes them, then
    `used`; `expired` while the rest is on its way back to this node, then `returned`."""

    id: str
    state: State
    credits: int
    left: int
    returned: int
    created_ms: int
    expires_ms: int


class InvitationLine(Answer, frozen=True):
    """An invitation with its line. Whoever has that can take the credits."""

    line: str
    invitation: Invitation


class Invitations(Answer, frozen=True):
    """Invitations, the oldest first."""

    invitations: tuple[Invitation, ...]
    next: str | None = None
