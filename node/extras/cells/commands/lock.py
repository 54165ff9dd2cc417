"""econode lock: runs a command while no other machine runs one under the same name."""

import contextlib
import os
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from node.commands.common import MAIN, CommitteeOption, HomeOption, open_home, parse_duration
from node.extras.cells.commands.cell import CellArgument, split_name
from node.machine.signals import handle_signals
from node.problem import Problem

if TYPE_CHECKING:
    from econode.client.lease import Lease
    from econode.node import Node

LEAST_MS = 2_000
LOOK_S = 0.2
LOST = 75
"""The exit code when the command was stopped because the lock was lost (EX_TEMPFAIL)."""

CommandArgument = Annotated[
    list[str], typer.Argument(metavar="COMMAND", help="The command and its arguments, after `--`.")
]
LastsOption = Annotated[
    str,
    typer.Option(
        metavar="TIME", help="Lease time: how long the lock stays held if this machine dies."
    ),
]
WaitOption = Annotated[
    str | None,
    typer.Option(metavar="TIME", help="How long to wait for the lock. [until it is free]"),
]


def lock(
    name: CellArgument,
    command: CommandArgument,
    lasts: LastsOption = "30s",
    wait: WaitOption = None,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
) -> None:
    """Run a command on one machine at a time.

    Other callers of the same lock wait. Exits with the command's exit code. The command and its
    child processes are stopped before anybody else can get the lock, and also if this program is
    killed. A suspended machine may notice too late that it lost the lock, so ECONODE_FENCE contains
    a fencing token, which grows with each holder: your storage can reject writes with a lower token
    than it has seen.

    \b
    Example:
      econode lock backup -- tar czf /mnt/backup.tgz /home
      econode lock 12D3KooW…/deploy --wait 10m -- make deploy
    """
    check_command(command)
    (owner, path), seconds, wait_s = split_name(name), read_lasts(lasts), read_wait(wait)
    with (
        connect(home, committee) as node,
        node.lock(path, owner=owner, seconds=seconds, wait=wait_s) as lease,
    ):
        raise typer.Exit(run_under(lease, command))


def check_command(command: list[str]) -> None:
    if shutil.which(command[0]) is None:
        raise Problem(
            "no-such-command",
            f"there is no command {command[0]!r} to run under the lock",
            remedy="check its spelling and $PATH",
        )


def read_lasts(text: str) -> float:
    return parse_duration(text, least_ms=LEAST_MS) / 1000


def read_wait(text: str | None) -> float | None:
    return None if text is None else parse_duration(text, least_ms=0) / 1000


@contextlib.contextmanager
def connect(home: Path | None, committee: str) -> Iterator[Node]:
    """Connect to the node with the Python client.

    The client's errors become a Problem; a lost lease exits with the code LOST.
    """
    import econode

    try:
        with econode.connect(open_home(home).path, committee=committee) as node:
            yield node
    except econode.LeaseLost as lost:
        typer.echo(f"error: {lost}", err=True)
        raise typer.Exit(LOST) from None
    except econode.NoAnswer as error:
        remedy = "the change may have been applied: check with `econode cell list`"
        raise Problem(error.type, error.detail, remedy=remedy) from None
    except econode.Error as error:
        raise Problem(error.type, error.detail, where=error.where, remedy=error.remedy) from None


def run_under(lease: Lease, command: list[str]) -> int:
    """Run a command while the lease is held, and return its exit code.

    The lease is the time-limited hold on the lock, which the client keeps renewing. The command
    runs as the child of a guard process. The guard is sent each new deadline over a pipe, and kills
    the command if the deadline passes or the pipe closes. Raises LeaseLost if the command was
    stopped because the lease ended.
    """
    from econode import LeaseLost
    from node.machine.descendants import adopt_orphans, kill_descendants, list_descendants
    from node.machine.guard import UNTIL

    def tell_guard(told: float) -> None:
        with contextlib.suppress(BrokenPipeError, BlockingIOError):  # the guard is gone or stopped
            os.write(writing, UNTIL.pack(told))

    reading, writing = os.pipe()
    os.set_blocking(writing, False)
    variables = os.environ | {"ECONODE_FENCE": str(lease.fence), "ECONODE_LOCK": lease.name}
    others = set(list_descendants())
    with open(writing, "wb"), _pass_on(tell_guard):  # the pipe closes even if this process dies
        tell_guard(time.monotonic() + lease.left_s)
        adopt_orphans()  # in case the guard is killed
        process = _start_guard(reading, command, variables)
        while lease.is_held and process.returncode is None:
            tell_guard(time.monotonic() + lease.left_s)
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(LOOK_S)
        if process.returncode is None or process.returncode < 0:
            kill_descendants(spared=others)
        code = process.wait()
        for orphan in list_descendants(others) if code < 0 else ():
            with contextlib.suppress(ChildProcessError):
                os.waitpid(orphan, os.WNOHANG)
        adopt_orphans(False)
    if code == -signal.SIGKILL:  # the guard was killed; a killed command gives 128 + n
        raise LeaseLost(lease.name, "the lock was lost: the command was stopped")
    return code if code >= 0 else 128 - code


def _start_guard(
    reading: int, command: list[str], variables: dict[str, str]
) -> subprocess.Popen[bytes]:
    from node.machine.guard import FORWARDED_SIGNALS
    from node.machine.installation import make_command

    os.set_inheritable(reading, True)
    former = signal.pthread_sigmask(
        signal.SIG_BLOCK, FORWARDED_SIGNALS
    )  # until the guard handles them
    try:
        guarded = [*make_command("node.machine.guard"), str(reading), *command]
        return subprocess.Popen(guarded, env=variables, close_fds=False)
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, former)
        os.close(reading)


def _pass_on(tell_guard: Callable[[float], None]) -> contextlib.AbstractContextManager[None]:
    """Forward signals to the command through the guard, while this process keeps waiting.

    Signals that were ignored at the start, as SIGHUP is under `nohup`, stay ignored.
    """
    from node.machine.guard import FORWARDED_SIGNALS, list_unignored

    return handle_signals(list_unignored(FORWARDED_SIGNALS), lambda got: tell_guard(-got))
