"""The command `econode sim actors`, which checks that actors lose and repeat no message."""

from collections import Counter
from functools import partial
from typing import Annotated

import typer

from devnet.sim.progress import open_progress
from node.commands.common import JsonOption, render_table, show


def actors(
    seeds: Annotated[int, typer.Option(min=1, max=10_000_000, help="Number of seeds.")] = 1_000,
    start: Annotated[int, typer.Option(min=0, help="The first seed.")] = 0,
    jobs: Annotated[int, typer.Option(min=1, max=64, help="Processes.")] = 1,
    defects: Annotated[
        bool,
        typer.Option(
            "--defects", help="Inject known defects, and search for a seed that detects each."
        ),
    ] = False,
    json: JsonOption = False,
) -> None:
    """Simulate actor hosts with crashes, pauses, partitions and disk loss.

    Exits with 1 if an effect is lost or duplicated, or a defect is not detected.

    \b
    Example:
      econode sim actors --seeds 20000 --jobs 2
      econode sim actors --defects --seeds 20000
    """
    is_well = (_search if defects else _run)(range(start, start + seeds), jobs, json)
    raise typer.Exit(0 if is_well else 1)


def _run(seeds: range, jobs: int, json: bool) -> bool:
    from devnet.sim.actors.trial import run_seed
    from devnet.sim.run import map_in_processes

    counts = Counter(seeds=len(seeds))
    failed = {}
    with open_progress("seeds", len(seeds), json) as advance:
        for verdict in map_in_processes(run_seed, seeds, jobs):
            counts.update(verdict.counts)
            if verdict.violation:
                failed[verdict.seed] = verdict.violation
            advance(verdict)
    lines = [
        *render_table(("what", "count"), [*counts.items(), ("violations", len(failed))]),
        *(f"{what}: econode sim actors --start {seed} --seeds 1" for seed, what in failed.items()),
    ]
    show({**counts, "violations": failed}, json, lambda: lines)
    return not failed


def _search(seeds: range, jobs: int, json: bool) -> bool:
    from devnet.sim.actors.defects import DEFECTS
    from devnet.sim.actors.trial import find_defect
    from devnet.sim.run import map_in_processes

    found = list(map_in_processes(partial(find_defect, seeds), DEFECTS, jobs))
    columns = ("defect", "seed", "violation")
    rows = [
        (defect.name, *(verdict[:2] if verdict else (None, "not found")))
        for defect, verdict in zip(DEFECTS, found, strict=True)
    ]
    document = {"defects": [dict(zip(columns, row, strict=True)) for row in rows]}
    show(document, json, lambda: render_table(columns, rows))
    return all(found)
