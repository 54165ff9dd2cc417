"""Wants: an account's standing orders to buy or sell lots, and their matching to an auction.

A lot is one named item in an auction. A combinatorial auction lets a bidder price sets of lots
(bundles), and win at most one of them. `Worth` is the value of one such set to the account.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from itertools import combinations

from crdt.facts.auctions import AuctionTerms, Direction
from protocols.agents.strategies import Strategy, Worth


@dataclass(frozen=True, slots=True)
class StandingOrder:
    """A standing order for the lots whose names match shell patterns, at a value or cost of
    `amount`.

    With one pattern, `amount` is for each matching lot. With several, it is for a bundle of one lot
    for each, which only combinatorial auctions offer. `units_max` bounds the lots or units bought
    or sold in all. `strategy` decides the price.
    """

    name: str
    direction: Direction
    """forward: the account buys. reverse: it sells."""
    lots: tuple[str, ...]
    amount: int
    units_max: int
    strategy: Strategy
    margin_ppm: int = 0


def find_want(
    wants: Sequence[StandingOrder], terms: AuctionTerms, left: dict[str, int]
) -> tuple[StandingOrder, tuple[Worth, ...]] | None:
    """The first want that the auction can serve, with the worth of its lots. `left` gives the units
    that each want may still trade, by its name.
    """
    for want in wants:
        units_left = left.get(want.name, want.units_max)
        if want.direction != terms.direction or units_left < 1:
            continue
        worth = tuple(_list_worth(want, terms, units_left))
        if worth:
            return want, worth
    return None


def _list_worth(want: StandingOrder, terms: AuctionTerms, units_left: int) -> Iterator[Worth]:
    if terms.kind != "combinatorial":
        if len(want.lots) == 1:
            for index in _match(want.lots[0], terms, range(len(terms.lots))):
                yield Worth(bytes((index,)), want.amount, terms.lots[index].limit)
        return
    if len(want.lots) == 1:
        yield from _list_combinations(want, terms, units_left)
    elif (chosen := _choose_lot_per_pattern(want, terms)) is not None and len(chosen) <= units_left:
        yield Worth(bytes(chosen), want.amount, _sum_limits(terms, chosen))


def _list_combinations(
    want: StandingOrder, terms: AuctionTerms, units_left: int
) -> Iterator[Worth]:
    """Yield a bundle for every set of up to `units_left` matching lots, the smallest first. Each
    set needs a bundle of its own, because a bidder wins at most one bundle.
    """
    matching = list(_match(want.lots[0], terms, range(len(terms.lots))))
    for count in range(1, min(len(matching), units_left) + 1):
        for lots in combinations(matching, count):
            yield Worth(bytes(lots), want.amount * count, _sum_limits(terms, lots))


def _choose_lot_per_pattern(want: StandingOrder, terms: AuctionTerms) -> list[int] | None:
    """The first matching lot for each pattern, each lot used once; None if a pattern finds none."""
    chosen: list[int] = []
    for pattern in want.lots:
        rest = (index for index in range(len(terms.lots)) if index not in chosen)
        index = next(_match(pattern, terms, rest), None)
        if index is None:
            return None
        chosen.append(index)
    return sorted(chosen)


def _match(pattern: str, terms: AuctionTerms, indexes: Iterator[int] | range) -> Iterator[int]:
    return (index for index in indexes if fnmatchcase(terms.lots[index].name, pattern))


def _sum_limits(terms: AuctionTerms, lots: Sequence[int]) -> int:
    return sum(terms.lots[index].limit for index in lots)
