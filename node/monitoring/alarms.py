"""Collects the alarms and warnings of all services of a node."""

from node.place import NodeContext
from node.service_set import ServiceSet


def list_alarms(node: NodeContext) -> tuple[str, ...]:
    return tuple(text for each in _list_sets(node) for part in each.alarms for text in part())


def list_warnings(node: NodeContext) -> tuple[str, ...]:
    return tuple(text for each in _list_sets(node) for part in each.warnings for text in part())


def _list_sets(node: NodeContext) -> list[ServiceSet]:
    return [*(place.services for place in node.places.values()), node.services]
