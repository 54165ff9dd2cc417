"""Prints the market's figures, each as a multiple of its control, at 50 and at 85 % load.

python -m devnet.sim.queues.figures 20
"""

import sys
from collections.abc import Callable, Iterable
from functools import cache

from devnet.sim.queues.market import MarketRules, QueueWorld

_AUCTION = MarketRules()
_EARLIER = MarketRules("earlier")
_BIDS = MarketRules(has_bids=True)
_ALWAYS = MarketRules(has_bids=True, cheat="always bids")
_LOSING = MarketRules(suspect="loses runs")
ROWS: dict[str, tuple[Callable[[QueueWorld], float], MarketRules, MarketRules]] = {
    "time to the result, over 0.4.0's choice": (QueueWorld.read_result_s, _AUCTION, _EARLIER),
    "the same with fixed prices": (
        QueueWorld.read_result_s,
        MarketRules(has_moving_prices=False),
        _EARLIER,
    ),
    "time to the result, over a central scheduler": (
        QueueWorld.read_result_s,
        _AUCTION,
        MarketRules("central"),
    ),
    "an urgent job's wait": (QueueWorld.read_urgent_wait_s, _BIDS, _AUCTION),
    "work at a seller that loses runs": (
        QueueWorld.read_suspects_work,
        _LOSING,
        _LOSING._replace(has_reputation=False),
    ),
    "work at a seller that bids no wait": (
        QueueWorld.read_suspects_work,
        MarketRules(suspect="bids no wait"),
        _AUCTION,
    ),
    "time of a buyer with four keys": (
        QueueWorld.read_cheats_result_s,
        MarketRules(cheat="has four keys"),
        _AUCTION,
    ),
    "time of a buyer that always bids": (QueueWorld.read_cheats_result_s, _ALWAYS, _BIDS),
    "cost of a buyer that always bids": (QueueWorld.read_cheats_cost, _ALWAYS, _BIDS),
}
FIRST_SEED = 100
"""The rules were tuned on lower seeds."""


@cache
def _simulate(seed: int, load: float, rules: MarketRules) -> QueueWorld:
    return QueueWorld(seed, load, rules).run()


def measure(row: str, load: float, seeds: Iterable[int]) -> float:
    read, rules, control = ROWS[row]
    pairs = [(_simulate(seed, load, rules), _simulate(seed, load, control)) for seed in seeds]
    return sum(read(world) for world, _ in pairs) / sum(read(world) for _, world in pairs)


def main(count: int) -> None:
    seeds = range(FIRST_SEED, FIRST_SEED + count)
    for row in ROWS:
        ratios = (f"{measure(row, load, seeds):.2f}" for load in (0.5, 0.85))
        sys.stdout.write(f"{row}: {' and '.join(ratios)}\n")


if __name__ == "__main__":
    main(int(sys.argv[1]))
