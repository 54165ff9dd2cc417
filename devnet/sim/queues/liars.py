"""Wrong results and false reports in the market for commands, under the real rules.

    python -m devnet.sim.queues.liars 20

The scenarios and their limits were fixed before any result was seen. Both use the worlds of
`market`, at 50 and at 85 % load: once with equal credits, and once with a founder who holds 95 %.

A liar. One seller invents every third result from the first day. Three of the twelve buyers check
each of their commands; the founder is one of them. A check catches a lie if three sellers can run
the command, and adds no load. The figure is the work that the liar starts after the first week,
over the same with reputation off. It must be at most WORK_RATIO_MAX, for all buyers together and
for those who never check. The figure for all three weeks is printed too, and has no limit.

A false report. All sellers are honest, but one buyer (the founder, if there is one) publishes the
worst possible tally of one. Each auction of another buyer is decided with that tally, and with the
true one. An auction was close if the seller would also have lost it at CLOSE_PRICE_RATIO times its
price. The report may cost the seller no other auction.
"""

import sys
from collections import Counter
from collections.abc import Iterable
from functools import cache

from crdt.direct_reputation import DirectVerdict, WorkTally, judge_sellers
from crdt.reputation import PPM
from devnet.sim.queues.figures import FIRST_SEED
from devnet.sim.queues.machine import DAY_S, SimulatedJob
from devnet.sim.queues.market import (
    BUYERS,
    DAYS,
    MACHINES,
    SUSPECT,
    MarketRules,
    QueueWorld,
    SimulatedRequest,
)
from econode.exec.place import award
from identity.schema import U63_MAX

WORK_RATIO_MAX = 0.25
CLOSE_PRICE_RATIO = 1.25
_FOUNDER = BUYERS[0]
_CHECKERS = BUYERS[:3]
_SUSPECT_KEY = bytes([SUSPECT])
_FOUNDERS_CREDITS = dict.fromkeys(BUYERS, 1_000) | {_FOUNDER: 19 * 1_000 * (len(BUYERS) - 1)}


class LiarWorld(QueueWorld):
    """`work` has the core-seconds that the liar has started, by the name of each figure."""

    def __init__(
        self, seed: int, load: float, has_reputation: bool, has_founder: bool, days: float = DAYS
    ) -> None:
        super().__init__(seed, load, MarketRules(has_reputation=has_reputation), days)
        self._credits = _FOUNDERS_CREDITS if has_founder else self._credits
        self._results = 0
        self.work = Counter[str]()

    def _read_demand(self, request: SimulatedRequest) -> award.CommandDemand:
        return super()._read_demand(request)._replace(is_checked=request.buyer in _CHECKERS)

    def _on_start(self, job: SimulatedJob) -> None:
        super()._on_start(job)
        placement = self._placements[job]
        if SUSPECT in placement.claims:
            request = placement.request
            core_s = round(request.cores * request.length_s)
            self.work["in all three weeks"] += core_s
            if self._now >= 7 * DAY_S:
                self.work["after the first week"] += core_s
                self.work["from those who never check"] += core_s * (request.buyer not in _CHECKERS)

    def _on_end(self, job: SimulatedJob) -> None:
        placement = self._placements[job]
        super()._on_end(job)
        if SUSPECT not in placement.claims:
            return
        self._results += 1
        buyer = placement.request.buyer
        has_third_seller = sum(cores >= job.cores for cores, _ in MACHINES) >= 3
        if self._results % 3 == 0 and buyer in _CHECKERS and has_third_seller:
            now_ms = round(1_000 * self._now)
            if not self._tallies[buyer][_SUSPECT_KEY].decay(now_ms).wrong:
                self._verdicts.clear()  # the first wrong result is gossiped at once
            self._add_tally(buyer, WorkTally(_SUSPECT_KEY, now_ms, wrong=1))


class SlanderWorld(QueueWorld):
    """`auctions` counts those of other buyers that the slandered seller deserves, by their end."""

    def __init__(self, seed: int, load: float, has_founder: bool, days: float = DAYS) -> None:
        super().__init__(seed, load, MarketRules(), days)
        self._credits = _FOUNDERS_CREDITS if has_founder else self._credits
        self._true_verdicts: dict[bytes, DirectVerdict] = {}
        self.auctions = Counter[str]()

    def _judge_sellers(self, buyer: bytes) -> dict[bytes, DirectVerdict]:
        verdicts = super()._judge_sellers(buyer)
        if buyer == _FOUNDER:
            return verdicts
        self._true_verdicts[buyer] = verdicts.get(_SUSPECT_KEY, DirectVerdict())
        now_ms = round(1_000 * self._now)
        summaries = {rater: tallies.values() for rater, tallies in self._tallies.items()}
        slander = {_SUSPECT_KEY: WorkTally(_SUSPECT_KEY, now_ms, failed=U63_MAX, wrong=U63_MAX)}
        summaries[_FOUNDER] = (self._tallies[_FOUNDER] | slander).values()
        return judge_sellers(summaries, self._credits, buyer, now_ms)

    def _choose(self, request: SimulatedRequest) -> list[int]:
        (winner,) = super()._choose(request)
        if request.buyer == _FOUNDER or request.cores > MACHINES[SUSPECT][0]:
            return [winner]
        if winner == SUSPECT:
            self.auctions["won"] += 1
            return [winner]
        verdict = self._true_verdicts[request.buyer]
        offer = self._ask(request, SUSPECT)._replace(
            reputation=verdict.masses.score_ppm() / PPM, loss=verdict.loss_ppm / PPM
        )
        dearer = offer._replace(rate=CLOSE_PRICE_RATIO * offer.rate)
        demand = self._read_demand(request)
        (best,) = self._score(request, winner)
        if award.compute_score(dearer, demand) < best:
            self.auctions["lost, not close"] += 1
        elif award.compute_score(offer, demand) < best:
            self.auctions["lost, close"] += 1
        return [winner]


@cache
def _simulate_liar(seed: int, load: float, has_reputation: bool, has_founder: bool) -> Counter[str]:
    world = LiarWorld(seed, load, has_reputation, has_founder)
    world.run()
    return world.work


def measure_liar(seeds: Iterable[int], load: float, has_founder: bool) -> dict[str, float]:
    """The liar's work, as a multiple of its work with reputation off."""
    work, control = Counter[str](), Counter[str]()
    for seed in seeds:
        work.update(_simulate_liar(seed, load, True, has_founder))
        control.update(_simulate_liar(seed, load, False, False))
    return {name: work[name] / control[name] for name in control}


def measure_slander(seeds: Iterable[int], load: float, has_founder: bool) -> Counter[str]:
    auctions = Counter({"won": 0, "lost, close": 0, "lost, not close": 0})
    for seed in seeds:
        world = SlanderWorld(seed, load, has_founder)
        world.run()
        auctions.update(world.auctions)
    return auctions


def main(count: int) -> int:
    """Print the figures; every fourth world is also run with a false report. Returns 1 if a figure
    misses its limit."""
    seeds = range(FIRST_SEED, FIRST_SEED + count)
    has_missed = False
    for has_founder in (False, True):
        for load in (0.5, 0.85):
            ratios = measure_liar(seeds, load, has_founder)
            auctions = measure_slander(seeds[::4], load, has_founder)
            limited = ratios["after the first week"], ratios["from those who never check"]
            has_missed |= max(limited) > WORK_RATIO_MAX or auctions["lost, not close"] > 0
            work = "; ".join(f"{name} {ratio:.2f}" for name, ratio in ratios.items())
            ends = "; ".join(f"{name} {number}" for name, number in auctions.items())
            sys.stdout.write(
                f"{'a founder' if has_founder else 'equal credits'}, {load:.0%} load\n"
                f"  a liar's work: {work}\n  auctions after a false report: {ends}\n"
            )
    return int(has_missed)


if __name__ == "__main__":
    sys.exit(main(int(sys.argv[1])))
