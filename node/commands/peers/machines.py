"""The options of `econode peers` and `econode member leave` for the owner's own machines."""

import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

import typer

from econode.text.peer_names import format_peer_name
from econode.text.quantities import Unclear
from node.client.client import NodeClient
from node.commands.accounts import confirm_account, read_claims
from node.commands.asking import confirm
from node.commands.common import hint, open_client, render_table, shorten, show
from node.commands.naming import get_noted_home
from node.home.known_names import find_account
from node.home.names import read_names
from node.membership.machines import routes
from node.membership.machines.schemas import OwnMachine, OwnMachines
from node.problem import Problem
from node.routes.core import LEAVE

_PART_CHARS_MIN = 6


def show_machines(home: Path | None, as_json: bool) -> None:
    with open_client(home) as client:
        _show(client.call(routes.LIST), client.info.peer_id, as_json)


def remove_machine(text: str, home: Path | None, as_json: bool) -> None:
    with open_client(home) as client:
        before = client.call(routes.LIST)
        peer = _find_machine(before, text)
        risk = f"{peer} loses all rights on your machines, and can return only with a new home."
        confirm(risk, "Remove it?", is_confirmed=False)
        _show(client.call(routes.REMOVE, peer=peer), client.info.peer_id, as_json)
    for victim, remover in before.removed_by.items():
        if remover == peer != victim:
            remedy = f"econode peers --reinstate {victim}"
            hint(f"it has removed a machine; if that was not you: {remedy}", as_json)
    if any(machine.invited_by == peer for machine in before.machines):
        hint("the listed machines that it has invited stay: remove any that is not yours", as_json)
    if any(machine.peer_id == peer and not machine.connected for machine in before.machines):
        hint("if you have removed another machine on that one, check this list for it", as_json)
    if any(machine.peer_id == peer and machine.member for machine in before.machines):
        hint(
            "it still has a seat in the committee: see `econode member remove`, or, if the others"
            " have no quorum, docs/reference/recovery.md#go-on-after-a-lost-quorum",
            as_json,
        )


def reinstate_machine(text: str, home: Path | None, as_json: bool) -> None:
    with open_client(home) as client:
        before = client.call(routes.LIST)
        peer = _find_machine(before, text)
        if remover := before.removed_by.get(peer):
            risk = (
                f"{peer} can then run any code as you again, so it must be in your hands."
                f" {remover}, which has removed it, is removed in its place."
            )
            confirm(risk, "Reinstate it?", is_confirmed=False)
        _show(client.call(routes.REINSTATE, peer=peer), client.info.peer_id, as_json)
    hint("remove any listed machine that is not yours, and renew any `peers --grant`", as_json)


def hand_over(client: NodeClient, text: str, is_confirmed: bool, as_json: bool) -> None:
    peer = _find_machine(client.call(routes.LIST), text)
    risk = (
        f"{peer} will keep the ledger alone. It should stay on, and your partners must be able to"
        " reach it: see `econode doctor` there."
    )
    confirm(risk, "Hand the ledger over?", is_confirmed=is_confirmed)
    executed = client.call(LEAVE, to=peer)
    show(executed, as_json, lambda: [f"{peer} keeps the ledger after position {executed.position}"])
    hint("make backups there from now on: econode ledger backup", as_json)


def _find_machine(listing: OwnMachines, text: str) -> str:
    """The PeerId of the one machine that `text` means: by a part of its id, or by its name."""
    known = [
        *(machine.peer_id for machine in listing.machines),
        *{*listing.removed, *listing.removed_by},
    ]
    part = text.lstrip("….")
    matches = [peer for peer in known if len(part) >= _PART_CHARS_MIN and part in peer]
    if not matches:
        claims = {peer: name for peer, name in read_claims(known).items() if peer in known}
        if claimant := find_account(text, claims):
            try:
                confirm_account(text, claimant, claims[claimant])
            except Unclear as error:
                raise typer.BadParameter(str(error)) from None
            return claimant
    if len(matches) != 1:
        detail = f"expected one of your machines to match {text!r}, found {len(matches)}"
        raise Problem("not-found", detail, remedy="see `econode peers --mine`", status=404)
    return matches[0]


def _show(listing: OwnMachines, me: str, as_json: bool) -> None:
    rows = [
        (machine.peer_id, ", ".join(_describe(machine, me)), machine.invited_by)
        for machine in listing.machines
    ]
    rows += [(peer, "removed", None) for peer in listing.removed]
    empty_message = "no machines; to add yours: econode invite --mine"
    show(listing, as_json, lambda: _render(rows) if rows else [empty_message])
    if not all(machine.knows_removals for machine in listing.machines):
        hint(
            "a machine confirms a removal when it connects to this one; if it stays unconfirmed in"
            " `econode peers --mine`, repeat the removal there, and see `econode status`",
            as_json,
        )


def _render(rows: Sequence[tuple[str, str, str | None]]) -> list[str]:
    """A script gets whole PeerIds, and the names in a last column."""
    head = ("machine", "state", "invited by")
    if sys.stdout.isatty():
        short_rows = [(shorten(peer), state, shorten(inviter)) for peer, state, inviter in rows]
        return render_table(head, short_rows)
    names = {peer: f"~{claim}" for peer, claim in read_claims().items() if claim}
    names |= read_names(get_noted_home().path)
    named_rows = [(peer, *rest, format_peer_name(peer, names.get(peer))) for peer, *rest in rows]
    return render_table((*head, "name"), named_rows)


def _describe(machine: OwnMachine, me: str) -> Iterator[str]:
    if machine.peer_id == me:
        yield "this one"
    else:
        yield "connected" if machine.connected else "not connected"
    if machine.member:
        yield "keeps the ledger"
    if not machine.knows_removals:
        yield "removal unconfirmed"
