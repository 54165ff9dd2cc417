"""`econode market` shows task prices, halts of trading after abnormal prices, and signs of
collusion among bidders."""

from collections.abc import Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Annotated

import typer

from node.commands.common import (
    MAIN,
    CommitteeOption,
    HomeOption,
    JsonOption,
    hint,
    make_app,
    open_client,
    render_table,
    shorten,
    show,
)
from node.text.amounts import format_range

if TYPE_CHECKING:
    from node.extras.market.schemas import MarketPrice, ScreenEvidence
    from node.schemas.direct_prices import DirectPrice

LIMIT_MAX = 1_000
POSITIONS_MAX = 20_000
PEER_CHARS = 16

app = make_app("""Show prices, earnings and halts.

These describe the market in which nodes bid to run tasks. A halt is a pause in the sale of one
kind of task.
""")

LimitOption = Annotated[
    int, typer.Option(min=1, max=LIMIT_MAX, help="Maximum number of rows to show.")
]


@app.command("earnings")
def _earnings(
    committee: CommitteeOption = MAIN, home: HomeOption = None, json: JsonOption = False
) -> None:
    """Show what your offers have made since the node started, and why it bid so.

    \b
    Example:
      econode market earnings
    """
    from node.extras.market import routes

    with open_client(home, committee) as client:
        found = client.call(routes.EARNINGS)
    head = ("capability", "bids", "won", "checks", "seconds", "credits")
    rows = [
        (x.name, x.bids, x.won, x.checks, f"{x.run_seconds:.1f}", x.credits) for x in found.offers
    ]
    lines = [
        *render_table(head, rows),
        "",
        *(f"{x.name}: {why}" for x in found.offers for why in x.why),
    ]
    show(found, json, lambda: lines if rows else ["this node offers nothing: see `econode serve`"])
    hint("these are tasks; `econode tabs` shows what calls have earned", json)


@app.command("wishes")
def _wishes(
    limit: LimitOption = 50,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """List the work that buyers wait for because nobody sells it.

    \b
    Example:
      econode market wishes
    """
    from node.tasks.wishes import routes

    with open_client(home, committee) as client:
        found = client.call(routes.LIST, limit=limit)
    head = ("capability", "budget", "buyer", "specification")
    rows = [
        (x.capability.strip(), x.budget, x.buyer, " ".join(x.specification.split()))
        for x in found.wishes
    ]
    show(found, json, lambda: render_table(head, rows) if rows else ["nobody waits for a seller"])
    if found.total > len(rows):
        hint(f"these are {len(rows)} of {found.total} wishes: raise --limit", json)


def _render_direct(prices: Sequence[DirectPrice]) -> list[str]:
    def format_span(values: Sequence[float]) -> str:
        ends = (f"{end:,.2f}".removesuffix(".00") for end in (min(values), max(values)))
        return " to ".join(dict.fromkeys(ends))

    rows = [
        (
            f"model {price.name}" if price.kind == "model" else f"{price.kind}s",
            format_span(price.asks) if price.asks else "",
            format_span(price.recent) if price.recent else "",
            price.unit,
        )
        for price in prices
    ]
    return render_table(("work", "asks", "your recent awards", "credits per"), rows) if rows else []


@app.command("prices")
def prices(
    capability: Annotated[
        str | None,
        typer.Argument(
            metavar="[CAPABILITY]", help="Show the history of this capability.", show_default=False
        ),
    ] = None,
    limit: LimitOption = 50,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Show what tasks, commands, functions and models cost, as asked and as recently awarded.

    Tasks' prices are for a small input; `econode task plan --input FILE` shows them for a given
    file. With a CAPABILITY (a kind of task), shows the history of its posted price: a guide price
    that follows demand and binds nobody.

    \b
    Example:
      econode market prices
      econode market prices words
    """
    from node.extras.market import routes as market_routes

    with open_client(home, committee) as client:
        if capability is None:
            found = client.call_pages(market_routes.PRICES, "prices")
            names = ("capability", "asks", "recent awards", "check fee", "agents", "market")
            rows = [
                (
                    item.name or shorten(item.capability),
                    format_range(item.asks),
                    format_range(item.recent),
                    item.check_fee,
                    item.agents,
                    _describe_market(item),
                )
                for item in found.prices
            ]
            tasks = render_table(names, rows) if rows else []
            direct = _render_direct(found.direct)
            gap = [""] if tasks and direct else []
            show(found, json, lambda: [*tasks, *gap, *direct] or ["nothing is offered"])
            return
        history = client.call(market_routes.HISTORY, capability=capability, limit=limit)
    head = ("position", "time", "price", "before", "agreements", "room", "used", "intervals")
    points = [
        (
            point.position,
            _render_time(point.time_ms),
            point.price,
            point.former,
            point.agreements,
            point.capacity,
            f"{point.utilisation_ppm // 10_000} %",
            point.intervals,
        )
        for point in history.points
    ]
    show(
        history, json, lambda: render_table(head, points) if points else ["no price is posted yet"]
    )


@app.command("halts")
def halts(
    capability: Annotated[
        str | None,
        typer.Argument(
            metavar="[CAPABILITY]", help="Show only halts of this capability.", show_default=False
        ),
    ] = None,
    limit: LimitOption = 50,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Show when the sale of a kind of task was halted, and why.

    \b
    Example:
      econode market halts
    """
    from node.extras.market import routes as market_routes

    with open_client(home, committee) as client:
        found = client.call(market_routes.HALTS, capability=capability, limit=limit)
    head = ("position", "capability", "price", "mean", "awards", "off since", "until", "state")
    rows = [
        (
            item.position,
            item.name or shorten(item.capability),
            item.price,
            item.mean,
            item.awards,
            _render_time(item.since_ms),
            _render_time(item.deadline_ms),
            "over" if item.is_over else "halted",
        )
        for item in found.halts
    ]
    show(found, json, lambda: render_table(head, rows) if rows else ["no market was ever halted"])


@app.command("screens")
def screens(
    positions: Annotated[
        int,
        typer.Option(
            min=1, max=POSITIONS_MAX, help="How many of the newest log entries to screen."
        ),
    ] = 2_000,
    everything: Annotated[
        bool, typer.Option("--all", help="Also show results that are not suspicious.")
    ] = False,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Search the committee's log for signs of collusion among bidders.

    The tests look for bids that are meant to lose (cover bids), bidders that take turns to win,
    fake bidders that raise the price (shills), and trades with oneself (wash trading).

    A finding is a hint to investigate, not proof, and changes no payment.

    \b
    Example:
      econode market screens --positions 5000
    """
    from node.extras.market import routes as market_routes

    with open_client(home, committee) as client:
        found = client.call_pages(
            market_routes.SCREENS, "evidence", positions=positions, everything=everything
        )
    head = ("screen", "parties", "about", "suspicious", "numbers")
    rows = [_render_evidence(item) for item in found.evidence]
    quiet = [f"nothing suspicious from position {found.first} to {found.last}"]
    show(found, json, lambda: render_table(head, rows) if rows else quiet)
    if any(item.suspicious for item in found.evidence):
        hint(
            "a hint to investigate, not proof: docs/spec/protocol-market.md lists harmless causes",
            json,
        )


def _describe_market(item: MarketPrice) -> str:
    if item.halted_until_ms is None:
        return "open"
    return f"halted until {_render_time(item.halted_until_ms)}"


def _render_evidence(item: ScreenEvidence) -> tuple[str, ...]:
    numbers = " ".join(f"{name}={value}" for name, value in item.numbers.items())
    parties = " ".join(peer[-PEER_CHARS:] for peer in item.parties)
    return item.screen, parties, item.about or "", "yes" if item.suspicious else "no", numbers


def _render_time(time_ms: int) -> str:
    """Format a time in UTC, to the second."""
    return datetime.fromtimestamp(time_ms / 1_000, UTC).strftime("%Y-%m-%d %H:%M:%S")
