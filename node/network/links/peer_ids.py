"""Converts between Ed25519 public keys and libp2p's peer ids."""

from functools import lru_cache

from libp2p.peer.id import ID

from identity.errors import InvalidKey
from identity.keys import PEER_ID_BYTES, compute_peer_id, parse_peer_id

_CACHED_IDS_MAX = 4096  # one for each connection that the host allows


@lru_cache(_CACHED_IDS_MAX)
def make_peer_id(public_key: bytes) -> ID:
    """The libp2p id of a 32-byte Ed25519 public key."""
    return ID.from_string(compute_peer_id(public_key))


def read_public_key(peer_id: ID) -> bytes | None:
    """The Ed25519 public key inside a peer id; None for other kinds of keys."""
    if len(peer_id.to_bytes()) != PEER_ID_BYTES:
        return None  # to spell a long one in base58 takes quadratic time
    try:
        return parse_peer_id(peer_id.to_base58())
    except InvalidKey:
        return None
