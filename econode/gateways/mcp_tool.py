"""Offers a tool of an MCP server to the network as a kind of task (a capability), by calling the
tool with each task's input."""

import os
import re
import threading
from collections.abc import AsyncIterator, Sequence
from concurrent.futures import CancelledError
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, suppress
from contextvars import ContextVar
from pathlib import Path
from typing import Any

import httpx2
from anyio.from_thread import start_blocking_portal
from mcp import (
    Client,
    ConnectionClosedError,
    MCPError,
    RequestTimeoutError,
    SessionNotFoundError,
    StdioServerParameters,
)
from mcp.client.streamable_http import streamable_http_client
from mcp_types import INVALID_PARAMS, CallToolResult, TextContent, Tool

from econode.agents import runs
from econode.agents.calling import classify_message, make_timeout_failure
from econode.agents.serving import CannotServe, RunFailed
from econode.gateways.mcp_tool_forms import encode_result, make_specification, parse_arguments

_START_SECONDS = 300.0
"""The timeout of each request but a call. A server's first start may install it."""
_CONNECT_SECONDS = 30.0
_HIDDEN_CAUSE = re.compile(r"(Error (executing|calling) tool [^\s:]+(: )?)+")
"""All that Python's servers say about an unexpected exception, which may be a full disk."""
_SERVER_FAULT = re.compile(
    r"(MCP error -\d+: )?([Uu]nknown tool\b|Tool \S+ (not found|disabled)|Output validation error"
    r"|Invalid structured content)"
    r"|((connect|read|write|getaddrinfo) )?"
    r"E(NOSPC|DQUOT|NOMEM|MFILE|IO|ROFS|ACCES|CONNREFUSED|CONNRESET|TIMEDOUT|AI_AGAIN)\b"
)
"""How messages begin that servers send like bad input, though the server or its machine is at
fault. The error codes are as Node.js writes them."""
_STATUSES: ContextVar[list[int]] = ContextVar("statuses")
"""The HTTP statuses of the current call. The SDK reports most as the same error."""


class McpTool:
    """A connection to one tool of an MCP server, which reconnects if the connection is lost.

    Args:
        server: The server's URL, or the command that starts it.
        name: The tool's name, or None if the server has only one tool.
        folder: The working directory of the command.
        seconds_max: The timeout of one call.

    Raises:
        CannotServe: The server is unreachable or has no such tool.
    """

    def __init__(
        self, server: str | Sequence[str], name: str | None, folder: Path, seconds_max: float
    ) -> None:
        self._server = server
        self._folder = folder
        self._seconds_max = seconds_max
        self._lock = threading.Lock()
        self._client: Client | None = None
        self._wanted = name
        self._tool: Tool
        self.specification = ""
        self._connection = ExitStack()
        self._cleanup = ExitStack()
        self._portal = self._cleanup.enter_context(start_blocking_portal())
        try:
            self._connect()
        except RunFailed as failed:
            self.close()
            raise CannotServe(str(failed)) from None
        except BaseException:  # after a wrong name or Ctrl-C, stop the MCP server too
            self.close()
            raise
        self.name: str = self._tool.name

    def run(self, data: bytes) -> bytes:
        """Call the tool with a task's input and return its output. Raises RunFailed."""
        arguments = parse_arguments(self._tool, data)
        client = self._connect()
        control = runs.get_control()
        try:
            future = self._portal.start_task_soon(self._call, client, arguments, control)
            with control.stopped_by(future.cancel):
                answer = future.result()
        except CancelledError:
            raise RunFailed("crashed", "the call of the MCP tool was cancelled") from None
        except RequestTimeoutError:
            raise make_timeout_failure(self._seconds_max) from None
        except (ConnectionClosedError, SessionNotFoundError) as error:
            self._disconnect(client)
            detail = f"the MCP server disconnected: {error}"
            raise RunFailed("unreachable", detail, True) from None  # True: transient
        except MCPError as error:
            if error.code == INVALID_PARAMS:  # bad arguments, up to MCP 2025-06-18
                raise _classify_error(str(error)) from None
            raise RunFailed("crashed", str(error)) from None
        except (RuntimeError, ValueError) as error:  # it breaks its schema, or the protocol
            raise RunFailed("crashed", f"the tool's answer is malformed: {error}") from None
        if answer.is_error:
            texts = [part.text for part in answer.content if isinstance(part, TextContent)]
            raise _classify_error("\n".join(texts))
        return encode_result(self._tool, answer)

    async def _call(
        self, client: Client, arguments: dict[str, Any], control: runs.Control
    ) -> CallToolResult:
        async def report(progress: float, total: float | None, message: str | None) -> None:
            if total:
                with control.as_current():
                    runs.progress(100 * progress / total)
            if message:
                control.errors.write(f"{message}\n".encode())

        statuses: list[int] = []
        _STATUSES.set(statuses)
        try:
            return await client.call_tool(self.name, arguments, self._seconds_max, report)
        except MCPError:
            if 413 not in statuses:
                raise
            detail = "the input is too large for the MCP server (HTTP status 413)"
            raise RunFailed("crashed", detail, limit="input_bytes_max") from None

    def close(self) -> None:
        self._disconnect(self._client)
        self._cleanup.close()

    def _connect(self) -> Client:
        with self._lock:
            if self._client is None:
                try:
                    opened = self._portal.wrap_async_context_manager(self._open_client())
                    client = self._connection.enter_context(opened)
                    tools = self._portal.call(_list_tools, client)
                # Any failure of the server's start, the network or the protocol.
                except Exception as error:
                    detail = f"no MCP server answers at {self._server!r}: {_describe_error(error)}"
                    self._close_connection()
                    raise RunFailed("unreachable", detail, True) from None  # True: transient
                try:
                    self._adopt(_choose_tool(tools, self._wanted))
                except CannotServe as error:
                    self._close_connection()
                    raise RunFailed("crashed", str(error)) from None
                self._client = client
            return self._client

    def _adopt(self, tool: Tool) -> None:
        """Record the tool at the first connection; later, check that its schemas are the same."""
        if not self.specification:
            self._tool, self._wanted = tool, tool.name
            self.specification = make_specification(tool)
        schemas = self._tool.input_schema, self._tool.output_schema
        if (tool.input_schema, tool.output_schema) != schemas:
            raise CannotServe(f"the schemas of the tool {tool.name} have changed: serve it again")

    def _disconnect(self, lost: Client | None) -> None:
        """Close the connection `lost`, unless another thread has already replaced it."""
        with self._lock:
            if self._client is lost:
                self._client = None
                self._close_connection()

    def _close_connection(self) -> None:
        with suppress(Exception):  # closing may raise the server's own error
            self._connection.close()

    @asynccontextmanager
    async def _open_client(self) -> AsyncIterator[Client]:
        async with AsyncExitStack() as stack:
            if isinstance(self._server, str):
                # The offer's limits bound a call's time, its size and the number of calls.
                http = httpx2.AsyncClient(
                    timeout=httpx2.Timeout(None, connect=_CONNECT_SECONDS),
                    limits=httpx2.Limits(max_connections=None),
                    event_hooks={"response": [_record_status]},
                )
                transport: Any = streamable_http_client(
                    self._server,
                    http_client=await stack.enter_async_context(http),
                    max_sse_event_size=None,
                    keep_open_on_network_error=True,
                )
            else:
                program, *rest = self._server
                transport = StdioServerParameters(
                    command=program, args=rest, env=dict(os.environ), cwd=self._folder
                )
            client = Client(transport, read_timeout_seconds=_START_SECONDS)
            yield await stack.enter_async_context(client)


async def _record_status(response: httpx2.Response) -> None:
    _STATUSES.get([]).append(response.status_code)


async def _list_tools(client: Client) -> list[Tool]:
    tools: list[Tool] = []
    cursor = None
    while True:
        page = await client.list_tools(cursor=cursor)
        tools += page.tools
        cursor = page.next_cursor
        if cursor is None:
            return tools


def _choose_tool(tools: list[Tool], name: str | None) -> Tool:
    matching = [tool for tool in tools if name in (None, tool.name)]
    if len(matching) == 1:
        (tool,) = matching
        if tool.execution and tool.execution.task_support == "required":
            raise CannotServe(f"the tool {tool.name} runs only as an MCP task, not as a call")
        return tool
    names = ", ".join(tool.name for tool in tools) or "none"
    problem = "several tools: choose one" if name is None else f"no tool {name}"
    raise CannotServe(f"the MCP server has {problem}; its tools are: {names}")


def _classify_error(message: str) -> RunFailed:
    """Decide from a tool's error message whether the input or the seller is at fault.

    An error result and an error of the protocol get one code, since checkers compare codes and
    their servers may speak different versions of MCP.
    """
    if _HIDDEN_CAUSE.fullmatch(message):
        return RunFailed("crashed", f"{message}; only the MCP server's log has the cause")
    if _SERVER_FAULT.match(message):
        return RunFailed("crashed", message)
    detail = message or "the tool failed without an error message"
    return RunFailed("crashed", detail, rejection=classify_message("tool error", detail)[0])


def _describe_error(error: BaseException) -> str:
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return str(error) or type(error).__name__
