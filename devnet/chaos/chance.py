"""Generates random fault plans for a devnet. A given seed always gives the same plan."""

import random

from devnet.chaos.plan import ChaosFault, ChaosPlan, Disturbance, What

CHANCE = 0.25
"""The probability that a given kind of fault hits a given node."""
KINDS: tuple[What, ...] = ("kill", "pause", "partition", "disturb", "clock")
WAIT_S_MAX = 30.0
TASKS = 8
"""The number of tasks in the job, which is repeated until the faults are over."""


def draw_plan(seed: int) -> ChaosPlan:
    """Make a plan of consecutive faults, each hitting at most as many nodes as consensus tolerates.

    A rollback restores an older copy of a node's databases. It comes last, and hits only one group
    of nodes, because such nodes do not vote for a while afterwards.
    """
    rng = random.Random(f"econode/chaos/{seed}")
    nodes = rng.randint(4, 10)
    links = Disturbance(delay_ms=rng.choice((0, 0, 5, 40)), jitter_ms=rng.choice((0, 0, 5)))
    struck = [(what, _draw_groups(rng, nodes)) for what in KINDS]
    troubles = [(what, group) for what, groups in struck for group in groups]
    rng.shuffle(troubles)
    troubles += [("rollback", group) for group in _draw_groups(rng, nodes)[:1]]
    faults = []
    at_s = 1.0
    for what, group in troubles:
        faults.append(_draw_fault(rng, what, group, at_s))
        at_s += faults[-1].for_s + rng.uniform(0, 2)
    return ChaosPlan(
        nodes=nodes,
        seed=seed,
        tasks=TASKS,
        links=links,
        faults=tuple(faults),
        wait_s_max=WAIT_S_MAX,
    )


def _draw_groups(rng: random.Random, nodes: int) -> list[tuple[int, ...]]:
    """Draw the nodes that one kind of fault hits, in groups no larger than consensus tolerates."""
    struck = [node for node in range(2, nodes + 1) if rng.random() < CHANCE]
    groups = []
    while struck:
        size = rng.randint(1, (nodes - 1) // 3)
        groups.append(tuple(struck[:size]))
        struck = struck[size:]
    return groups


def _draw_fault(rng: random.Random, what: What, nodes: tuple[int, ...], at_s: float) -> ChaosFault:
    by = Disturbance(
        delay_ms=rng.choice((10, 100, 300)),
        jitter_ms=rng.choice((0, 100)),
        lost_ppm=rng.choice((0, 50_000)),
        damaged_ppm=rng.choice((0, 0, 1_000)),
    )
    return ChaosFault(
        what=what,
        nodes=nodes,
        at_s=at_s,
        for_s=rng.uniform(0.5, 4),
        one_way=what in ("partition", "disturb") and rng.random() < 0.3,
        by=by,
        ahead_s=rng.choice((-3_600, 3_600)),
    )
