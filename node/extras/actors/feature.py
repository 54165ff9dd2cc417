"""Registers what a node needs to run actors (replicated stateful programs): the background service,
API handlers, peer messages, database and metrics."""

from collections.abc import Iterator
from functools import partial

from node.api.node_service import NodeService
from node.extras.actors.deployments import DeploymentService
from node.extras.actors.driver import Actors
from node.extras.actors.handlers import ActorHandlers
from node.extras.actors.service import ActorService
from node.feature import Feature, Metric
from node.home.folder import SCRATCH_NAME
from node.place import NodeContext
from node.service_set import Sample
from protocols.extras.actors.messages import AboutActors


def _add_actors(node: NodeContext) -> None:
    """Add the `Actors` service to the node. It is not registered as a listener here, because it
    subscribes by itself, to the founding committee's log only.
    """
    services = node.services
    actors = services.share(Actors(node, node.home.path / SCRATCH_NAME, node.update_peers))
    services.vital_runs.append(actors.run)
    services.leave_hooks.append(actors.leave)
    services.alarms.append(actors.list_alarms)
    services.samplers.append(partial(_list_samples, actors))


def _list_samples(actors: Actors) -> Iterator[Sample]:
    held = [group.mailroom for group in actors.groups.values() if group.mailroom]
    yield "econode_actor_groups", (), len(actors.groups)
    yield "econode_actor_groups_held", (), len(held)
    yield "econode_actor_backlog", (), sum(mailroom.count_backlog() for mailroom in held)
    yield "econode_actor_messages_total", (), actors.messages


def _make_service(api: NodeService) -> ActorService:
    return ActorService(api.context, api.services[Actors])


def _make_deployments(api: NodeService) -> DeploymentService:
    return DeploymentService(api.context, api.services[Actors], api.services[ActorService])


FEATURE = Feature(
    handlers=ActorHandlers,
    node_api=(_make_service, _make_deployments),
    per_node=(_add_actors,),
    messages={AboutActors: Actors},
    databases=("actors.sqlite3",),
    on_cut={"actors.sqlite3": "its hosts agree on it, and a promised fence must never fall"},
    metrics=(
        Metric(
            "econode_actor_groups", "gauge", (), "Groups of actors that this node has a copy of."
        ),
        Metric("econode_actor_groups_held", "gauge", (), "Groups of actors that this node runs."),
        Metric(
            "econode_actor_backlog",
            "gauge",
            (),
            "Calls and messages queued for actors on this node.",
        ),
        Metric(
            "econode_actor_messages_total",
            "counter",
            (),
            "Messages that actors handled on this node.",
        ),
    ),
)
