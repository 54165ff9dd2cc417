"""Asks for and stores the owner's consent to open a port on the router, and to ask STUN servers.
`econode up` and `econode join` ask once."""

import time
from typing import TYPE_CHECKING, Annotated

import typer

from node.commands.asking import ask_before_start, ask_yes, explain_question, is_attended
from node.commands.common import hint
from node.membership.invitations.commands.roles import LOOK_SECONDS

if TYPE_CHECKING:
    from node.client.client import NodeClient
    from node.home.config import NetworkConfig
    from node.home.folder import Home
    from node.schemas.status import RouterPort

OpenPortOption = Annotated[
    bool | None,
    typer.Option(
        "--open-port/--no-open-port",
        help="Whether to have your router forward a port to this node while it runs (UPnP), so that"
        " partners on the internet reach it. The choice is kept. [ask once on a terminal; otherwise"
        " contact no router]",
        show_default=False,
    ),
]
StunOption = Annotated[
    bool | None,
    typer.Option(
        "--stun/--no-stun",
        help="Whether to ask a public STUN server for your router's outside address, so that two"
        " homes connect without an open port. The choice is kept. [ask on a terminal; otherwise"
        " contact no server]",
        show_default=False,
    ),
]
_STUN_QUESTION = """
Two homes can usually connect without an open port, if each knows its outside address.
  How:   the node asks {servers} (STUN).
  When:  at its start, for invitations, and while no partner tells it. To end it: up --no-stun
  Risk:  those servers see your public address. They carry none of your data.
"""
_QUESTION = """
This machine has a private address, {host}, which partners on the internet cannot reach.
  How:   the node asks your router, {gateway}, to forward one TCP port to it (UPnP).
  When:  only while the node runs. To end it for good: econode up --no-open-port
  Risk:  anybody on the internet can connect to that port, and peers learn your public
         address. The dashboard and the API are not opened.
"""


def settle_opening(home: Home, open_port: bool | None, *, may_ask: bool) -> None:
    """Put the owner's choice into config.toml. The caller holds the home's lock. Raises Problem."""
    from econode.machine.syncing import write_atomic
    from node.home.config_edits import set_key
    from node.home.config_file import load_config
    from node.network.router import ASKED_FILE
    from node.network.router.way import find_gateway_route

    asked_path = home.path / ASKED_FILE
    if open_port is None and may_ask:
        network = load_config(home.config_path).network
        if asked_path.exists() or network.open_port or network.announce or network.light:
            return
        if (route := find_gateway_route(network.listen)) is None:
            return
        if is_attended():
            explain_question(_QUESTION.format(host=route.host, gateway=route.gateway))
            open_port = ask_before_start("Open a port on the router?", has_run=home.has_history())
        if not open_port:
            hint("to be reached from the internet through a router: econode up --open-port", False)
    if open_port is not None:
        set_key(home.config_path, "network", "open_port", open_port)
        write_atomic(asked_path, b"The owner has chosen whether to open a port: see config.toml.\n")


def ask_stun(network: NetworkConfig) -> bool:
    explain_question(_STUN_QUESTION.format(servers=" or ".join(network.stun_servers)))
    return bool(ask_yes("Ask for the outside address?"))


def settle_stun(home: Home, stun: bool | None, *, may_ask: bool = False) -> None:
    """Put the owner's choice into config.toml. Only a new node behind a router is asked."""
    from node.home.config_edits import set_key
    from node.home.config_file import load_config
    from node.network.router.way import find_gateway_route

    if stun is None and may_ask and is_attended() and not home.has_history():
        network = load_config(home.config_path).network
        is_configured = network.stun or network.announce or network.relays
        if not is_configured and find_gateway_route(network.listen):
            stun = ask_stun(network)
    if stun is not None:
        set_key(home.config_path, "network", "stun", stun)


def tell_opening(client: NodeClient, as_json: bool) -> RouterPort | None:
    """Wait for the outcome of the node's first request to the router, which has a time limit; print
    and return it. None if the owner has not agreed to open a port. Raises Problem."""
    while (router := client.status().router) is not None and router.state == "asking":
        time.sleep(LOOK_SECONDS)
    if router is not None:
        hint("; ".join(filter(None, (router.detail, router.remedy))), as_json)
    return router


def warn_of_bridge(line: str, as_json: bool) -> bool:
    """Warn if an invitation leads only into this container's own network. Returns whether so."""
    from node.home.addresses import advise_publishing
    from protocols.membership.invitation import read_line

    advice = [advise_publishing(contact.address) for contact in read_line(line).contacts]
    if not (advice and all(advice)):
        return False
    hint(f"warning: only neighbouring containers can use this invitation; {advice[0]}", as_json)
    return True
