"""The local API's routes for monitoring: metrics, and whether the node is ready."""

import msgspec
from fastapi import Response
from prometheus_client import CONTENT_TYPE_LATEST

from node.api.bodies import AddRoute
from node.api.node_service import NodeService
from node.schemas.answer import Answer
from node.schemas.service import HaltedMarket
from protocols.genesis import MAIN_COMMITTEE


class Ready(Answer, frozen=True):
    """Whether the node takes part now: it has caught up and is linked to a quorum of each of its
    committees. `missing` says what is not so. `halts` are markets of the founding committee that
    stand still: no fault of the node, and it is ready all the same."""

    ready: bool
    missing: tuple[str, ...]
    halts: tuple[HaltedMarket, ...] = ()


class TelemetryRoutes:
    """Handlers over `node`; `add` registers them."""

    def __init__(self, node: NodeService) -> None:
        self._node = node

    def add(self, route: AddRoute) -> None:
        route("GET", "/metrics", self._metrics, bytes, media=CONTENT_TYPE_LATEST)
        route("GET", "/ready", self._ready, Ready, others=(503,))

    async def _metrics(self) -> Response:
        """Metrics in the text format of Prometheus; docs/reference-metrics.md tells each."""
        return Response(await self._node.metrics(), media_type=CONTENT_TYPE_LATEST)

    async def _ready(self) -> Response:
        """200 when the node takes part now, else 503."""
        missing = await self._node.list_missing()
        halts = (await self._node.at(MAIN_COMMITTEE).status()).halts
        found = Ready(ready=not missing, missing=tuple(missing), halts=halts)
        status = 200 if found.ready else 503
        data = msgspec.json.encode(found)
        return Response(data, status_code=status, media_type="application/json")
