"""Connects an MCP server to its node as an agent.

The server only marks its token. The node then decides what the agent may reach, and turns the
owner's marked token into the one that the home keeps for agents.
"""

from contextlib import suppress
from pathlib import Path

import anyio

from econode.client.address import AGENT_MARK, NodeAddress, read_token_file, read_token_variable
from econode.connection import Connection
from econode.errors import Error

_ASK_SECONDS = 3.0
"""A node that does not answer must not keep the server from starting."""


def connect_agent(home: Path | None, token: str, url: str | None = None) -> Connection:
    return Connection(home, url, AGENT_MARK + token.removeprefix(AGENT_MARK), None)


def connect_home(home: Path) -> Connection:
    """Connect under ECONODE_TOKEN, or else under the kept token. Raises Error."""
    if (given := read_token_variable()) is None:
        return connect_agent(home, NodeAddress(home).find().token)
    with suppress(Error):  # another user may have a token, and no access to this file
        if given == read_token_file(home / "api.token"):  # the owner has given all, on purpose
            return Connection(home, None, given, None)
    return connect_agent(home, given)


async def begin_kept_token(home: Path) -> bool:
    """Have the node make its kept token. Returns whether that is new, or may be."""
    with anyio.move_on_after(_ASK_SECONDS):
        try:
            async with Connection(home, None, None, None) as node:
                tokens = (await node.ask("GET", "/v1/tokens"))["tokens"]
            async with connect_home(home) as node:
                await node.ask("GET", "/v1/access")
        except Error as error:  # each tool will report it
            return error.type != "token-revoked"
        return not any(token.get("kept") for token in tokens)
    return True
