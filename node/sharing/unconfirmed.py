"""Suspends the rights in a restored home until its owner confirms them.

A backup cannot know what was taken back after it. A file in the home marks the wait.
"""

from msgspec.structs import replace

from identity.keys import compute_peer_id
from node.home.config import Config
from node.home.config_file import load_config
from node.home.config_sharing import GRANT_KEYS, SharingConfig
from node.home.folder import Home
from node.home.names import is_peer_id
from node.membership.machines.file import FILE as MACHINES_FILE
from node.problem import Problem

NOTICE = (
    "trust, grants and your own machines are suspended since a restore, and their holders can buy"
    " nothing here. `econode peers --rights` lists them; to put them in force:"
    " econode peers --confirm"
)
_RIGHT_KEYS = ("trusted", "folders", *GRANT_KEYS)


def mark_unconfirmed(home: Home) -> None:
    """Begin the wait in a restored home, unless it gives no account a right."""
    try:
        config = load_config(home.config_path, environment={})
        holders = _list_holders(config, config.sharing, home.load_public_key())
        has_holders = bool(holders) or config.sharing.index_for_all
    except Problem:  # the node reports that, and the corrected file may give rights
        has_holders = True
    if has_holders or (home.path / MACHINES_FILE).exists():
        home.unconfirmed_path.touch(mode=0o600)


def suspend_rights(config: Config, sharing: SharingConfig, me: bytes) -> SharingConfig:
    """Take all rights from `sharing`, and block their holders.

    A holder may have been blocked since the backup, and one with free work expects no bill.
    """
    blocked = (*sharing.blocked, *sorted(_list_holders(config, sharing, me)))
    return replace(sharing, blocked=blocked, index_for_all=False, **dict.fromkeys(_RIGHT_KEYS, ()))


def list_named_buyers(config: Config, me: bytes) -> set[str]:
    """The accounts that may buy something which is not sold to all."""
    lists = [offer.buyers for offer in config.capability]
    lists += [server.buyers for server in config.model_server]
    named = {buyer for buyers in lists for buyer in buyers or () if is_peer_id(buyer)}
    return named - {compute_peer_id(me)}


def _list_holders(config: Config, sharing: SharingConfig, me: bytes) -> set[str]:
    entries = (entry for key in _RIGHT_KEYS for entry in getattr(sharing, key))
    holders = (entry.partition(":")[0] for entry in entries)
    return list_named_buyers(config, me).union(filter(is_peer_id, holders))
