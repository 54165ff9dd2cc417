"""Translates between nicknames and PeerIds, in the arguments and the tables of all commands."""

import re
import sys
from collections.abc import Sequence
from contextlib import suppress
from functools import cache
from itertools import pairwise, takewhile
from pathlib import Path
from typing import TYPE_CHECKING

from econode.text.peer_names import name_peer, shorten_peer_ids

if TYPE_CHECKING:
    from node.home.folder import Home

_PEERS = re.compile(r"12D3KooW\w{44}(, 12D3KooW\w{44})*")
_home: Path | None = None


def note_home(arguments: Sequence[str]) -> None:
    """Remember the value of --home, whose folder holds the nicknames.

    It is read from the raw arguments, because Typer may parse it only after the PeerIds.
    """
    global _home
    words = []
    for argument in takewhile(lambda word: word != "--", arguments):
        words += argument.split("=", 1) if argument.startswith("--home=") else [argument]
    homes = [value for option, value in pairwise(words) if option == "--home"]
    _home = Path(homes[-1]) if homes else None
    _read_display_names.cache_clear()


def get_noted_home() -> Home:
    """The home of the command that is being parsed or run."""
    from node.home.folder import find_home

    return find_home(_home)


def find_peer(text: str) -> str:
    """The PeerId that has the owner's nickname `text`, or else `text` itself. Raises Problem."""
    if not text or text.startswith("12D3"):
        return text
    from node.home.names import find_peer_by_name, read_names

    return find_peer_by_name(read_names(get_noted_home().path), text) or text


def name_peers(text: str, width: int | None = None) -> str:
    """Format a table cell that holds only PeerIds; any other text is returned unchanged.

    Each PeerId is replaced by its nickname, or else followed by the name that the peer claims.
    With any `width`, the short form of `name_end` is used.
    """
    if not _PEERS.fullmatch(text):
        return text
    if width is not None:
        return ", ".join(map(name_end, text.split(", ")))
    nicknames, claims = _read_display_names()
    cells = []
    for peer in text.split(", "):
        claim = f" (~{claims[peer]})" if peer in claims else ""
        cells.append(nicknames.get(peer) or peer + claim)
    return ", ".join(cells)


def name_end(peer: str) -> str:
    """A peer's short form: its nickname, or else as in `~bob …3kD9fQx2`."""
    return name_peer(peer, *_read_display_names())


def name_peers_in(sentence: str) -> str:
    """Apply `name_end` to each PeerId in a sentence."""
    return shorten_peer_ids(sentence, *_read_display_names())


def describe_peers(text: str) -> str:
    """Like `name_peers`, but show each full PeerId as well as its nickname."""
    if not _PEERS.fullmatch(text):
        return text
    nicknames, _ = _read_display_names()
    return ", ".join(
        f"{peer} ({nicknames[peer]})" if peer in nicknames else name_peers(peer)
        for peer in text.split(", ")
    )


@cache
def _read_display_names() -> tuple[dict[str, str], dict[str, str]]:
    """The names to display: the owner's nicknames, and the names that peers claim, by PeerId.

    If the output is not a terminal, only nicknames are used, so no peer can affect a script's
    input.
    """
    from node.home.names import CLAIMED_NAMES_FILE, read_names
    from node.problem import Problem

    home = get_noted_home()
    with suppress(Problem):  # on a bad file, show PeerIds; the node logs a warning
        nicknames = read_names(home.path)
        if sys.stdout.isatty():
            return nicknames, read_names(home.path, CLAIMED_NAMES_FILE)
        if nicknames:
            nicknames.pop(home.load_peer_id(), None)
        return nicknames, {}
    return {}, {}
