"""The declaration of a feature: all that the node must know to run it.

A feature is a folder that `node/feature_list.py` names, whose `feature.py` defines `FEATURE`. The
command line must start quickly, so it does not load that module. The folder's `routes.py`,
`refusals.py` and `commands` are therefore not declared here, but found by their file names.
"""

from collections.abc import Awaitable, Callable, Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from functools import cache, cached_property
from typing import Any, Literal, Protocol

from node.feature_list import import_from_features
from node.home.folder import Home
from node.ledger.operations import has_gap
from node.place import NodeContext, Place
from node.routes.route import Route
from node.service_set import ServiceSet
from protocols.ledger.task_model import compute_task_id

_NONCES_SEARCHED = 65_536


@dataclass(frozen=True, slots=True)
class Metric:
    """One metric: its name in Prometheus (with its unit), kind, labels and meaning."""

    name: str
    kind: Literal["gauge", "counter"]
    labels: tuple[str, ...]
    help: str


@dataclass(frozen=True, slots=True)
class Socket:
    """A WebSocket endpoint of the local API, at the path of `route`.

    A client must request the `subprotocol`, and its token must have the access right that the route
    needs. `serve` gets the node's services and the arguments of an ASGI application. It may raise
    Problem before it accepts the socket.
    """

    route: Route[Any]
    subprotocol: str
    serve: Callable[[ServiceSet, Any, Any, Any], Awaitable[None]]


@dataclass(frozen=True)
class HistoryCut:
    """The loss of a committee's history from `position` on. Another history will reuse its
    positions, nonces, task ids, tab numbers and cell revisions.
    """

    place: Place
    position: int

    @property
    def is_main(self) -> bool:
        return self.place is self.place.node.main

    @property
    def is_exact(self) -> bool:
        """Whether the committee's state is that just before `position`, and not an earlier one.
        If it is not, an exact cut follows once the node has fetched the other history."""
        return self.place.chain.get_position() + 1 >= self.position

    async def is_log_whole(self) -> bool:
        """Whether the log has no gaps, so that a task which it lacks was never opened."""
        return not await has_gap(self.place.node.ledger, self.place.id, 0)

    @cached_property
    def unused_task_ids(self) -> frozenset[bytes]:
        """The id of the first task of each of this node's next operations. A recorded task with
        such an id is lost, which this shows even without the log."""
        node = self.place.node
        first = self.place.chain.get_next_nonce(node.key.public)
        return frozenset(
            compute_task_id(node.network, self.place.id, node.key.public, nonce, 0)
            for nonce in range(first, first + _NONCES_SEARCHED)
        )


class Rewinder(Protocol):
    """A service whose file refers to the ledger."""

    async def rewind(self, cut: HistoryCut) -> None:
        """Durably forget what only the lost history had. May be repeated. Raises Problem."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Feature:
    """One feature's handlers, services, peer messages, files and metrics."""

    handlers: type | None = None
    """The subclass of `Handlers` that answers the routes of the feature's routes.py."""
    per_node: tuple[Callable[[NodeContext], object], ...] = ()
    """Factories of the services that a node has once. `ServiceSet` lists the methods of a service
    that the node calls, such as `run` and `list_alarms`.
    """
    per_committee: tuple[Callable[[Place], object], ...] = ()
    """Factories of the services that a node has in each of its committees."""
    node_api: tuple[Callable[[Any], object], ...] = ()
    """Factories of services that only the local API needs. Each gets the `NodeService`."""
    committee_api: tuple[Callable[[Any], object], ...] = ()
    """Like `node_api`, but for each committee: each factory gets the `CommitteeService`."""
    stores: tuple[Callable[[Home], AbstractContextManager[object]], ...] = ()
    """Functions that open the feature's files before the node starts. The object that each yields
    is shared as a service.
    """
    messages: Mapping[type, type] = field(default_factory=dict)
    """For each class of peer message, the class of the node's service that handles it.

    That service's `handle(peer, message)` must not block, and raises InvalidBytes for a message
    that no honest peer sends.
    """
    sockets: tuple[Socket, ...] = ()
    """The WebSockets of the local API that the feature serves."""
    databases: tuple[str, ...] = ()
    """Names of the feature's SQLite files in the node's data directory. A backup copies these files
    before it copies the ledger.
    """
    files: Mapping[str, int] = field(default_factory=dict)
    """Names of the feature's other files in the node's data directory, each with its largest
    allowed size. Backups include these files.
    """
    on_cut: Mapping[str, type[Rewinder] | str] = field(default_factory=dict)
    """For each of `databases` and `files`: the service that rewinds it when the ledger loses its
    newest part, or else the reason why the file stays as it is.
    """
    metrics: tuple[Metric, ...] = ()
    """The metrics whose values the services give by `list_samples`."""
    works_light: bool = False
    """Whether the feature works on a light node, which knows only its own account and tasks.

    If False, the feature's services do not run on such a node, and its routes are refused there
    unless a route declares otherwise.
    """

    def is_idle_on(self, node: NodeContext) -> bool:
        """Whether the feature's services stay off, because `node` is a light node."""
        return node.config.network.light and not self.works_light


@cache
def load_features() -> tuple[Feature, ...]:
    """The declarations of all features, in the order in which they start."""
    return tuple(module.FEATURE for module in import_from_features("feature"))
