"""Handles the HTTP requests about task prices, trading halts, unusual behaviour and variables
(shared settings whose control is auctioned)."""

from typing import Annotated

import msgspec
from fastapi import Query, Request, Response

from crdt.facts.market import VariableTerms
from node.agents.capabilities import SoldCapabilities
from node.agents.learning import PriceLearning
from node.api.bodies import answer, parse
from node.api.checks import PAGE_MAX, CommitteeName, Cursor, Limit, Name, Proof, invalid
from node.api.handlers.base import Handlers, handles
from node.extras.market import routes, schemas
from node.extras.market.earnings import describe_earnings
from node.extras.market.service import MarketService
from node.extras.market.variables import VariableService
from node.pages import cut_page
from protocols.genesis import MAIN_COMMITTEE

_Positions = Annotated[int, Query(ge=1, le=schemas.POSITIONS_SCREENED_MAX)]


class MarketHandlers(Handlers):
    """Handles the HTTP requests about task prices, trading halts, unusual behaviour and variables
    (shared settings whose control is auctioned)."""

    def _get_market(self, committee: str) -> MarketService:
        return self._node.at(committee).services[MarketService]

    def _get_variables(self, committee: str) -> VariableService:
        return self._node.at(committee).services[VariableService]

    @handles(routes.PRICES)
    async def _prices(
        self,
        limit: Limit = PAGE_MAX,
        cursor: Cursor = None,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """List each kind of task with its guide price (a non-binding price that follows demand),
        and say whether trading in that kind of task is halted.

        The guide price is also called the "posted price". `direct` has the prices of commands,
        functions and models.
        """
        found = await self._get_market(committee).prices()
        page, following = cut_page(found.prices, lambda each: each.capability, limit, cursor)
        return answer(msgspec.structs.replace(found, prices=page, next=following))

    @handles(routes.EARNINGS)
    async def _earnings(self, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Show what this node's offers have made since it started, and why it bids as it does."""
        services = self._node.at(committee).services
        return answer(describe_earnings(services[SoldCapabilities], services[PriceLearning]))

    @handles(routes.HISTORY)
    async def _history(
        self,
        capability: Name,
        limit: Limit = 100,
        cursor: Cursor = None,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """List the past guide prices (non-binding prices that follow demand) of one kind of task,
        newest first.

        The capability (the kind of task) is given by name or id. The guide price is also called the
        "posted price".
        """
        return answer(await self._get_market(committee).price_history(capability, limit, cursor))

    @handles(routes.HALTS)
    async def _halts(
        self,
        capability: Name | None = None,
        limit: Limit = 100,
        cursor: Cursor = None,
        proof: Proof = False,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """List the times that trading in a kind of task was halted for abnormal prices, newest
        first.

        The list covers all capabilities (kinds of task) or one. With `proof`, the response proves
        the last halt of one.
        """
        found = await self._get_market(committee).halts(capability, limit, cursor)
        if proof:
            if capability is None or not found.halts:
                raise invalid(
                    "capability",
                    "a kind of task whose sale was once halted: the proof is of its last halt",
                )
            committee_id = self._node.at(committee).get_id()
            id_ = found.halts[0].capability
            return answer(await self._node.proofs.prove(committee_id, "halt", id_))
        return answer(found)

    @handles(routes.SCREENS)
    async def _screens(
        self,
        positions: _Positions = 2_000,
        everything: bool = False,
        limit: Limit = PAGE_MAX,
        cursor: Cursor = None,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """Search the latest entries of the committee's log for signs of collusion among bidders.
        Each finding includes the numbers that support it."""
        market = self._get_market(committee)
        found = await market.screens(positions, everything=everything)
        page, following = cut_page(found.evidence, schemas.name_evidence, limit, cursor)
        return answer(msgspec.structs.replace(found, evidence=page, next=following))

    @handles(routes.ANOMALIES)
    async def _anomalies(self, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """List unusual behaviour of prices, worker nodes and committee members, with the supporting
        numbers."""
        return answer(await self._get_market(committee).anomalies())

    @handles(routes.VARIABLES)
    async def _variables(
        self,
        limit: Limit = PAGE_MAX,
        cursor: Cursor = None,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """List the open variables (shared settings whose control is auctioned)."""
        found = (await self._get_variables(committee).list()).variables
        page, following = cut_page(found, lambda each: each.id, limit, cursor)
        return answer(schemas.Variables(variables=page, next=following))

    @handles(routes.OPEN)
    async def _open(self, request: Request, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Create a variable, a shared setting whose control is auctioned (body: VariableTerms). The
        response comes once the committee has recorded it."""
        terms = parse(await request.body(), VariableTerms)
        return answer(await self._get_variables(committee).open(terms))

    @handles(routes.VARIABLE)
    async def _variable(
        self, name: Name, proof: Proof = False, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """Get a variable (a shared setting whose control is auctioned) by name or id, even after it
        has closed.

        With `proof`, the response proves the latest events recorded about the variable in the log.
        """
        found = await self._get_variables(committee).show(name)
        if proof:
            committee_id = self._node.at(committee).get_id()
            id_ = found.summary.id
            return answer(await self._node.proofs.prove(committee_id, "variable", id_))
        return answer(found)

    @handles(routes.VARIABLE_HISTORY)
    async def _variable_history(
        self,
        name: Name,
        limit: Limit = PAGE_MAX,
        cursor: Cursor = None,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """List the events of a variable (a shared setting whose control is auctioned), oldest
        first."""
        variables = self._get_variables(committee)
        return answer(await variables.history(name, limit, cursor))

    @handles(routes.SET)
    async def _set(
        self, request: Request, name: Name, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """Set a shared setting (a variable) whose control this account won at auction (body:
        VariableValue)."""
        wanted = parse(await request.body(), schemas.VariableValue)
        variables = self._get_variables(committee)
        return answer(await variables.set(name, wanted.value))

    @handles(routes.REPORT)
    async def _report(
        self, request: Request, name: Name, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """Rate, as a committee member, how well a shared setting was managed by the account that
        had bought the right to set it.

        The body is a VariableReport. The first request commits to this member's rating; repeating
        it after reporting has closed reveals the rating.

        The setting is a variable, and the rating is the member's report on one term (the period for
        which the winner controlled it).
        """
        wanted = parse(await request.body(), schemas.VariableReport)
        variables = self._get_variables(committee)
        return answer(await variables.report(name, wanted.objective_ppm))
