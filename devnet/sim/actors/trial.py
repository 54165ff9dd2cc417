"""Runs seeds of the actor simulator, with the real code or with an injected bug (a defect).

A seed determines one simulated `ActorWorld`, in which hosts of actors (replicated objects) suffer
faults.
"""

from collections.abc import Iterable
from typing import NamedTuple

from devnet.sim.actors.world import ActorWorld
from devnet.sim.defects.patch import Defect, applied


class ActorVerdict(NamedTuple):
    seed: int
    violation: str
    """The first violated invariant; empty if all invariants held."""
    counts: dict[str, int]


def run_seed(seed: int) -> ActorVerdict:
    world = ActorWorld(seed).run()
    counts = {"answered": len(world.judge.answered), "fences": world.fence, **world.faults}
    return ActorVerdict(seed, next(iter(world.judge.violations), ""), counts)


def find_defect(seeds: Iterable[int], defect: Defect) -> ActorVerdict | None:
    """Run seeds with the bug injected; return the first verdict with a violation, or None."""
    with applied(defect):
        return next((verdict for verdict in map(run_seed, seeds) if verdict.violation), None)
