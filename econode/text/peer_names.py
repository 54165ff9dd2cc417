"""Formats the names of peers."""


def format_peer_name(peer_id: str, name: str | None) -> str:
    """A peer's name for display. A name that the peer only claims for itself (`~name`) is followed
    by the end of its PeerId.
    """
    is_chosen = name is not None and not name.startswith("~")
    if is_chosen:
        return str(name)
    return f"{name or ''} …{peer_id[-8:]}".lstrip()
