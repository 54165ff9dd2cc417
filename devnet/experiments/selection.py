"""The common parts of the two evolutionary experiments, `evolution` and `direct_evolution`.

Both test whether cheating spreads among sellers that imitate success. After each generation of
tasks, the seller that earned least adopts the strategy of the one that earned most.
"""

import random
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field

STRATEGIES = ("honest", "refuses checks", "makes up checks", "makes up results")
HONEST, REFUSER, LAZY, LIAR = STRATEGIES
MEMBERS = 7
TASKS = 30
MUTATION = 0.1
COSTS = (90, 110)
CHECK_FEE = 110


@dataclass(slots=True)
class Course:
    """The history of one experiment.

    For each generation: how many sellers had each strategy, how many tasks got a result, and how
    many the right one. `gained` says for each honest seller of each generation whether it made a
    profit.
    """

    shares: list[Counter[str]] = field(default_factory=list)
    finished: list[int] = field(default_factory=list)
    right: list[int] = field(default_factory=list)
    gained: list[bool] = field(default_factory=list)

    def add(self, strategies: list[str], gains: list[int], finished: int, right: int) -> None:
        """Record one generation."""
        self.shares.append(Counter(strategies))
        self.finished.append(finished)
        self.right.append(right)
        self.gained += [x > 0 for x, way in zip(gains, strategies, strict=True) if way == HONEST]

    def describe(self) -> str:
        """The outcome in one line, for generations of `TASKS` tasks."""
        tasks = len(self.shares) * TASKS
        agents = len(self.shares) * MEMBERS
        return (
            f"{len(self.gained) / agents:.0%} honest, {self.shares[-1][HONEST]} at the end;"
            f" {sum(self.finished) / tasks:.1%} finish, {sum(self.right) / tasks:.1%} right;"
            f" {sum(self.gained) / len(self.gained):.0%} of the honest gain"
        )


def imitate(
    strategies: list[str], gains: list[int], mutants: Sequence[str], rng: random.Random
) -> None:
    """Give the seller that earned least the best one's strategy, or by mutation one of
    `mutants`."""
    least, *_, most = sorted(range(MEMBERS), key=lambda at: (gains[at], rng.random()))
    strategies[least] = rng.choice(mutants) if rng.random() < MUTATION else strategies[most]
