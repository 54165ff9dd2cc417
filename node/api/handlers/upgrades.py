"""HTTP handlers of the local API for upgrading a committee to a new version of the rules by which
its members execute requests."""

from fastapi import Request, Response

from node.api.bodies import answer, parse
from node.api.checks import CommitteeName
from node.api.handlers.base import Handlers, handles
from node.routes import core as routes
from node.schemas import upgrades as service
from protocols.genesis import MAIN_COMMITTEE


class UpgradeHandlers(Handlers):
    """Handles the API requests that show which version of the consensus rules a committee runs, and
    that consent to a newer one."""

    @handles(routes.UPGRADES)
    async def _upgrades(self, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Get the version of the consensus rules that the committee runs, and the versions that
        each of its members supports."""
        return answer(await self._node.at(committee).upgrades.show())

    @handles(routes.CONSENT_UPGRADE)
    async def _consent(
        self, request: Request, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """Give this node's consent to upgrade the committee to a version of the consensus rules.

        The body is an `UpgradeRequest`. Responds once the committee has executed the request.
        """
        upgrade = parse(await request.body(), service.UpgradeRequest)
        return answer(await self._node.at(committee).upgrades.consent(upgrade.semantics))
