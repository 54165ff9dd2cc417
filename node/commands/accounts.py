"""Finds the account that a user means by a claimed name or a part of a PeerId.

Anybody can claim a name, or make a key whose id has a given beginning or end. So a person must
confirm such a match before a command relies on it. See docs/adr/0115-short-names-of-accounts.md.
"""

from collections.abc import Iterable
from functools import cache

from econode.text.quantities import Unclear
from node.commands.asking import ask_yes, is_attended
from node.commands.hints import hint
from node.commands.naming import get_noted_home
from node.home import known_names
from node.home.known_names import ID_PART, Claims, describe_claim, find_account, match_accounts
from node.home.names import CLAIMED_NAMES_FILE, read_names
from node.problem import Problem

_PEER_START = "12D3KooW"


def read_claims(peers: Iterable[str] = ()) -> dict[str, str]:
    """The claims of `peers`, and of all accounts that have a name in the home."""
    home = get_noted_home().path
    unnamed = dict.fromkeys([*peers, *read_names(home)], "")
    return unnamed | read_names(home, CLAIMED_NAMES_FILE)


def list_candidates(text: str) -> Claims:
    """The accounts that `text` could mean. The node is asked only for what looks like an id."""
    may_be_id = any(ID_PART.fullmatch(word) for word in text.split())
    return read_claims(_fetch_accounts() if may_be_id else ())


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
    match = f"{text!r} is {weakness}, which anybody can copy. It fits {describe_claim(peer, name)}"
    naming = f"econode name set {name or 'NAME'} {peer}"
    if not is_attended():
        raise Unclear(f"{match}. Check that with its owner; then give it whole, or run `{naming}`")
    hint(match, False)
    if not ask_yes("Is that the id that its owner sees with `econode id`?"):
        raise Problem("not-confirmed", "nothing was changed", status=409)
    hint(f"a nickname needs no confirmation: econode name set NAME {peer}", False)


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
