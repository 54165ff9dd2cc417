"""A tool of an MCP server as the program behind a capability."""

import subprocess
import sys
from contextlib import closing, contextmanager
from pathlib import Path

import pytest
from mcp_types import CallToolResult, TextContent, Tool

from devnet.manifest import choose_ports
from econode.gateways.mcp_tool import McpTool, _encode_result, _parse_arguments
from econode.selling.serving import RunFailed
from node.maintenance.doctor_network import try_connect
from tests.waiting import wait_until

pytestmark = pytest.mark.networks

HERE = Path(__file__).parent


def open_tool(name):
    return closing(McpTool([sys.executable, "mcp_server.py"], name, HERE, 60))


def test_one_text_is_passed_as_it_is_and_others_as_json():
    with open_tool("shout") as tool:
        assert (tool.name, tool.specification) == ("shout", "Says it louder.")
        assert tool.run(b'{"text": "a"}') == b'{"TEXT": "A"}'
    with open_tool("add") as tool:
        assert tool.run(b'{"a": 2, "b": 3}') == b"5"
        with pytest.raises(RunFailed, match="JSON object with a, b"):
            tool.run(b"2 3")
        with pytest.raises(RunFailed, match="validation error") as failed:
            tool.run(b'{"a": "two", "b": 3}')
        assert (failed.value.reason, failed.value.is_passing) == ("crashed", False)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be"])
def test_an_input_may_have_a_byte_order_mark(encoding):
    def parse(kind, text):
        tool = Tool(name="a", input_schema={"type": "object", "properties": {"a": {"type": kind}}})
        return _parse_arguments(tool, f"\ufeff{text}".encode(encoding))

    assert parse("string", "é\r\n") == {"a": "é\r\n"}
    assert parse("integer", '{"a": 1}\r\n') == {"a": 1}


def test_a_server_that_ended_is_started_again():
    with open_tool("shout") as tool:
        with pytest.raises(RunFailed, match="disconnected") as failed:
            tool.run(b"end")
        assert failed.value.is_passing
        assert tool.run(b"there?") == b"THERE?"


@contextmanager
def serving(port):
    """The same server at a URL."""
    process = subprocess.Popen([sys.executable, HERE / "mcp_server.py", str(port)])
    try:
        wait_until(lambda: not try_connect("127.0.0.1", port), "the server listens", 60)
        yield f"http://127.0.0.1:{port}/mcp"
    finally:
        process.kill()
        process.wait()


def test_a_server_at_a_url_may_go_and_come_back():
    (port,) = choose_ports(1)
    with serving(port) as url:
        tool = McpTool(url, "add", HERE, 60)
        assert tool.run(b'{"a": 2, "b": 3}') == b"5"
    with closing(tool):
        with pytest.raises(RunFailed) as failed:
            tool.run(b'{"a": 2, "b": 3}')
        assert (failed.value.reason, failed.value.is_passing) == ("unreachable", True)
        with serving(port):
            assert tool.run(b'{"a": 2, "b": 4}') == b"6"


@pytest.mark.parametrize(
    ("texts", "sold"),
    [([], b'{"a": 1, "left": 731}'), ([""], b'{"a": 1, "left": 731}'), (["x"], b"x")],
)
def test_an_answer_without_text_is_its_structured_content(texts, sold):
    content = [TextContent(type="text", text=text) for text in texts]
    answer = CallToolResult(content=content, structured_content={"left": 731, "a": 1})
    assert _encode_result(answer) == sold
