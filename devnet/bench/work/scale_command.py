"""The command `econode bench scale`.

Its measurements are in `scale.py`, which is slow to import.
"""

from pathlib import Path
from typing import Annotated

import typer

from node.commands.common import JsonOption, hint, show

_ROWS = ("big", "four", "brief", "arguments", "submit", "lone")


def scale(
    rows: Annotated[
        list[str] | None, typer.Argument(metavar="[ROW]...", help="The rows to measure. [all]")
    ] = None,
    short: Annotated[bool, typer.Option("--short", help="With a few workers and calls.")] = False,
    rounds: Annotated[int, typer.Option(min=1, max=100, help="How often each is measured.")] = 1,
    directory: Annotated[
        Path | None,
        typer.Option(
            metavar="DIR", exists=True, file_okay=False, help="Folder for the nodes' homes."
        ),
    ] = None,
    json: JsonOption = False,
) -> None:
    """Measure how an Executor fills big partners.

    \b
    big        a new partner with 64 workers, 20 s calls
    four       four new partners with 16 workers each
    brief      64 workers, 1 s calls: new, known, Dask
    arguments  calls at home with arguments of 2 MB
    submit     submitting a map of 100,000 items
    lone       one call at a known partner, and on Dask

    \b
    Example:
      econode bench scale big brief --short
    """
    from devnet.bench.report import render
    from devnet.bench.work.scale import measure_scale

    for row in rows or ():
        if row not in _ROWS:
            raise typer.BadParameter(f"expected one of {', '.join(_ROWS)}, got {row!r}")
    report = measure_scale(
        rows or _ROWS, short, rounds, directory, lambda text: hint(f"... {text}", json)
    )
    show(report, json, lambda: render(report))
