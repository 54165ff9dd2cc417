"""Lists each kind of task (capability) on offer in the network, with the nodes that offer it."""

from collections.abc import Iterable, Mapping

from crdt.directory import Directory
from crdt.facts import OfferedCapability
from crdt.facts.resources import LABELS_MAX, Resources
from identity.keys import compute_peer_id
from node.agents.specifications import find_specification
from node.schemas.needs import tell_amounts
from node.schemas.service import Capabilities, OfferedBy
from protocols.economy.model import Agent


def list_offered(
    offers: Iterable[tuple[bytes, Iterable[OfferedCapability]]],
    directory: Directory,
    stated: Mapping[bytes, Agent] | None = None,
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
                resources=_tell_most(stated[key].resources for key in agents) if stated else "",
            )
            for item, agents in known.values()
        )
    )


def _tell_most(stated: Iterable[Resources | None]) -> str:
    machines = [Resources(), *filter(None, stated)]
    most = Resources(
        memory_bytes=max(each.memory_bytes for each in machines),
        cores=max(each.cores for each in machines),
        gpus=max(each.gpus for each in machines),
        labels=tuple(sorted({label for each in machines for label in each.labels}))[:LABELS_MAX],
    )
    return tell_amounts(most)
