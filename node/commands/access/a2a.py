"""The command `econode a2a`, which serves the node to AI agents over the A2A protocol."""

import socket
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from node.commands.common import HomeOption, hint, open_home
from node.commands.reading import App
from node.machine.installation import check_extra
from node.problem import Problem
from node.tasks.commands.verdicts import AMOUNT_MAX
from node.version import get_version

if TYPE_CHECKING:
    from econode.gateways.a2a_tasks import TaskBook


def serve_a2a(
    port: Annotated[int, typer.Option(min=0, max=65_535, help="Port; 0 picks a free one.")] = 8080,
    address: Annotated[
        str, typer.Option(metavar="IP", help="Listen here; 0.0.0.0 for all interfaces.")
    ] = "127.0.0.1",
    url: Annotated[
        str | None, typer.Option(metavar="URL", help="The public URL, if behind a proxy.")
    ] = None,
    capability: Annotated[
        str | None, typer.Option(metavar="NAME", help="For messages that name no capability.")
    ] = None,
    budget: Annotated[
        int | None,
        typer.Option(
            min=1, max=AMOUNT_MAX, help="With --capability: the budget per message. [agents' price]"
        ),
    ] = None,
    home: HomeOption = None,
) -> None:
    """Accept tasks from AI agents over A2A.

    Serves A2A 1.0 over JSON-RPC and REST until Ctrl-C. Each kind of task that the network's nodes
    currently offer appears as an A2A skill. Callers need an API token of this node; the token's
    rights and spending limit apply. Needs the optional packages of the extra `a2a`.

    \b
    Example:
      econode a2a --port 8080
      econode a2a --capability word-count
    """
    if budget is not None and capability is None:
        raise Problem(
            "invalid-option",
            "--budget needs --capability: together they set the task for A2A messages that name"
            " none",
            remedy="add --capability NAME; other messages set their own budget",
        )
    node_home = open_home(home)
    node_home.check_initialised()
    check_extra("a2a", "a2a")
    listener = _listen(address, port)
    import asyncio

    import econode
    from econode.gateways.a2a_forms import A2aOrder
    from econode.gateways.a2a_server import make_app, serve

    default_order = None if capability is None else A2aOrder(capability=capability, budget=budget)
    app = make_app(
        lambda token: econode.connect(node_home.path, token=token),
        get_version(),
        url,
        default_order,
        _open_task_store(node_home.path),
    )
    host = f"[{address}]" if ":" in address else address
    typer.echo(f"answers A2A at http://{host}:{listener.getsockname()[1]}")
    hint(
        "each caller needs a token: econode token new NAME --may trade --spend 500/day",
        as_json=False,
    )
    asyncio.run(serve(app, listener))


def _open_task_store(home: Path) -> TaskBook:
    import sqlite3

    from econode.gateways.a2a_tasks import FILE, TaskBook
    from econode.machine.databases import NewerFormat

    try:
        return TaskBook(home)
    except NewerFormat as error:
        raise Problem(
            "newer-a2a-tasks",
            f"the list of A2A tasks cannot be opened: {error.detail}",
            where=str(error.path),
            remedy=error.remedy,
        ) from None
    except (sqlite3.Error, OSError) as error:
        raise Problem(
            "bad-home",
            f"the list of A2A tasks cannot be opened: {error}",
            where=str(home / FILE),
            remedy="restore or delete the file; without it, only the owner can access earlier"
            " tasks",
        ) from None


def _listen(address: str, port: int) -> socket.socket:
    try:
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        return socket.create_server((address, port), family=family)
    except OSError as error:
        raise Problem(
            "cannot-listen",
            f"cannot listen on {address} port {port}: {error.strerror}",
            remedy="give another --port, or 0 for a free one; --address must be an address of this"
            " machine",
        ) from None


def register(app: App) -> None:
    app.command("a2a")(serve_a2a)
