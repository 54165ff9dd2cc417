"""Registers the HTTP handlers that submit a task with settings that the node chooses for the
user."""

from node.api.node_service import NodeService
from node.feature import Feature
from node.features.extras.ask.handlers import AskHandlers
from node.features.extras.ask.service import AskService


def _make_service(api: NodeService) -> AskService:
    return AskService(api.context, api.at)


FEATURE = Feature(handlers=AskHandlers, node_api=(_make_service,), works_light=True)
