"""Formats the names of peers."""

import re
from collections.abc import Mapping


def format_peer_name(peer_id: str, name: str | None) -> str:
    """A peer's name for display. A name that the peer only claims for itself (`~name`) is followed
    by the end of its PeerId.
    """
    is_chosen = name is not None and not name.startswith("~")
    if is_chosen:
        return str(name)
    return f"{name or ''} …{peer_id[-8:]}".lstrip()


def shorten_peer_ids(text: str, nicknames: Mapping[str, str], claims: Mapping[str, str]) -> str:
    """Replace each PeerId in `text` by its nickname, or else as in `~bob …3kD9fQx2`."""
    return re.sub(r"12D3KooW\w{44}", lambda found: name_peer(found[0], nicknames, claims), text)


def name_peer(peer_id: str, nicknames: Mapping[str, str], claims: Mapping[str, str]) -> str:
    """The owner's nickname for a peer takes precedence over the name that the peer claims."""
    claim = f"~{claims[peer_id]}" if peer_id in claims else None
    return format_peer_name(peer_id, nicknames.get(peer_id, claim))
