"""Finds the account that a user means by a claimed name or a part of a PeerId.

Anybody can claim a name, or make a key whose id has a given beginning or end. So a person must
confirm such a match before a command relies on it. See docs/adr/0115-short-names-of-accounts.md.
"""

import re
from collections.abc import Callable, Iterable, Mapping
from functools import cache

from node.commands.asking import ask_yes, is_attended
from node.commands.hints import hint
from node.commands.naming import get_noted_home
from node.home import known_names
from node.home.names import CLAIMED_NAMES_FILE, fold_name, is_peer_id, read_names
from node.problem import Problem
from node.text.quantities import Unclear

_PEER_START = "12D3KooW"
_LISTED_MAX = 5
_ID_PART = re.compile(r"[….]*([1-9A-HJ-NP-Za-km-z]{6,52})[….]*")

Claims = Mapping[str, str]
"""The names that accounts claim, by PeerId; empty for an account that claims none."""


def match_accounts(text: str, claims: Claims) -> list[str]:
    """The accounts that fit every word of `text`, as in `bob` or `~bob …3kD9fQ`."""
    words = [word.strip("()") for word in text.split()]
    return [
        peer
        for peer, name in claims.items()
        if words and all(_fits(word, peer, name) for word in words)
    ]


def _fits(word: str, peer: str, name: str) -> bool:
    part = _ID_PART.fullmatch(word)
    if part and (peer.startswith(part[1]) or peer.endswith(part[1])):
        return True
    return bool(name) and fold_name(word.removeprefix("~")) == fold_name(name)


def read_claims(peers: Iterable[str] = ()) -> dict[str, str]:
    """The claims of `peers`, and of all accounts that have a name in the home."""
    home = get_noted_home().path
    unnamed = dict.fromkeys([*peers, *read_names(home)], "")
    return unnamed | read_names(home, CLAIMED_NAMES_FILE)


def list_candidates(text: str) -> Claims:
    """The accounts that `text` could mean. The node is asked only for what looks like an id."""
    may_be_id = any(_ID_PART.fullmatch(word) for word in text.split())
    return read_claims(_fetch_accounts() if may_be_id else ())


def find_account(text: str, claims: Claims) -> str | None:
    """The one account that fits `text`, or None. Raises Problem if several do."""
    matches = sorted(match_accounts(text, claims))
    if len(matches) > 1:
        listed = ", ".join(_describe(peer, claims[peer]) for peer in matches[:_LISTED_MAX])
        more = ", and more" if len(matches) > _LISTED_MAX else ""
        raise Problem(
            "ambiguous",
            f"{text!r} fits {len(matches)} accounts: {listed}{more}",
            remedy="give more of the PeerId; its owner sees it with `econode id`",
        )
    return matches[0] if matches else None


def resolve_recipient(text: str, fetch_claims: Callable[[], Claims]) -> str | None:
    """The account that gets work or data addressed to `text`, or None. Raises Problem.

    Nobody is asked, so `text` keeps the account of its first use. At that use it must fit exactly
    one account of `fetch_claims`, and no other that the home has heard of.
    """
    if is_peer_id(text):
        return text
    home = get_noted_home().path
    if peer := known_names.find_known(home, text):
        return peer
    candidates = fetch_claims()
    peer = find_account(text, {**candidates, **read_names(home, CLAIMED_NAMES_FILE)})
    if peer is None or peer not in candidates:
        return None
    return known_names.remember(home, text, peer)


def resolve_confirmed(text: str) -> str:
    """The PeerId that `text` stands for, once the user has confirmed it.

    A plain word that fits no account, such as `all`, is returned. Raises Unclear and Problem.
    """
    claims = list_candidates(text)
    if peer := known_names.find_known(get_noted_home().path, text) or find_account(text, claims):
        confirm_account(text, peer, claims.get(peer, ""))
        return peer
    if text.startswith((_PEER_START, "…", "...")):
        raise Unclear(
            f"{text!r} is only part of a PeerId, and fits no account that this node knows: give all"
            " 52 characters"
        )
    if text.startswith("~"):
        raise Unclear(f"no peer is known as {text!r}: see `econode name list`")
    return text


@cache  # a command may read one argument several times
def confirm_account(text: str, peer: str, name: str) -> None:
    """Ask whether `text` means `peer`. Raises Unclear if nobody can answer, and Problem for no."""
    is_by_id = bool(match_accounts(text, {peer: ""}))
    weakness = "only part of a PeerId" if is_by_id else "only what a peer calls itself"
    match = f"{text!r} is {weakness}, which anybody can copy. It fits {_describe(peer, name)}"
    naming = f"econode name set {name or 'NAME'} {peer}"
    if not is_attended():
        raise Unclear(f"{match}. Check that with its owner; then give it whole, or run `{naming}`")
    hint(match, False)
    if not ask_yes("Is that the id that its owner sees with `econode id`?"):
        raise Problem("not-confirmed", "nothing was changed", status=409)
    hint(f"a nickname needs no confirmation: econode name set NAME {peer}", False)


def _describe(peer: str, name: str) -> str:
    return f"{peer} (~{name})" if name else peer


def _fetch_accounts() -> list[str]:
    """The accounts and peers that the home's node knows; none if it does not run."""
    from node.client.client import connect

    home = get_noted_home()
    if not home.is_initialised():
        return []
    try:
        with connect(home) as client:
            accounts = [account.peer_id for account in client.stake().accounts]
            return accounts + [peer.peer_id for peer in client.peers().peers]
    except Problem as problem:
        if problem.type != "not-running":
            raise
        return []
