"""Formats the lines about direct calls in `econode status` and `econode tabs`.

Prepaid credits are in tabs: payment channels that pay for direct calls to one seller each.
"""

from collections.abc import Mapping

from econode.text.peer_names import format_peer_name
from econode.text.quantities import format_count
from node.machine.local_time import tell_clock
from node.schemas.status import Prepaid, RunsAt, SellerOutlook


def list_call_rows(
    prepaid: Prepaid | None, names: Mapping[str, str | None]
) -> list[tuple[str, str]]:
    """The rows, as label and text. `names` are by PeerId."""
    if prepaid is None:
        return []
    rows = [("prepaid", _describe_tabs(prepaid))] if prepaid.credits else []
    for seller in prepaid.outlook or ():
        name = format_peer_name(seller.peer, names.get(seller.peer))
        rows.append(("calls", _describe_outlook(seller, name)))
    if prepaid.outlook == ():
        rows.append(("calls", "no other node is known to sell"))
    for runs in prepaid.runs:
        rows.append(
            ("runs", _describe_runs(runs, format_peer_name(runs.peer, names.get(runs.peer))))
        )
    if prepaid.selling:
        calls = format_count(prepaid.selling, "direct call")
        rows.append(("runs here", f"{calls}; running ones lose their work if this node stops"))
    if prepaid.owes:
        owed = format_count(prepaid.owes, "credit")
        rows.append(("owes", f"{owed} for work on account; it pays as soon as the committee can"))
    if prepaid.is_owed:
        rows.append(("is owed", f"{format_count(prepaid.is_owed, 'credit')} for work on account"))
    return rows


def _describe_tabs(prepaid: Prepaid) -> str:
    amount = (
        f"{format_count(prepaid.credits, 'credit')} at {format_count(prepaid.sellers, 'seller')}"
    )
    until = "" if prepaid.until_ms is None else f" until {tell_clock(prepaid.until_ms)}"
    if not prepaid.committee_unreachable:
        return f"{amount}; they pay for direct calls{until}, even without the committee"
    sellers = prepaid.outlook or ()
    working = [seller.prepaid for seller in sellers if seller.prepaid and not seller.obstacle]
    if not working:
        return f"{amount}, where no call works now"
    amount = f"{format_count(sum(working), 'credit')} at {format_count(len(working), 'seller')}"
    return f"direct calls still work{until}, for {amount}"


def _describe_outlook(seller: SellerOutlook, name: str) -> str:
    if seller.obstacle:
        return f"do not work with {name}: {seller.obstacle}"
    if seller.free:
        return f"work with {name}, for free"
    prepaid = format_count(seller.prepaid, "credit")
    text = f"work with {name}, for {prepaid} prepaid and {seller.on_account} on account"
    if seller.seconds is None:
        return text
    minutes = seller.seconds // 60
    duration = f"{minutes // 60} hours" if minutes >= 120 else format_count(minutes, "minute")
    return f"{text}: {duration} on {format_count(seller.slots, 'core')}"


def _describe_runs(runs: RunsAt, name: str) -> str:
    finished = f" and {runs.finished} finished" if runs.finished else ""
    text = f"{runs.runs} under way{finished} at {name}"
    if not runs.connected:
        return f"{text}, which is not connected; they go on if its machine runs"
    return f"{text}, {runs.frozen} frozen" if runs.frozen else text
