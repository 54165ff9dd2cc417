"""Turns the roster of the owner's machines into trust and grants."""

from pathlib import Path

from msgspec.structs import replace

from identity.keys import compute_peer_id
from node.home.config_edits import set_keys
from node.home.config_file import load_config
from node.home.config_sharing import GRANT_KEYS, SharingConfig
from protocols.membership.machines.roster import MachineRoster


def list_other_machines(roster: MachineRoster | None, me: bytes) -> frozenset[bytes]:
    """The owner's other machines; none if this machine does not belong."""
    if roster is None or me not in roster.machines:
        return frozenset()
    return frozenset(roster.machines) - {me}


def apply_roster(sharing: SharingConfig, roster: MachineRoster | None, me: bytes) -> SharingConfig:
    """Add trust and free work for the owner's machines. Removed machines lose all rights, also
    those that config.toml gives them."""
    if roster is None:
        return sharing
    lists = _drop_removed(sharing, roster)
    own = sorted(map(compute_peer_id, list_other_machines(roster, me)))
    for key in ("trusted", "free"):
        lists[key] = tuple(dict.fromkeys([*lists[key], *own]))
    return replace(sharing, **lists)


def delete_removed(config_path: Path, roster: MachineRoster) -> None:
    """Delete removed machines' rights from config.toml, which may outlast the roster. Raises
    Problem."""
    sharing = load_config(config_path, environment={}).sharing
    lists = _drop_removed(sharing, roster).items()
    changes = {
        ("sharing", key): list(remaining)
        for key, remaining in lists
        if remaining != getattr(sharing, key)
    }
    if changes:
        set_keys(config_path, changes)


def _drop_removed(sharing: SharingConfig, roster: MachineRoster) -> dict[str, tuple[str, ...]]:
    """The lists of `[sharing]` by key, without the entries (`PEERID[:...]`) of removed machines."""
    removed = set(map(compute_peer_id, roster.removed))
    return {
        key: tuple(
            entry for entry in getattr(sharing, key) if entry.partition(":")[0] not in removed
        )
        for key in ("trusted", "folders", *GRANT_KEYS)
    }
