"""The command `econode bench hiring`.

Its measurements are in `measuring.py`, which is slow to import.
"""

from pathlib import Path
from typing import Annotated

import typer

from node.commands.common import JsonOption, hint, show

_WAYS = ("call", "run")
_ROWS = ("plain", "typed", "large", "threads", "memory")


def hiring(
    chosen: Annotated[
        list[str] | None,
        typer.Argument(metavar="[WAY|ROW]...", help="The ways and rows to measure. [all]"),
    ] = None,
    seconds: Annotated[
        float, typer.Option(min=0.1, max=3_600, help="How long each rate is measured.")
    ] = 4,
    rounds: Annotated[int, typer.Option(min=1, max=100, help="How often each is measured.")] = 3,
    ray: Annotated[
        Path | None, typer.Option(metavar="PYTHON", exists=True, help="A Python that has Ray.")
    ] = None,
    against: Annotated[
        str | None, typer.Option(metavar="COMMIT", help="An earlier release to measure, too.")
    ] = None,
    json: JsonOption = False,
) -> None:
    """Measure calls and tasks of an agent that echoes, beside Ray and A2A's SDK.

    \b
    call, run  the way: node.call or node.run
    plain      64 bytes, from asyncio
    typed      a typed, async agent, with ratings
    large      100 kB
    threads    from a blocking client's threads
    memory     as plain, with each process's memory

    \b
    Example:
      econode bench hiring call plain --against f3abfa11
    """
    from devnet.bench.hiring.measuring import measure_hiring
    from devnet.bench.report import render

    words = chosen or []
    if unknown := [word for word in words if word not in _WAYS + _ROWS]:
        raise typer.BadParameter(f"expected one of {', '.join(_WAYS + _ROWS)}, got {unknown[0]!r}")
    ways, rows = ([word for word in known if word in words] or known for known in (_WAYS, _ROWS))
    report = measure_hiring(
        ways, rows, seconds, rounds, ray, against, lambda text: hint(f"... {text}", json)
    )
    show(report, json, lambda: render(report))
