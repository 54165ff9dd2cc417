"""Serves the tools of `econode mcp` to AI assistants, at the HTTP path `/mcp`.

Clients speak the Model Context Protocol (MCP), and need an API token. The tools call the node's
local API as an agent with that token, so its rights and spending limit apply. The MCP server is
loaded at the first request, because most nodes never need it.
"""

import logging
from collections.abc import Callable
from contextvars import ContextVar
from functools import partial
from typing import TYPE_CHECKING

import trio
from fastapi import FastAPI
from starlette.datastructures import Headers
from starlette.routing import Route
from starlette.types import ASGIApp, Receive, Scope, Send

from econode.connection import Connection
from econode.gateways.mcp_access import connect_agent
from econode.gateways.mcp_cancellation import CancellableCalls
from node.logger.lines import about
from node.machine.installation import check_extra, describe_extra
from node.problem import Problem
from node.routes.core import MCP
from node.text.causes import name_cause

if TYPE_CHECKING:
    from mcp.server.streamable_http_manager import StreamableHTTPSessionManager

logger = logging.getLogger("econode.api")

PATH = MCP.path
BODY_BYTES_MAX = MCP.body_bytes_max
_TOKEN: ContextVar[str] = ContextVar("token")


class McpDoor:
    """The ASGI application that serves Model Context Protocol (MCP) requests.

    It answers only while `run` is running.
    """

    def __init__(self) -> None:
        self._first_request = trio.Event()
        self._loading_finished = trio.Event()
        self._failure = ""
        self._app: ASGIApp

    def add(self, app: FastAPI) -> None:
        app.router.routes.append(Route(PATH, endpoint=self, methods=["POST"]))

    async def run(self, url: str, stopping: trio.Event) -> None:
        """Serve MCP until `stopping` is set. `url` is the address of this node's API."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._serve, url)
            await stopping.wait()
            nursery.cancel_scope.cancel()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if not self._loading_finished.is_set():
            check_extra("mcp", "mcp")
        self._first_request.set()
        await self._loading_finished.wait()
        if self._failure:
            remedy = f"{describe_extra('mcp')}; then start the node again"
            raise Problem("not-installed", self._failure, remedy=remedy, status=503)
        _, _, bearer_token = Headers(scope=scope)["authorization"].partition(" ")
        _TOKEN.set(bearer_token)
        await self._app(scope, receive, send)

    async def _serve(self, url: str) -> None:
        await self._first_request.wait()
        try:
            # Loading takes a second; a thread keeps it from blocking the node.
            manager = await trio.to_thread.run_sync(_load, partial(_connect, url))
            self._app = CancellableCalls(manager.handle_request)
            async with manager.run():
                self._loading_finished.set()
                await trio.sleep_forever()
        except Exception as error:  # no failure of the SDK may stop the node
            self._failure = f"the extra `mcp` does not work: {name_cause(error)}"
            logger.error("%s", self._failure, extra=about("mcp_failed"))
            self._loading_finished.set()


def _load(connect: Callable[[], Connection]) -> StreamableHTTPSessionManager:
    from mcp.server.transport_security import TransportSecuritySettings

    from econode.gateways.mcp_server import make_server

    server = make_server(connect)
    # node/api/guard.py checks the Host header instead.
    security = TransportSecuritySettings(enable_dns_rebinding_protection=False)
    server.streamable_http_app(stateless_http=True, transport_security=security)
    return server.session_manager


def _connect(url: str) -> Connection:
    return connect_agent(None, _TOKEN.get(), url)
