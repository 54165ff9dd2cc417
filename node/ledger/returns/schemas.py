"""API requests and responses about the credits that this node returns to its buyers."""

from typing import Annotated

import msgspec

from node.schemas.answer import Answer

DailyShare = Annotated[int, msgspec.Meta(ge=0, le=1_000_000)]


class ReturnsOrder(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to return `daily_ppm` millionths of this node's surplus each day; 0 for none."""

    daily_ppm: DailyShare


class Surplus(Answer, frozen=True):
    """The credits that this node has gained by trading with a partner, after the returns of both.
    `returned` is the sum of this node's returns to that partner."""

    peer_id: str
    surplus: int
    returned: int


class Returns(Answer, frozen=True):
    """The daily share that this node returns, and its surplus with each partner, largest first."""

    daily_ppm: int
    partners: tuple[Surplus, ...]
