"""Parses the options that name the goods (lots) in an auction.

`--lot NAME[:LIMIT]` names one lot and its price limit; repeat it for several lots. `--bundle
NAME[,NAME]:PRICE` is a bid on several lots together. The number follows the last colon, so a name
may contain colons. An ambiguous value is refused, with an error that shows how to write it.
"""

import re
from collections.abc import Sequence
from typing import TYPE_CHECKING

import typer

from econode.text.json_text import can_be_seen
from econode.text.quantities import Unclear, read_whole, tidy
from node.text.shell import quote

if TYPE_CHECKING:
    from node.extras.auctions.schemas import AuctionBundle, AuctionLot

NAME_CHARS_MAX = 64
_CLOCK = re.compile(r"(?:^|.*\s)(?:[01]?[0-9]|2[0-3]):[0-5][0-9]")
_SEVERAL = re.compile(r":\s*[0-9][0-9 '._]*,|(?<![0-9]),\S|,[^\s0-9]")
_NUMBER = re.compile(r"[-+0-9 '.,_]*")


def parse_lots(texts: Sequence[str], text: str) -> tuple[AuctionLot, ...]:
    """Parse the values of --lot; `text` describes the first lot. Raises BadParameter."""
    from node.extras.auctions.schemas import AuctionLot

    lots = []
    for number, item in enumerate(texts):
        name, limit = _split_lot(item)
        lots.append(AuctionLot(name=name, limit=limit, text=text if number == 0 else ""))
    return tuple(lots)


def _split_lot(item: str) -> tuple[str, int]:
    name, colon, limit = item.rpartition(":")
    if _SEVERAL.search(name if _NUMBER.fullmatch(tidy(limit)) else item):
        options = " ".join(f"--lot {quote(part.strip())}" for part in item.split(","))
        raise typer.BadParameter(
            f"{item!r} looks like several lots (items to auction): write {options}"
        )
    if _CLOCK.fullmatch(item.strip()):
        time = quote(f"{item.strip()}:0")
        priced = quote(f"{name.strip()}: {limit.strip()}")
        raise typer.BadParameter(
            f"the lot (item to auction) {item!r} is ambiguous, since it could end with a time of"
            f" day or a limit on the price: write {time} for the time,"
            f" {priced} for a limit of {limit.strip()}"
        )
    if colon:
        return (_check_name(name), _read_price(limit, item, 0))
    return (_check_name(item), 0)


def parse_bundle(text: str) -> tuple[str, int]:
    """Split a --bundle into its comma-separated names and its price. Raises BadParameter."""
    names, colon, price = text.rpartition(":")
    if not colon or not names.strip():
        raise typer.BadParameter(
            f"expected LOT[,LOT]:PRICE (the items to bid for, and their total price), got {text!r}"
        )
    return names, _read_price(price, text, 1)


def name_bundle(names: str, price: int, known: Sequence[str]) -> AuctionBundle:
    """Build a bundle from comma-separated lot names.

    The auction's `known` lots decide where to split, because a lot's name may contain commas.
    """
    from node.extras.auctions.schemas import AuctionBundle

    lots = _split_names(names.strip(), sorted(known, key=len, reverse=True))
    return AuctionBundle(
        lots=tuple(lots or (_check_name(name) for name in names.split(","))), price=price
    )


def _split_names(text: str, known: Sequence[str]) -> list[str] | None:
    for name in known:
        rest = text.removeprefix(name).lstrip()
        if not text.startswith(name) or (rest and not rest.startswith(",")):
            continue
        if not rest:
            return [name]
        others = _split_names(rest[1:].lstrip(), known)
        if others is not None:
            return [name, *others]
    return None


def _check_name(text: str) -> str:
    name = text.strip()
    if not 1 <= len(name) <= NAME_CHARS_MAX or not can_be_seen(name):
        raise typer.BadParameter(
            f"{text!r}: the name of a lot (item to auction) must have 1 to {NAME_CHARS_MAX}"
            " visible characters"
        )
    return name


def _read_price(price: str, where: str, least: int) -> int:
    try:
        return read_whole(price, least)
    except Unclear as error:
        shown = "" if tidy(price) == tidy(where) else f"{where!r}: "
        raise typer.BadParameter(f"{shown}{error}") from None
