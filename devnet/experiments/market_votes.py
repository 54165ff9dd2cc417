"""Measures what cheats earn in votes on results, by their share of the voters.

    python -m devnet.experiments.market_votes --seeds 2000

Each seed is a simulated market in which up to three sellers are lazy, copy, or agree on lies. The
simulator's referee checks every batch. The program exits with 1 if an invariant breaks, or if
cheats with less than a third of a vote's seats earn as much per seat, on average, as an honest
voter does after the cost of its work.

In a vote, several sellers answer the same task and the majority decides. Each of them has one seat.
"""

import argparse
import sys
from collections import defaultdict
from collections.abc import Iterator
from itertools import count, islice
from random import Random
from statistics import mean

from msgspec.structs import replace

from crdt.facts import TaskOpened, VerifiersDrawn
from crdt.facts.votes import AnswersCounted
from devnet.sim.market.parties.plan import MarketPlan
from devnet.sim.market.parties.workloads import RulesSetting
from devnet.sim.market.trial import make_plan
from devnet.sim.market.world import MarketWorld
from devnet.sim.run import map_in_processes

CHEATS = ("lazy_voter", "copying_voter", "voting_ring")
ERRANDS = 6
FEW = "below a third"
SOME = "a third to below half"
MANY = "half or more"

Seat = tuple[str, str, float]
"""One voter in one vote: its strategy, the cheats' share of that vote's seats, and its gain as a
share of a seat's price."""


def make_plans() -> Iterator[MarketPlan]:
    """Yield a market's plan for each seed: plain settings, the newest rules and some cheats."""
    for seed in count():
        rng = Random(f"votes/{seed}")
        plan = make_plan(seed, CHEATS[0], setting=RulesSetting(is_plain=True))
        kind = rng.choice(CHEATS)
        seats = rng.randint(4, len(plan.traders))
        cheats = tuple((each.name, kind) for each in rng.sample(plan.traders, rng.randint(1, 3)))
        changes = {"cheats": cheats, "attack": kind, "seats": (rng.randint(3, seats), seats)}
        yield replace(plan, errands=plan.errands[:ERRANDS], **changes)


def run(plan: MarketPlan) -> tuple[list[str], list[Seat]]:
    """Simulate one market; return its violations, and the seats of all votes that were counted."""
    world = MarketWorld(plan).run()
    tasks = {fact.task: fact for fact in world.log if isinstance(fact, TaskOpened)}
    drawn: dict[bytes, list[bytes]] = defaultdict(list)
    seats: list[Seat] = []
    for fact in world.log:
        if isinstance(fact, VerifiersDrawn):
            drawn[fact.task] += fact.verifiers
        elif isinstance(fact, AnswersCounted):
            task = tasks[fact.task]
            parties = [world.by_key[key] for key in drawn[fact.task]]
            paid = {x.party: x.paid for x in fact.seats}
            price = task.budget // plan.seats[1]
            share = mean(not party.is_honest for party in parties)
            size = FEW if share < 1 / 3 else SOME if share < 1 / 2 else MANY
            for party in parties:
                gain = paid.get(party.key, 0)
                if party.is_honest and party.trader and party.key in paid:
                    gain -= party.trader.compute_cost(task.input)
                seats.append(
                    ("honest" if party.is_honest else str(plan.attack), size, gain / price)
                )
    return [f"seed {plan.seed}: {each}" for each in world.referee.violations], seats


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0] if __doc__ else "")
    parser.add_argument("--seeds", type=int, default=200)
    parser.add_argument("--jobs", type=int, default=1)
    given = parser.parse_args(arguments)
    violations: list[str] = []
    gains: dict[tuple[str, str], list[float]] = defaultdict(list)
    for broken, seats in map_in_processes(run, islice(make_plans(), given.seeds), given.jobs):
        violations += broken
        for who, size, gain in seats:
            gains[size, who].append(gain)
    print(f"{'seats of cheats':24}{'who':16}{'seats':>8}{'gain':>8}")
    for (size, who), each in sorted(gains.items()):
        print(f"{size:24}{who:16}{len(each):8}{mean(each):8.1%}")
    print(f"{given.seeds} seeds, {len(violations)} violations", *violations, sep="\n")
    few = {who: mean(each) for (size, who), each in gains.items() if size == FEW}
    return int(bool(violations) or any(few[who] >= few["honest"] for who in CHEATS if who in few))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
