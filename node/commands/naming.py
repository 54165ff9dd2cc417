"""Translates between nicknames and PeerIds, in the arguments and the tables of all commands."""

import re
import sys
from collections.abc import Sequence
from contextlib import suppress
from functools import cache
from itertools import pairwise, takewhile
from pathlib import Path

from node.text.quantities import Unclear

_PEERS = re.compile(r"12D3KooW\w{44}(, 12D3KooW\w{44})*")
_home: Path | None = None


def note_home(arguments: Sequence[str]) -> None:
    """Remember the value of --home, whose folder holds the nicknames.

    It is read from the raw arguments, because Typer may parse it only after the PeerIds.
    """
    global _home
    options = takewhile(lambda word: word != "--", arguments)
    words = [part for x in options for part in (x.split("=", 1) if x[:7] == "--home=" else [x])]
    _home = next((Path(y) for x, y in reversed([*pairwise(words)]) if x == "--home"), None)
    _read_shown.cache_clear()


def find_peer(text: str) -> str:
    """The PeerId that the owner has given the nickname `text`, or else `text` itself.

    Raises Unclear for a name that a peer only claims for itself, and Problem.
    """
    if not text or text.startswith("12D3"):
        return text
    from node.home.folder import find_home
    from node.home.names import CLAIMED_NAMES_FILE, find_peer_by_name, read_names

    home = find_home(_home).path
    if peer := find_peer_by_name(read_names(home), text):
        return peer
    if find_peer_by_name(read_names(home, CLAIMED_NAMES_FILE), name := text.removeprefix("~")):
        raise Unclear(
            f"{name!r} is only what a peer calls itself, and anybody can. Find the PeerId with"
            f" `econode name list`, confirm it with its owner, and run `econode name set {name}"
            " PEERID`"
        )
    return text


def name_peers(text: str, width: int | None = None) -> str:
    """Format a table cell that holds only PeerIds; any other text is returned unchanged.

    Each PeerId is replaced by its nickname, or else cut to `width` and followed by the name that
    the peer claims.
    """
    if not _PEERS.fullmatch(text):
        return text
    chosen, heard = _read_shown()
    return ", ".join(
        chosen.get(peer) or peer[:width] + (f" (~{heard[peer]})" if peer in heard else "")
        for peer in text.split(", ")
    )


def name_end(peer: str) -> str:
    """Like `name_peers`, for a narrow column: only the end of a PeerId is shown."""
    return name_peers(peer).replace(peer, f"…{peer[-8:]}")


def describe_peers(text: str) -> str:
    """Like `name_peers`, but show each full PeerId as well as its nickname."""
    if not _PEERS.fullmatch(text):
        return text
    chosen = _read_shown()[0]
    return ", ".join(
        f"{x} ({chosen[x]})" if x in chosen else name_peers(x) for x in text.split(", ")
    )


@cache
def _read_shown() -> tuple[dict[str, str], dict[str, str]]:
    """The names to display: the owner's nicknames, and the names that peers claim, by PeerId.

    If the output is not a terminal, only nicknames are used, so no peer can affect a script's
    input.
    """
    from node.home.folder import find_home
    from node.home.names import CLAIMED_NAMES_FILE, read_names
    from node.problem import Problem

    home = find_home(_home)
    with suppress(Problem):  # on a bad file, show PeerIds; the node logs a warning
        chosen = read_names(home.path)
        if sys.stdout.isatty():
            return chosen, read_names(home.path, CLAIMED_NAMES_FILE)
        if chosen:
            chosen.pop(home.load_peer_id(), None)
        return chosen, {}
    return {}, {}
