"""The HTTP server of the local API, for this node's owner (FastAPI on Hypercorn's trio worker).

Responses are the structs of `node/schemas/` as JSON, and failures are problem+json (RFC
9457). Changes of state stream as Server-Sent Events. `Api.stop` ends the streams before the server,
which would otherwise wait for them.
"""

import logging
import os
import socket
import sys
from collections.abc import Callable
from contextlib import AbstractContextManager
from functools import partial
from typing import Any, cast

import trio
from fastapi import FastAPI
from hypercorn.config import Config as ServerConfig
from hypercorn.trio import serve
from starlette.types import ASGIApp, Receive, Scope, Send

from econode.client.address import make_url
from econode.client.websocket import MESSAGE_BYTES_MAX
from node.api.contract import ApiContract
from node.api.event_stream import EventStream, OpenStream, ReadEvents
from node.api.guard import LOOPBACK, Guard, Hosts, TokenAuthenticator, TokenLimits
from node.api.handlers.dashboard import DashboardHandlers
from node.api.handlers.log import LogHandlers
from node.api.handlers.mcp import McpDoor
from node.api.handlers.node import NodeHandlers
from node.api.handlers.stake import StakeHandlers
from node.api.handlers.telemetry import TelemetryHandlers
from node.api.handlers.tokens import TokenHandlers
from node.api.handlers.upgrades import UpgradeHandlers
from node.api.handlers.views import ViewHandlers
from node.api.http import HttpRules
from node.api.idempotency import Idempotent
from node.api.model_errors import ModelErrors
from node.api.model_paths import ModelPaths
from node.api.model_port import ModelPort
from node.api.node_service import NodeService
from node.api.origins import Origins
from node.api.problems import answer_problems
from node.api.request_lines import RequestLines
from node.api.rights import RightsGate
from node.api.server_patches import patch_server
from node.api.shortcut import Shortcut
from node.api.unmasking import skip_masks_of_zeros
from node.api.watching import Watching
from node.feature import load_features
from node.grants.purse import ASKER
from node.grants.records import Grant
from node.machine.clock import read_clock_ms
from node.problem import Problem
from node.routes.route import CALLS
from node.routes.table import compute_body_bytes_max
from node.version import get_version

STREAMS_MAX = 32
"""The most event streams that one token may have open."""
STOP_GRACE_S = 0.5
"""The time that responses in progress get to finish once the server stops."""
IDLE_S_MAX = 125.0
"""How long an idle connection stays open.

It is longer than proxies keep theirs (nginx 60 s, Caddy 120 s), because closing first could cut off
a request that the proxy is just sending.
"""
HEADER_BYTES_MAX = 16 * 1024
STALLED_MS_MAX = 30_000
"""The kernel closes a connection whose client reads nothing for this long (tcp(7),
TCP_USER_TIMEOUT). Otherwise the server would wait forever, and an event stream would keep its slot.
"""

logger = logging.getLogger("econode.api")


def bind(address: str, port: int, key: str = "port") -> socket.socket:
    """Return a listening socket for the API; port 0 picks a free port.

    Raises Problem, which names the setting `key` of config.toml, if the port is taken.
    """
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    listener = socket.socket(family, socket.SOCK_STREAM)
    try:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if sys.platform == "linux":  # elsewhere a stalled client keeps its slot
            listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, STALLED_MS_MAX)
        listener.bind((address, port))
        listener.listen()  # so that a second process on this port is refused from now on
    except OSError as error:
        listener.close()
        raise Problem(
            "port-in-use",
            f"the API cannot listen on {address} port {port}: {error.strerror}",
            where=f"config.toml, [api] {key}",
            remedy=f"put another port there, or 0 for {'a free one' if key == 'port' else 'none'};"
            " then run `econode up`",
        ) from None
    return listener


def make_app(
    node: NodeService, open_stream: OpenStream, end_streams: Callable[[Grant], None]
) -> FastAPI:
    """Build the FastAPI application with all routes, but without the access checks."""
    app = FastAPI(
        title="Econode",
        version=get_version(),
        description="The local API of a node. Send the content of api.token as bearer token.",
        docs_url=None,  # its page loads scripts from elsewhere
        redoc_url=None,
        redirect_slashes=False,  # its redirects name a host: see node/api/redirects.py
        servers=[{"url": "."}],  # relative to this document, so a proxy's path prefix is kept
    )
    answer_problems(app)
    add = ApiContract(app).add
    is_light = isinstance(node, NodeService) and node.is_light
    for handlers in (
        NodeHandlers(node),
        StakeHandlers(node),
        ViewHandlers(node, open_stream),
        LogHandlers(node, open_stream),
        DashboardHandlers(node),
        TelemetryHandlers(node),
        UpgradeHandlers(node),
        TokenHandlers(node, end_streams),
    ):
        handlers.add(add, "own" if is_light else None)
    for feature in load_features():
        if feature.handlers:
            light_mode = "own" if feature.works_light else "refused"
            feature.handlers(node, open_stream).add(add, light_mode if is_light else None)
    return app


def describe_api() -> dict[str, Any]:
    """The OpenAPI document of this release. It needs no node, since no handler is called."""
    no_node = cast(NodeService, None)
    return make_app(no_node, cast(OpenStream, None), lambda _: None).openapi()


class Api:
    """The HTTP server of one node. `serve` runs until `stop` is called or it is cancelled."""

    def __init__(
        self,
        node: NodeService,
        token: str,
        hosts: Hosts = LOOPBACK,
        limits: TokenLimits = TokenLimits(),  # noqa: B008
    ) -> None:
        self._stopping = trio.Event()
        self._streams: dict[trio.CancelScope, int] = {}
        """Maps the cancel scope of each open event stream to its token's id; 0 is the owner's."""
        self._listener_fd = -1
        self.app = make_app(node, self._open_stream, self._end_streams)
        self._mcp = McpDoor()
        self._mcp.add(self.app)
        # Routes are matched in order. Those for calls to sellers go first, as their latency matters
        # most.
        self.app.routes.sort(key=lambda route: not getattr(route, "path", "").startswith(CALLS))
        self._monitoring_app = HttpRules(Watching(self.app))
        idempotent = Idempotent(Shortcut(self.app), node.kept_answers)
        tokens = TokenAuthenticator(token, node.grants, RightsGate(self.app.routes))
        guard = Guard(idempotent, tokens, compute_body_bytes_max, hosts, limits)
        self._guard = guard
        self._node = node
        self._sockets = {
            endpoint.route.path: endpoint
            for feature in load_features()
            for endpoint in feature.sockets
        }
        guarded = Origins(ModelErrors(guard), node.grants)
        self._models_app = HttpRules(ModelPort(guarded))
        requests = HttpRules(ModelPaths(guarded))
        self._requests_app = RequestLines(requests, guard, IDLE_S_MAX)

    async def _dispatch(self, scope: Scope, receive: Receive, send: Send) -> None:
        """The top-level ASGI application: serves features' WebSockets, and passes on all else."""
        endpoint = self._sockets.get(scope["path"]) if scope["type"] == "websocket" else None
        if endpoint is None or endpoint.subprotocol not in scope["subprotocols"]:
            await self._requests_app(scope, receive, send)
        else:
            serve_socket = partial(endpoint.serve, self._node.services)
            await self._guard.serve_websocket(
                endpoint.route.method, serve_socket, scope, receive, send
            )

    async def serve(
        self,
        listener: socket.socket,
        *,
        task_status: trio.TaskStatus[int] = trio.TASK_STATUS_IGNORED,
    ) -> None:
        """Serve the API on `listener` (see `bind`). `task_status` gets the port once ready."""
        address, port = listener.getsockname()[:2]
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._mcp.run, make_url(address, port), self._stopping)
            await nursery.start(self._run_server, self._dispatch, listener)
            task_status.started(port)

    async def serve_watchers(
        self,
        listener: socket.socket,
        *,
        task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
    ) -> None:
        """Serve the monitoring routes on `listener`, the socket of `[api] watch_port`."""
        await self._run_server(self._monitoring_app, listener, task_status=task_status)

    async def serve_models(
        self,
        listener: socket.socket,
        *,
        task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
    ) -> None:
        """Serve the model routes on `listener`, the socket of `[api] models_port`."""
        await self._run_server(self._models_app, listener, task_status=task_status)

    async def _run_server(
        self, app: ASGIApp, listener: socket.socket, *, task_status: trio.TaskStatus[None]
    ) -> None:
        config = ServerConfig()
        descriptor = listener.detach()  # the server owns it from here
        config.bind = [f"fd://{descriptor}"]
        config.graceful_timeout = STOP_GRACE_S
        config.keep_alive_timeout = IDLE_S_MAX
        config.h11_max_incomplete_size = HEADER_BYTES_MAX
        skip_masks_of_zeros()
        config.websocket_max_message_size = MESSAGE_BYTES_MAX
        config.accesslog = None
        config.errorlog = logger
        config.loglevel = "WARNING"
        async with trio.open_nursery() as nursery:
            serve_until_stop = _with_shutdown_trigger(self._stopping.wait)
            await nursery.start(serve_until_stop, patch_server(app), config)
            # Hypercorn makes the socket inheritable for its own worker processes, which are not
            # used here. The processes that run tasks must not inherit it.
            os.set_inheritable(descriptor, False)
            task_status.started()

    def stop(self) -> None:
        """End every event stream, then the server."""
        self._stopping.set()
        for scope in self._streams:
            scope.cancel()

    def _end_streams(self, grant: Grant) -> None:
        for scope, token_id in self._streams.items():
            if token_id == grant.id:
                scope.cancel()

    def _open_stream(self, feed: AbstractContextManager[ReadEvents]) -> EventStream:
        """Open an event stream for the current request's token. It ends when that token does."""
        asker = ASKER.get()
        grant = None if asker is None else asker.grant
        if asker is not None:
            asker.book.check(asker.grant, read_clock_ms())  # it may have been revoked meanwhile
        token_id = 0 if grant is None else grant.id
        if (
            sum(stream_token_id == token_id for stream_token_id in self._streams.values())
            >= STREAMS_MAX
        ):
            raise Problem(
                "too-many-streams",
                f"{STREAMS_MAX} event streams are open already, which is the API's limit",
                remedy="close one",
                status=503,
            )
        if grant is None or grant.expires_ms is None:
            return EventStream(feed, self._streams, token_id)
        until_expiry_s = (grant.expires_ms - read_clock_ms()) / 1000
        return EventStream(feed, self._streams, token_id, until_expiry_s)


def _with_shutdown_trigger(trigger: Callable[[], Any]) -> Callable[..., Any]:
    async def run(
        app: Any, config: ServerConfig, *, task_status: trio.TaskStatus[list[str]]
    ) -> None:
        await serve(app, config, shutdown_trigger=trigger, task_status=task_status, mode="asgi")

    return run
