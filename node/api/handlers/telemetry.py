"""The local API's routes for monitoring: metrics, and whether the node is ready."""

import msgspec
from fastapi import Response
from prometheus_client import CONTENT_TYPE_LATEST

from node.api.handlers.base import Handlers, handles
from node.routes import core as routes
from node.schemas.status import Ready
from protocols.genesis import MAIN_COMMITTEE


class TelemetryHandlers(Handlers):
    """Handles the API requests for Prometheus metrics and for the readiness probe."""

    @handles(routes.METRICS)
    async def _metrics(self) -> Response:
        """Get the node's metrics in the text format of Prometheus.

        docs/reference/metrics.md describes each.
        """
        return Response(await self._node.metrics(), media_type=CONTENT_TYPE_LATEST)

    @handles(routes.READY)
    async def _ready(self) -> Response:
        """Readiness probe: 200 if the node is taking part in its committees, otherwise 503."""
        missing = await self._node.list_missing()
        halts = (await self._node.at(MAIN_COMMITTEE).status()).halts
        readiness = Ready(ready=not missing, missing=tuple(missing), halts=halts)
        status = 200 if readiness.ready else 503
        data = msgspec.json.encode(readiness)
        return Response(data, status_code=status, media_type="application/json")
