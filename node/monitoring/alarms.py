"""Collects the alarms and warnings of all services of a node."""

from node.place import NodeContext
from node.service_set import ServiceSet


def list_alarms(node: NodeContext) -> tuple[str, ...]:
    return tuple(
        text
        for services in _list_service_sets(node)
        for source in services.alarms
        for text in source()
    )


def list_warnings(node: NodeContext) -> tuple[str, ...]:
    return tuple(
        text
        for services in _list_service_sets(node)
        for source in services.warnings
        for text in source()
    )


def _list_service_sets(node: NodeContext) -> list[ServiceSet]:
    return [*(place.services for place in node.places.values()), node.services]
