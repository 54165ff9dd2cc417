"""The command `econode mcp`, which offers the node's tools to AI assistants over MCP."""

import json
import shutil
import sys
from functools import partial
from pathlib import Path
from typing import Annotated, Any

import typer

from node.commands.common import HomeOption, open_home
from node.commands.reading import App
from node.machine.installation import check_extra, make_command


def serve_mcp(
    print_config: Annotated[
        bool, typer.Option("--print-config", help="Print the configuration for your MCP client.")
    ] = False,
    home: HomeOption = None,
    memory_only: Annotated[
        bool, typer.Option("--memory-only", help="Offer only the tools for notes, which are free.")
    ] = False,
) -> None:
    """Offer this node's tools to an MCP client.

    The MCP client starts this command and talks to it over standard input and output. The client's
    AI model can then list the work that other nodes offer, submit tasks, and pay with this node's
    credits. Needs the optional packages of the extra `mcp`.

    \b
    Example:
      econode mcp --print-config
    """
    folder = open_home(home).path
    check_extra("mcp", "mcp")
    if print_config:
        server = _make_server_config(folder)
        if memory_only:
            server["args"].append("--memory-only")
        typer.echo(json.dumps({"mcpServers": {"econode": server}}, indent=2))
        return
    import anyio

    import econode
    from econode.gateways.mcp_server import make_server

    anyio.run(
        make_server(partial(econode.connect, folder), memory_only=memory_only).run_stdio_async
    )


def _make_server_config(folder: Path) -> dict[str, Any]:
    """The command line with which an MCP client starts this program for the home `folder`."""
    program = shutil.which(sys.argv[0])
    command = make_command("node.cli") if program is None else [program]
    executable, *arguments = command
    return {
        "command": str(Path(executable).absolute()),
        "args": [*arguments, "mcp", "--home", str(folder)],
    }


def register(app: App) -> None:
    app.command("mcp")(serve_mcp)
