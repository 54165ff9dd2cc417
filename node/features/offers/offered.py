"""Lists each kind of task (capability) on offer in the network, with the nodes that offer it."""

from collections.abc import Iterable

from crdt.directory import Directory
from crdt.facts import OfferedCapability
from identity.keys import compute_peer_id
from node.agents.specifications import find_specification
from node.schemas.service import Capabilities, OfferedBy


def list_offered(
    offers: Iterable[tuple[bytes, Iterable[OfferedCapability]]], directory: Directory
) -> Capabilities:
    known: dict[bytes, tuple[OfferedCapability, list[bytes]]] = {}
    for agent, offered in offers:
        for item in offered:
            known.setdefault(item.id, (item, []))[1].append(agent)
    return Capabilities(
        capabilities=tuple(
            OfferedBy(
                id=item.id.hex(),
                name=item.name,
                version=item.version,
                agents=tuple(map(compute_peer_id, agents)),
                specification=find_specification(directory, item, agents),
            )
            for item, agents in known.values()
        )
    )
