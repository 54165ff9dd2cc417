"""Creates and loads a devnet (a local test network) and its manifest.

The manifest, devnet.json in the devnet's folder, lists the nodes with their roles.
"""

import hashlib
import os
import random
import socket
from collections import deque
from collections.abc import Sequence
from pathlib import Path
from typing import Annotated

import msgspec

from devnet import founding
from devnet.byzantine.extras import render_tables
from devnet.roles import BYZANTINE, LEADERS, LYING_TARGET, Byzantine, Role, assign_roles
from devnet.word_count import WORD_COUNT
from econode.machine.syncing import write_atomic
from identity import keys
from node.home.built_in import FILE_STATS, PYTHON, WASM
from node.home.config_file import load_config, render_table
from node.home.folder import Home
from node.problem import Problem
from node.scripts.prepare import can_run_scripts
from protocols.genesis import MAIN_COMMITTEE, Parameters, compute_committee_id
from protocols.pbft.committee import compute_faults

NODES_MIN = 3
"""The smallest devnet has a buyer and two sellers: one runs a task, and the other checks it."""
NODES_MAX = 20
MANIFEST_NAME = "devnet.json"
MANIFEST_BYTES_MAX = 64 * 1024
VERSION = 1
BOND = 10_000
FREE = 100_000_000
PRICE_BASE_RANGE = (8, 16)
_PORT_LOWEST = 20_000
_PORT_TRIES_MAX = 10_000
_EPHEMERAL_LOWEST_DEFAULT = 32_768
_CLAIMS_KEPT = 64
_claims: deque[int] = deque()
"""The file descriptors that lock the ports which this process has chosen last."""


class NodePlan(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """One node; `number` counts from 1 and names it."""

    number: Annotated[int, msgspec.Meta(ge=1, le=NODES_MAX)]
    peer_id: str
    role: Role
    price_base: int

    @property
    def name(self) -> str:
        return f"node-{self.number}"

    @property
    def key(self) -> bytes:
        return keys.parse_peer_id(self.peer_id)


class DevnetManifest(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """The content of devnet.json."""

    version: Annotated[int, msgspec.Meta(ge=VERSION, le=VERSION)] = VERSION
    network_id: str
    seed: int | None
    nodes: Annotated[tuple[NodePlan, ...], msgspec.Meta(min_length=NODES_MIN, max_length=NODES_MAX)]

    @property
    def committee(self) -> bytes:
        return compute_committee_id(bytes.fromhex(self.network_id), MAIN_COMMITTEE)

    def get_roles(self) -> dict[bytes, Role]:
        """Each node's role by its key, in the order of the nodes' numbers."""
        return {node.key: node.role for node in self.nodes}

    def list_liars(self) -> list[NodePlan]:
        """All nodes that violate the protocol, in whatever way."""
        return [node for node in self.nodes if node.role in BYZANTINE]

    def find_forger(self) -> NodePlan | None:
        """The one liar that also sells commands. Two would confirm each other's results."""
        return next((node for node in self.nodes if node.role == "liar"), None)

    def has_attackers(self) -> bool:
        """Whether a node does more harm than to return wrong results of tasks."""
        return any(node.role != "liar" for node in self.list_liars())


def get_home(folder: Path, node: NodePlan) -> Home:
    return Home((folder / node.name).absolute())


def get_log_path(folder: Path, node: NodePlan) -> Path:
    return get_home(folder, node).path / "node.log"


def check_size(nodes: int, byzantine: int) -> None:
    """Raise Problem `usage` for a network that is too small for the job or for its liars."""
    if not NODES_MIN <= nodes <= NODES_MAX:
        raise Problem("usage", f"{NODES_MIN} to {NODES_MAX} nodes", where="--nodes")
    if not 0 <= byzantine <= compute_faults(nodes):
        raise Problem(
            "usage",
            f"{nodes} nodes tolerate at most {compute_faults(nodes)} liars, not {byzantine}",
            where="--byzantine",
            remedy=f"give at least {3 * max(0, byzantine) + 1} nodes",
        )


def create(
    folder: Path,
    nodes: int,
    byzantine: Sequence[Byzantine],
    seed: int | None,
    free: int = FREE,
    *,
    wired: bool = False,
) -> DevnetManifest:
    """Make keys, one genesis and a home for each node in `folder`; devnet.json is written last.

    Each member has `free` credits besides its bond. A seed fixes keys and prices, but not ports or
    the network id. Members become primary in the order of their keys. Nodes that misbehave as the
    primary therefore get the smallest keys, and the last node is the first primary. If `wired`,
    each node dials each other one at a separate port, where a proxy of `devnet/chaos/wires.py` can
    listen, and node 1 is the last to become primary.
    """
    check_size(nodes, len(byzantine))
    rng = random.Random(f"econode/devnet/prices/{seed}") if seed is not None else random.Random()
    roles = assign_roles(nodes, byzantine)
    secrets = [_make_key(seed, number) for number in range(1, nodes + 1)]
    leaders = sum(role in LEADERS for role in roles)
    first = sorted(secrets, key=lambda secret: secret.public)[:leaders]
    secrets = [secret for secret in secrets if secret not in first] + first[::-1]
    if wired:
        secrets.insert(0, secrets.pop(secrets.index(max(secrets, key=lambda each: each.public))))
    plans = [
        NodePlan(
            number=number,
            peer_id=keys.compute_peer_id(secret.public),
            role=role,
            price_base=rng.randint(*PRICE_BASE_RANGE),
        )
        for number, secret, role in zip(range(1, nodes + 1), secrets, roles, strict=True)
    ]
    ports = choose_ports(nodes * nodes + 1 if wired else nodes)
    addresses = [_get_address(port) for port in ports[:nodes]]
    # A devnet ends within a minute, so reputation snapshots must not wait for time to pass.
    rules = Parameters(snapshot_ms_min=0)
    genesis = founding.found("devnet", secrets, addresses, BOND, free, parameters=rules)
    for plan, secret, address in zip(plans, secrets, addresses, strict=True):
        values = _plan_detours(plan, plans, ports[nodes:]) if wired else {}
        values["agent", "price_base"] = plan.price_base
        offers = [FILE_STATS, WORD_COUNT, *([PYTHON, WASM] if can_run_scripts() else [])]
        if plan.role == "liar":
            values["agent", "strategy"] = "underbid"  # to win, and lie, as often as it can
            offers[0] = msgspec.structs.replace(FILE_STATS, target=LYING_TARGET)
        tables = "".join(render_table("capability", each) for each in offers)
        tables += render_tables(plan.role, roles, plan.price_base)
        founding.write_home(get_home(folder, plan), secret, genesis, address, values, tables)
    manifest = DevnetManifest(
        network_id=genesis.compute_network_id().hex(), seed=seed, nodes=tuple(plans)
    )
    data = msgspec.json.format(msgspec.json.encode(manifest), indent=2)
    write_atomic(folder / MANIFEST_NAME, data + b"\n")
    return manifest


def _plan_detours(
    plan: NodePlan, plans: Sequence[NodePlan], ports: Sequence[int]
) -> dict[tuple[str, str], object]:
    """Settings that force all of a node's connections through the proxies' ports.

    The node announces the last of `ports`, where nobody listens, so that no peer dials it directly.
    """
    first = (plan.number - 1) * (len(plans) - 1)
    others = [each for each in plans if each is not plan]
    detours = zip(others, ports[first : first + len(others)], strict=True)
    return {
        ("network", "peers"): {each.peer_id: _get_address(port) for each, port in detours},
        ("network", "announce"): (_get_address(ports[-1]),),
        ("network", "multicast"): False,
        ("relay", "enabled"): False,
    }


def list_detours(folder: Path, manifest: DevnetManifest) -> dict[tuple[int, int], int]:
    """The proxy port by (dialling node, dialled node), for a devnet that was created `wired`."""
    numbers = {node.peer_id: node.number for node in manifest.nodes}
    found = {}
    for node in manifest.nodes:
        config = load_config(get_home(folder, node).config_path, {})
        for peer, address in config.network.peers.items():
            found[node.number, numbers[peer]] = int(address.rpartition("/")[2])
    return found


def load(folder: Path) -> DevnetManifest:
    """The devnet that `create` made in `folder`. Raises Problem `no-devnet`."""
    path = folder / MANIFEST_NAME
    try:
        with open(path, "rb") as file:
            return msgspec.json.decode(file.read(MANIFEST_BYTES_MAX), type=DevnetManifest)
    except (OSError, ValueError, RecursionError) as error:  # ValueError includes invalid UTF-8
        raise Problem("no-devnet", f"not a devnet manifest: {error}", where=str(path)) from None


def open_folder(
    folder: Path,
    nodes: int,
    byzantine: Sequence[Byzantine],
    seed: int | None,
    *,
    wired: bool = False,
) -> DevnetManifest:
    """The devnet in `folder`: the existing one if it fits these options, or a new one.

    Raises Problem if the folder contains anything else.
    """
    check_size(nodes, len(byzantine))
    if not folder.exists() or (folder.is_dir() and not any(folder.iterdir())):
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        return create(folder, nodes, byzantine, seed, wired=wired)
    if not (folder / MANIFEST_NAME).is_file():
        raise Problem(
            "no-devnet",
            "this folder is neither empty nor a devnet",
            where=str(folder),
            remedy="give another folder with --home",
        )
    manifest = load(folder)
    found = sorted(node.role for node in manifest.list_liars())
    if (len(manifest.nodes), found) != (nodes, sorted(byzantine)) or seed not in (
        None,
        manifest.seed,
    ):
        raise Problem(
            "no-devnet",
            f"the devnet here has {len(manifest.nodes)} nodes, {len(found)} of them Byzantine "
            f"({', '.join(found) or 'none'}), and seed {manifest.seed}",
            where=str(folder),
            remedy="run it with these options, or give another folder with --home",
        )
    return manifest


def choose_addresses(count: int) -> list[str]:
    return [_get_address(port) for port in choose_ports(count)]


def choose_ports(count: int) -> list[int]:
    """Free TCP ports of 127.0.0.1 outside of the range for outgoing connections, so that a killed
    node finds its port still free when it restarts. No other caller on this machine gets the last
    `_CLAIMS_KEPT` of them, even if nothing listens there yet."""
    highest = min(_read_ephemeral_lowest(), 65_536) - 1
    if highest - _PORT_LOWEST < 1_000:
        highest = 65_535
    found: list[int] = []
    for _ in range(_PORT_TRIES_MAX):
        port = random.SystemRandom().randint(_PORT_LOWEST, highest)
        if port not in found and _is_free(port) and _claim(port):
            found.append(port)
            if len(found) == count:
                return found
    raise Problem(
        "port-in-use", f"no {count} free ports on 127.0.0.1", remedy="stop other programs"
    )


def _read_ephemeral_lowest() -> int:
    try:
        return int(Path("/proc/sys/net/ipv4/ip_local_port_range").read_text().split()[0])
    except OSError, ValueError, IndexError:  # another system: the usual range
        return _EPHEMERAL_LOWEST_DEFAULT


def _is_free(port: int) -> bool:
    with socket.socket() as probe:
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True


def _claim(port: int) -> bool:
    """Hold the UDP port of this number as a lock, which ends with the process at the latest."""
    with socket.socket(type=socket.SOCK_DGRAM) as lock:
        try:
            lock.bind(("127.0.0.1", port))
        except OSError:
            return False
        _claims.append(lock.detach())
    if len(_claims) > _CLAIMS_KEPT:
        os.close(_claims.popleft())
    return True


def _make_key(seed: int | None, number: int) -> keys.PrivateKey:
    if seed is None:
        return keys.PrivateKey.generate()
    return keys.PrivateKey(hashlib.sha256(f"econode/devnet/key/{seed}/{number}".encode()).digest())


def _get_address(port: int) -> str:
    return f"/ip4/127.0.0.1/tcp/{port}"
