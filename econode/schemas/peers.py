"""Responses about the owner's view of other accounts."""

from typing import Literal

from econode.schemas.base import Answer

UNLISTED = "it is not on your list of who may read your work"
Reason = Literal[
    "inviter", "invited", "founder", "project", "agreed", "own", "trusted", "seller", "removed"
]


class Names(Answer, frozen=True):
    """Names by PeerId. The owner has `chosen` some, among them this node's own. The `heard` ones
    are what other nodes call themselves: they prove nothing, and several may be alike."""

    chosen: dict[str, str]
    heard: dict[str, str]


class Reader(Answer, frozen=True):
    """An account, and the `reason` why it may read the owner's work. A `removed` one may not."""

    peer_id: str
    reason: Reason


class ReaderList(Answer, frozen=True):
    """Who may read the owner's commands, functions and prompts. With `everybody`, so may each
    account that is not named."""

    everybody: bool
    accounts: tuple[Reader, ...]


class RefusedPrice(Answer, frozen=True):
    """A seller that asks more than ten times the agreed price for a kind of `work`."""

    peer_id: str
    work: str


class Trusted(Answer, frozen=True):
    """The PeerIds of the sellers that the node's owner trusts. Apart from those, who may read its
    work, and the prices that wait for its yes."""

    peers: tuple[str, ...]
    readers: ReaderList | None = None
    refused_prices: tuple[RefusedPrice, ...] = ()
