"""Responses about the owner's view of other accounts."""

from typing import Annotated, Literal

import msgspec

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


class Trusted(Answer, frozen=True):
    """The PeerIds of the sellers that the node's owner trusts."""

    peers: tuple[str, ...]


class Reader(Answer, frozen=True):
    """An account, and the `reason` why it may read the owner's work. A `removed` one may not."""

    peer_id: str
    reason: Reason


class ReaderList(Answer, frozen=True):
    """Who may read the owner's commands, functions and prompts. With `everybody`, so may each
    account that is not named."""

    everybody: bool
    accounts: tuple[Reader, ...]


class ReaderChange(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to put an account on that list, or to take it off. The `peer` `*` stands for all
    accounts that the list does not name."""

    peer: Annotated[str, msgspec.Meta(max_length=64)]
    allowed: bool


class AcceptedPrices(Answer, frozen=True):
    """The kinds of `work` for which a seller's higher price is now agreed."""

    work: tuple[str, ...]
