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
    from node.features.calls.schemas import CallRates, Tabs


def _list(home: HomeOption = None, as_json: JsonOption = False) -> None:
    """Show the credits set aside for calls.

    Calls to a model, and those of `node.call`, are paid from a tab at their seller. The node
    funds it by itself. This also lists the sellers that it has asked.

    \b
    Example:
      econode tabs
    """
    from node.features.calls import routes

    with open_client(home) as client:
        found = client.call(routes.LIST)
    show(found, as_json, lambda: _render(found))


def _render(found: "Tabs") -> list[str]:
    from node.commands.prepaid import list_call_rows

    head = ("role", "peer", "calls", "used", "unspent", "paid out", "under way")
    rows = [
        (x.role, x.peer, x.calls, f"{x.total:.3f}", f"{x.cover - x.total:.3f}", x.paid, x.under_way)
        for x in found.tabs
    ]
    lines = list(render_table(head, rows)) if rows else ["no tabs: the first call opens one"]
    if labelled := list_call_rows(found.prepaid, {}):
        lines += ["", *(f"{label}: {text}" for label, text in labelled)]
    sellers = [
        (
            x.name,
            x.peer,
            _render_rates(x.rates),
            "" if x.first_byte_ms is None else f"{x.first_byte_ms:.0f} ms",
            x.note,
        )
        for x in found.sellers
    ]
    if sellers:
        lines += ["", *render_table(("name", "seller", "price", "first byte", "note"), sellers)]
    lines += ["", f"since the start: {found.spent:.3f} credits spent, {found.earned:.3f} earned"]
    return lines


def _render_rates(rates: "CallRates | None") -> str:
    if rates is None:
        return "none"
    if rates.per_call:
        return f"{rates.per_call:g} a call"
    return f"{rates.per_million_inputs} in, {rates.per_million_outputs} out per million"


def register(root: typer.Typer) -> None:
    root.command("tabs")(_list)
