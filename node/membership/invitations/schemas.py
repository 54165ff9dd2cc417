"""API requests and responses for invitations to join the network."""

from typing import Annotated, Literal

import msgspec

from identity.schema import Positive
from node.schemas.answer import Answer

DURATION_MS_MAX = 30 * 86_400_000
USES_MAX = 32
State = Literal["unpaid", "open", "used", "expired", "returned"]


class InvitationOrder(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to create an invitation to join the network, valid for `duration_ms`. This node
    sets `credits` aside as a gift for the newcomer."""

    credits: Positive
    duration_ms: Annotated[int, msgspec.Meta(ge=1, le=DURATION_MS_MAX)]
    member: bool = False
    """Whether the newcomer is admitted to a seat in the committee."""
    seat: bool = True
    """Where seats need consent: whether a member's invitation carries its consent to one."""
    machines: Annotated[int, msgspec.Meta(ge=0, le=USES_MAX)] = 0
    """If not 0, the invitation is for so many of the owner's own machines. They divide `credits`,
    get no consent to a seat, and are trusted."""


class Invitation(Answer, frozen=True):
    """The status of an invitation to join the network, and of the credits that it gives to the
    newcomer.

    The invitation's secret line of text is not included. `left` is the amount still unclaimed.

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
    machines: int = 0
    """The number of the owner's machines that it is for; 0 for an ordinary invitation."""


class InvitationLine(Answer, frozen=True):
    """An invitation to join the network, with the secret line of text to send to the newcomer.
    Anyone who has that text can claim the credits that were set aside for the newcomer."""

    line: str
    invitation: Invitation


class Invitations(Answer, frozen=True):
    """The invitations to join the network that this node has issued, oldest first."""

    invitations: tuple[Invitation, ...]
    next: str | None = None
