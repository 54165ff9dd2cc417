"""The command `econode mcp`, which offers the node's tools to AI assistants over MCP."""

import json
import os
import shutil
import sys
from functools import partial
from pathlib import Path
from typing import Annotated, Any

import typer

from node.commands.common import HomeOption, hint, open_home
from node.commands.reading import App
from node.machine.installation import check_extra, make_command

_PROJECT_VARIABLES = ("VIRTUAL_ENV", "CONDA_PREFIX", "ECONODE_CACHE", "XDG_CACHE_HOME")


def serve_mcp(
    print_config: Annotated[
        bool, typer.Option("--print-config", help="Print the configuration for your MCP client.")
    ] = False,
    home: HomeOption = None,
    memory_only: Annotated[
        bool, typer.Option("--memory-only", help="Offer only the tools for notes, which are free.")
    ] = False,
    folder: Annotated[
        Path | None,
        typer.Option(exists=True, file_okay=False, help="The project for commands. [current]"),
    ] = None,
    partners: Annotated[
        list[str] | None,
        typer.Option(
            "--partner", metavar="PEER", help="Who may get --folder. [all who have had it]"
        ),
    ] = None,
) -> None:
    """Offer this node's tools to an MCP client.

    The MCP client starts this command and talks to it over standard input and output. The client's
    AI model can then run commands in one folder, submit tasks and keep notes. It pays with this
    node's credits, and reaches only its own work. It acts under ECONODE_TOKEN, or else under a
    token that the node keeps: see `econode token mcp`. Needs the extra `mcp`.

    \b
    Example:
      econode mcp --print-config
      econode mcp --print-config --folder . --partner bob
    """
    if memory_only and (folder or partners):
        raise typer.BadParameter("--memory-only runs no command: leave out --folder and --partner")
    if partners and folder is None:  # an MCP client may start this command in any folder
        raise typer.BadParameter("--partner agrees to send one project: add --folder")
    if not all(map(str.strip, partners or [])):
        raise typer.BadParameter("expected a name or a PeerId, got none", param_hint="--partner")
    home = open_home(home).path
    check_extra("mcp", "mcp")
    has_token = "ECONODE_TOKEN" in os.environ
    if print_config:
        server = _make_server_config(home)
        if memory_only:
            server["args"].append("--memory-only")
        if folder:
            server["args"] += ["--folder", str(folder.resolve())]
        for partner in partners or []:
            server["args"] += ["--partner", partner]
        # MCP clients pass few variables on.
        names = ["ECONODE_TOKEN", *(_PROJECT_VARIABLES if folder else ())]
        if variables := {name: os.environ[name] for name in names if name in os.environ}:
            server["env"] = variables
        typer.echo(json.dumps({"mcpServers": {"econode": server}}, indent=2))
        if not has_token:
            _tell_of_kept_token()
        return
    import anyio

    from econode.gateways.mcp_access import begin_kept_token, connect_home
    from econode.gateways.mcp_commands import CommandTools
    from econode.gateways.mcp_server import make_server

    if not has_token and anyio.run(begin_kept_token, home):
        _tell_of_kept_token()
    connect = partial(connect_home, home)
    commands = None if memory_only else CommandTools(connect, folder or Path(), partners or [])
    anyio.run(make_server(connect, memory_only=memory_only, commands=commands).run_stdio_async)


def _tell_of_kept_token() -> None:
    hint(
        "the agent has a token with a daily limit, and reaches only its own jobs and the shared"
        " notes; to let it use the space `private` too, run: econode token mcp --private",
        as_json=False,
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
