"""Draws a job from a seed: its calls, the buyer's machine, and sellers with their faults."""

import heapq
import random
from dataclasses import dataclass, replace
from math import inf

KINDS = ("stalls", "lies", "leaves", "busy", "garbles", "crashes", "unfit")
"""The ways in which a seller is not `honest`."""
RATE = 0.1


@dataclass(frozen=True, slots=True)
class SellerPlan:
    """A seller is honest until `turns_s`. `slowness` is its time for a call over the buyer's."""

    peer: str
    slots: int = 1
    kind: str = "honest"
    turns_s: float = 0.0
    slowness: float = 1.0
    round_trip_s: float = 0.01
    start_s: float = 0.0
    passed: int = 0
    bytes_per_s: int = 50_000_000
    keeps_runs: bool = False
    """Whether its packs outlive their allowance. The simulated budget does not cover that."""
    is_trusted: bool = False


@dataclass(frozen=True, slots=True)
class ExecutorPlan:
    """`seconds` has each call's time on the buyer's machine."""

    seconds: tuple[float, ...]
    sellers: tuple[SellerPlan, ...]
    workers: int = 2
    runs_here: bool = False
    checks: str = "spot"
    budget: float = inf
    cancelled: frozenset[int] = frozenset()
    seed: int = 0
    unfetched_share: float = 0.0
    """The share of checked results whose files cannot be fetched."""
    has_timing: bool = False
    """Whether each result has a part that differs from run to run."""
    call_bytes: int = 0
    """The size of the argument that each call has for itself."""
    spare_workers: int = 0

    def compute_home_seconds(self) -> float:
        """The job's time in a process pool."""
        ends = [0.0] * self.workers
        for seconds in self.seconds:
            heapq.heapreplace(ends, ends[0] + seconds)
        return max(ends)

    def compute_ideal_seconds(self) -> float:
        """The work divided by all honest slots, or else the longest call on the fastest one."""
        speeds = [(x.slots, 1 / x.slowness) for x in self.sellers if x.kind == "honest"]
        speeds += [(self.workers, 1.0)] * self.runs_here
        if not speeds:
            return inf
        shared_s = sum(self.seconds) / sum(slots * speed for slots, speed in speeds)
        return max(shared_s, max(self.seconds) / max(speed for _, speed in speeds))


def _draw_scale(chance: random.Random, low: float, high: float) -> float:
    return low * (high / low) ** chance.random()


def draw_plan(seed: int) -> ExecutorPlan:
    chance = random.Random(seed)
    usual_s = _draw_scale(chance, 0.001, 3 * 3_600)
    spread = chance.choice((0.0, 0.1, 0.5))
    count = round(_draw_scale(chance, 1, 1_000))
    seconds = tuple(usual_s * chance.lognormvariate(0, spread) for _ in range(count))
    sellers = tuple(
        SellerPlan(
            peer=f"seller{number}",
            slots=round(_draw_scale(chance, 1, 256)),
            kind=chance.choice(KINDS) if chance.random() < 0.3 else "honest",
            turns_s=chance.choice((0.0, 2 + 3 * usual_s * chance.random())),
            slowness=_draw_scale(chance, 0.5, 2),
            round_trip_s=_draw_scale(chance, 0.002, 2),
            start_s=_draw_scale(chance, 0.1, 10),
            passed=chance.choice((0, 1_000)),
        )
        for number in range(round(_draw_scale(chance, 1, 20)))
    )
    plan = ExecutorPlan(
        seconds,
        sellers,
        workers=round(_draw_scale(chance, 1, 16)),
        runs_here=chance.random() < 0.6,
        checks=chance.choice(("spot", "spot", "spot", "all", "none")),
        budget=chance.choice((inf, inf, inf, 1 + RATE * sum(seconds) * 2 * chance.random())),
        cancelled=frozenset(chance.choices(range(count), k=chance.choice((0, 0, 0, 3)))),
        seed=seed,
        unfetched_share=chance.choice((0.0, 0.0, 0.0, 0.3)),
        has_timing=chance.random() < 0.2,
    )
    trusted = (replace(x, is_trusted=x.kind != "lies" and chance.random() < 0.2) for x in sellers)
    return replace(plan, sellers=tuple(trusted), spare_workers=seed % 2 * plan.runs_here)
