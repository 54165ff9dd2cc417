"""Finds, for each injected bug, the first seed with which the simulator detects it.

Each number is tried as a simulation seed and as a Twins scenario (`twins.py`). A bug is called
equivalent if it changes no observable behaviour, so that no seed is expected to find it.
"""

from collections.abc import Callable
from functools import partial

import msgspec

from devnet.sim.defects import epochs, normal_case, readers, transfer, views
from devnet.sim.defects.patch import Defect, applied
from devnet.sim.plan import make_plan
from devnet.sim.run import list_in_processes, run_seed
from devnet.sim.twins import make_scenario, run_scenario

SEEDS_MAX = 10_000
EQUIVALENT_SEEDS_MAX = 200
"""Seeds tried for an equivalent defect, unless the user asks for that defect by name."""
DEFECTS: tuple[Defect, ...] = (
    *normal_case.DEFECTS,
    *views.DEFECTS,
    *epochs.DEFECTS,
    *transfer.DEFECTS,
    *readers.DEFECTS,
)


class DefectSearchResult(msgspec.Struct, frozen=True, kw_only=True):
    """The result of the search for one bug.

    `first_seed` is the first seed whose run or Twins scenario violates an invariant; it is None if
    no seed did. `equivalent_because` says why no seed is expected to.
    """

    name: str
    what: str
    nodes: int
    first_seed: int | None
    violation: str | None
    equivalent_because: str | None


class DefectReport(msgspec.Struct, frozen=True, kw_only=True):
    """The result of `econode sim defects`."""

    seeds_max: int
    found: int
    equivalent: int
    missed: int
    defects: tuple[DefectSearchResult, ...]


def find_defects(
    names: tuple[str, ...], seeds_max: int, jobs: int, on_done: Callable[[DefectSearchResult], None]
) -> DefectReport:
    """Search each of the defects called `names` (all, when there are none)."""
    chosen = [d for d in DEFECTS if not names or d.name in names]
    few = min(seeds_max, EQUIVALENT_SEEDS_MAX)
    tasks = [(d.name, few if d.equivalent_because and not names else seeds_max) for d in chosen]
    return make_report(seeds_max, list_in_processes(_search, tasks, jobs, on_done))


def make_report(seeds_max: int, found: list[DefectSearchResult]) -> DefectReport:
    missed = [f for f in found if f.first_seed is None and f.equivalent_because is None]
    return DefectReport(
        seeds_max=seeds_max,
        found=sum(f.first_seed is not None for f in found),
        equivalent=sum(f.first_seed is None and f.equivalent_because is not None for f in found),
        missed=len(missed),
        defects=tuple(found),
    )


def _search(item: tuple[str, int]) -> DefectSearchResult:
    name, seeds_max = item
    defect = next(d for d in DEFECTS if d.name == name)
    return search(defect, range(seeds_max))


def search(defect: Defect, seeds: range) -> DefectSearchResult:
    """Run relevant seeds and Twins scenarios with the defect until one breaks an invariant that
    holds without it."""
    return find_seed(defect, seeds, partial(_run, defect), defect.nodes)


def find_seed(
    defect: Defect, seeds: range, run: Callable[[int], str | None], nodes: int
) -> DefectSearchResult:
    """Find the first seed for which `run` returns a violation with the defect, and none without."""
    first_seed = violation = None
    for seed in seeds:
        with applied(defect):
            breach = run(seed)
        if breach is not None and run(seed) is None:
            first_seed = seed
            violation = breach
            break
    return DefectSearchResult(
        name=defect.name,
        what=defect.what,
        nodes=nodes,
        first_seed=first_seed,
        violation=violation,
        equivalent_because=defect.equivalent_because,
    )


def _run(defect: Defect, seed: int) -> str | None:
    """The first violation in the Twins scenario with this number, or else in the seed's run."""
    if defect.in_twins:
        scenario = run_scenario(make_scenario(seed, defect.nodes))
        if scenario.violations:
            return f"twins: {scenario.violations[0]}"
    if defect.is_relevant is not None and not defect.is_relevant(make_plan(seed, defect.nodes)):
        return None
    result = run_seed(seed, defect.nodes)
    return result.violations[0] if result.violations else None
