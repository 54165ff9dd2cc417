"""Where the inviter cannot be dialled: `join` prints a reply, and `invite accept` takes it."""

import time
from typing import TYPE_CHECKING, Annotated

import typer

from node.commands.asking import is_attended
from node.commands.common import HomeOption, JsonOption, hint, open_client, open_home, show
from node.membership.invitations.commands.opening import ask_stun
from node.membership.invitations.commands.roles import LOOK_SECONDS
from node.network.router import WAYS_OUT
from node.problem import Problem

if TYPE_CHECKING:
    from node.client.client import NodeClient
    from node.home.folder import Home
    from protocols.membership.invitation import Invitation
    from protocols.network.rendezvous import JoinReply

_ACCEPT_SECONDS = 12.0


def prepare_reply(home: Home, invitation: Invitation, *, may_ask: bool) -> str | None:
    """The reply's line; None if the inviter could not use one. Raises Problem."""
    import trio

    from node.home.config_edits import set_key
    from node.home.config_file import load_config
    from node.membership.invitations.reply import list_reply_hosts, make_reply, needs_stun

    network = load_config(home.config_path).network
    if may_ask and is_attended() and not network.stun and needs_stun(invitation):
        hint("the inviter cannot be dialled: it is off, or behind a router", False)
        set_key(home.config_path, "network", "stun", ask_stun(network))
        network = load_config(home.config_path).network
    hosts = trio.run(list_reply_hosts, invitation, network)
    if hosts:
        return make_reply(invitation, home.load_public_key(), hosts, network)
    return None


def tell_reply(line: str) -> None:
    hint("if the inviter is behind a router, send this command back to be run there:", False)
    typer.echo(f"\neconode invite accept {line}\n", err=True)


def accept(
    line: Annotated[str, typer.Argument(metavar="REPLY", help="What `econode join` printed.")],
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Connect to an invited machine that cannot dial yours.

    Both sides then dial at once, which passes most routers. A reply holds only addresses, and gives
    its sender no rights.

    \b
    Example:
      econode invite accept reply1-...
    """
    from identity.keys import compute_peer_id
    from node.home.addresses import format_tcp_address
    from node.home.contacts import KeptContact, add_contacts
    from node.machine.clock import read_clock_ms

    node_home = open_home(home)
    with open_client(home) as client:
        reply = _parse_reply(line, node_home)
        addresses = [format_tcp_address(host, reply.port) for host in reply.list_hosts()]
        now_ms = read_clock_ms()
        contacts = [
            KeptContact(reply.node, address, now_ms, reply.invitation) for address in addresses
        ]
        add_contacts(node_home.path, contacts)
        _await_connection(client, reply)
    document = {"peer_id": compute_peer_id(reply.node), "addresses": addresses}
    show(document, json, lambda: [f"connected to {document['peer_id']}"])


def _parse_reply(line: str, home: Home) -> JoinReply:
    from node.home.distance import Distance, find_host_distance
    from protocols.network.rendezvous import InvalidReply, parse_reply

    try:
        reply = parse_reply(line, home.load_genesis().compute_network_id())
        if reply.node == home.load_public_key():
            raise InvalidReply("this is your own reply")
        for host in reply.list_hosts():
            if find_host_distance(host) not in (Distance.IPV4, Distance.IPV6):
                raise InvalidReply(f"the reply names {host}, which is not a public IP address")
    except InvalidReply as error:
        raise Problem(
            "invalid-invitation",
            str(error),
            where="REPLY",
            remedy="copy the whole line that `econode join` printed to the inviter's machine",
        ) from None
    return reply


def _await_connection(client: NodeClient, reply: JoinReply) -> None:
    from identity.keys import compute_peer_id

    node_id = compute_peer_id(reply.node)
    invitation_id = compute_peer_id(reply.invitation)
    deadline = time.monotonic() + _ACCEPT_SECONDS
    while time.monotonic() < deadline:
        for peer in client.peers().peers:
            # The connection with the invitation's key may be over between two looks.
            has_called = peer.peer_id == invitation_id and peer.frames_in > 0
            if has_called or (peer.peer_id == node_id and peer.connected):
                return
        time.sleep(LOOK_SECONDS)
    raise Problem(
        "unreachable",
        f"no connection to {' or '.join(reply.list_hosts())} in {_ACCEPT_SECONDS:.0f} s; the node"
        " keeps trying for an hour",
        remedy="check that `econode join`, or the node, still runs there. If it does, the routers"
        f" let no direct connection through: {WAYS_OUT}",
        status=504,
    )
