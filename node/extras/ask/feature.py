"""Registers the HTTP handlers that submit a task with settings that the node chooses for the
user."""

from node.api.node_service import NodeService
from node.extras.ask.handlers import AskHandlers
from node.extras.ask.service import AskService
from node.feature import Feature


def _make_service(api: NodeService) -> AskService:
    return AskService(api.context, api.at)


FEATURE = Feature(handlers=AskHandlers, node_api=(_make_service,), works_light=True)
