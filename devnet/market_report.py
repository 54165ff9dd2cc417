"""The report on a devnet's first market, as JSON fields and as text."""

from itertools import groupby

import msgspec

from devnet.command_report import render_rows
from econode.text.quantities import format_count


class JudgedOrder(msgspec.Struct, frozen=True, kw_only=True):
    """The winner of one auction, and the buyer's verdict on its answer."""

    seller: str
    is_accepted: bool


class FirstMarketReport(msgspec.Struct, kw_only=True):
    """The field `market` of a devnet's summary. Nodes are named as `node-3`.

    Each step fills in its fields, so those after a `failure` keep their defaults.
    """

    failure: str = ""
    capability: str = ""
    buyer: str
    liar: str
    honest: str
    prices: dict[str, int]
    """The credits that each seller asks."""
    orders: tuple[JudgedOrder, ...] = ()
    later_buyer: str = ""
    heard_wrong: int = 0
    later_seller: str = ""
    """A node that has only heard of so many wrong answers, and the winner of its first order."""
    seconds: float = 0.0


def render_market(report: FirstMarketReport) -> list[str]:
    """The report in 80 columns."""
    liar, honest = (f"{x} for {report.prices[x]}" for x in (report.liar, report.honest))
    rows = [("market", f"agents sell `{report.capability}`: {liar} credits, {honest}")]
    first = 1
    for order, equal in groupby(report.orders):
        last = first + len(list(equal)) - 1
        label = f"order {first}" if first == last else f"orders {first}-{last}"
        verdict = (
            "right, accepted and paid"
            if order.is_accepted
            else "wrong, refused and the price burned"
        )
        rows.append((label, f"{report.buyer} hires {order.seller}: {verdict}"))
        first = last + 1
    if report.later_seller:
        heard = (
            f"{report.later_buyer} has heard of {format_count(report.heard_wrong, 'wrong answer')}"
        )
        rows.append(("gossip", f"{heard}, and hires {report.later_seller} at once"))
    return render_rows([*rows, ("FAILED", report.failure)])
