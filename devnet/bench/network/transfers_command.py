"""The command `econode bench transfers`."""

from pathlib import Path
from typing import Annotated

import typer

from node.commands.common import JsonOption, show


def transfers(
    rows: Annotated[
        list[str] | None, typer.Argument(metavar="[ROW]...", help="The rows to measure. [all]")
    ] = None,
    rounds: Annotated[int, typer.Option(min=1, max=100, help="How often each is measured.")] = 3,
    directory: Annotated[
        Path | None,
        typer.Option(metavar="DIR", exists=True, file_okay=False, help="Folder for all files."),
    ] = None,
    json: JsonOption = False,
) -> None:
    """Measure large arguments and results on slow lines.

    It needs root on Linux, ip and nft.

    \b
    far       30 MB at 100 Mbit/s and 100 ms; plain TCP
    text      10 MB of CSV at 20 Mbit/s; uncompressed
    partners  20 MB to three partners; without swapping
    offered   a call with 50,000 offered files; with 50

    \b
    Example:
      econode bench transfers far --rounds 1
    """
    from devnet.bench.network.transfers import ROWS, measure
    from devnet.bench.report import render

    for row in rows or ():
        if row not in ROWS:
            raise typer.BadParameter(f"expected one of {', '.join(ROWS)}, got {row!r}")
    report = measure(rows or list(ROWS), rounds, directory)
    show(report, json, lambda: render(report))
