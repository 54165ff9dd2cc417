"""Registers the HTTP handlers for browsing and searching past tasks and auctions."""

from node.api.committee_service import CommitteeService
from node.feature import Feature
from node.tasks.history.handlers import HistoryHandlers
from node.tasks.history.service import HistoryService


def _make_service(api: CommitteeService) -> HistoryService:
    return HistoryService(api.place, api.waits, api.proofs)


FEATURE = Feature(handlers=HistoryHandlers, committee_api=(_make_service,), works_light=True)
