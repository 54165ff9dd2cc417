"""The command `econode bench exec`."""

from pathlib import Path
from typing import Annotated

import typer

from node.commands.common import JsonOption, show


def commands(
    rounds: Annotated[int, typer.Option(min=1, max=100, help="How often each is measured.")] = 3,
    sizes: Annotated[
        bool,
        typer.Option("--sizes", help="Also 500,000 files, one of 5 GB, an image; needs 25 GB."),
    ] = False,
    loop: Annotated[
        bool,
        typer.Option("--loop", help="Only an edit, a key's echo and a port; no large folders."),
    ] = False,
    system: Annotated[
        bool,
        typer.Option("--system", help="Only runs in your system; needs debootstrap, TeX and gcc."),
    ] = False,
    directory: Annotated[
        Path | None,
        typer.Option(metavar="DIR", exists=True, file_okay=False, help="Folder for all files."),
    ] = None,
    json: JsonOption = False,
) -> None:
    """Measure `econode exec` beside rsync and ssh, at 20 Mbit/s and 40 ms.

    It needs root on Linux, ip, nft, python3, rsync and OpenSSH with its server.

    \b
    Example:
      econode bench exec --loop --rounds 1
    """
    from devnet.bench.report import render
    from devnet.bench.sharing import exec_figures, exec_system

    if system:
        report = exec_system.measure(rounds, directory)
    else:
        report = exec_figures.measure(rounds, sizes, directory, loop)
    show(report, json, lambda: render(report))
