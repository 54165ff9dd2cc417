"""The command `econode bench owner`.

Its measurements are in `owner.py`, which is slow to import.
"""

from typing import Annotated

import typer

from node.commands.common import JsonOption, show


def owner(
    seconds: Annotated[
        float, typer.Option(min=0.1, max=600, help="Duration of one measurement.")
    ] = 15,
    against: Annotated[
        str | None, typer.Option(metavar="COMMIT", help="Also time this commit's status. [none]")
    ] = None,
    json: JsonOption = False,
) -> None:
    """Measure what sharing costs a machine's owner.

    \b
    Example:
      econode bench owner
    """
    from devnet.bench.report import render
    from devnet.bench.sharing.owner import measure_owner

    report = measure_owner(seconds, against)
    show(report, json, lambda: render(report))
