"""Handles the API requests about a committee's parameters and allowances (recurring payments)."""

from fastapi import Request, Response

from node.api.bodies import answer, parse
from node.api.checks import CommitteeName, Prefix, check_peer, check_prefix
from node.api.handlers.base import Handlers, handles
from node.extras.rules import routes, schemas
from node.extras.rules.service import RulesService
from protocols.genesis import MAIN_COMMITTEE


class RulesHandlers(Handlers):
    """Shows parameters and proposals, and submits consents and allowances."""

    @handles(routes.SHOW)
    async def _show(self, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Show the parameters that members may change, their proposals, and allowances."""
        return answer(self._at(committee).show())

    @handles(routes.PROPOSE)
    async def _propose(
        self, request: Request, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """As a member, propose a change of the rules, and consent to it for a week."""
        wanted = parse(await request.body(), schemas.RulesOrder)
        for each in wanted.allowances:
            check_peer("to", each.to)
        return answer(await self._at(committee).propose(wanted))

    @handles(routes.CONSENT)
    async def _consent(
        self, request: Request, proposal: Prefix, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """As a member, consent to a proposal, or withdraw that. It takes 12 digits of its id."""
        wanted = parse(await request.body(), schemas.RulesConsent)
        return answer(await self._at(committee).consent(check_prefix(proposal), wanted.consents))

    @handles(routes.ALLOW)
    async def _allow(self, request: Request, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Begin, change or end a recurring payment from this node's account. Omitted terms keep
        their values."""
        wanted = parse(await request.body(), schemas.AllowanceChange)
        check_peer("to", wanted.to)
        return answer(await self._at(committee).allow(wanted))

    def _at(self, committee: str) -> RulesService:
        return self._node.at(committee).services[RulesService]
