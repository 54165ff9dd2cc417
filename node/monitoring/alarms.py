"""What a node's owner must know at once, from whatever part of the node knows it."""

from node.place import Means


def list_alarms(node: Means) -> tuple[str, ...]:
    return tuple(alarm for part in node.alarms for alarm in part())


def list_warnings(node: Means) -> tuple[str, ...]:
    return tuple(warning for part in node.warnings for warning in part())
