"""Calls HTTP services. A service limits itself; only its time and its output are bounded here."""

import ssl
from collections.abc import Sequence

import httpx
import trio

from econode.client.authorities import make_context
from econode.errors import Error
from node.agents.work.call_lines import CallLines
from node.agents.work.items import RunResult
from node.agents.work.runners.base import CapabilityRun, CapabilityRunner, RunnerContext
from node.agents.work.service_route import ServiceRoute
from node.agents.work.services import call_hosted, call_hosted_several, call_service
from node.home.capability import CapabilitySpec

HTTP_CONNECT_S_MAX = 10.0


class Services(CapabilityRunner):
    def __init__(self, shared: RunnerContext) -> None:
        super().__init__(shared)
        self._hirers = shared.hirers
        self._connection_pools: dict[bytes, CallLines] = {}
        self._routes: dict[str, ServiceRoute] = {}

    def get_route(self, url: str) -> ServiceRoute:
        """The route of an owner's service, with all that its responses have shown so far."""
        return self._routes.setdefault(url, ServiceRoute(url))

    def handles(self, spec: CapabilitySpec) -> bool:
        return spec.kind == "http"

    async def start(self, specs: Sequence[CapabilitySpec], nursery: trio.Nursery) -> None:
        is_all_plain_http = all(str(spec.target).startswith("http:") for spec in specs)
        # Certificates take 30 ms to read, so they are skipped if no service uses TLS.
        tls_context = False if is_all_plain_http else _make_tls_context()
        self._client = httpx.AsyncClient(
            trust_env=False,  # a proxy variable must not redirect calls to the user's own service
            follow_redirects=False,
            timeout=httpx.Timeout(None, connect=HTTP_CONNECT_S_MAX),  # wall_s bounds the rest
            limits=httpx.Limits(max_keepalive_connections=0),
            verify=tls_context,
        )

    def forget(self, capability_id: bytes) -> None:
        if (lines := self._connection_pools.pop(capability_id, None)) is not None:
            lines.close()

    async def close(self) -> None:
        while self._connection_pools:
            self._connection_pools.popitem()[1].close()
        await self._client.aclose()

    async def call(self, run: CapabilityRun, data: bytes) -> RunResult:
        url = str(run.spec.target)
        bytes_max = run.limits.output_bytes_max
        emit = run.context.emit
        if not run.is_lent:
            return await self.get_route(url).call(self._client, data, run.name, bytes_max, emit)
        if run.name:  # a task for a program under `econode serve`
            with self._hirers.running(run.name.hex()):
                return await call_hosted(self._client, run, data, bytes_max, httpx.Headers())
        if emit:
            lines = self._connection_pools.setdefault(run.spec.id, CallLines(url, self._hirers))
            if (output := await lines.call(data, bytes_max, emit)) is not None:
                return output
        return await call_service(self._client, url, data, run.name, bytes_max, emit=emit)

    async def call_several(
        self, run: CapabilityRun, items: Sequence[bytes]
    ) -> list[RunResult] | None:
        if not run.takes_several:
            return None
        if not (batch := run.fit(items)):
            return []
        with self._hirers.running((run.name or b"").hex()):
            return await call_hosted_several(self._client, run, batch)


def _make_tls_context() -> ssl.SSLContext:
    """The TLS context for services.

    If the owner's certificate authorities cannot be read it trusts nobody: each call then fails
    with an error, and the node keeps running.
    """
    try:
        return make_context()
    except Error:
        return ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
