"""The commands `econode directory find` and `show`, which show sellers' offers and reputation."""

from datetime import UTC, datetime
from typing import Annotated

import typer

from node.commands.common import (
    MAIN,
    CommitteeOption,
    HomeOption,
    JsonOption,
    hint,
    make_app,
    open_client,
    render_pairs,
    render_table,
    show,
)
from node.commands.reading import read_peer_part, resolve_peer
from node.schemas.views import CARDS_PER_PAGE_MAX, Card

VALUE_MAX = (1 << 63) - 1

app = make_app("""Find agents by capability, score or price.

An agent is a node that runs tasks for pay. A capability is a kind of task that it offers, and
its score is its reputation.
""")


@app.command("find")
def find(
    capability: Annotated[
        str | None,
        typer.Option(metavar="NAME", help="Only agents that offer this capability, by name or id."),
    ] = None,
    min_score: Annotated[
        int, typer.Option(min=0, max=1_000_000, help="Minimum reputation score, in ppm.")
    ] = 0,
    min_stake: Annotated[
        int, typer.Option(min=0, max=VALUE_MAX, help="Minimum active bond, in credits.")
    ] = 0,
    max_price: Annotated[
        int | None, typer.Option(min=0, max=VALUE_MAX, help="Maximum advertised price, in credits.")
    ] = None,
    limit: Annotated[
        int, typer.Option(min=1, max=CARDS_PER_PAGE_MAX, help="Maximum number of agents to show.")
    ] = 100,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Search for agents (nodes that offer to run tasks), best reputation first.

    Omits agents whose published offers have expired, who are banned, or who signed two conflicting
    versions of their own log. Scores and security deposits (bonds) come from the shared ledger;
    prices and addresses are self-reported.

    \b
    Example:
      econode directory find --capability word-count --min-score 500000
    """
    from node.routes import core as routes
    from node.schemas.needs import format_resources

    with open_client(home, committee) as client:
        page = client.call(
            routes.FIND_CARDS,
            capability=capability,
            score_min=min_score,
            bond_min=min_stake,
            price_max=max_price,
            limit=limit,
        )
    head = ("agent", "score ppm", "bonded", "price", "offers", "resources", "direct work ppm")
    rows = [
        (
            card.peer_id,
            card.score_ppm,
            card.bonded,
            card.price_hint,
            ", ".join(offer.name for offer in card.capabilities),
            format_resources(card.resources),
            card.direct_score_ppm,
        )
        for card in page.cards
    ]
    show(page, json, lambda: render_table(head, rows) if rows else ["no agent"])
    if page.found > len(page.cards):
        hint(f"{page.found} agents were found: see --limit", json)


@app.command("show")
def show_card(
    agent: Annotated[
        str, typer.Argument(metavar="PEERID", help="The agent's PeerId.", parser=read_peer_part)
    ],
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Show the offers and addresses that an agent (a node that runs tasks for pay) published.

    This record is called the agent's card. The latest one is shown, even if it is no longer valid.

    \b
    Example:
      econode directory show 12D3KooW…
    """
    from node.routes import core as routes

    with open_client(home, committee) as client:
        card = client.call(routes.CARD, agent=resolve_peer(client, agent))
    show(card, json, lambda: _render(card))


def _render(card: Card) -> list[str]:
    from node.schemas.needs import format_resources

    return render_pairs(
        [
            ("agent", card.peer_id),
            ("state", card.state),
            ("score ppm", card.score_ppm),
            ("direct work ppm", "new" if card.direct_score_ppm is None else card.direct_score_ppm),
            ("bonded", card.bonded),
            ("price hint", card.price_hint),
            *([("resources", format_resources(card.resources))] if card.resources else []),
            ("expires", _render_time(card.expires_ms)),
            *(("address", address) for address in card.addresses),
            *(
                ("offers", f"{offer.name} {offer.version}  {offer.id}")
                for offer in card.capabilities
            ),
            ("log position", card.position),
            ("entry", card.entry),
        ]
    )


def _render_time(time_ms: int) -> str:
    """Format a time that a peer claims, which may be beyond the range of `datetime`."""
    try:
        return datetime.fromtimestamp(time_ms // 1000, UTC).isoformat()
    except OverflowError, ValueError, OSError:
        return f"{time_ms} ms after 1970"
