"""An MCP server whose tools give each form of answer."""

import errno
import os
import sys
from typing import Annotated, TypedDict

from mcp import MCPError
from mcp.server import MCPServer
from mcp.server.mcpserver import Context, Image
from mcp.server.mcpserver.exceptions import ToolError
from mcp_types import INVALID_PARAMS, CallToolResult, EmbeddedResource, TextContent
from pydantic import BaseModel

server = MCPServer("whole", log_level="CRITICAL")


class Shelf(BaseModel):
    name: str
    left: int = 0


class Count(TypedDict):
    count: int


@server.tool()
def repeat(text: str, times: int) -> str:
    return text * times


@server.tool()
def words(text: str) -> list[str]:
    return text.split()


@server.tool()
def shelves(text: str) -> list[Shelf]:
    return [{"name": name} for name in text.split()]


@server.tool()
def count(text: str) -> Annotated[CallToolResult, Count]:
    return CallToolResult(content=[TextContent(text=text)], structured_content={"count": 2})


@server.tool()
def draw(text: str):
    picture = Image(data=b"\x89PNG", format="png")
    resource = EmbeddedResource(resource={"uri": "note:1", "text": "hi"}, _meta={"trace": 1})
    return {"picture": picture, "both": ["a cat", picture], "resource": resource}.get(text, text)


@server.tool()
async def work(text: str, context: Context) -> str:
    await context.report_progress(7)
    await context.report_progress(1, 4, "a quarter")
    return text


@server.tool()
def fail(text: str) -> str:
    raise {
        "disk": OSError(errno.ENOSPC, os.strerror(errno.ENOSPC)),
        "input": ToolError("no such city"),
        "old input": MCPError(INVALID_PARAMS, "Invalid arguments for tool fail"),
        "gone": MCPError(INVALID_PARAMS, "Unknown tool: fail"),
        "node": MCPError(INVALID_PARAMS, "ENOSPC: no space left on device, write"),
    }[text]


server.run("streamable-http", port=int(sys.argv[1]))
