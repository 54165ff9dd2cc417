"""Use a node of Econode from your own program.

import econode

with econode.connect() as node:
    print(node.run("word-count", "to be or not to be").decode())

On asyncio and trio it is `async with`, and `await node.run(...)`.
"""

import os
from typing import TYPE_CHECKING

from econode.actor import Actor
from econode.errors import (
    ActorFailed,
    Error,
    GraphFailed,
    InputRejected,
    LeaseLost,
    NoAnswer,
    NotRunning,
    Refused,
    TaskFailed,
)
from econode.proofs import check_proof
from econode.runs import progress

if TYPE_CHECKING:
    from econode.connection import Connection
    from econode.offering import capability

__all__ = [
    "Actor",
    "ActorFailed",
    "Error",
    "GraphFailed",
    "InputRejected",
    "LeaseLost",
    "NoAnswer",
    "NotRunning",
    "Refused",
    "TaskFailed",
    "capability",
    "check_proof",
    "connect",
    "progress",
]


def connect(
    home: str | os.PathLike[str] | None = None,
    *,
    url: str | None = None,
    token: str | None = None,
    committee: str = "main",
    ca_file: str | os.PathLike[str] | None = None,
) -> "Connection":
    """The node that runs on `home` (without one: ECONODE_HOME, else ~/.econode), or the one at
    `url` with `token`. Its first call, or the block that it opens, raises NotRunning where there
    is none. `ca_file` names the authority of an https `url`; without it SSL_CERT_FILE does."""
    from econode.connection import Connection  # with the HTTP client, most of the time to load

    return Connection(home, url, token, committee, ca_file)


def __getattr__(name: str) -> object:
    """`capability`, with what it needs, once somebody asks for it."""
    if name == "capability":
        from econode.offering import capability

        return capability
    raise AttributeError(f"module 'econode' has no attribute {name!r}")
