"""`econode anomalies` shows unusual behaviour of nodes or prices, with the supporting numbers."""

from datetime import UTC, datetime
from typing import TYPE_CHECKING

import typer

from node.commands.common import (
    MAIN,
    CommitteeOption,
    HomeOption,
    JsonOption,
    hint,
    open_client,
    render_table,
    shorten,
    show,
)

if TYPE_CHECKING:
    from node.extras.market.anomaly_schemas import AnomalyFound

PEER_CHARS = 16
CAPABILITY_CHARS = 24


def anomalies(
    committee: CommitteeOption = MAIN, home: HomeOption = None, json: JsonOption = False
) -> None:
    """Show unusual behaviour in the network.

    Each finding names something, such as a node, that behaves unlike its own history or unlike
    others of its kind. A finding is a hint to investigate, not proof, and has no effect on anybody.

    \b
    Example:
      econode anomalies
      econode anomalies --json
    """
    from node.extras.market import routes

    with open_client(home, committee) as client:
        found = client.call(routes.ANOMALIES)
    head = ("kind", "subject", "capability", "observed", "usual", "of", "since (UTC)")
    rows = [_render(item) for item in found.anomalies]
    quiet = [f"nothing unusual from position {found.first} to {found.last}"]
    show(found, json, lambda: render_table(head, rows) if rows else quiet)
    for kind in dict.fromkeys(item.kind for item in found.anomalies):
        rule = next(item.rule for item in found.anomalies if item.kind == kind)
        hint(f"{kind}: {rule}", json)
    if found.skipped:
        hint(f"{found.skipped} entries arrived too fast and were skipped", json)
    if rows:
        hint(
            "a hint to investigate, not proof: docs/reference/anomalies.md lists harmless causes",
            json,
        )


def _render(item: AnomalyFound) -> tuple[str | int, ...]:
    subjects = " ".join(peer[-PEER_CHARS:] for peer in item.subjects) or "the committee"
    capability = shorten(item.capability, CAPABILITY_CHARS)
    if item.observed is None or item.since_ms is None:
        numbers = " ".join(f"{name}={value}" for name, value in item.numbers.items())
        return item.kind, subjects, capability, numbers, "", "", ""
    low = "" if item.low is None else _say(item.low, item.unit)
    high = "" if item.high is None else _say(item.high, item.unit)
    usual = f"{low} to {high}" if low and high else f"at most {high}" if high else f"from {low}"
    since = datetime.fromtimestamp(item.since_ms / 1_000, UTC).strftime("%Y-%m-%d %H:%M:%S")
    observed = _say(item.observed, item.unit)
    return item.kind, subjects, capability, observed, usual, item.count or "", since


def _say(value: int, unit: str | None) -> str:
    """Format a value with its unit; ppm is shown as a percentage with one decimal."""
    if unit == "ppm":
        return f"{value // 10_000}.{value // 1_000 % 10} %"
    return f"{value} {unit}"


def register(app: typer.Typer) -> None:
    app.command("anomalies")(anomalies)
