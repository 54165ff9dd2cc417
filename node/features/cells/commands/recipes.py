"""econode elect, once, barrier, count: what programs on several machines do with a cell."""

import contextlib
import signal
import time
from typing import Annotated

import typer

from node.commands.common import MAIN, CommitteeOption, HomeOption, JsonOption, show
from node.features.cells.commands.cell import REVISION_MAX, CellArgument, split_name
from node.features.cells.commands.lock import (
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
"""What a candidate outlasts. A node that was far behind says the last of what it had sent."""
PAUSE_S = 1.0


def elect(
    name: CellArgument,
    command: CommandArgument,
    value: Annotated[
        str | None,
        typer.Option("--as", metavar="TEXT", help="What others see of the leader. [host, process]"),
    ] = None,
    lasts: LastsOption = "30s",
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
) -> None:
    """Run a service while others stand by.

    As `econode lock`, but a leader that is cut off stands by again after its command was ended.
    `econode cell get NAME` tells who leads; the revision is that leader's ECONODE_FENCE. A command
    that ends by itself leaves the election, and gives the exit code.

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
    """Run a command unless it was done.

    It runs as under `econode lock`. Exit code 0 marks the job as done, until its cell is deleted:
    all who wait, or come later, end with 0 and run nothing. If it fails or its machine dies, the
    next one begins anew, with a higher ECONODE_FENCE.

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
    parties: Annotated[int, typer.Argument(metavar="PARTIES", help="How many must come.")],
    party: Annotated[
        str | None,
        typer.Option("--as", metavar="TEXT", help="Who this is: it counts once in a round."),
    ] = None,
    wait: Annotated[
        str | None, typer.Option(metavar="TIME", help="Leave it then, and fail. [never]")
    ] = None,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Wait until so many have come.

    It prints the round's fence: the same for all of them, and higher in the next round. A party
    that is killed with kill -9 still counts; with --as it is not counted again when it comes back.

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
    by: Annotated[int, typer.Option(min=0, max=REVISION_MAX, help="How much.")] = 1,
    down: Annotated[bool, typer.Option("--down", help="Subtract it.")] = False,
    committee: CommitteeOption = MAIN,
    home: HomeOption = None,
    json: JsonOption = False,
) -> None:
    """Add to a number that machines share.

    It begins at 0. Of all who count up at the same time each gets another number. --json tells its
    fence, too.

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
