"""Wishes: buyers' public requests for a capability that nobody sells at the moment.

A seller may respond with an on-demand offer; `OnDemandOffer` decides how long that stays. A buyer
publishes its wishes as one value of its application data. They bind nobody.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Annotated

import msgspec

from identity import schema
from identity.schema import Amount, CommitteeId, Positive

WISHES = ("econode", "wishes")
"""The namespace and the key of the list."""
WISHES_MAX = 16
LIST_BYTES_MAX = 40 * 1024
LIFE_MS_MAX = 3_600_000

WishedName = Annotated[
    str, msgspec.Meta(pattern=r"^[a-z0-9._-]{1,64}(@[a-z0-9._-]{1,64})?$", max_length=129)
]
Specification = Annotated[str, msgspec.Meta(max_length=500)]


class Wish(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One wish. `capability` is NAME, NAME@VERSION or a hex id; `specification` is for people."""

    committee: CommitteeId
    capability: WishedName
    specification: Specification
    budget: Positive | None


class WishList(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One buyer's wishes. `expires_ms` is agreed time."""

    wishes: Annotated[tuple[Wish, ...], msgspec.Meta(max_length=WISHES_MAX)]
    expires_ms: Amount

    def list_valid(self, committee: bytes, now_ms: int) -> list[Wish]:
        is_valid = now_ms < self.expires_ms <= now_ms + LIFE_MS_MAX
        return [wish for wish in self.wishes if is_valid and wish.committee == committee]


def encode_wishes(wishes: Iterable[Wish], expires_ms: int) -> bytes:
    return schema.encode(WishList(tuple(wishes), expires_ms))


def decode_wishes(data: bytes) -> WishList:
    """Decode a buyer's published wishes. Raises InvalidBytes."""
    return schema.decode(data, WishList, size_max=LIST_BYTES_MAX)


def find_objection(wish: Wish, price: int, free: int, *, is_served: bool) -> str:
    """The reason for which a seller that asks `price` ignores a wish, or "" if there is none. The
    buyer has `free` credits; `is_served` says whether the seller accepts that buyer.
    """
    if not is_served:
        return "that account is not among its buyers"
    if wish.budget is not None and wish.budget < price:
        return f"the budget of {wish.budget} is below its price of {price}"
    if free < price:
        return f"that account cannot pay its price of {price}"
    return ""


@dataclass(slots=True)
class OnDemandOffer:
    """Decides when an on-demand offer begins and ends.

    Making and withdrawing an offer cost a fee each, and keeping it is free. So each offer that
    brought no work doubles the duration of the next. The fees for fruitless wishes then grow only
    with the logarithm of time, and yet no buyer is turned away.
    """

    base_ms: int
    is_offered: bool = False
    _in_vain: int = 0
    _has_worked: bool = False
    _needed_ms: int = 0

    @property
    def offer_duration_ms(self) -> int:
        return self.base_ms << self._in_vain

    def note_work(self, now_ms: int) -> None:
        self._needed_ms = now_ms
        self._has_worked = True
        self._in_vain = 0

    def advance(self, now_ms: int, *, is_wished: bool) -> bool:
        """Begin or end the offer as needed, and return whether `is_offered` has changed."""
        was_offered = self.is_offered
        if is_wished:
            self.is_offered = True
            self._needed_ms = now_ms
        elif was_offered and now_ms >= self._needed_ms + self.offer_duration_ms:
            if not self._has_worked:
                self._in_vain += 1
            self.is_offered = self._has_worked = False
        return self.is_offered != was_offered
