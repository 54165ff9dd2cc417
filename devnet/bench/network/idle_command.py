"""The command `econode bench idle`.

Its measurements are in `idle.py`, which is slow to import.
"""

from typing import Annotated

import typer

from node.commands.common import JsonOption, show


def idle(
    nodes: Annotated[int, typer.Option(min=2, max=32, help="Number of nodes.")] = 2,
    seconds: Annotated[
        float, typer.Option(min=1, max=86_400, help="Duration of the measurement.")
    ] = 120,
    settle: Annotated[
        float, typer.Option(min=0, max=3600, help="Seconds to wait before measuring.")
    ] = 90,
    json: JsonOption = False,
) -> None:
    """Measure the traffic of idle nodes.

    Each node runs behind its own router, in a network namespace. That needs root, ip and nft.

    \b
    Example:
      econode bench idle --nodes 4
    """
    from devnet.bench.network.idle import measure_idle
    from devnet.bench.report import render

    report = measure_idle(nodes, seconds, settle)
    show(report, json, lambda: render(report))
