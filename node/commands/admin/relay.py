"""econode relay: forwards encrypted traffic for networks in which this machine has no account."""

import re
import signal
from typing import TYPE_CHECKING, Annotated

import typer

from node.commands.admin.home import ListenOption, choose_listening, make_files
from node.commands.common import HomeOption, JsonOption, hint, open_home, show
from node.problem import Problem

if TYPE_CHECKING:
    from identity.keys import PrivateKey
    from node.home.config import Config

_INITIAL_LIMITS = {("relay", "peers_max"): 256, ("relay", "peer_circuits_max"): 48}
"""A new relay's limits. They exceed a node's: every partner needs a circuit to the founder."""


def relay(
    networks: Annotated[
        list[str],
        typer.Argument(metavar="NETWORK_ID...", help="As `econode doctor` shows it on a node."),
    ],
    listen: ListenOption = None,
    address: Annotated[
        str | None,
        typer.Option(
            metavar="HOST:PORT",
            help="Where nodes reach this server; needed in a container. [this machine's address]",
        ),
    ] = None,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Run a relay for homes that cannot connect.

    Needs one open TCP port, and no account. It serves only the named networks, and can neither read
    nor change their traffic. Its home holds a key, and the limits of [relay] in config.toml.

    \b
    Example:
      econode relay NETWORK_ID --address relay.example:4710
    """
    import trio

    from node.home.addresses import check_dialable
    from node.home.config_edits import set_keys
    from node.home.config_file import load_config
    from node.logger.file import keep_log
    from node.main import pick_error

    served = list(map(_parse_network_id, networks))
    address = None if address is None else check_dialable(address, "--address")
    relay_home = open_home(home)
    if relay_home.genesis_path.exists():
        raise Problem(
            "other-network",
            "this home belongs to a node, which relays for its own network by itself",
            where=str(relay_home.path),
            remedy="give the relay another folder with --home, and another port with --listen",
            status=409,
        )
    relay_home.make_folder()
    with relay_home.lock():
        is_new = not relay_home.config_path.exists()
        make_files(relay_home, choose_listening(relay_home, listen or []), seal=False)
        if is_new:
            set_keys(relay_home.config_path, _INITIAL_LIMITS)
        config = load_config(relay_home.config_path)
        with keep_log(relay_home, config.log):
            try:
                trio.run(_serve, relay_home.load_key(), config, served, address, json)
            except BaseExceptionGroup as group:
                raise pick_error(group) from None


def _parse_network_id(text: str) -> bytes:
    if not re.fullmatch(r"[0-9a-fA-F]{64}", text.strip()):
        raise typer.BadParameter(
            "a network's id has 64 hex digits: see `econode doctor` on one of its nodes",
            param_hint="NETWORK_ID",
        )
    return bytes.fromhex(text)


async def _serve(
    key: PrivateKey, config: Config, networks: list[bytes], address: str | None, as_json: bool
) -> None:
    import trio

    from identity.keys import compute_peer_id
    from node.home.addresses import advise_publishing, describe_reach
    from node.home.interfaces import expand_wildcards
    from node.network.links.relay import read_limits
    from node.network.links.relay_server import serve_relay

    limits = read_limits(config.relay)
    with trio.open_signal_receiver(signal.SIGINT, signal.SIGTERM) as signals:
        async with trio.open_nursery() as nursery:
            bound = await nursery.start(serve_relay, key, networks, config.network.listen, limits)
            address = address or (config.network.announce or expand_wildcards(bound))[0]
            name = f"{compute_peer_id(key.public)}@{address}"
            hint(f"relaying at {address}, {describe_reach(address)}", as_json)
            if advice := advise_publishing(address):
                hint(advice, as_json)
            hint("the founder starts its node with this command, and then invites:", as_json)
            show({"relay": name}, as_json, lambda: [f"econode up --relay {name}"])
            await anext(signals)
            nursery.cancel_scope.cancel()
