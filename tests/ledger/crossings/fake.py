"""Credits of the fake node between committees: it has one only."""

from node.ledger.crossings.schemas import (
    Crossing,
    CrossingRequest,
    Crossings,
    Funding,
    FundingRequest,
    Fundings,
    Reopened,
    ReopenRequest,
)
from node.problem import Problem, not_found
from node.schemas.refusals import explain_reason


class FakeCrossings:
    """Stands for the node's CrossingService: one committee has no neighbours."""

    async def export(self, wanted: CrossingRequest) -> Crossing:
        raise Problem("no-border", f"no border to {wanted.to_committee}", status=409)

    async def show(self, operation: str) -> Crossing:
        raise not_found("transfer", operation)

    async def list(self) -> Crossings:
        return Crossings(borders=(), crossings=())

    async def fund_tasks(self, wanted: FundingRequest) -> Funding:
        raise Problem("no-border", f"no border to {wanted.funded_by}", status=409)

    async def reopen(self, wanted: ReopenRequest) -> Reopened:
        raise explain_reason("nothing_new")

    async def funding(self, prefix: str) -> Funding:
        raise not_found("funding", prefix)

    async def fundings(self) -> Fundings:
        return Fundings(fundings=())
