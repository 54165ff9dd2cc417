"""Lists each kind of task (capability) on offer in the network, with the nodes that offer it."""

from collections.abc import Iterable, Mapping

from crdt.directory import Directory
from crdt.facts import OfferedCapability
from crdt.facts.resources import LABELS_MAX, Resources
from identity.keys import compute_peer_id
from node.agents.specifications import find_specification
from node.schemas.capabilities import Capabilities, OfferedBy
from node.schemas.needs import format_resources
from protocols.ledger.seller_model import SellerAccount


def list_offered(
    offers: Iterable[tuple[bytes, Iterable[OfferedCapability]]],
    directory: Directory,
    agent_records: Mapping[bytes, SellerAccount] | None = None,
) -> Capabilities:
    by_id: dict[bytes, tuple[OfferedCapability, list[bytes]]] = {}
    for agent, offered in offers:
        for capability in offered:
            _, sellers = by_id.setdefault(capability.id, (capability, []))
            sellers.append(agent)
    return Capabilities(
        capabilities=tuple(
            OfferedBy(
                id=capability.id.hex(),
                name=capability.name,
                version=capability.version,
                agents=tuple(map(compute_peer_id, agents)),
                specification=find_specification(directory, capability, agents),
                resources=_describe_largest_resources(
                    agent_records[key].resources for key in agents
                )
                if agent_records
                else "",
            )
            for capability, agents in by_id.values()
        )
    )


def _describe_largest_resources(resources: Iterable[Resources | None]) -> str:
    machines = [Resources(), *filter(None, resources)]
    labels = sorted({label for machine in machines for label in machine.labels})
    largest = Resources(
        memory_bytes=max(machine.memory_bytes for machine in machines),
        cores=max(machine.cores for machine in machines),
        gpus=max(machine.gpus for machine in machines),
        labels=tuple(labels[:LABELS_MAX]),
    )
    return format_resources(largest)
