"""econode up: creates a home (the node's data directory) and a network if needed, runs the node,
and invites a partner."""

import threading
from typing import TYPE_CHECKING, Annotated

import typer

from econode.text.quantities import format_count
from node.commands.common import BuyersOption, HomeOption, JsonOption, hint, open_home, show
from node.commands.first_start import prepare
from node.commands.genesis import found_network
from node.commands.home import (
    ListenOption,
    avoid_busy_port,
    choose_listening,
    describe_home,
    load_for_start,
    make_files,
    run_home,
)
from node.features.invitations.commands.opening import (
    OpenPortOption,
    StunOption,
    settle_opening,
    settle_stun,
    tell_opening,
)
from node.features.invitations.commands.roles import (
    awaits_partners,
    keep_bond,
    name_after_machine,
    print_next_command,
    tell_dashboard,
    wait_for_node,
)
from node.features.invitations.commands.service import ServiceOption, require_manager, start_service
from node.features.invitations.commands.sharing import (
    ShareOption,
    describe_sharing,
    serves_only_own,
    settle_sharing,
)
from node.features.invitations.commands.upgrading import offer_upgrade
from node.features.invitations.commands.volunteering import VolunteerOption, record_volunteer_choice
from node.features.router import WAYS_OUT
from node.home.credits import POOL_FREE, POOL_INVITED
from node.machine.local_time import tell_day

if TYPE_CHECKING:
    from node.client.client import NodeClient
    from node.features.invitations.schemas import InvitationLine
    from node.home.folder import Home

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
        node_home.remove_info()  # a killed node's file may name another port
    hint(describe_sharing(node_home), json)
    config = load_for_start(node_home, [])
    sells = config.agent.enabled and bool(config.capability) and not serves_only_own(node_home)
    if service:
        start_service(node_home)
        _greet(node_home, sells, json, is_service=True)
        return
    threading.Thread(target=_greet, args=(node_home, sells, json), daemon=True).start()
    raise typer.Exit(run_home(node_home, config))


def _check_buyers(buyers: str | None, share: bool | None) -> None:
    from node.home.buyers import split_buyers

    if buyers is not None:
        if not share:
            raise typer.BadParameter("--buyers says whom this machine serves: add --share")
        split_buyers([buyers])


def _complete_home(home: "Home", listen: list[str], address: str | None, as_json: bool) -> None:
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


def _store_relay(home: "Home", relay: str | None) -> None:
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


def _greet(home: "Home", sells: bool, as_json: bool, *, is_service: bool = False) -> None:
    """Wait until the node responds, then print the invitation and the next steps."""
    from node.problem import Problem

    with wait_for_node(home) as client:
        tell_dashboard(home, as_json)
        router = None
        try:
            router = tell_opening(client, as_json)
            invitation = _invite(home, client)
        except Problem as problem:
            invitation = None
            hint(f"no invitation: {problem.detail}; {problem.remedy}", False)
        document = describe_home(home)
        if as_json:
            links = {
                "invitation": invitation and invitation.line,
                "dashboard": home.find_dashboard(),
            }
            show(document | links | {"router": router}, True, list)
        elif invitation:
            _print_invitation(invitation, document["address"], router.address if router else None)
            _print_obstacles(client)
            if client.members().seats_by_consent:
                hint(
                    "the invitation also gives that machine a vote on the ledger, if it stays on;"
                    " for one that does not, see: econode invite --help",
                    False,
                )
        else:
            hint("to invite somebody: econode invite", False)
        if sells:
            keep_bond(home, client, as_json)
        offer_upgrade(client, as_json)
    print_next_command(as_json, is_service=is_service)


def _invite(home: "Home", client: "NodeClient") -> "InvitationLine | None":
    """The invitation that `econode up` prints for a founder who is still alone: the open one that
    an earlier `up` made, or else a new one.

    Returns None if the network had other founders or a predecessor,
    if somebody has joined, or if an invitation that the owner made in another way is still open.
    """
    from node.machine.files import write_atomic

    me = home.load_peer_id()
    founders = [member.peer for member in home.load_genesis().members]
    if founders != [me] or client.status().n > 1:
        return None
    if awaits_partners(client) or home.load_genesis().get_predecessor():
        return None
    issued = client.invitations.list().invitations
    expected_accounts = 1 + len(issued) + len(home.load_genesis().accounts)
    # A restored founder may have partners whose invitations it no longer knows.
    is_any_used = any(invitation.state == "used" for invitation in issued)
    if is_any_used or len(client.stake().accounts) > expected_accounts:
        return None
    path = home.path / "up.invitation"
    if open_ids := [invitation.id for invitation in issued if invitation.state == "open"]:
        saved_id = path.read_text(errors="replace") if path.exists() else ""
        return client.invitations.show(saved_id) if saved_id in open_ids else None
    free = client.stake(me).accounts[0].free
    credits = max(1, min(POOL_INVITED, free // _PARTNER_PART))
    created = client.invitations.make(credits, _VALID_MS)
    write_atomic(path, created.invitation.id.encode())
    return created


def _print_obstacles(client: "NodeClient") -> None:
    """Say why the invitation may not work from another home."""
    status = client.status()
    for warning in status.warnings:
        hint(f"warning: {warning}", False)
    is_reached = status.relays or (status.router and status.router.address)
    if status.outside and status.outside.nat == "changes-ports" and not is_reached:
        hint(f"your router changes ports. If a partner cannot connect, {WAYS_OUT}", False)


def _print_invitation(issued: "InvitationLine", address: str, outside: str | None) -> None:
    from node.home.addresses import describe_reach
    from protocols.invitation import read_line

    hint(
        f"send this command to one partner, as you would a password; it carries"
        f" {format_count(issued.invitation.credits, 'credit')}"
        f" until {tell_day(issued.invitation.expires_ms)}:",
        False,
    )
    typer.echo(f"\neconode join {issued.line}\n")
    addresses = [contact.address for contact in read_line(issued.line).contacts]
    address = address if address in addresses else addresses[0]
    description = f"{address}, {describe_reach(address)}"
    if outside:
        description = f"{outside} for the internet, and {address} for your local network"
    others = [other for other in addresses if other not in (address, outside)]
    if others:
        description += f", and also {', '.join(others)}"
    hint(f"it names {description}; to name another: econode up --address HOST:PORT", False)


def register(app: typer.Typer) -> None:
    app.command("up")(_up)
