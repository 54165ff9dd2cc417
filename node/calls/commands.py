"""The command `econode tabs`, which lists the prepaid balances (tabs) that pay for direct calls."""

from typing import TYPE_CHECKING

import typer

from node.commands.common import (
    HomeOption,
    JsonOption,
    open_client,
    render_table,
    show,
)

if TYPE_CHECKING:
    from node.calls.schemas import Tabs


def _list(home: HomeOption = None, as_json: JsonOption = False) -> None:
    """Show the credits set aside for calls.

    Calls to a model, and those of `node.call`, are paid from a tab at their seller. The node
    funds it by itself. This also lists the sellers that it has asked.

    \b
    Example:
      econode tabs
    """
    from node.calls import routes

    with open_client(home) as client:
        listing = client.call(routes.LIST)
    show(listing, as_json, lambda: _render(listing))


def _render(listing: Tabs) -> list[str]:
    from node.commands.status.prepaid import list_call_rows

    head = ("role", "peer", "calls", "used", "unspent", "paid out", "under way")
    rows = [
        (
            tab.role,
            tab.peer,
            tab.calls,
            f"{tab.total:.3f}",
            f"{tab.cover - tab.total:.3f}",
            tab.paid,
            tab.under_way,
        )
        for tab in listing.tabs
    ]
    lines = list(render_table(head, rows)) if rows else ["no tabs: the first call opens one"]
    if labelled := list_call_rows(listing.prepaid, {}):
        lines += ["", *(f"{label}: {text}" for label, text in labelled)]
    sellers = [
        (
            seller.name,
            seller.peer,
            seller.rates.describe() if seller.rates else "none",
            "" if seller.first_byte_ms is None else f"{seller.first_byte_ms:.0f} ms",
            seller.note,
        )
        for seller in listing.sellers
    ]
    if sellers:
        lines += ["", *render_table(("name", "seller", "price", "first byte", "note"), sellers)]
    lines += [
        "",
        f"since the start: {listing.spent:.3f} credits spent, {listing.earned:.3f} earned",
    ]
    return lines


def register(root: typer.Typer) -> None:
    root.command("tabs")(_list)
