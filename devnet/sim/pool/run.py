"""Runs many seeds, and sums them up: `python -m devnet.sim.pool.run SEEDS [FIRST]`."""

import sys
from dataclasses import dataclass, field
from statistics import median

from devnet.sim.pool.plan import draw_plan
from devnet.sim.pool.world import SchedulerViolation, SchedulerWorld

HOME_FACTOR, SLOWER_SHARE = 1.1, 0.01
"""At most this share of the jobs may take more than this multiple of their time at home alone."""


@dataclass(slots=True)
class SchedulerReport:
    violations: dict[int, str] = field(default_factory=dict)
    over_home: dict[int, float] = field(default_factory=dict)
    """By seed, for jobs whose buyer works along: their time over the time at home alone."""
    ideal_shares: list[float] = field(default_factory=list)
    """For jobs of a minute or more whose calls all succeed: the ideal time over their time."""

    @property
    def slower(self) -> list[int]:
        return [seed for seed, ratio in self.over_home.items() if ratio > HOME_FACTOR]

    @property
    def has_passed(self) -> bool:
        return not self.violations and len(self.slower) <= SLOWER_SHARE * len(self.over_home)


def run_seeds(seeds: range) -> SchedulerReport:
    report = SchedulerReport()
    for seed in seeds:
        plan = draw_plan(seed)
        try:
            world = SchedulerWorld(plan).run()
        except SchedulerViolation as violation:
            report.violations[seed] = str(violation)
            continue
        if plan.runs_here:
            report.over_home[seed] = world.seconds / plan.compute_home_seconds()
        has_failed = any(isinstance(end, Exception) for end in world.ends.values())
        if world.seconds >= 60 and not has_failed:
            report.ideal_shares.append(min(1.0, plan.compute_ideal_seconds() / world.seconds))
    return report


def _main(count: int = 10_000, first: int = 0) -> int:
    report = run_seeds(range(first, first + count))
    for seed, violation in report.violations.items():
        print(f"seed {seed}: {violation}")
    print(f"{count} jobs, {len(report.violations)} violations")
    print(
        f"{len(report.slower)} of {len(report.over_home)} took over {HOME_FACTOR} times as long as"
        f" at home alone, at worst {max(report.over_home.values(), default=0):.2f} times;"
        f" seeds: {report.slower[:20]}"
    )
    print(f"median share of the ideal speed: {median(report.ideal_shares or [0]):.2f}")
    return 0 if report.has_passed else 1


if __name__ == "__main__":
    sys.exit(_main(*map(int, sys.argv[1:])))
