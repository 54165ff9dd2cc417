"""The command `econode bench routing`; `routing.py` has the measurement, and is slow to import."""

from typing import Annotated

import typer

from node.commands.common import JsonOption, show


def routing(
    requests: Annotated[int, typer.Option(min=20, max=10_000, help="Requests each way.")] = 200,
    seed: Annotated[int, typer.Option(min=0, help="Decides the arrivals and lengths.")] = 1,
    json: JsonOption = False,
) -> None:
    """Time the first token when six buyers share three unequal model servers.

    If litellm is on PATH, its least-busy routing is measured too, and all of it runs in a network
    namespace that has only loopback.

    \b
    Example:
      econode bench routing --requests 100
    """
    from devnet.bench.models.routing import measure_routing
    from devnet.bench.report import render

    report = measure_routing(requests, seed)
    show(report, json, lambda: render(report))
