"""State records of bridges (`Border`), which carry credits between two committees."""

import msgspec


class BorderEpoch(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """One epoch (period of fixed membership) of another committee. It began after that committee's
    log position `start`, at `since_ms`."""

    epoch: int
    start: int
    members: tuple[bytes, ...]
    since_ms: int


class Border(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A bridge for transfers of credits to and from another committee: the one that formed this one
    (`is_parent`), or one that this one formed. See `borders.py`.
    """

    committee: bytes
    is_parent: bool
    epochs: tuple[BorderEpoch, ...]
    """The other committee's newest epochs, the present one last; at most `borders.EPOCHS_MAX`."""
    time_ms: int
    """The other committee's agreed time in its newest verified certificate."""
    exported: int = 0
    exported_link: bytes = bytes(32)
    imported: int = 0
    imported_link: bytes = bytes(32)
    """The numbers of transfers sent and received, and the hash chain's last link for each."""
    frozen: bool = False


class Vouched(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A member's statement, made at `time_ms`, of who another committee's members are. It serves to
    reopen a bridge whose list of members is out of date. `digest` is the digest of the member's
    `ReopenBorder` operation. See `reopenings.py`."""

    committee: bytes
    member: bytes
    digest: bytes
    time_ms: int
