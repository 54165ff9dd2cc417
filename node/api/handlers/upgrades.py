"""The local API's routes about versions of the semantics."""

from fastapi import Request, Response

from node.api.bodies import AddRoute, answer, parse
from node.api.checks import CommitteeName
from node.api.node_service import NodeService
from node.schemas import upgrades as service
from node.schemas.service import Executed
from protocols.genesis import MAIN_COMMITTEE


class UpgradeRoutes:
    """Handlers over `node`; `add` registers them."""

    def __init__(self, node: NodeService) -> None:
        self._node = node

    def add(self, route: AddRoute) -> None:
        route("GET", "/v1/upgrades", self._upgrades, service.Upgrades)
        route("POST", "/v1/upgrades/consents", self._consent, Executed, body=service.UpgradeRequest)

    async def _upgrades(self, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Which version of the semantics is in force, and which ones the members' programs
        execute."""
        return answer(await self._node.at(committee).upgrades.show())

    async def _consent(
        self, request: Request, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """Consent to a version (body: UpgradeRequest); answers once it is executed."""
        wanted = parse(await request.body(), service.UpgradeRequest)
        return answer(await self._node.at(committee).upgrades.consent(wanted.semantics))
