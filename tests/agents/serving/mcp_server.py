"""An MCP server with two tools, as somebody may have one."""

import os
import sys

from mcp.server import MCPServer

server = MCPServer("tools", log_level="ERROR")


@server.tool()
def shout(text: str) -> str:
    """Says it louder.

    Ends the server where it is asked to."""
    if text == "end":
        os._exit(1)
    return text.upper()


@server.tool()
def add(a: int, b: int) -> int:
    return a + b


if len(sys.argv) > 1:
    server.run("streamable-http", port=int(sys.argv[1]))
else:
    server.run()
