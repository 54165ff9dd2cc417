"""Handlers of the routes about this node's records of sellers."""

from fastapi import Response

from econode.functions.scheduling.check_rate import compute_check_interval
from identity.keys import compute_peer_id, parse_peer_id
from node.api.bodies import answer
from node.api.checks import check_peer
from node.api.handlers.base import Handlers, handles
from node.services.avoided import ForgivenessListener
from node.tasks.forecasts import routes
from node.tasks.forecasts.schemas import CheckedSeller, CheckedSellers
from node.tasks.forecasts.seller_records import SellerRecords


class SellerRecordHandlers(Handlers):
    """Shows the records of sellers, and forgives a seller."""

    @handles(routes.SELLERS)
    async def _list(self) -> Response:
        """List the sellers that this node has checked or avoids, with their rates of checks."""
        return answer(await self._describe())

    @handles(routes.FORGIVE)
    async def _forgive(self, peer: str) -> Response:
        """Stop avoiding and suspecting a seller, and list all sellers' records.

        Its lost vote no longer counts against the accounts that it invited, either. The records
        of its models and capabilities begin anew.
        """
        seller = parse_peer_id(check_peer("peer", peer))
        await self._node.services[SellerRecords].forgive(seller)
        for listener in self._node.services.list_of(ForgivenessListener):
            listener.note_forgiven(seller)
        return answer(await self._describe())

    async def _describe(self) -> CheckedSellers:
        records = await self._node.services[SellerRecords].read_all()
        sellers = (
            CheckedSeller(
                peer_id=compute_peer_id(seller),
                passed=record.passed,
                one_in=compute_check_interval(record.passed, record.is_suspect),
                avoided=record.is_avoided,
                suspect_through=None if blamed is None else compute_peer_id(blamed),
            )
            for seller, (record, blamed) in records.items()
        )
        return CheckedSellers(tuple(sorted(sellers, key=lambda entry: entry.peer_id)))
