"""Registers the API handlers and the background service that run graphs: jobs of several tasks that
use one another's results."""

from node.feature import Feature
from node.features.graphs.handlers import GraphHandlers
from node.features.graphs.walker import Walker
from node.grants.book import GrantBook

FEATURE = Feature(
    handlers=GraphHandlers,
    per_node=(lambda node: Walker(node, node.services[GrantBook]),),
    works_light=True,
)
