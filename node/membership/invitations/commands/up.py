"""econode up: creates a home (the node's data directory) and a network if needed, runs the node,
and invites a partner."""

from functools import partial
from typing import TYPE_CHECKING, Annotated

import typer

from node.commands.admin.first_start import prepare
from node.commands.admin.home import (
    ListenOption,
    avoid_busy_port,
    choose_listening,
    describe_home,
    make_files,
)
from node.commands.common import BuyersOption, HomeOption, JsonOption, hint, open_home, show
from node.home.credits import POOL_FREE, POOL_INVITED
from node.machine.local_time import tell_day
from node.membership.commands.genesis import found_network
from node.membership.invitations.commands.opening import (
    OpenPortOption,
    StunOption,
    settle_opening,
    settle_stun,
    warn_of_bridge,
)
from node.membership.invitations.commands.roles import (
    awaits_partners,
    name_after_machine,
)
from node.membership.invitations.commands.service import ServiceOption, require_manager
from node.membership.invitations.commands.sharing import (
    ShareOption,
    settle_sharing,
)
from node.membership.invitations.commands.starting import NodeStart, start_node
from node.membership.invitations.commands.volunteering import (
    VolunteerOption,
    record_volunteer_choice,
)
from node.network.router import WAYS_OUT

if TYPE_CHECKING:
    from node.client.client import NodeClient
    from node.home.folder import Home
    from node.membership.invitations.schemas import InvitationLine

_PARTNER_PART = 5
"""The first partner's invitation carries at most 1/_PARTNER_PART of the founder's free credits."""
_VALID_MS = 7 * 86_400_000


_AddressOption = Annotated[
    str | None,
    typer.Option(
        metavar="HOST:PORT",
        help="Where partners reach this machine, such as its address in a VPN or a forwarded"
        " port. It is kept. [all addresses of this machine]",
    ),
]
_RelayOption = Annotated[
    str | None,
    typer.Option(
        metavar="PEERID@ADDRESS",
        help="Be reached through this relay, as `econode relay` printed it. It is kept.",
    ),
]


def _up(
    share: ShareOption = None,
    buyers: BuyersOption = None,
    listen: ListenOption = None,
    address: _AddressOption = None,
    home: HomeOption = None,
    json: JsonOption = False,
    volunteer: VolunteerOption = None,
    open_port: OpenPortOption = None,
    service: ServiceOption = False,
    stun: StunOption = None,
    relay: _RelayOption = None,
) -> None:
    """Start your node and invite a partner.

    Creates a home and a network if there is none, and runs the node until Ctrl-C. Run it again to
    start the same node, also one that has joined another's network.

    Until a partner has joined, the founder's node prints an invitation, the same one each time. It
    carries starting credits, and the founder's consent to one seat in the committee. A node
    that offers work posts the bond that it lacks. A lone founder is offered newer rules.
    Behind a router, it offers to open a port there. With --json, prints one document when the
    node is ready.

    \b
    Example:
      econode up
      econode up --open-port
      econode up --service
      econode up --share --address 192.0.2.7:4710
    """
    from node.home.addresses import check_dialable

    _check_buyers(buyers, share)
    address = None if address is None else check_dialable(address, "--address")
    if service:
        require_manager()
    node_home = open_home(home)
    prepare(node_home)
    node_home.make_folder()
    with node_home.lock():
        _complete_home(node_home, listen or [], address, json)
        settle_sharing(node_home, share, buyers, may_ask=not json)
        record_volunteer_choice(node_home, volunteer, may_ask=not json)
        settle_opening(node_home, open_port, may_ask=not json)
        _store_relay(node_home, relay)
        settle_stun(node_home, stun, may_ask=not json)
    conclude = partial(_print_document if json else _print_invitation, node_home)
    raise typer.Exit(start_node(NodeStart(node_home, json, service, conclude=conclude)))


def _check_buyers(buyers: str | None, share: bool | None) -> None:
    from node.home.buyers import split_buyers

    if buyers is not None:
        if not share:
            raise typer.BadParameter("--buyers says whom this machine serves: add --share")
        split_buyers([buyers])


def _complete_home(home: Home, listen: list[str], address: str | None, as_json: bool) -> None:
    from node.home.addresses import check_dialable, find_dialable
    from node.home.config_edits import set_key
    from protocols.genesis import derive_network_name

    home.check_key_kept()
    listen = choose_listening(home, listen)
    is_founding = not home.genesis_path.exists() and not home.has_history()
    if is_founding and listen and not address:
        check_dialable(find_dialable(listen[0]), "--listen")
    if not home.is_initialised():
        make_files(home, listen or avoid_busy_port(home), seal=False, owner_first=True)
        name_after_machine(home, as_json)
    if address:
        set_key(home.config_path, "network", "announce", [address])
    if is_founding:
        set_key(home.config_path, "consensus", "allow_single", True)
        genesis = found_network(home, derive_network_name(home.load_public_key()), free=POOL_FREE)
        hint(f"created the network {genesis.name} in {home.path}", as_json)


def _store_relay(home: Home, relay: str | None) -> None:
    from econode.text.quantities import Unclear
    from identity.keys import compute_peer_id
    from node.home.addresses import parse_relay
    from node.home.config_edits import set_key

    if relay is None:
        return
    try:
        key, address = parse_relay(relay)
    except Unclear as error:
        raise typer.BadParameter(str(error), param_hint="--relay") from None
    set_key(home.config_path, "network", "relays", [f"{compute_peer_id(key)}@{address}"])


def _print_document(home: Home, client: NodeClient) -> None:
    invitation = _try_inviting(home, client)
    if invitation:
        warn_of_bridge(invitation.line, False)
    links = {"invitation": invitation and invitation.line, "dashboard": home.find_dashboard()}
    show(describe_home(home) | links | {"router": client.status().router}, True, list)


def _try_inviting(home: Home, client: NodeClient) -> InvitationLine | None:
    from node.problem import Problem

    try:
        return _invite(home, client)
    except Problem as problem:
        hint(f"no invitation: {problem.detail}; {problem.remedy}", False)
        return None


def _invite(home: Home, client: NodeClient) -> InvitationLine | None:
    """The invitation that `econode up` prints for a founder who is still alone: the open one that
    an earlier `up` made, or else a new one.

    Returns None if the network had other founders or a predecessor,
    if somebody has joined, or if an invitation that the owner made in another way is still open.
    """
    from econode.machine.syncing import write_atomic
    from node.membership.invitations import routes

    me = home.load_peer_id()
    founders = [member.peer for member in home.load_genesis().members]
    if founders != [me] or client.status().n > 1:
        return None
    if awaits_partners(client) or home.load_genesis().get_predecessor():
        return None
    issued = client.call_pages(routes.LIST, "invitations").invitations
    expected_accounts = 1 + len(issued) + len(home.load_genesis().accounts)
    # A restored founder may have partners whose invitations it no longer knows.
    is_any_used = any(invitation.state == "used" for invitation in issued)
    if is_any_used or len(client.stake().accounts) > expected_accounts:
        return None
    path = home.path / "up.invitation"
    if open_ids := [invitation.id for invitation in issued if invitation.state == "open"]:
        saved_id = path.read_text(errors="replace") if path.exists() else ""
        return client.call(routes.SHOW, id=saved_id) if saved_id in open_ids else None
    free = client.stake(me).accounts[0].free
    credits = max(1, min(POOL_INVITED, free // _PARTNER_PART))
    created = client.make_invitation(credits, _VALID_MS)
    write_atomic(path, created.invitation.id.encode())
    return created


def _print_invitation(home: Home, client: NodeClient) -> None:
    """Print the invitation last, and set apart, since it is what a founder has to pass on."""
    if (issued := _try_inviting(home, client)) is None:
        hint("to invite somebody: econode invite", False)
        return
    status = client.status()
    outside = status.router.address if status.router else None
    hint("", False)
    hint("To add a partner, send them this command, as you would a password:", False)
    typer.echo(f"\neconode join {issued.line}\n")
    gifts = f"{issued.invitation.credits:,} credits"
    if client.members().seats_by_consent:
        gifts += ", and a vote on the ledger if their machine stays on"
    hint(f"It works once, until {tell_day(issued.invitation.expires_ms)}.", False)
    hint(f"It gives them {gifts}.", False)
    reach = _describe_addresses(issued, describe_home(home)["address"], outside)
    hint(f"They will dial {reach}.", False)
    if status.outside and status.outside.nat == "changes-ports" and not (status.relays or outside):
        hint(f"Your router changes ports. If a partner cannot connect, {WAYS_OUT}", False)
    if not warn_of_bridge(issued.line, False):
        hint("To give another address: econode up --address HOST:PORT", False)
    hint("For an invitation with other terms: econode invite --help", False)


def _describe_addresses(issued: InvitationLine, preferred: str, outside: str | None) -> str:
    from node.home.addresses import describe_reach, render_host_port
    from protocols.membership.invitation import read_line

    addresses = [contact.address for contact in read_line(issued.line).contacts]
    address = preferred if preferred in addresses else addresses[0]
    description = f"{render_host_port(address)}, {describe_reach(address)}"
    if outside:
        description = (
            f"{render_host_port(outside)} from the internet, or {render_host_port(address)} from"
            " your local network"
        )
    if others := [render_host_port(x) for x in addresses if x not in (address, outside)]:
        description += f"; they also try {', '.join(others)}"
    return description


def register(app: typer.Typer) -> None:
    app.command("up")(_up)
