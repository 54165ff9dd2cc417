"""Registers the API handlers and the background service that run graphs: jobs of several tasks that
use one another's results."""

from node.api.committee_service import CommitteeService
from node.extras.graphs.handlers import GraphHandlers
from node.extras.graphs.service import GraphService
from node.extras.graphs.walker import Walker
from node.feature import Feature
from node.grants.book import GrantBook


def _make_service(api: CommitteeService) -> GraphService:
    return GraphService(api.place, api.services[Walker])


FEATURE = Feature(
    handlers=GraphHandlers,
    committee_api=(_make_service,),
    per_node=(lambda node: Walker(node, node.services[GrantBook]),),
    works_light=True,
)
