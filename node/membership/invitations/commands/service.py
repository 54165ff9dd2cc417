"""Runs a node without a terminal, as a service of systemd or launchd; and `econode down`."""

import hashlib
import os
import sys
import time
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from node.commands.asking import YesOption
from node.commands.common import HomeOption, JsonOption, hint, open_home, show
from node.membership.invitations.commands.service_manager import Service
from node.problem import Problem

if TYPE_CHECKING:
    from node.home.folder import Home

ServiceOption = Annotated[
    bool,
    typer.Option(
        "--service",
        help="Run the node in the background, also after a reboot, by systemd or launchd.",
    ),
]
_START_SECONDS_MAX = 600.0
_POLL_SECONDS = 0.2
_CHECK_SECONDS = 5.0
_STOP_SECONDS_MAX = 45.0


def _make_service(name: str) -> Service:
    from node.membership.invitations.commands.launchd import LaunchdAgent
    from node.membership.invitations.commands.systemd import SystemdUnit

    return LaunchdAgent(name) if sys.platform == "darwin" else SystemdUnit(name)


def _find_service(home: Home) -> Service:
    """The service for this home (data directory). Each home has its own."""
    path = home.path.resolve()
    is_default = path == (Path.home() / ".econode").resolve()
    suffix = "" if is_default else f"-{hashlib.sha256(os.fsencode(path)).hexdigest()[:8]}"
    return _make_service(f"econode{suffix}")


def require_manager() -> None:
    """Raise Problem, before anything is changed, unless this user has a service manager."""
    _make_service("econode").require_manager()


def start_service(home: Home) -> None:
    """Install and start the home's service, and wait until its node responds. Raises Problem."""
    from node.client.client import connect

    home.load_key(_refuse_passphrase)
    service = _find_service(home)
    variables = service.write(home.path)
    if settings := [name for name in variables if name != "PATH"]:
        hint(f"the service keeps your settings {', '.join(settings)}", False)
    service.start()
    deadline = time.monotonic() + _START_SECONDS_MAX
    checked_at = time.monotonic()
    while time.monotonic() < deadline:
        try:
            connect(home).close()
        except Problem:
            time.sleep(_POLL_SECONDS)
        else:
            hint(
                f"the node runs as the service {service.path.name}; to stop it: econode down", False
            )
            return
        if time.monotonic() > checked_at + _CHECK_SECONDS:
            checked_at = time.monotonic()
            if service.has_failed():
                break
    remedy = f"see why: {service.diagnosis}; remove it: econode down --no-service"
    raise Problem("service-failed", "the service has not started its node", remedy=remedy)


def _refuse_passphrase() -> str:
    detail = "a service cannot ask for the pass phrase of this node's key"
    raise Problem(
        "service-failed", detail, remedy="use the system service of docs/reference/deploy.md"
    )


def _down(
    no_service: Annotated[
        bool, typer.Option("--no-service", help="Also remove the service that starts it at boot.")
    ] = False,
    home: HomeOption = None,
    json: JsonOption = False,
    drain: Annotated[
        bool, typer.Option("--drain", help="Start no further command, and stop when none runs.")
    ] = False,
    yes: YesOption = False,
) -> None:
    """Stop your node.

    The node hands back its running work, and keeps all data. `econode up` starts it again.
    Guests' waiting commands stay queued. Their running ones end, after a question on a terminal.

    \b
    Example:
      econode down
      econode down --drain
      econode down --no-service
    """
    node_home = open_home(home)
    node_home.check_initialised()
    was_running = _stop(node_home, drains=drain, is_confirmed=yes or json)
    service = _find_service(node_home)
    if service.path.exists() and no_service:
        service.remove()
    elif service.path.exists():
        service.stop()
        hint(f"it starts again at {service.starts_at}, or by `econode up --service`", json)
    document = {"stopped": was_running, "service": service.path.exists()}
    show(document, json, lambda: ["stopped" if was_running else "the node was not running"])


def _stop(home: Home, *, drains: bool, is_confirmed: bool) -> bool:
    """Stop the home's node, and wait until it has closed its files. False if none was running."""
    from node.commands.admin.shutdown import confirm_stop, drain_queue
    from node.commands.running import find_node, is_free

    if (client := find_node(home)) is None:
        return False
    with client:
        if drains:
            drain_queue(client)
        else:
            confirm_stop(client, is_confirmed=is_confirmed)
        try:
            client.shutdown()
        except Problem as problem:  # a busy node may end before it answers; its lock tells
            if problem.type != "not-running":
                raise
    deadline = time.monotonic() + _STOP_SECONDS_MAX
    while not is_free(home, deadline):
        pass
    return True


def register(app: typer.Typer) -> None:
    app.command("down")(_down)
