"""The command `econode start`, which runs a node in the foreground."""

from typing import Annotated

import typer

from node.commands.admin.first_start import prepare
from node.commands.admin.home import load_for_start, run_home
from node.commands.common import HomeOption, JsonOption, open_home, show


def start(
    listen: Annotated[
        list[str] | None,
        typer.Option(metavar="MULTIADDR", help="Address to listen on; overrides config.toml."),
    ] = None,
    api_port: Annotated[
        int | None, typer.Option(metavar="PORT", help="Port of the local API; 0 picks a free one.")
    ] = None,
    allow_single: Annotated[
        bool,
        typer.Option(
            "--allow-single", help="Allow a committee of one member, which tolerates no fault."
        ),
    ] = False,
    log_level: Annotated[
        str | None, typer.Option(metavar="LEVEL", help="debug, info, warning or error.")
    ] = None,
    log_format: Annotated[
        str | None, typer.Option(metavar="FORMAT", help="text, or json for one object per line.")
    ] = None,
    settings: Annotated[
        list[str] | None,
        typer.Option(
            "--set", metavar="SECTION.KEY=VALUE", help="Override a key of config.toml; repeatable."
        ),
    ] = None,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Run the node until Ctrl-C or SIGTERM.

    Logs go to standard error and to node.log in the home. A terminal shows only what concerns you,
    unless you give --log-level. With --json, prints one document on exit. A missing home is created
    if ECONODE_INVITATION, ECONODE_GENESIS or ECONODE_FOUNDERS describes it.

    \b
    Example:
      econode start
      econode start --set agent.workers=2
    """
    node_home = open_home(home)
    prepare(node_home)
    node_home.check_initialised()
    flags = list(settings or [])
    if listen:
        flags.append(f"network.listen={','.join(listen)}")
    if api_port is not None:
        flags.append(f"api.port={api_port}")
    if allow_single:
        flags.append("consensus.allow_single=true")
    if log_level is not None:
        flags.append(f"log.level={log_level}")
    if log_format is not None:
        flags.append(f"log.format={log_format}")
    shows_log = any(flag.startswith("log.") for flag in flags)
    code = run_home(node_home, load_for_start(node_home, flags), shows_log=shows_log)
    show({"stopped": True, "exit_code": code}, json, list)  # no text output
    raise typer.Exit(code)
