"""`econode devnet --run`: runs a user's command on a local test network, instead of its usual
job.
"""

import os
import shlex
import shutil
import sys
from pathlib import Path

import typer

from devnet.foreground import run_command
from devnet.manifest import DevnetManifest, get_home
from devnet.orchestrator import Devnet
from devnet.reporter import PlainReporter
from devnet.selling import prepare_selling
from node.commands.common import hint


def read_command(text: str) -> list[str]:
    """Split a command into words and resolve its program's path. Raises BadParameter on failure."""
    try:
        program, *arguments = shlex.split(text) or [""]
    except ValueError as error:
        raise typer.BadParameter(f"{text!r}: {error}", param_hint="--run") from None
    found = shutil.which(program, path=_make_path())
    if found is None:
        detail = f'there is no command {program!r}: give one such as "python job.py"'
        raise typer.BadParameter(detail, param_hint="--run")
    return [found, *arguments]


def run(folder: Path, plan: DevnetManifest, command: list[str]) -> int:
    """Start the devnet, run `command`, stop the devnet, and return the command's exit code."""
    first, *others = (str(get_home(folder, node).path) for node in plan.nodes)
    told = {"ECONODE_HOME": first, "DEVNET_HOMES": os.pathsep.join(others)}
    # In `econode exec -- python3 job.py`, the Python must be the user's, and not ours.
    if os.path.basename(command[0]) != "econode":
        told["PATH"] = _make_path()
    if obstacle := prepare_selling(folder, plan):
        hint(f"note: {obstacle.describe()}", False)
    network = Devnet(folder, plan, PlainReporter(sys.stderr))
    try:
        network.start()
        if obstacle is None and not plan.has_attackers():
            network.wait_for_bids()
        network.leave_alone()
        return run_command(command, os.environ | told)
    finally:
        for fault in network.stop():
            typer.echo(fault, err=True)


def _make_path() -> str:
    """A PATH in which `python` and `econode` are those of this installation."""
    return os.pathsep.join([str(Path(sys.executable).parent), *os.get_exec_path()])
