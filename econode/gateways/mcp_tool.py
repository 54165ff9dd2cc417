"""Offers a tool of an MCP server to the network as a kind of task (a capability), by calling the
tool with each task's input."""

import base64
import json
import os
import threading
from collections.abc import Sequence
from concurrent.futures import CancelledError
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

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
from mcp_types import AudioContent, CallToolResult, ImageContent, TextContent, Tool

from econode.plain_text import decode, to_utf8
from econode.selling.calling import classify_message, make_timeout_failure
from econode.selling.runs import get_control
from econode.selling.serving import CannotServe, RunFailed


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
        self._connection = ExitStack()
        self._cleanup = ExitStack()
        self._portal = self._cleanup.enter_context(start_blocking_portal())
        try:
            client = self._connect()
            self._tool = _choose_tool(self._portal.call(_list_tools, client), name)
        except RunFailed as failed:
            self.close()
            raise CannotServe(str(failed)) from None
        except BaseException:  # after a wrong name or Ctrl-C, stop the MCP server too
            self.close()
            raise
        self.name: str = self._tool.name
        self.specification = (self._tool.description or "").strip().partition("\n")[0]

    def run(self, data: bytes) -> bytes:
        """Call the tool with a task's input and return its output. Raises RunFailed."""
        arguments = _parse_arguments(self._tool, data)
        client = self._connect()
        try:
            future = self._portal.start_task_soon(client.call_tool, self.name, arguments)
            with get_control().stopped_by(future.cancel):
                return _encode_result(future.result())
        except CancelledError:
            raise RunFailed("crashed", "the call of the MCP tool was cancelled") from None
        except RequestTimeoutError:
            raise make_timeout_failure(self._seconds_max) from None
        except (ConnectionClosedError, SessionNotFoundError) as error:
            self._disconnect(client)
            detail = f"the MCP server disconnected: {error}"
            raise RunFailed("unreachable", detail, True) from None  # True: transient
        except MCPError as error:
            raise RunFailed("crashed", str(error)) from None

    def close(self) -> None:
        self._disconnect(self._client)
        self._cleanup.close()

    def _connect(self) -> Client:
        with self._lock:
            if self._client is None:
                try:
                    opened = self._portal.wrap_async_context_manager(self._make_client())
                    self._client = self._connection.enter_context(opened)
                # Any failure of the server's start, the network or the protocol.
                except Exception as error:
                    detail = f"no MCP server answers at {self._server!r}: {_describe_error(error)}"
                    raise RunFailed("unreachable", detail, True) from None  # True: transient
            return self._client

    def _disconnect(self, lost: Client | None) -> None:
        """Close the connection `lost`, unless another thread has already replaced it."""
        with self._lock:
            if self._client is lost:
                self._client = None
                with suppress(Exception):  # closing may raise the server's own error
                    self._connection.close()

    def _make_client(self) -> Client:
        if isinstance(self._server, str):
            transport: Any = streamable_http_client(self._server, keep_open_on_network_error=True)
        else:
            program, *rest = self._server
            transport = StdioServerParameters(
                command=program, args=rest, env=dict(os.environ), cwd=self._folder
            )
        return Client(transport, read_timeout_seconds=self._seconds_max)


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
        return matching[0]
    names = ", ".join(tool.name for tool in tools) or "none"
    problem = "several tools: choose one" if name is None else f"no tool {name}"
    raise CannotServe(f"the MCP server has {problem}; its tools are: {names}")


def _parse_arguments(tool: Tool, data: bytes) -> dict[str, Any]:
    """Convert a task's input to a tool's arguments.

    A tool with a single string parameter gets the input as text; other tools need a JSON object.
    """
    parameters: dict[str, Any] = tool.input_schema.get("properties", {})
    try:
        if [parameter.get("type") for parameter in parameters.values()] == ["string"]:
            return dict.fromkeys(parameters, to_utf8(data).decode())
        arguments = json.loads(decode(data))
    except ValueError:
        arguments = None
    if isinstance(arguments, dict):
        return arguments
    names = ", ".join(parameters) or "no keys"
    detail = f"the input must be a JSON object with {names}"
    raise RunFailed("crashed", detail, rejection="invalid arguments")


def _encode_result(answer: CallToolResult) -> bytes:
    """Convert a tool's response to bytes: its text, its one image or audio clip, or its JSON."""
    texts = [part.text for part in answer.content if isinstance(part, TextContent)]
    if answer.is_error:
        detail = "\n".join(texts) or "the tool failed without an error message"
        raise RunFailed("crashed", detail, rejection=classify_message("tool error", detail)[0])
    if len(texts) == len(answer.content):
        if not any(texts) and (structured := answer.structured_content) is not None:
            return json.dumps(structured, ensure_ascii=False, sort_keys=True).encode()
        return "\n".join(texts).encode()
    match answer.content:
        case [ImageContent() | AudioContent() as part]:
            return base64.b64decode(part.data)
    kinds = ", ".join(part.type for part in answer.content)
    raise RunFailed(
        "crashed", f"expected text, one image or one audio clip from the tool, got {kinds}"
    )


def _describe_error(error: BaseException) -> str:
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return str(error) or type(error).__name__
