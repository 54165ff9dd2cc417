"""Prints the market's figures, each as a multiple of its control, at 50 and at 85 % load.

python -m devnet.sim.queues.figures 20
"""

import sys
from collections.abc import Callable, Iterable
from functools import cache

from devnet.sim.queues.market import Rules, World

_AUCTION = Rules()
_EARLIER = Rules("earlier")
_BIDS = Rules(has_bids=True)
_ALWAYS = Rules(has_bids=True, cheat="always bids")
_LOSING = Rules(suspect="loses runs")
ROWS: dict[str, tuple[Callable[[World], float], Rules, Rules]] = {
    "time to the result, over 0.4.0's choice": (World.read_result_s, _AUCTION, _EARLIER),
    "the same with fixed prices": (World.read_result_s, Rules(has_moving_prices=False), _EARLIER),
    "time to the result, over a central scheduler": (
        World.read_result_s,
        _AUCTION,
        Rules("central"),
    ),
    "an urgent job's wait": (World.read_urgent_wait_s, _BIDS, _AUCTION),
    "work at a seller that loses runs": (
        World.read_suspects_work,
        _LOSING,
        _LOSING._replace(has_reputation=False),
    ),
    "work at a seller that bids no wait": (
        World.read_suspects_work,
        Rules(suspect="bids no wait"),
        _AUCTION,
    ),
    "time of a buyer with four keys": (
        World.read_cheats_result_s,
        Rules(cheat="has four keys"),
        _AUCTION,
    ),
    "time of a buyer that always bids": (World.read_cheats_result_s, _ALWAYS, _BIDS),
    "cost of a buyer that always bids": (World.read_cheats_cost, _ALWAYS, _BIDS),
}
FIRST_SEED = 100
"""The rules were tuned on lower seeds."""


@cache
def _simulate(seed: int, load: float, rules: Rules) -> World:
    return World(seed, load, rules).run()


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
