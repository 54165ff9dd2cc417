"""Implements `econode ledger restore` without a backup, from the node's key and a genesis.

The new data directory (home) is marked like any restored one, so its node fetches the ledger before
it signs anything.
"""

import re
from pathlib import Path

import trio

from econode.machine.syncing import write_atomic
from identity.keys import compute_peer_id, parse_peer_id
from node.home.addresses import check_dialable, parse_identity
from node.home.config_file import render_config
from node.home.folder import Home, read_genesis
from node.home.key_copy import note_key_copied
from node.ledger.recovery.genesis import fetch_genesis
from node.maintenance.restore import copy_key, open_new_home
from node.pbft.vote_log import VoteLog, mark_restored
from protocols.genesis import Genesis

_PORT = re.compile(r"/tcp/(\d+)")


def restore_key(home: Home, key: Path, source: str | Path) -> Genesis:
    """Create `home`, which must not exist yet. Raises Problem; then nothing is left behind.

    `source` is another node's address, with or without its PeerId, or a genesis file.
    """
    with open_new_home(home) as new_home:
        copy_key(key, new_home)
        note_key_copied(new_home)
        settings: dict[tuple[str, str], object] = {}
        if isinstance(source, Path):
            genesis = read_genesis(source)
        else:
            expected_peer, address = _parse_partner(source)
            partner, genesis = trio.run(fetch_genesis, new_home.load_key(), expected_peer, address)
            settings["network", "peers"] = {compute_peer_id(partner): address}
        settings |= _choose_settings(genesis, new_home.load_peer_id())
        write_atomic(new_home.config_path, render_config(settings).encode())
        new_home.write_genesis(genesis)
        VoteLog(
            new_home.votes_path, genesis.compute_network_id(), new_home.load_public_key()
        ).close()
        mark_restored(new_home.votes_path, 0)
    return genesis


def _parse_partner(text: str) -> tuple[bytes | None, str]:
    if "@" not in text and "/p2p/" not in text:
        return None, check_dialable(text, "--from")
    peer, address = parse_identity(text, None)
    return parse_peer_id(peer), address


def _choose_settings(genesis: Genesis, own_peer_id: str) -> dict[tuple[str, str], object]:
    """The settings for a node that the genesis names as a member: it listens on the port that the
    genesis gives for it, and may run alone if it is the only member.
    """
    settings: dict[tuple[str, str], object] = {}
    address = next((member.address for member in genesis.members if member.peer == own_peer_id), "")
    if port := _PORT.search(address):
        is_local = address.startswith(("/ip4/127.", "/ip6/::1/"))
        any_interface = "/ip6/::" if address.startswith("/ip6/") else "/ip4/0.0.0.0"
        settings["network", "listen"] = [address if is_local else f"{any_interface}{port[0]}"]
    if [member.peer for member in genesis.members] == [own_peer_id]:
        settings["consensus", "allow_single"] = True
    return settings
