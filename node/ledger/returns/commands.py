"""The command `econode returns`, which shows and sets what a seller pays back to its buyers."""

from typing import Annotated

import typer

from node.commands.common import HomeOption, JsonOption, open_client, render_table, show
from node.commands.reading import parse_percent


def _returns(
    share: Annotated[
        str | None,
        typer.Argument(
            metavar="[SHARE]",
            help="The share to return each day from now on; 0% for none.",
            show_default=False,
        ),
    ] = None,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Return earned credits to your buyers.

    Each day your node pays a share of its surplus with each partner back, so that those who only
    buy do not run out. The share is 2% in a new network of `econode up`, and else 0%. Without
    SHARE, shows the share and the surpluses.

    \b
    Example:
      econode returns
      econode returns 10%
    """
    from node.ledger.returns import routes
    from node.ledger.returns.schemas import ReturnsOrder

    order = None if share is None else ReturnsOrder(parse_percent(share))
    with open_client(home) as client:
        returns = client.call(routes.SHOW) if order is None else client.call(routes.SET, order)
    rows = [(partner.peer_id, partner.surplus, partner.returned) for partner in returns.partners]
    table = render_table(("partner", "surplus", "returned"), rows) if rows else []
    title = f"this node returns {returns.daily_ppm / 10_000:g}% of its surplus a day"
    show(returns, json, lambda: [title, *table])


def register(root: typer.Typer) -> None:
    root.command("returns")(_returns)
