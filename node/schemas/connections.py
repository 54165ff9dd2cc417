"""API schemas for a node's connections to its peers."""

from node.schemas.answer import Answer


class Peer(Answer, frozen=True):
    """A connection to another peer."""

    peer_id: str
    address: str
    connected: bool
    rtt_ms: float | None
    frames_in: int
    frames_out: int
    bytes_in: int
    bytes_out: int
    dropped: int
    last_error: str


class Peers(Answer, frozen=True):
    """A page of connections. `next` is the cursor of the next page, None at the end."""

    peers: tuple[Peer, ...]
    next: str | None = None
