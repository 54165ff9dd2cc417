"""A market without nodes: simulated sellers, and buyers that use the real ranking."""

import random
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field

from protocols.agents.ranking.choice import OrderDemand, SellerRanking
from protocols.agents.ranking.records import AnswerCounts, ResultRating, TrackRecord
from protocols.agents.ranking.reports import Hearsay
from protocols.calls.rates import MICRO

CREDITS = 100_000


@dataclass
class Seller:
    """`skill` is the share of right answers, or a function of the order's number that gives it."""

    price: float
    skill: float | Callable[[int], float]

    def get_skill(self, number):
        return self.skill(number) if callable(self.skill) else self.skill


@dataclass
class Buyer:
    """`inviters` maps a key to the account that stands for its owner."""

    seed: int = 0
    reports: dict = field(default_factory=dict)
    inviters: dict = field(default_factory=dict)
    trusted: set = field(default_factory=set)
    records: dict = field(default_factory=dict)
    right: Counter = field(default_factory=Counter)
    wrong: Counter = field(default_factory=Counter)
    paid: Counter = field(default_factory=Counter)
    orders: int = 0

    def __post_init__(self):
        self.chance = random.Random(self.seed)

    @property
    def ranking(self):
        authors = {author for by_author in self.reports.values() for author in by_author}
        credits = dict.fromkeys(authors, CREDITS) | {b"me": CREDITS}
        hearsay = Hearsay(self.reports, credits, self.trusted, lambda x: self.inviters.get(x, x))
        return SellerRanking(self.records, hearsay)

    def choose(self, sellers, demand):
        prices = {key: round(seller.price * MICRO) for key, seller in sellers.items()}
        return self.ranking.choose(prices, demand)

    def order(self, sellers, *, judges=True, rated_one_in=None, wrong_cost=None):
        """Buy one answer from the cheapest invited seller, and return that seller."""
        demand = OrderDemand(will_judge=judges, wrong_cost=wrong_cost)
        choice = self.choose(sellers, demand)
        tied = [each for each in choice.invited if each.price == choice.favourite.price]
        winner = self.chance.choice(tied)
        self.ranking.note_chosen(winner, choice, demand)
        key = winner.seller
        is_right = self.chance.random() < sellers[key].get_skill(self.orders)
        self.orders += 1
        self.paid[key] += sellers[key].price
        (self.right if is_right else self.wrong)[key] += 1
        self.records.setdefault(key, TrackRecord()).delivered += 1
        if judges or (rated_one_in and self.chance.randrange(rated_one_in) == 0):
            self.rate(key, is_right)
        return key

    def rate(self, key, is_right, times=1):
        record = self.records.setdefault(key, TrackRecord())
        for _ in range(times):
            rating = ResultRating(
                str(self.chance.random()), AnswerCounts(int(is_right), int(not is_right))
            )
            record.rate(rating, None, 0)

    def buy(self, sellers, count, **terms):
        """Order `count` answers, and return each seller's number of them."""
        return Counter(self.order(sellers, **terms) for _ in range(count))

    def compute_cost(self, wrong_cost):
        return (self.paid.total() + wrong_cost * self.wrong.total()) / self.right.total()

    def publish(self, author):
        return {key: {author: record.count_public()} for key, record in self.records.items()}
