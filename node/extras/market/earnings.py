"""Builds the API response that lists this node's earnings by offer, and explains its bids."""

from node.agents.capabilities import SoldCapabilities
from node.agents.learning import Earned, PriceLearning
from node.extras.market.schemas import Earnings, OfferEarnings


def describe_earnings(offers: SoldCapabilities, learning: PriceLearning) -> Earnings:
    idle = {id_: Earned(offers.get_name(id_) or "") for id_ in offers.costs}
    found = []
    for id_, x in (idle | learning.earned).items():
        price = "it is offered no longer"
        if learner := offers.learners.get(id_):
            price = learner.explain()
        elif pricer := offers.pricers.get(id_):
            price = f"{pricer.source.description} sets its prices, lately {pricer.standing_price}"
        elif cost := offers.costs.get(id_):
            price = f"it asks a flat {cost.base}; with a price by time it would learn"
        counts = (x.bids, x.won, x.checks, x.run_us / 1e6, x.credits)
        found.append(OfferEarnings(id_.hex(), x.name, *counts, (price, *filter(None, [x.last]))))
    return Earnings(tuple(sorted(found, key=lambda each: (-each.credits, each.name))))
