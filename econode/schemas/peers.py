"""Responses about the owner's view of other accounts."""

from econode.schemas.base import Answer


class Names(Answer, frozen=True):
    """Names by PeerId. The owner has `chosen` some, among them this node's own. The `heard` ones
    are what other nodes call themselves: they prove nothing, and several may be alike."""

    chosen: dict[str, str]
    heard: dict[str, str]


class Trusted(Answer, frozen=True):
    """The PeerIds of the sellers that the node's owner trusts."""

    peers: tuple[str, ...]
