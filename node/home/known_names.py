"""Remembers which account a claimed name or a short id meant when work was first sent to it.

This is trust on first use, as in SSH's `known_hosts`: a later namesake gets nothing.
"""

from pathlib import Path
from typing import Annotated

import msgspec

from node.home.names import FILE_BYTES_MAX, fold_name, lock_names
from node.machine.json_files import read_json, write_json

FILE = "known-names.json"
_LOSS = "each name then goes to the account that claims it at its next use"


class _File(msgspec.Struct, frozen=True):
    format: Annotated[int, msgspec.Meta(le=1)] = 1
    peers: dict[str, str] = {}


def read_known(home: Path) -> dict[str, str]:
    """PeerIds by name. Raises Problem, as do the other functions."""
    stored = read_json(home / FILE, _File, FILE_BYTES_MAX, _LOSS)
    return stored.peers if stored else {}


def find_known(home: Path, text: str) -> str | None:
    return read_known(home).get(_normalise(text))


def remember(home: Path, text: str, peer: str) -> str:
    """Bind `text` to `peer` unless it is bound already, and return the account that it means."""
    name = _normalise(text)
    with lock_names(home):
        peers = {name: peer} | read_known(home)
        write_json(home / FILE, _File(peers=peers))
    return peers[name]


def forget(home: Path, text: str) -> None:
    with lock_names(home):
        peers = read_known(home)
        if peers.pop(_normalise(text), None):
            write_json(home / FILE, _File(peers=peers))


def _normalise(text: str) -> str:
    """One spelling for the forms that commands print, such as `bob`, `~Bob` and `(~bob)`."""
    return " ".join(word.strip("()~.") for word in fold_name(text).split())
