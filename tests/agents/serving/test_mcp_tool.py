"""A tool of an MCP server as the program behind a capability."""

import subprocess
import sys
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from devnet.manifest import choose_ports
from econode.agents.runs import Control
from econode.agents.serving import RunFailed
from econode.formats.json_values import decode_value, encode_value
from econode.formats.schema_line import split_specification
from econode.gateways.mcp_tool import McpTool
from node.maintenance.doctor_network import try_connect
from tests.waiting import wait_until

pytestmark = pytest.mark.networks

HERE = Path(__file__).parent


def open_tool(name):
    return closing(McpTool([sys.executable, "mcp_server.py"], name, HERE, 60))


def test_one_text_is_passed_as_it_is_and_others_as_json():
    with open_tool("shout") as tool:
        text, _, result = split_specification(tool.specification)
        assert (tool.name, text, result["type"]) == ("shout", "Says it louder.", "string")
        assert tool.run(b'{"text": "a"}') == b'{"TEXT": "A"}'
    with open_tool("add") as tool:
        assert tool.run(b'{"a": 2, "b": 3}') == encode_value(5)
        with pytest.raises(RunFailed, match="JSON object with a, b"):
            tool.run(b"2 3")
        with pytest.raises(RunFailed, match="validation error") as failed:
            tool.run(b'{"a": "two", "b": 3}')
        assert (failed.value.reason, failed.value.is_passing) == ("crashed", False)


def test_a_server_that_ended_is_started_again():
    with open_tool("shout") as tool:
        with pytest.raises(RunFailed, match="disconnected") as failed:
            tool.run(b"end")
        assert failed.value.is_passing
        assert tool.run(b"there?") == b"THERE?"


@contextmanager
def serving(port, program="mcp_server.py"):
    """A server at a URL."""
    process = subprocess.Popen([sys.executable, HERE / program, str(port)])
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
        assert tool.run(b'{"a": 2, "b": 3}') == encode_value(5)
    with closing(tool):
        with pytest.raises(RunFailed) as failed:
            tool.run(b'{"a": 2, "b": 3}')
        assert (failed.value.reason, failed.value.is_passing) == ("unreachable", True)
        with serving(port):
            assert tool.run(b'{"a": 2, "b": 4}') == encode_value(6)


def test_a_server_that_comes_back_with_other_schemas_sells_nothing(tmp_path):
    program = tmp_path / "server.py"
    program.write_text((HERE / "mcp_server.py").read_text())
    with closing(McpTool([sys.executable, str(program)], "shout", HERE, 60)) as tool:
        program.write_text(program.read_text().replace("-> str", "-> str | None"))
        with pytest.raises(RunFailed, match="disconnected"):
            tool.run(b"end")
        with pytest.raises(RunFailed, match="have changed"):
            tool.run(b"there?")


@pytest.fixture(scope="module")
def url():
    with serving(*choose_ports(1), "mcp_whole_server.py") as url:
        yield url


def run(url, name, data):
    with closing(McpTool(url, name, HERE, 60)) as tool:
        return tool.run(data if isinstance(data, bytes) else encode_value(data))


def test_one_text_or_one_picture_is_its_bytes(url):
    assert run(url, "draw", "é\n".encode()) == "é\n".encode()
    assert run(url, "draw", b"picture") == b"\x89PNG"
    assert run(url, "repeat", {"text": "a", "times": 0}) == b""


@pytest.mark.parametrize("words", [[], ["5"], ["a", "[]"]])
def test_a_list_is_a_list_at_any_length(url, words):
    text = " ".join(words).encode()
    assert run(url, "words", text) == encode_value(words)
    assert run(url, "shelves", text) == encode_value([{"name": x, "left": 0} for x in words])


def test_several_parts_arrive_whole(url):
    picture = {"type": "image", "data": "iVBORw==", "mimeType": "image/png"}
    resource = {"type": "resource", "resource": {"uri": "note:1", "text": "hi"}}
    text = {"type": "text", "text": "a cat"}
    assert decode_value(run(url, "draw", b"both")) == {"content": [text, picture]}
    assert decode_value(run(url, "draw", b"resource")) == {"content": [resource]}
    whole = {"content": [text], "structuredContent": {"count": 2}}
    assert decode_value(run(url, "count", b"a cat")) == whole


def test_progress_reaches_the_run_and_a_streamed_result_may_be_large(url):
    control = Control()
    text = b"x" * (2 << 20)
    with control.as_current():
        assert run(url, "work", text) == text
    assert (control.read_progress(), control.errors.read(0)[1]) == (250_000, b"a quarter\n")


def test_an_input_that_is_too_large_for_the_server_exceeds_a_limit(url):
    with pytest.raises(RunFailed) as failed:
        run(url, "work", b"x" * (5 << 20))
    assert (failed.value.rejection, failed.value.limit) == (None, "input_bytes_max")


@pytest.mark.parametrize(
    ("cause", "rejection"),
    [
        ("input", "tool error"),
        ("old input", "tool error"),
        ("disk", None),
        ("node", None),
        ("gone", None),
    ],
)
def test_only_bad_input_is_the_buyers_fault(url, cause, rejection):
    with pytest.raises(RunFailed) as failed:
        run(url, "fail", cause.encode())
    assert failed.value.rejection == rejection
