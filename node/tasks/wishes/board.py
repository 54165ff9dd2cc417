"""Reads the wishes that peers have published: requests for capabilities that lack sellers."""

import heapq
from functools import lru_cache, partial

from identity.errors import InvalidBytes
from identity.keys import compute_peer_id
from node.place import Place
from node.tasks.wishes.schemas import MarketWish, MarketWishes
from protocols.tasks.wishes import WISHES, Wish, WishList, decode_wishes

BUYERS_MAX = 256


def read_wishes(place: Place) -> list[tuple[bytes, Wish]]:
    """List a committee's valid wishes as (buyer, wish), the richest buyer first.

    Anybody can create many accounts, so only the wishes of the `BUYERS_MAX` buyers with the most
    free credits are listed.
    """
    directory = place.node.logs.directory
    now_ms = place.estimate_agreed_ms()
    values = {
        author: published.value
        for author in directory.get_authors()
        if (published := directory.get_data(author, *WISHES)) and not directory.is_frozen(author)
    }
    return [
        (buyer, wish)
        for buyer in heapq.nlargest(BUYERS_MAX, values, partial(get_free_credits, place))
        for wish in _decode(values[buyer]).list_valid(place.id, now_ms)
    ]


def get_free_credits(place: Place, buyer: bytes) -> int:
    return place.chain.state.stake.get(buyer, "free")


@lru_cache(2 * BUYERS_MAX)
def _decode(value: bytes) -> WishList:
    try:
        return decode_wishes(value)
    except InvalidBytes:  # a newer format, or garbage
        return WishList((), 0)


class Board:
    """Lists the wishes in one committee for the API."""

    def __init__(self, place: Place) -> None:
        self._place = place

    def describe(self, limit: int) -> MarketWishes:
        wishes = read_wishes(self._place)
        shown = (
            MarketWish(compute_peer_id(buyer), wish.capability, wish.specification, wish.budget)
            for buyer, wish in wishes[:limit]
        )
        return MarketWishes(tuple(shown), len(wishes))
