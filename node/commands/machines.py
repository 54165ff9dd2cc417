"""The options of `econode peers` and `econode member leave` for the owner's own machines."""

from collections.abc import Iterator
from pathlib import Path

from node.client.client import NodeClient
from node.commands.asking import confirm
from node.commands.common import hint, open_client, render_table, show
from node.features.machines import routes
from node.features.machines.schemas import OwnMachine, OwnMachines
from node.problem import Problem
from node.routes.core import LEAVE

_PART_CHARS_MIN = 6


def show_machines(home: Path | None, as_json: bool) -> None:
    with open_client(home) as client:
        _show(client.call(routes.LIST), client.info.peer_id, as_json)


def remove_machine(named: str, home: Path | None, as_json: bool) -> None:
    with open_client(home) as client:
        before = client.call(routes.LIST)
        peer = _find(before, named)
        risk = f"{peer} loses all rights on your machines, and can return only with a new home."
        confirm(risk, "Remove it?", is_confirmed=False)
        _show(client.call(routes.REMOVE, peer=peer), client.info.peer_id, as_json)
    if any(each.invited_by == peer for each in before.machines):
        hint("the listed machines that it has invited stay: remove any that is not yours", as_json)
    if any(each.peer_id == peer and not each.connected for each in before.machines):
        hint("if you have removed another machine on that one, check this list for it", as_json)
    if any(each.peer_id == peer and each.member for each in before.machines):
        hint(
            "it still has a seat in the committee: see `econode member remove`, or, if the others"
            " have no quorum, docs/reference/successor.md",
            as_json,
        )


def hand_over(client: NodeClient, named: str, is_confirmed: bool, as_json: bool) -> None:
    peer = _find(client.call(routes.LIST), named)
    risk = (
        f"{peer} will keep the ledger alone. It should stay on, and your partners must be able to"
        " reach it: see `econode doctor` there."
    )
    confirm(risk, "Hand the ledger over?", is_confirmed=is_confirmed)
    done = client.call(LEAVE, to=peer)
    show(done, as_json, lambda: [f"{peer} keeps the ledger after position {done.position}"])
    hint("make backups there from now on: econode ledger backup", as_json)


def _find(found: OwnMachines, named: str) -> str:
    """The PeerId of the one machine of which `named` is the PeerId, or a part of it."""
    known = [*(each.peer_id for each in found.machines), *found.removed]
    matches = [peer for peer in known if len(named) >= _PART_CHARS_MIN and named in peer]
    if len(matches) != 1:
        detail = f"expected one of your machines to match {named!r}, found {len(matches)}"
        raise Problem("not-found", detail, remedy="see `econode peers --mine`", status=404)
    return matches[0]


def _show(found: OwnMachines, me: str, as_json: bool) -> None:
    rows = [(x.peer_id, ", ".join(_describe(x, me)), x.invited_by) for x in found.machines]
    rows += [(peer, "removed", None) for peer in found.removed]
    nothing = "no machines; to add yours: econode invite --mine"
    head = ("machine", "state", "invited by")
    show(found, as_json, lambda: render_table(head, rows) if rows else [nothing])
    if not all(each.knows_removals for each in found.machines):
        hint(
            "a machine confirms a removal when it connects to this one; if it stays unconfirmed in"
            " `econode peers --mine`, repeat the removal there",
            as_json,
        )


def _describe(machine: OwnMachine, me: str) -> Iterator[str]:
    if machine.peer_id == me:
        yield "this one"
    else:
        yield "connected" if machine.connected else "not connected"
    if machine.member:
        yield "keeps the ledger"
    if not machine.knows_removals:
        yield "removal unconfirmed"
