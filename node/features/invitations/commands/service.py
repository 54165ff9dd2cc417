"""Runs a node without a terminal, as a service of the user's systemd; and `econode down`."""

import hashlib
import os
import shutil
import subprocess
import time
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from node.commands.common import HomeOption, JsonOption, hint, open_home, show
from node.features.invitations.commands.service_unit import list_variables, render_unit
from node.problem import Problem

if TYPE_CHECKING:
    from node.home.folder import Home

ServiceOption = Annotated[
    bool,
    typer.Option(
        "--service",
        help="Run the node in the background, also after a reboot, as a systemd user service.",
    ),
]
_START_SECONDS_MAX = 600.0
_POLL_SECONDS = 0.2
_CHECK_SECONDS = 5.0
_STOP_SECONDS_MAX = 45.0


def find_unit(home: "Home") -> Path:
    """The path of the systemd unit file for this home (data directory). Each home has its own."""
    path = home.path.resolve()
    is_default = path == (Path.home() / ".econode").resolve()
    suffix = "" if is_default else f"-{hashlib.sha256(os.fsencode(path)).hexdigest()[:8]}"
    config_folder = Path(os.environ.get("XDG_CONFIG_HOME") or Path.home() / ".config")
    return config_folder / "systemd" / "user" / f"econode{suffix}.service"


def _write_unit(unit: Path, home: "Home") -> None:
    from node.machine.files import write_atomic

    previous = os.fsdecode(unit.read_bytes()) if unit.exists() else ""
    text = render_unit(home.path, os.environ, previous)
    unit.parent.mkdir(parents=True, exist_ok=True)
    write_atomic(unit, os.fsencode(text), mode=0o600)  # a proxy's address may hold a password
    if settings := [name for name in list_variables(text) if name != "PATH"]:
        hint(f"the service keeps your settings {', '.join(settings)}", False)


def require_systemd() -> None:
    """Raise Problem, before anything is changed, unless this user has a service manager."""
    _run_systemctl("show-environment")


def start_service(home: "Home") -> None:
    """Install and start the home's service, and wait until its node responds. Raises Problem."""
    from node.client.client import connect

    home.load_key(_refuse_passphrase)
    unit = find_unit(home)
    _write_unit(unit, home)
    _run_systemctl("daemon-reload")
    _run_systemctl("enable", "--now", unit.name)
    if _run("loginctl", "--no-ask-password", "enable-linger").returncode:
        hint(
            "it runs only while you are logged in, until: sudo loginctl enable-linger $USER", False
        )
    deadline = time.monotonic() + _START_SECONDS_MAX
    checked_at = time.monotonic()
    while time.monotonic() < deadline:
        try:
            connect(home).close()
        except Problem:
            time.sleep(_POLL_SECONDS)
        else:
            hint(f"the node runs as the service {unit.name}; to stop it: econode down", False)
            return
        if time.monotonic() > checked_at + _CHECK_SECONDS:
            checked_at = time.monotonic()
            if _run("systemctl", "--user", "is-active", unit.name).returncode:
                break
    remedy = f"see why: journalctl --user -u {unit.name}; remove it: econode down --no-service"
    raise Problem("service-failed", "the service has not started its node", remedy=remedy)


def _refuse_passphrase() -> str:
    detail = "a service cannot ask for the pass phrase of this node's key"
    raise Problem(
        "service-failed", detail, remedy="use the system service of docs/reference/deploy.md"
    )


def _run(*command: str) -> "subprocess.CompletedProcess[str]":
    if shutil.which(command[0]) is None:
        return subprocess.CompletedProcess(command, 127, "", f"{command[0]} is not installed")
    return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True)


def _run_systemctl(*words: str) -> None:
    if (result := _run("systemctl", "--user", *words)).returncode:
        raise Problem(
            "no-systemd",
            f"`systemctl --user {words[0]}` has failed: {' '.join(result.stderr.split())}",
            remedy="log in directly, not through su or sudo; on WSL2, turn systemd on. Without"
            " systemd, omit --service (docs/owner.md)",
        )


def _down(
    no_service: Annotated[
        bool, typer.Option("--no-service", help="Also remove the service that starts it at boot.")
    ] = False,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Stop your node.

    The node hands back its running work, and keeps all data. `econode up` starts it again.

    \b
    Example:
      econode down
      econode down --no-service
    """
    node_home = open_home(home)
    node_home.check_initialised()
    was_running = _stop(node_home)
    unit = find_unit(node_home)
    if unit.exists() and no_service:
        _run_systemctl("disable", "--now", unit.name)
        unit.unlink()
        _run_systemctl("daemon-reload")
    elif unit.exists():
        _run_systemctl("stop", unit.name)  # even while systemd waits to restart it
        hint("it starts again at boot, or by `econode up --service`", json)
    document = {"stopped": was_running, "service": unit.exists()}
    show(document, json, lambda: ["stopped" if was_running else "the node was not running"])


def _stop(home: "Home") -> bool:
    """Stop the home's node, and wait until it has closed its files. False if none was running."""
    from node.commands.running import find_node, is_free

    if (client := find_node(home)) is None:
        return False
    with client:
        client.shutdown()
    deadline = time.monotonic() + _STOP_SECONDS_MAX
    while not is_free(home, deadline):
        pass
    return True


def register(app: typer.Typer) -> None:
    app.command("down")(_down)
