"""Checks what `Node.prove` gave, without a node: the only part that loads the protocol's code."""

import os
import time
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Literal

from econode.errors import Error

_PACKAGES = Path(__file__).parents[1]

Subject = Literal[
    "task",
    "result",
    "auction",
    "variable",
    "halt",
    "evidence",
    "members",
    "account",
    "reputation",
    "cell",
]
"""What a node gives proofs of."""


def check_proof(
    document: bytes,
    genesis: str | os.PathLike[str],
    anchor: str | os.PathLike[str] | None = None,
) -> dict[str, Any]:
    """What the document proves to whoever trusts the network's genesis file. `anchor` is a saved
    anchor's file, needed once the genesis is older than the network's `unbonding_ms`. Raises
    ValueError where anything in it does not follow from a quorum's signatures, and Error where the
    code that checks it is not to be had."""
    _check_code()
    import msgspec

    from identity.errors import EconodeError
    from node.audit.light_files import read_anchor
    from node.audit.proven import Trust, check_document
    from node.home.folder import read_genesis
    from protocols.light import make_anchor

    try:
        founded = read_genesis(Path(genesis))
        trusted = make_anchor(founded) if anchor is None else read_anchor(Path(anchor))
        proven = check_document(document, Trust(founded, trusted), time.time_ns() // 1_000_000)
    except EconodeError as error:
        raise ValueError(str(error)) from error
    found: dict[str, Any] = msgspec.to_builtins(proven)
    return found


def _check_code() -> None:
    """Raise Error where the client was installed alone, or a module of the program's own has the
    name of one of ours: Python finds that first."""
    for name in ("msgspec", "identity", "crdt", "protocols", "node"):
        found = find_spec(name)
        if found is None:
            raise Error(
                "not-installed",
                f"checking a proof takes the whole of Econode, and {name} is not installed",
                remedy="install the node's libraries too (README.md, Install it elsewhere)",
            )
        if name != "msgspec" and Path(found.origin or "").parent.parent != _PACKAGES:
            raise Error(
                "name-taken",
                f"a module called {name} hides the one of Econode that checks proofs",
                where=str(found.origin),
                remedy="rename it, or run: econode proof verify FILE --genesis FILE",
            )
