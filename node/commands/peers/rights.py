"""The options of `econode peers` that trust a seller, or grant a buyer further rights."""

import os
import re
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path

import typer

from econode.project.secret_folders import describe_secrets, is_in_key_folder
from identity.keys import parse_peer_id
from node.commands.common import hint, open_home, render_table, show
from node.commands.peers.partners import check_other, store_sharing
from node.home.config_file import load_config
from node.home.config_sharing import FOLDER_NAME, GRANT_KEYS, SharingConfig
from node.membership.machines.file import read_machines
from node.membership.machines.rights import apply_roster, list_other_machines
from node.problem import Problem
from node.sharing.unconfirmed import NOTICE

_EVERYONE = "*"
_AVOIDED = "gets none of your work, until `econode peers --unavoid`"
_EFFECTS = {
    "trusted": "may change any file of the folders that you run commands in, and its pickles are"
    " loaded unchecked: it can run any code as you",
    "free": "pays nothing for functions and commands here",
    "network": "can reach the public internet from your address, but not this machine, your"
    " LAN, or your router's outside address once the node knows it (`econode up --stun`)",
    "gpu": "can use your GPUs once they pass a self-test: it reaches their driver, and all"
    " their memory",
    "index": "can install and copy any package of your private indexes, by your credentials",
}


def _load_sharing(home: Path | None) -> SharingConfig:
    node_home = open_home(home)
    node_home.check_initialised()
    return load_config(node_home.config_path, environment={}).sharing


def _list_rights(sharing: SharingConfig) -> Iterator[tuple[str, str, str]]:
    """Yield each granted right as (PeerId, name of the right, its effect)."""
    for key, effect in _EFFECTS.items():
        for peer in getattr(sharing, key):
            yield peer, key, effect
    if sharing.index_for_all:
        yield _EVERYONE, "index", f"{_EFFECTS['index']}: [sharing] index_for_all is set"
    for peer in dict.fromkeys(entry.partition(":")[0] for entry in sharing.folders):
        for name, folder in sharing.list_folders(peer).items():
            yield peer, "read", f"can read and copy all of {folder}, as /shared/{name}"


def show_rights(home: Path | None, as_json: bool, peer: str | None = None) -> None:
    node_home = open_home(home)
    configured = _load_sharing(home)
    _, roster = read_machines(node_home)
    sharing = apply_roster(configured, roster, node_home.load_public_key())
    rows = [row for row in _list_rights(sharing) if peer is None or row[0] in (peer, _EVERYONE)]
    if node_home.unconfirmed_path.exists():
        rows = [(holder, "unconfirmed", effect) for holder, _, effect in rows]
    rows += [(key, "avoided", _AVOIDED) for key in configured.avoided if peer in (None, key)]
    head = ("peer", "right", "effect")
    nothing = f"{peer} has no special rights" if peer else "nobody has special rights"
    document = {"rights": [dict(zip(head, row, strict=True)) for row in rows]}
    show(document, as_json, lambda: render_table(head, rows) if rows else [nothing])


def grant_rights(
    peer: str, keys: Collection[str], folders: Sequence[str], home: Path | None, as_json: bool
) -> None:
    """Grant `peer` the rights that `keys` name in [sharing] of config.toml, and let it read
    `folders`, each given as NAME=FOLDER."""
    sharing = _load_sharing(home)
    check_other(peer, open_home(home))
    _, roster = read_machines(open_home(home))
    if roster is not None and parse_peer_id(peer) in roster.removed:
        detail = f"{peer} was removed from your machines, and can get no rights"
        raise Problem("invalid-request", detail, remedy="let it join with a new home")
    changed = {key: list(dict.fromkeys([*getattr(sharing, key), peer])) for key in keys}
    new_folders = dict(_parse_folder_grant(entry, home) for entry in folders)
    for folder in new_folders.values():
        if warning := describe_secrets(Path(folder)):
            hint(f"warning: {warning}; the buyer can read all of it", as_json=False)
    folders_by_name = sharing.list_folders(peer) | new_folders
    peer_entries = [f"{peer}:{name}={folder}" for name, folder in folders_by_name.items()]
    store_sharing(
        open_home(home), changed | {"folders": _without_peer(sharing.folders, peer) + peer_entries}
    )
    show_rights(home, as_json, peer)
    if open_home(home).unconfirmed_path.exists():
        hint(NOTICE, as_json=False)
    option = "--untrust" if "trusted" in keys else "--revoke"
    hint(f"to take that back: econode peers {option} {peer}", as_json)


def revoke_rights(peer: str, is_trust: bool, home: Path | None, as_json: bool) -> None:
    """Stop trusting an account as a seller if `is_trust`; else revoke its grants as a buyer."""
    sharing = _load_sharing(home)
    check_other(peer, open_home(home))
    keys = ("trusted",) if is_trust else (*GRANT_KEYS, "folders")
    # An empty list is not written, since earlier releases refuse a key that they do not know.
    lists = {key: getattr(sharing, key) for key in keys if getattr(sharing, key)}
    store_sharing(open_home(home), {key: _without_peer(lists[key], peer) for key in lists})
    show_rights(home, as_json, peer)
    node_home = open_home(home)
    peer_key = parse_peer_id(peer)
    _, roster = read_machines(node_home)
    if peer_key in list_other_machines(roster, node_home.load_public_key()):
        hint(
            f"your machine keeps trust and free work until: econode peers --remove {peer}",
            as_json=False,
        )


def _without_peer(entries: Sequence[str], peer: str) -> list[str]:
    return [entry for entry in entries if entry.partition(":")[0] != peer]


def _parse_folder_grant(text: str, home: Path | None) -> tuple[str, str]:
    name, _, path = text.partition("=")
    folder = Path(path).expanduser().resolve()
    if not (re.fullmatch(FOLDER_NAME, name) and path and folder.is_dir()):
        detail = f"expected a name, = and an existing folder, such as models=/data, got {text!r}"
        raise typer.BadParameter(detail, param_hint="--read")
    node_home = open_home(home).path.resolve()
    holds_keys = any(
        private.is_relative_to(folder) for private in (node_home, Path.home().resolve())
    )
    holds_keys |= is_in_key_folder(folder) or is_in_key_folder(Path(os.path.normpath(path)))
    holds_keys |= folder.is_relative_to("/proc")  # it shows the arguments of all processes
    if holds_keys or folder.is_relative_to(node_home) or (folder / "token").is_file():
        remedy = "grant a folder that holds only the data; of Hugging Face's cache, hub/"
        raise Problem("invalid-request", f"{folder} holds keys or tokens of yours", remedy=remedy)
    return name, str(folder)
