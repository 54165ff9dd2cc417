"""Finds the account that a claimed name or a short id means, and remembers it once it gets work.

This is trust on first use, as in SSH's `known_hosts`: a later namesake gets nothing.
"""

import re
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Annotated

import msgspec

from node.home.names import (
    CLAIMED_NAMES_FILE,
    FILE_BYTES_MAX,
    NAMES_MAX,
    fold_name,
    is_peer_id,
    lock_names,
    read_names,
)
from node.machine.json_files import read_json, write_json
from node.problem import Problem

FILE = "known-names.json"
_LOSS = "each name then goes to the account that claims it at its next use"
_LISTED_MAX = 5
ID_PART = re.compile(r"[….]*([1-9A-HJ-NP-Za-km-z]{6,52})[….]*")
Claims = Mapping[str, str]
"""The names that accounts claim, by PeerId; empty for an account that claims none."""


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
        if len(peers) > NAMES_MAX:  # a token can try any number of spellings
            detail = f"a home remembers at most {NAMES_MAX} names"
            raise Problem(
                "too-many-names", detail, remedy="give a PeerId or a nickname", status=409
            )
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


def match_accounts(text: str, claims: Claims) -> list[str]:
    """The accounts that fit every word of `text`, as in `bob` or `~bob …3kD9fQ`."""
    words = [word.strip("()") for word in text.split()]
    return [
        peer
        for peer, name in claims.items()
        if words and all(_fits(word, peer, name) for word in words)
    ]


def _fits(word: str, peer: str, name: str) -> bool:
    part = ID_PART.fullmatch(word)
    if part and (peer.startswith(part[1]) or peer.endswith(part[1])):
        return True
    return bool(name) and fold_name(word.removeprefix("~")) == fold_name(name)


def find_account(text: str, claims: Claims) -> str | None:
    """The one account that fits `text`, or None. Raises Problem if several do."""
    matches = sorted(match_accounts(text, claims))
    if len(matches) > 1:
        listed = ", ".join(describe_claim(peer, claims[peer]) for peer in matches[:_LISTED_MAX])
        more = ", and more" if len(matches) > _LISTED_MAX else ""
        raise Problem(
            "ambiguous",
            f"{text!r} fits {len(matches)} accounts: {listed}{more}",
            remedy="give more of the PeerId; its owner sees it with `econode id`",
        )
    return matches[0] if matches else None


def resolve_recipient(home: Path, text: str, fetch_claims: Callable[[], Claims]) -> str | None:
    """The account that gets work or data addressed to `text`, or None. Raises Problem.

    Nobody is asked, so `text` keeps the account of its first use. At that use it must fit exactly
    one account of `fetch_claims`, and no other that the home has heard of.
    """
    if is_peer_id(text):
        return text
    if peer := find_known(home, text):
        return peer
    candidates = fetch_claims()
    peer = find_account(text, {**candidates, **read_names(home, CLAIMED_NAMES_FILE)})
    if peer is None or peer not in candidates:
        return None
    return remember(home, text, peer)


def describe_claim(peer: str, name: str) -> str:
    return f"{peer} (~{name})" if name else peer
