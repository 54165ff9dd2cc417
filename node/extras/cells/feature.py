"""Registers the API handlers for cells, which are small named values that a committee
replicates."""

from node.api.committee_service import CommitteeService
from node.extras.cells.handlers import CellHandlers
from node.extras.cells.service import CellService
from node.feature import Feature


def _make_service(api: CommitteeService) -> CellService:
    return CellService(api.place, api.news)


FEATURE = Feature(handlers=CellHandlers, committee_api=(_make_service,))
