"""Offers of programs as the fake node keeps them: until they are withdrawn."""

from node.agents.offers import schemas
from node.problem import not_found


class FakeOffers:
    def __init__(self):
        self._offers = {}

    async def lend(self, wanted):
        self._offers[wanted.name] = found = schemas.Offer(
            name=wanted.name,
            version=wanted.version,
            id="ab" * 32,
            verification=wanted.verification or "accepted",
            specification=wanted.specification,
            price=wanted.price or 0,
            price_per_kib=0,
            jobs=wanted.jobs,
            lease_ms=5_000,
            committees=("main",),
            under_way=0,
            withdrawn=False,
        )
        return found

    async def list(self):
        return tuple(self._offers.values())

    async def withdraw(self, name):
        if name not in self._offers:
            raise not_found("offer", name)
        return self._offers.pop(name)

    async def reoffer(self, name, risk_bond):
        if name not in self._offers:
            raise not_found("capability with a strike", name)
        return schemas.Reoffered(name=name, committees=("main",), warning="")
