"""Handles the API requests about recovery from a restored backup or a split of the ledger."""

from fastapi import Response

from node.api.bodies import answer
from node.api.checks import CommitteeName
from node.api.handlers.base import Handlers, handles
from node.ledger.recovery import routes
from node.ledger.recovery.waiting import RestoreWait
from protocols.genesis import MAIN_COMMITTEE


class RecoveryHandlers(Handlers):
    """Shows the state of recovery, and lets the owner resume with this node's ledger."""

    @handles(routes.SHOW)
    async def _show(self, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """List the partners that a restored node waits for, and the splits of its ledger."""
        id_ = self._node.at(committee).get_id()
        return answer(self._node.services[RestoreWait].describe(id_))

    @handles(routes.RESUME)
    async def _resume(self, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Go on with this member's ledger, and give up all that only other nodes hold.

        This ends the wait after a restore, and the stop after a split.
        """
        id_ = self._node.at(committee).get_id()
        return answer(await self._node.services[RestoreWait].resume(id_))
