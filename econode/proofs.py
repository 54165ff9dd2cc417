"""Checks a proof from `Node.prove` without a running node.

A proof shows, by the signatures of the nodes that keep the ledger, that the ledger holds a record
such as a task's result. This is the only client module that imports the node's code.
"""

import os
import time
from collections.abc import Iterable
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from econode.errors import Error

_INSTALL_ROOT = Path(__file__).parents[1]


def check_proof(
    document: bytes,
    genesis: str | os.PathLike[str],
    anchor: str | os.PathLike[str] | None = None,
    *,
    trust: str | Iterable[str] = (),
) -> dict[str, Any]:
    """Check a proof offline, trusting only the network's genesis file.

    This function needs the full Econode installation, not only the client.

    Args:
        document: The proof, as returned by `Node.prove`.
        genesis: The path of the network's `genesis.json`.
        anchor: The path of a saved anchor, a trusted recent record of the committee's members.
            Required once the genesis is older than the network's `unbonding_ms`. Default: start
            from the genesis.
        trust: The names or ids of the committees beside `main` whose proofs of tasks count, such as
            `["grown-1"]`. Any four accounts can form a committee. Default: none.

    Returns:
        The proven statement: its subject (`about`, `id`), its log `position`, and its `facts` or
        `account`.

    Raises:
        ValueError: The proof is invalid, or from a committee that is not trusted.
        Error: Only the client is installed, or one of your modules shadows one of Econode's.
    """
    _check_installation()
    import msgspec

    from identity.errors import EconodeError
    from node.home.folder import read_genesis
    from node.ledger.audit.formed_proofs import check_document
    from node.ledger.audit.light_files import read_anchor
    from node.ledger.audit.proven import TrustRoots
    from protocols.ledger.proofs.light import make_anchor

    committees = {trust} if isinstance(trust, str) else set(trust)
    try:
        parsed_genesis = read_genesis(Path(genesis))
        trusted_anchor = (
            make_anchor(parsed_genesis) if anchor is None else read_anchor(Path(anchor))
        )
        now_ms = time.time_ns() // 1_000_000
        proven = check_document(
            document, TrustRoots(parsed_genesis, trusted_anchor), now_ms, committees
        )
    except EconodeError as error:
        raise ValueError(str(error)) from error
    statement: dict[str, Any] = msgspec.to_builtins(proven)
    return statement


def _check_installation() -> None:
    """Raise Error if a package needed to check proofs is missing, or shadowed by a user's
    module."""
    for name in ("msgspec", "identity", "crdt", "protocols", "node"):
        spec = find_spec(name)
        if spec is None:
            raise Error(
                "not-installed",
                f"checking a proof needs all of Econode, but {name} is not installed",
                remedy="use the command instead: econode proof verify FILE --genesis FILE",
            )
        if name != "msgspec" and Path(spec.origin or "").parent.parent != _INSTALL_ROOT:
            raise Error(
                "name-taken",
                f"a module called {name} hides Econode's own {name}, which checks proofs",
                where=str(spec.origin),
                remedy="rename that module, or run: econode proof verify FILE --genesis FILE",
            )
