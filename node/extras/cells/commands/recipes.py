"""The commands `econode elect`, `once`, `barrier` and `count`, which coordinate machines through
small values that a committee replicates (cells)."""

import contextlib
import signal
import time
from typing import Annotated

import typer

from node.commands.common import MAIN, CommitteeOption, HomeOption, JsonOption, show
from node.extras.cells.commands.cell import REVISION_MAX, CellArgument, split_name
from node.extras.cells.commands.lock import (
    CommandArgument,
    LastsOption,
    WaitOption,
    check_command,
    connect,
    read_lasts,
    read_wait,
    run_under,
)

PASSING = frozenset({"lease-lost", "no-answer", "not-running", "refused"})
"""The types of error after which `elect` goes back to waiting for the leadership, instead of
exiting.

`refused` is included because a node that has fallen far behind the committee reports that error for
the operations that it had sent meanwhile.
"""
PAUSE_S = 1.0


def elect(
    name: CellArgument,
    command: CommandArgument,
    value: Annotated[
        str | None,
        typer.Option(
            "--as",
            metavar="TEXT",
            help="The text that identifies the leader to others. [host and process id]",
        ),
    ] = None,
    lasts: LastsOption = "30s",
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
) -> None:
    """Run a service on one elected machine.

    Run this on several machines: one becomes the leader and runs the command, and the others stand
    by. A leader that loses its connection stops its command and becomes a standby again. `econode
    cell get NAME` shows the leader; the revision shown is a number that grows with each leader,
    which the command gets in the environment variable ECONODE_FENCE. If the command exits by
    itself, this program leaves the election and exits with the same code.

    \b
    Example:
      econode elect scheduler --as 192.0.2.7:8080 -- ./scheduler
    """
    import econode

    check_command(command)
    (owner, path), seconds = split_name(name), read_lasts(lasts)
    with connect(home, committee) as node:
        while True:
            try:
                with node.elect(path, value, owner=owner, seconds=seconds) as lease:
                    raise typer.Exit(run_under(lease, command))
            except econode.Error as error:
                if error.type not in PASSING:
                    raise
                typer.echo(f"{error.detail}; standing by for {path}", err=True)
                time.sleep(PAUSE_S)


def once(
    name: CellArgument,
    command: CommandArgument,
    lasts: LastsOption = "30s",
    wait: WaitOption = None,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
) -> None:
    """Run a job once across all machines.

    The command runs under a lock, on one machine at a time. Exit code 0 marks the job as done,
    until you run `econode cell delete NAME`: waiting and later callers then exit with 0 and run
    nothing. If the command fails or its machine dies, the next caller starts it again, with a
    higher number in the environment variable ECONODE_FENCE.

    \b
    Example:
      econode once migration-17 -- ./migrate 17
    """
    check_command(command)
    (owner, path), seconds, wait_s = split_name(name), read_lasts(lasts), read_wait(wait)
    with (
        connect(home, committee) as node,
        node.once(path, owner=owner, seconds=seconds, wait=wait_s) as job,
    ):
        if job is None:
            typer.echo(f"{path} is done already", err=True)
        elif code := run_under(job, command):
            raise typer.Exit(code)


def barrier(
    name: CellArgument,
    parties: Annotated[
        int, typer.Argument(metavar="PARTIES", help="The number of parties to wait for.")
    ],
    party: Annotated[
        str | None,
        typer.Option(
            "--as", metavar="TEXT", help="This party's name; a name counts once per round."
        ),
    ] = None,
    wait: Annotated[
        str | None,
        typer.Option(metavar="TIME", help="Leave the barrier and fail after this time. [never]"),
    ] = None,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Wait until N parties reach a barrier.

    Each party is a program, on any machine, that runs this command with the same name. Prints a
    number (a fencing token) that is equal for all parties and higher each time the barrier opens. A
    party killed with kill -9 still counts; with --as it is not counted twice when it returns.

    \b
    Example:
      econode barrier loaded 3 --as web-1 --wait 10m
    """
    (owner, path), wait_s = split_name(name), read_wait(wait)
    with connect(home, committee) as node, contextlib.ExitStack() as stack:
        former = signal.signal(signal.SIGTERM, signal.default_int_handler)  # leave, as by Ctrl-C
        stack.callback(signal.signal, signal.SIGTERM, former)
        fence = node.barrier(path, parties, owner=owner, party=party, wait=wait_s)
    show({"name": path, "fence": fence}, json, lambda: [str(fence)])


def count(
    name: CellArgument,
    by: Annotated[int, typer.Option(min=0, max=REVISION_MAX, help="The amount to add.")] = 1,
    down: Annotated[bool, typer.Option("--down", help="Subtract the amount instead.")] = False,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Increment a counter shared by machines.

    The counter starts at 0. Concurrent callers each get a different number. --json also shows a
    fencing token: a number that grows with every change, even if the counter goes down.

    \b
    Example:
      econode count builds
      econode count stock/bolts --down --by 12
    """
    owner, path = split_name(name)
    with connect(home, committee) as node:
        made = node.count(path, -by if down else by, owner=owner)
    show({"name": path, "value": made.value, "fence": made.fence}, json, lambda: [str(made.value)])


def register(app: typer.Typer) -> None:
    for command in (elect, once, barrier, count):
        app.command(command.__name__)(command)
