"""Creates a network's keys, genesis and node homes, for the devnet, benchmarks and tests."""

import time
from collections.abc import Iterable, Mapping
from typing import Any

from econode.machine.syncing import write_atomic
from identity.keys import PrivateKey, compute_peer_id
from node.home.config_file import render_config
from node.home.folder import Home
from node.home.key_copy import note_key_copied
from protocols.genesis import Allotment, Genesis, Member
from protocols.ledger.semantics import SUPPORTED

Settings = Mapping[tuple[str, str], object]
"""Values of config.toml, by section and key."""


def generate_keys(count: int) -> list[PrivateKey]:
    """Generate keys in the committee's order, so that the first key is the first primary's."""
    return sorted((PrivateKey.generate() for _ in range(count)), key=lambda key: key.public)


def found(
    name: str,
    members: Iterable[PrivateKey],
    addresses: Iterable[str],
    bond: int,
    free: int,
    accounts: Iterable[PrivateKey] = (),
    **fields: Any,
) -> Genesis:
    """Make the genesis of a network that begins now, by default under the newest rules.

    Members past the end of `addresses` get no address. Each member and each of the `accounts` gets
    `free` credits.
    """
    left = iter(addresses)
    return Genesis(
        name,
        time.time_ns() // 1_000_000,
        tuple(Member(compute_peer_id(key.public), next(left, ""), bond, free) for key in members),
        accounts=tuple(Allotment(compute_peer_id(key.public), free) for key in accounts),
        **{"semantics": SUPPORTED, **fields},
    )


def write_home(
    home: Home,
    key: PrivateKey,
    genesis: Genesis,
    address: str = "/ip4/127.0.0.1/tcp/0",
    settings: Settings | None = None,
    tables: str = "",
) -> None:
    """Write all that a node needs to start. `tables` are appended to its config.toml."""
    home.make_folder()
    home.write_key(key, None)
    note_key_copied(home)  # such a key is worth nothing, so its owner needs no reminder
    home.write_token()
    home.write_genesis(genesis)
    config = render_config({("network", "listen"): (address,), **(settings or {})})
    write_atomic(home.config_path, (config + tables).encode())
