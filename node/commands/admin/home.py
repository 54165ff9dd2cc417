"""The commands `econode init` and `id`, and helpers that create a node's home and run its node.

The home is the directory with the node's key, settings and data.
"""

import contextlib
import gc
import os
import signal
import stat
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from node.commands.common import (
    HomeOption,
    JsonOption,
    hint,
    open_home,
    render_pairs,
    show,
)
from node.machine.interrupts import begin_service, end_at_once, has_terminal
from node.text.shell import quote

if TYPE_CHECKING:
    from node.home.config import Config
    from node.home.folder import Home

_PORTS_TRIED = 100
ListenOption = Annotated[
    list[str] | None,
    typer.Option(metavar="MULTIADDR", help="Address to listen on; may be repeated."),
]


def init(
    listen: ListenOption = None,
    genesis: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="The genesis.json of the network to join."),
    ] = None,
    seal: Annotated[
        bool,
        typer.Option(
            "--seal",
            help="Encrypt the key with a pass phrase (from ECONODE_PASSPHRASE, or prompted).",
        ),
    ] = False,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Create a node's data directory (its home).

    The home contains the key, the configuration and the API token. An existing config.toml is kept.
    If interrupted, the command can safely be run again. --genesis also adds a network's genesis
    file to an existing home whose node has never started.

    \b
    Example:
      econode init --listen /ip4/0.0.0.0/tcp/4710
      econode init --genesis genesis.json
    """
    node_home = open_home(home)
    node_home.make_folder()
    with node_home.lock():
        node_home.check_key_kept()
        is_new = not node_home.is_initialised()
        only_adds_genesis = genesis is not None and not listen and not seal
        if not is_new and not only_adds_genesis:
            raise _already_initialised_problem(node_home)
        if is_new:
            listen = choose_listening(node_home, listen or [])
        if genesis is not None:
            from node.home.folder import check_member_addresses, read_genesis

            new_genesis = read_genesis(genesis)
            check_member_addresses(new_genesis, genesis)
            put_genesis(node_home, new_genesis)
        if is_new:
            make_files(node_home, listen or [], seal)
    document = describe_home(node_home)
    pairs = [(name, value) for name, value in document.items() if value]
    show(document, json, lambda: render_pairs([*pairs, ("home", node_home.path)]))
    if genesis is not None and not document["member"]:
        hint("this node is not a member of that network's founding committee", json)
    if genesis is None:
        hint("next: found a network (econode genesis new NAME) or join one (--genesis FILE)", json)


def _already_initialised_problem(home: Home) -> Exception:
    from node.problem import Problem

    return Problem(
        "already-initialised",
        f"this is the home of {home.load_peer_id()} already: the folder holds that node's key",
        where=str(home.path),
        remedy=f"edit {quote(home.config_path)} to change it, or give another folder with --home",
        status=409,
    )


def put_genesis(home: Home, genesis: Any) -> None:
    """Install `genesis` in the home. Raises Problem if the node has run with another one."""
    from node.home.folder import check_network
    from node.ledger.file import read_network

    if home.genesis_path.exists() and home.load_genesis() == genesis:
        return
    if home.ledger_path.exists():
        check_network(genesis, read_network(home.ledger_path), home.ledger_path)
    home.check_no_history()
    home.write_genesis(genesis)


def choose_listening(home: Home, listen: list[str]) -> list[str]:
    """Validate the --listen addresses for a new config.toml, and return them.

    If a config.toml exists already, it is checked and must agree with them. Raises Problem before
    anything is written.
    """
    from node.home.addresses import check_address
    from node.home.config_file import load_config
    from node.problem import Problem

    requested = [check_address(address, "--listen") for address in listen]
    if home.config_path.exists():
        configured = list(load_config(home.config_path, environment={}).network.listen)
        if requested and requested != configured:
            raise Problem(
                "already-configured",
                "--listen conflicts with the settings: config.toml already exists and listens on"
                f" {', '.join(configured)}",
                where=str(home.config_path),
                remedy="correct [network] listen in it, and leave --listen out",
                status=409,
            )
    return requested


def avoid_busy_port(home: Home) -> list[str]:
    """Choose a listening address with a free port, if another program has the default port.

    Returns an empty list to keep the default or the configured address.
    """
    import socket

    from node.home.config import NetworkConfig

    if home.config_path.exists() or os.environ.get("ECONODE_NETWORK_LISTEN"):
        return []
    stem, _, default = NetworkConfig().listen[0].rpartition("/")
    for port in range(int(default), int(default) + _PORTS_TRIED):
        with contextlib.suppress(OSError), socket.create_server(("", port)):
            return [] if port == int(default) else [f"{stem}/{port}"]
    return []  # none is free: starting the node will report that


def make_files(
    home: Home,
    listen: list[str],
    seal: bool,
    peers: Mapping[str, str] | None = None,
    light: bool = False,
    *,
    owner_first: bool = False,
) -> None:
    """Create the home's API token, key and config.toml, where they are missing.

    `Home.is_initialised` is true only after the last of them. With `owner_first`, buyers' work runs
    at idle priority.
    """
    from econode.machine.syncing import write_atomic
    from identity import keys
    from node.home.config_file import render_config
    from node.home.passphrase import choose_passphrase

    if home.key_path.exists():
        home.load_public_key()
    passphrase = choose_passphrase() if seal and not home.key_path.exists() else None
    if not home.token_path.exists():
        home.write_token()
    home.blobs_path.mkdir(mode=0o700, exist_ok=True)
    if not home.key_path.exists():
        home.write_key(keys.PrivateKey.generate(), passphrase)
    if not home.config_path.exists():
        chosen = {"listen": listen, "peers": peers, "light": light}
        values: dict[tuple[str, str], object] = {
            ("network", name): value for name, value in chosen.items() if value
        }
        if owner_first:
            values["sharing", "priority"] = "idle"
        write_atomic(home.config_path, render_config(values).encode())


def close_to_group(home: Home) -> None:
    """Remove group access from secret files: with an fsGroup, Kubernetes adds it at each mount.

    Files that all users can access are left alone, so that they are refused and the owner finds
    out.
    """
    for path in home.list_secrets():
        status = path.stat()
        mode = stat.S_IMODE(status.st_mode)
        is_open_to_group = mode & stat.S_IRWXG and not mode & stat.S_IRWXO
        if is_open_to_group and status.st_uid == os.geteuid():
            path.chmod(mode & ~stat.S_IRWXG)
            hint(
                f"note: {path.name} was accessible to its group (mode {mode:04o}): access removed",
                as_json=False,
            )


def describe_home(home: Home) -> dict[str, Any]:
    """The node's PeerId, address and network, as `econode init` and `econode id` show them."""
    from node.home.addresses import find_dialable
    from node.home.config_file import load_config

    peer_id = home.load_peer_id()
    info = home.load_info()
    config = load_config(home.config_path)
    listen = info.listen if info and info.peer_id == peer_id else config.network.listen
    announced = config.network.announce or tuple(find_dialable(item) for item in listen)
    document: dict[str, Any] = {
        "peer_id": peer_id,
        "address": announced[0],
        "identity": f"{peer_id}@{announced[0]}",
        "network": None,
        "network_id": None,
        "member": False,
    }
    if home.genesis_path.exists():
        genesis = home.load_genesis()
        document["network"] = genesis.name
        document["network_id"] = genesis.compute_network_id().hex()
        document["member"] = any(member.peer == peer_id for member in genesis.members)
    return document


def show_id(home: HomeOption = None, json: JsonOption = False) -> None:
    """Print this node's PeerId and address.

    The PeerId is the public key that identifies the node.

    The format is PEERID@MULTIADDR, as `genesis add` expects it.

    \b
    Example:
      econode id
    """
    node_home = open_home(home)
    node_home.check_initialised()
    document = describe_home(node_home)
    show(document, json, lambda: [document["identity"]])
    if "/tcp/0" in document["address"]:
        hint(
            "the port is chosen when the node starts: run this again then, or set [network] listen",
            json,
        )


def load_for_start(home: Home, flags: list[str]) -> Config:
    from node.home.config_file import load_runnable
    from node.machine.installation import list_incompatible_extras

    config, missing = load_runnable(home.config_path, flags=flags)
    for problem in (*missing, *list_incompatible_extras()):
        hint(f"note: {problem.detail}; {problem.remedy}", as_json=False)
    return config


def run_home(home: Home, config: Config, *, shows_log: bool = False) -> int:
    """Lock the home, run its node until it stops, and return the exit code.

    Logs go to standard error. A terminal gets only the lines that concern the owner, unless
    `shows_log` or the configuration asks for more.
    """
    from node.logger.file import keep_log
    from node.machine.memory import share_one_heap
    from node.machine.priority import enter_delegated_group
    from node.network.links import leave_out_autotls

    try:
        enter_delegated_group()
    except OSError as error:
        hint(
            f"guests get no control group of their own: {error}; check the unit's Delegate=", False
        )
    share_one_heap()
    leave_out_autotls()
    begin_service()
    shows_log = shows_log or config.log.level == "debug" or config.log.format == "json"
    with home.lock(), keep_log(home, config.log, is_calm=has_terminal() and not shows_log):
        _check_runnable(home, config)
        if not home.token_path.exists():
            home.write_token()
        home.load_public_key()  # report an unusable key before anything starts
        gc.disable()
        # Exit at once on Ctrl-C while features load. A KeyboardInterrupt would be lost where Python
        # ignores exceptions, as in the callbacks of imports.
        handler = signal.signal(signal.SIGINT, end_at_once)
        from node.feature import load_features
        from node.main import run_node

        load_features()
        signal.signal(signal.SIGINT, handler)
        gc.freeze()  # objects made by imports live forever, so the collector can skip them
        gc.enable()
        try:
            return run_node(home, config)
        finally:
            home.remove_info()


def _check_runnable(home: Home, config: Config) -> None:
    from node.home.folder import check_member_addresses, check_network
    from node.ledger.file import read_network
    from node.problem import Problem

    genesis = home.load_genesis()
    if not home.has_history():  # after the first run the genesis cannot be corrected
        check_member_addresses(genesis, home.genesis_path)
    if home.ledger_path.exists():
        check_network(genesis, read_network(home.ledger_path), home.ledger_path)
    is_alone = [member.peer for member in genesis.members] == [home.load_peer_id()]
    if is_alone and not config.consensus.allow_single:
        raise Problem(
            "single-member",
            "this network has one member: it survives no fault (f = 0) and nobody checks that"
            " member's work",
            where=str(home.genesis_path),
            remedy="add members (econode genesis add) or accept it: econode start --allow-single",
        )


def register(app: typer.Typer) -> None:
    app.command("init")(init)
    app.command("id")(show_id)
