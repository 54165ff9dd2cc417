"""Parses a capability's setting `buyers`: the only accounts whose tasks the node accepts."""

from collections.abc import Sequence

from crdt.facts.resources import SERVED_MAX
from identity.errors import InvalidKey
from identity.keys import parse_peer_id
from node.problem import Problem

_BUYERS_MAX = 64
_ALL = "all"
_REMEDY = f'give whole PeerIds, as `econode id` prints them, or "{_ALL}" alone'


def parse_buyers(
    names: Sequence[str] | None,
    where: str = "buyers",
    others: int = 0,
    kind: str = "invalid-buyers",
) -> frozenset[bytes] | None:
    """The keys of the accounts in `names`; None if all accounts are served.

    `others` is the number of buyers that the node's other capabilities name, which counts towards
    the limit. Raises a Problem of the type `kind`.
    """
    if names is None or tuple(names) == (_ALL,):
        return None
    try:
        keys = frozenset(map(parse_peer_id, names))
    except InvalidKey as error:
        raise Problem(kind, f"buyers: {error}", where=where, remedy=_REMEDY) from None
    if others + len(keys) > SERVED_MAX:
        detail = (
            f"buyers: expected at most {SERVED_MAX} in all capabilities together, got "
            f"{others + len(keys)}"
        )
        raise Problem(kind, detail, where=where, remedy="name fewer accounts")
    return keys


def split_buyers(options: Sequence[str]) -> tuple[str, ...]:
    """The names in the values of the option --buyers. Raises Problem."""
    names = tuple(dict.fromkeys(" ".join(options).replace(",", " ").split()))
    if not 1 <= len(names) <= _BUYERS_MAX:
        detail = f"expected 1 to {_BUYERS_MAX} buyers, got {len(names)}"
        raise Problem("invalid-buyers", detail, where="--buyers", remedy=_REMEDY)
    parse_buyers(names, "--buyers")  # only to validate them
    return names
