"""Weeks in which three buyers keep a backlog at one machine, whose node restarts now and then.

python -m devnet.sim.queues.weeks 10000
"""

import random
import sys
from collections import Counter
from statistics import mean
from typing import NamedTuple

from devnet.sim.queues.machine import (
    HOUR_S,
    WEEK_S,
    ArrivalQueue,
    QueueMachine,
    SimulatedJob,
    draw_length,
)
from econode.exec.formats.states import RunState
from protocols.sharing.queue import FairQueue

CORES = 8
_BUYERS = (b"ann", b"bob", b"cy")


class _Style(NamedTuple):
    widths: tuple[int, ...]
    hours: tuple[float, float]
    backlog: int


_STYLES = (
    _Style((1,), (1, 12), backlog=24),
    _Style((1, 2, 4), (0.25, 8), backlog=10),
    _Style((4, 8), (0.25, 2), backlog=3),
)


class Week(NamedTuple):
    """`share_gap` is the difference between the largest and the smallest buyer's core time, as a
    part of the largest. `wait_s` is the longest time for which a job was its buyer's next."""

    busy: float
    share_gap: float
    wait_s: float
    lost: int
    repeated: int


def simulate_week(seed: int, kind: type[FairQueue] = FairQueue) -> Week:
    chance = random.Random(seed)
    machine = QueueMachine(CORES, kind=kind)
    styles = {buyer: chance.choice(_STYLES) for buyer in _BUYERS}
    stops = sorted(chance.uniform(0, WEEK_S) for _ in range(chance.randint(0, 3)))
    outages = [draw_length(chance, 10, 4 * HOUR_S) for _ in stops]
    jobs: list[SimulatedJob] = []

    def submit(buyer: bytes) -> None:
        style = styles[buyer]
        length_s = HOUR_S * draw_length(chance, *style.hours)
        may_retry = chance.random() < 0.5
        jobs.append(
            SimulatedJob(buyer, chance.choice(style.widths), length_s, machine.now, may_retry)
        )
        machine.add(jobs[-1])

    for buyer, style in styles.items():
        for _ in range(style.backlog):
            submit(buyer)
    machine.on_end = lambda job: submit(job.buyer)
    for stop_at, off_s in zip(stops, outages, strict=True):
        _run_until(machine, stop_at)
        machine.restart(off_s)
    _run_until(machine, WEEK_S)
    shares = Counter[bytes]()
    for job in jobs:
        shares[job.buyer] += round(job.core_s)
    busy = shares.total() / CORES / (machine.now - sum(outages))
    machine.on_end = lambda _: None
    _run_until(machine, 10 * WEEK_S)
    return Week(
        busy=busy,
        share_gap=1 - min(shares.values()) / max(shares.values()),
        wait_s=_find_longest_wait(jobs),
        lost=sum(job.state is not RunState.ENDED or not job.starts for job in jobs),
        repeated=sum(job.starts > 1 and not job.may_retry for job in jobs),
    )


def _run_until(machine: QueueMachine, end: float) -> None:
    machine.decide()
    while machine.now < end:
        machine.advance(min(end, machine.next_event_at))
        machine.decide()


def _find_longest_wait(jobs: list[SimulatedJob]) -> float:
    latest_start = dict.fromkeys(_BUYERS, 0.0)
    longest_s = 0.0
    for job in jobs:
        next_since = max(job.submitted_at, latest_start[job.buyer])
        longest_s = max(longest_s, job.started_at - next_since)
        latest_start[job.buyer] = max(latest_start[job.buyer], job.started_at)
    return longest_s


def main(count: int) -> int:
    """Print the figures of both orders. Returns 1 if a job was lost or repeated."""
    faults = 0
    for name, kind in (("fair turns", FairQueue), ("by arrival", ArrivalQueue)):
        weeks = [simulate_week(seed, kind) for seed in range(count)]
        busy, gaps, waits, lost, repeated = zip(*weeks, strict=True)
        faults += sum(lost) + sum(repeated)
        sys.stdout.write(
            f"{name}: {mean(busy):.1%} of the cores work (least {min(busy):.1%});"
            f" shares differ by {mean(gaps):.1%} (most {max(gaps):.1%},"
            f" over a tenth in {sum(gap > 0.1 for gap in gaps)} weeks);"
            f" longest wait {max(waits) / HOUR_S:.0f} h;"
            f" {sum(lost)} lost, {sum(repeated)} repeated\n"
        )
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main(int(sys.argv[1])))
