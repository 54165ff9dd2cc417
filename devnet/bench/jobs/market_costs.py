"""The cost of a good answer in the benchmark scenario `market`, and its yardstick.

The yardstick is the best fixed `avoid` in hindsight: the lowest cost that a buyer would have had
by excluding one set of sellers for the whole run.
"""

import math
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from itertools import combinations
from typing import Literal

from protocols.genesis import Parameters
from protocols.ledger.task_terms import DEFAULT_TERMS, compute_bonus

Way = Literal["tasks", "calls"]


@dataclass(frozen=True)
class BuyerCosts:
    """The credits that a buyer paid or burned in a run, and the answers that it got."""

    credits: float
    right: int
    wrong: int

    def compute_cost(self, wrong_cost: int) -> float:
        """The cost of a good answer, where each wrong one costs `wrong_cost` beyond its price."""
        return (self.credits + self.wrong * wrong_cost) / self.right if self.right else math.inf


@dataclass(frozen=True)
class Hindsight:
    """The sellers of a run: what each asks, and how many of the `count` questions it gets right."""

    asks: Mapping[str, int]
    right: Mapping[str, int]
    count: int

    def predict_bill(self, way: Way, avoided: Collection[str]) -> BuyerCosts:
        """The bill of a buyer that avoids these sellers, so that the cheapest other gets all work.

        A call costs that seller's price. A task costs the second price, or a lone bidder's own,
        and the bonus and the fee.
        """
        winner, *rivals = sorted(self.asks.keys() - set(avoided), key=self.asks.__getitem__)
        price = self.asks[rivals[0] if rivals and way == "tasks" else winner]
        if way == "tasks":
            rules = Parameters()
            price += compute_bonus(rules, DEFAULT_TERMS, price) + rules.operation_fee
        return BuyerCosts(price * self.count, self.right[winner], self.count - self.right[winner])

    def find_best_avoid(self, way: Way, wrong_cost: int) -> tuple[str, ...]:
        """The sellers to avoid for the lowest cost of a good answer."""
        subsets = (each for size in range(len(self.asks)) for each in combinations(self.asks, size))
        return min(subsets, key=lambda each: self.predict_bill(way, each).compute_cost(wrong_cost))
