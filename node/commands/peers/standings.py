"""Prints sellers' records and bonds, for `econode peers` and `econode reputation`."""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from econode.text.peer_names import format_peer_name
from node.commands.common import render_table

if TYPE_CHECKING:
    from node.client.client import NodeClient
    from node.monitoring.partners.schemas import CapabilityMarket, MarketSeller, Standing
    from node.schemas.views import Score

_PPM = 1_000_000


def fetch_standings(client: NodeClient, account: str | None = None) -> Sequence[Standing]:
    """The standings of all accounts, or of one. Raises Problem."""
    from node.monitoring.partners import routes

    return client.call(routes.STANDINGS, account=account).standings


def render_standings(title: str, standings: Sequence[Standing]) -> list[str]:
    rows = [
        (standing.peer_id, _describe_score(standing), _describe_bond(standing), standing.record)
        for standing in standings
    ]
    return render_table((title, "reputation", "bond", "record"), rows)


def render_markets(markets: Sequence[CapabilityMarket]) -> list[str]:
    """One row for each seller of each capability."""
    rows = [
        (
            "" if number else market.capability,
            format_peer_name(seller.peer_id, seller.name) if seller.name else seller.peer_id,
            _describe_price(seller),
            _format_score(seller.share_ppm) if seller.delivered else "none",
            seller.record,
        )
        for market in markets
        for number, seller in enumerate(market.sellers)
    ]
    return render_table(("capability", "seller", "price", "your work", "record"), rows)


def _describe_price(seller: MarketSeller) -> str:
    if not seller.is_offering:
        return "no offer"
    return "varies" if seller.price is None else f"{seller.price:,.10g}"


def render_opinions(standing: Standing, score: Score | None) -> list[str]:
    """The sum behind the `score` for commands, functions and models; None if nothing weighs."""
    title = "commands, functions and models"
    if standing.score_ppm is None:
        return [f"{title}: no buyer has rated it"]
    good, bad, score_ppm = (score.good, score.bad, score.score_ppm) if score else (0, 0, 0)
    head = ("buyer", "delivered", "failed", "wrong", "good ppm", "bad ppm")
    rows = [(x.peer_id, x.delivered, x.failed, x.wrong, x.good, x.bad) for x in standing.opinions]
    lines = render_table(head, rows)
    if omitted := standing.buyers - len(rows):
        lines.append(f"and {omitted} more, with less weight")
    result = f"{score_ppm} ppm, or {_format_score(score_ppm)}"
    lines += [
        f"in all, good = {good} and bad = {bad}",
        f"score = 10^6*good // (good + bad + 10^6) = {result}",
    ]
    return [f"{title}: {standing.record}", *(f"  {line}" for line in lines)]


def _describe_score(standing: Standing) -> str:
    parts = ["banned"] * standing.banned + ["avoided"] * standing.avoided + ["new"] * standing.new
    if standing.summary and not standing.new:  # a node of 0.7.0 has only the scores
        return ", ".join([*parts, standing.summary])
    if standing.score_ppm is not None:
        parts.append(_format_score(standing.score_ppm))
    if standing.task_score_ppm is not None:
        parts.append(f"{_format_score(standing.task_score_ppm)} for tasks")
    return ", ".join(parts)


def _format_score(score_ppm: int) -> str:
    return f"{100 * score_ppm / _PPM:.0f} %"


def _describe_bond(standing: Standing) -> str:
    if standing.bonded is None:
        return "not known"
    return f"{standing.bonded:,} credits" if standing.bonded else "none"
