"""The command `econode soak`, which runs a local network under mixed load for a chosen time."""

import contextlib
import shutil
import sys
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from node.commands.common import JsonOption, make_app, render_pairs, show

if TYPE_CHECKING:
    from devnet.soak.conductor import SoakOutcome

INTERRUPTED = 130

app = make_app("")


@app.command("soak")
def soak(
    minutes: Annotated[float, typer.Option(min=0.5, max=100_000, help="How long to run.")] = 60.0,
    seed: Annotated[
        int,
        typer.Option(min=0, help="Random seed; decides, for example, which node is killed when."),
    ] = 0,
    home: Annotated[
        Path | None,
        typer.Option("--home", metavar="DIR", help="New folder for the nodes' homes; it is kept."),
    ] = None,
    json: JsonOption = False,
) -> None:
    """Run real nodes for a long time.

    A network grows to six nodes by `up` and `join`, and forms a second committee. Its nodes work,
    trade, pay and query each other. Meanwhile members join and leave, one node a minute is killed,
    and others are backed up and pruned. The exit code is 0 only if no node ended by itself, nothing
    stalled, no result was wrong, memory and files stayed bounded, a new node could catch up, and
    every ledger is valid. Ctrl-C ends the run early; the final checks still run.

    \b
    Example:
      econode soak --minutes 10
    """
    from devnet.processes import DevnetInterrupted, raise_on_signals
    from devnet.soak.conductor import SoakConductor

    folder = home or Path(tempfile.mkdtemp(prefix="econode-soak-"))
    with raise_on_signals():
        try:
            conductor = SoakConductor(folder.absolute(), seed, _say)
            outcome = conductor.run(60 * minutes)
        except DevnetInterrupted:
            typer.echo(f"interrupted; homes and logs: {folder}", err=True)
            raise typer.Exit(INTERRUPTED) from None
    if outcome.ok and home is None:
        with contextlib.suppress(OSError):
            shutil.rmtree(folder)
    show(outcome, json, lambda: _render(outcome))
    raise typer.Exit(0 if outcome.ok else 1)


def _say(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def _render(outcome: SoakOutcome) -> list[str]:
    lines = list(
        render_pairs(
            [
                ("result", "all is well" if outcome.ok else "see the findings"),
                ("time", f"{outcome.seconds:.0f} s, {outcome.kills} kills"),
                ("log", f"{outcome.positions} positions"),
            ]
        )
    )
    for name, count in outcome.chores.items():
        lines.append(f"{name:20} {count['done']} done, longest wait {count['longest_s']} s")
    lines += [f"FINDING: {finding}" for finding in outcome.findings]
    if not outcome.ok:
        lines.append(f"homes and logs: {outcome.folder}")
    return lines
