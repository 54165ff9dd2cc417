"""Requests and responses about the sellers of direct calls."""

from typing import Annotated

import msgspec

from node.schemas.answer import Answer
from node.schemas.needs import Written
from node.schemas.tasks import CAPABILITY_CHARS_MAX

VERDICTS_MAX = 256
_PeerId = Annotated[str, msgspec.Meta(max_length=64)]
_PeerIds = Annotated[tuple[_PeerId, ...], msgspec.Meta(max_length=VERDICTS_MAX)]
_Passes = Annotated[int, msgspec.Meta(ge=0, le=1 << 32)]


class SellersRequest(Answer, frozen=True, forbid_unknown_fields=True):
    """An Executor's question for the sellers of a version of `native` that meet its `needs`.

    It also reports the checks since its last request: how many each seller has `passed`, who was
    `outvoted`, and who is `doubted` after a difference that nobody could decide. With any token but
    the owner's, `passed` is ignored, and `outvoted` counts as `doubted`.
    """

    capability: Annotated[str, msgspec.Meta(min_length=1, max_length=CAPABILITY_CHARS_MAX)]
    needs: dict[str, Written] | None = None
    passed: Annotated[dict[_PeerId, _Passes], msgspec.Meta(max_length=VERDICTS_MAX)] | None = None
    doubted: _PeerIds = ()
    outvoted: _PeerIds = ()


class FunctionSeller(Answer, frozen=True):
    """A seller of functions, and this node's record of it.

    `slots` are the direct packs with the request's needs that it runs at once; with 0 it takes only
    tasks, and `note` says why. `rate` is its price of a second of such a pack, in credits. `passed`
    counts its passed checks. It is `suspect` if it or an account that invited it was outvoted, and
    `avoided` for a week after that. `rank` is its place in the list, from 0 for the best, by price,
    expected finish and reputation. If it `keeps_runs`, its packs outlive their connection.
    `bytes_per_s` is the speed at which this node has lately sent it bulk data; 0 if unknown.
    """

    peer: str
    slots: int
    rate: float
    note: str
    passed: int
    suspect: bool
    avoided: bool
    rank: int = 0
    keeps_runs: bool = False
    bytes_per_s: int = 0


class FunctionSellers(Answer, frozen=True):
    """The sellers of functions, the best first. `cores` and `memory_bytes` are the request's needs
    as numbers, and `trading` says whether the committee orders tasks and prepayments now."""

    sellers: tuple[FunctionSeller, ...]
    cores: int
    memory_bytes: int
    trading: bool
