"""The local API's routes about versions of the semantics."""

from fastapi import Request, Response

from node.api.bodies import answer, parse
from node.api.checks import CommitteeName
from node.api.handlers.base import Handlers, handles
from node.routes import core as routes
from node.schemas import upgrades as service
from protocols.genesis import MAIN_COMMITTEE


class UpgradeHandlers(Handlers):
    """Handles this module's routes."""

    @handles(routes.UPGRADES)
    async def _upgrades(self, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Get the active version of the rules, and the versions that each member supports."""
        return answer(await self._node.at(committee).upgrades.show())

    @handles(routes.CONSENT_UPGRADE)
    async def _consent(
        self, request: Request, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """Consent to a version of the rules (body: UpgradeRequest); responds once it is
        executed."""
        wanted = parse(await request.body(), service.UpgradeRequest)
        return answer(await self._node.at(committee).upgrades.consent(wanted.semantics))
