"""API responses about recovery from a restored backup or a split of the ledger.

A split means two validly signed histories of one committee that contradict each other.
"""

from typing import Literal

from node.schemas.answer import Answer


class AwaitedPartner(Answer, frozen=True):
    """An account that may hold batches which the restored node lacks."""

    peer_id: str
    state: Literal["away", "unseen", "ahead", "light", "comparing"]
    """`away`: its node has not connected. `unseen`: it has credits but no known node, as an unused
    invitation has. `ahead`: it has reached `position`. `light`: so has a light node, which holds no
    batches. `comparing`: it is connected, and is asked for this node's published data."""
    position: int | None = None


def describe_awaited(partner: AwaitedPartner) -> str:
    """Format the id of a partner (another account) that a restored node waits for, with the reason
    for the wait.
    """
    reasons = {
        "away": "not connected",
        "unseen": "has credits but was never seen, such as an unused invitation",
        "ahead": f"has reached position {partner.position}",
        "light": f"a light node that saw position {partner.position}, but holds no batches",
        "comparing": "connected",
    }
    return f"{partner.peer_id} ({reasons[partner.state]})"


class LedgerSplit(Answer, frozen=True):
    """A peer whose validly signed history contradicts this node's, at or before `position`."""

    peer_id: str
    position: int
    stops: bool
    """Whether this node confirms nothing because of it."""


class Recovery(Answer, frozen=True):
    """This node's state of recovery from a restore or a split. Its ledger ends at `position`."""

    position: int
    time_ms: int
    """The agreed time of the last batch."""
    waiting: bool
    """True while the only member, restored from a backup, orders nothing."""
    awaited: tuple[AwaitedPartner, ...]
    splits: tuple[LedgerSplit, ...]
