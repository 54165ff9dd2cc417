"""Python client for an Econode node: run commands and tasks, offer functions, call actors and
coordinate programs.

    import econode

    with econode.connect() as node:
        print(node.run("word-count", "to be or not to be").decode())

On asyncio or trio, use `async with` and `await node.run(...)`. docs/reference/python.md lists the
public API; everything else in this package is internal.

A buyer's program calls `Node`, or the Executor in functions/, which reach its node through client/.
Commands go from commands.py to exec/.
A seller's node runs an offered function through agents/. A function that the buyer sends runs in a
sandbox, by runtime/. Both sides share formats/, values/ and machine/. gateways/ serves MCP and A2A
over the client.
"""

import os
import sys
from importlib import import_module
from typing import TYPE_CHECKING

from econode.errors import (
    ActorFailed,
    BadInput,
    CommandFailed,
    Error,
    FunctionFailed,
    GraphFailed,
    InputRejected,
    LeaseLost,
    NoAnswer,
    NotAccepted,
    NotReproducible,
    NotRunning,
    Refused,
    TaskFailed,
)

if TYPE_CHECKING:
    from importlib.machinery import ModuleSpec
    from types import ModuleType

    from econode.actor import Actor
    from econode.agents.offering import capability
    from econode.agents.runs import progress
    from econode.connection import Connection
    from econode.functions.executor import Executor
    from econode.functions.process_pool import Pool
    from econode.proofs import check_proof
    from econode.values import Unchecked

_LAZY = {
    "Actor": "actor",
    "capability": "agents.offering",
    "check_proof": "proofs",
    "Executor": "functions.executor",
    "Pool": "functions.process_pool",
    "progress": "agents.runs",
    "Unchecked": "values",
}
"""The modules of the names that are imported on first use, so that `import econode` stays fast."""
_MODULES = ("actor", "async_commands", "commands")
"""The modules that are attributes after a plain `import econode`."""
_MOVED = {
    "asking": "client.asking",
    "counter": "client.counter",
    "election": "client.election",
    "file_list": "formats.file_list",
    "files": "client.files",
    "lease": "client.lease",
    "offering": "agents.offering",
    "pool.executor": "functions.executor",
    "pool.pending": "functions.pending",
    "pool.pickling": "functions.pickling",
    "pool.process_pool": "functions.process_pool",
    "runs": "agents.runs",
    "script": "formats.script",
    "selling.runs": "agents.runs",
    "subject": "formats.subject",
}
"""The former names of modules with public classes and functions. Such a name may stand in a user's
program, a buyer's pickle, or the source of a stored actor, which every host runs unchanged."""

__all__ = [
    "Actor",
    "ActorFailed",
    "BadInput",
    "CommandFailed",
    "Error",
    "Executor",
    "FunctionFailed",
    "GraphFailed",
    "InputRejected",
    "LeaseLost",
    "NoAnswer",
    "NotAccepted",
    "NotReproducible",
    "NotRunning",
    "Pool",
    "Refused",
    "TaskFailed",
    "Unchecked",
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
    committee: str | None = None,
    ca_file: str | os.PathLike[str] | None = None,
) -> "Connection":
    """Connect to a running node, found through its home directory or by URL.

    Use the result with `with` for a blocking `Node`, with `async with` or `await` for an
    `AsyncNode`, or directly as a `Node`. The node is contacted when the block begins or at the
    first call, which raises `NotRunning` if no node answers.

    Args:
        home: The home directory of a node on this machine. Default: `$ECONODE_HOME`, or else
            `~/.econode`.
        url: The address of the node's HTTP API, such as `"http://127.0.0.1:4711"`. Default: the
            address of the node that runs in `home`.
        token: The bearer token for the API. Default: `$ECONODE_TOKEN`, or else the content of
            `api.token` in `home`.
        committee: The name or id of the committee that calls go to. Default: `"main"`, and `map`
            may also use the further committees that the node's `[growth]` settings allow.
        ca_file: A PEM file of the certificate authorities to trust for an `https` URL. Default:
            `$SSL_CERT_FILE` and `$SSL_CERT_DIR`, or else the public and the system's authorities.

    Returns:
        A connection, which threads and forked processes may share.
    """
    from econode.connection import Connection  # imports httpx, which is slow to load

    return Connection(home, url, token, committee, ca_file)


def __getattr__(name: str) -> object:
    if name in _LAZY:
        return getattr(import_module(f"econode.{_LAZY[name]}"), name)
    if name in _MODULES or name in _MOVED:
        return import_module(f"econode.{name}")
    raise AttributeError(f"module 'econode' has no attribute {name!r}")


class _MovedModules:
    """An import hook for the names in `_MOVED`."""

    def find_spec(self, name: str, *_: object) -> "ModuleSpec | None":
        if not any(f"econode.{moved}.".startswith(f"{name}.") for moved in _MOVED):
            return None
        from importlib.machinery import ModuleSpec

        if name.removeprefix("econode.") not in _MOVED:  # the former package of a moved module
            return ModuleSpec(name, None, is_package=True)
        return ModuleSpec(name, self)  # type: ignore[arg-type]

    def create_module(self, spec: "ModuleSpec") -> None:
        return None

    def exec_module(self, module: "ModuleType") -> None:
        moved = _MOVED[module.__name__.removeprefix("econode.")]
        sys.modules[module.__name__] = import_module(f"econode.{moved}")


sys.meta_path.append(_MovedModules())
