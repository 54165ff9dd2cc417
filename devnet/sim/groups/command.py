"""The command `econode sim groups`, which simulates small networks over time.

A group is one network of a few owners' machines, and a life is one simulation of it. The command
checks who gets a seat (becomes a committee member), who gets credits, and how often the committee
has the quorum that it needs to order operations.
"""

from collections import Counter
from typing import TYPE_CHECKING, Annotated

import typer

from devnet.sim.progress import open_progress
from node.commands.common import JsonOption, render_pairs, render_table, show

if TYPE_CHECKING:
    from devnet.sim.groups.referee import GroupVerdict


def groups(
    lives: Annotated[int, typer.Option(min=1, max=1_000_000, help="Number of groups.")] = 100,
    start: Annotated[int, typer.Option(min=0, help="The first seed.")] = 0,
    jobs: Annotated[int, typer.Option(min=1, max=64, help="Number of processes.")] = 1,
    json: JsonOption = False,
) -> None:
    """Simulate 60 days of groups of two to ten owners, with laptops that sleep, reboots, lost
    disks, wrong clocks, and an owner with many machines.

    Shows how often ordering works, beside the founder alone. Exits with 1 if anybody gets a seat
    or credits without consent, or is silenced or fined by another's accident.

    \b
    Example:
      econode sim groups --lives 1000 --jobs 2
    """
    from devnet.sim.groups.life import live
    from devnet.sim.run import list_in_processes

    with open_progress("groups", lives, json) as advance:
        verdicts: list[GroupVerdict] = list_in_processes(
            live, range(start, start + lives), jobs, advance
        )
    kinds = {
        "all": verdicts,
        "founder usually on": [each for each in verdicts if not each.has_laptop_founder],
        "founder a laptop": [each for each in verdicts if each.has_laptop_founder],
        "grew to four": [each for each in verdicts if each.members_max >= 4],
    }
    rows = [(name, *_sum_up(found)) for name, found in kinds.items() if found]
    head = ("groups", "lives", "ordering_percent", "founder_alone_percent")
    violations = [f"seed {each.seed}: {text}" for each in verdicts for text in each.violations]
    counts = {
        "greedy_owners": sum(each.has_greedy_owner for each in verdicts),
        "quorums_won": sum(each.greedy_quorum == "won" for each in verdicts),
        "quorums_handed_over": sum(each.greedy_quorum == "handed over" for each in verdicts),
        "replaced_keys": sum(each.replaced_keys for each in verdicts),
        "vetoes": sum(each.vetoes for each in verdicts),
        **sum((Counter(each.accidents) for each in verdicts), Counter[str]()),
    }
    shares = [dict(zip(head, row, strict=True)) for row in rows]
    pairs = [*counts.items(), ("violations", len(violations))]
    show(
        {"availability": shares, **counts, "violations": violations},
        json,
        lambda: [*render_table(head, rows), "", *render_pairs(pairs), *violations],
    )
    raise typer.Exit(1 if violations else 0)


def _sum_up(verdicts: list[GroupVerdict]) -> tuple[int, float, float]:
    """Return the number of simulations, the percentage of their hours with a quorum, and the
    percentage in which the founder's machine was on.
    """
    from devnet.sim.groups.plan import HOURS

    hours = HOURS * len(verdicts)
    ordering = sum(each.ordering_hours for each in verdicts)
    alone = sum(each.founder_hours for each in verdicts)
    return len(verdicts), round(100 * ordering / hours, 1), round(100 * alone / hours, 1)
