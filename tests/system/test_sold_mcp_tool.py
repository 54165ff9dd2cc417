"""A tool that `econode serve --mcp` sells, as clients of MCP and A2A hire it at another node."""

import asyncio
import sys

import httpx
import pytest
from a2a.client import A2ACardResolver
from google.protobuf.json_format import MessageToDict, ParseDict

from tests.agents.offers.test_serve_on_nodes import Serving
from tests.system.network import wait_until
from tests.system.test_a2a import EXTENSION, Door, ask, connect, send
from tests.system.test_mcp import call, open_http

pytestmark = pytest.mark.full

SERVER = '''
import anyio
from mcp.server import MCPServer

server = MCPServer("stock", log_level="ERROR")

@server.tool()
async def stock(item: str) -> dict[str, int]:
    """Counts an item."""
    if item.startswith("wait"):
        await anyio.Path(item).touch()
        await anyio.sleep_forever()
    return {item: 7}

server.run()
'''


@pytest.fixture(scope="module")
def folder(network, tmp_path_factory):
    folder = tmp_path_factory.mktemp("tool")
    (folder / "stock.py").write_text(SERVER)
    options = "--mcp", f"{sys.executable} stock.py", "--verification", "accepted", "--jobs", "2"
    with Serving(network.nodes[1], folder, *options) as serving:
        serving.wait_for("Ctrl-C withdraws it")
        wait_until(lambda: "Counts an" in str(network.nodes[0].client.capabilities()), "an offer")
        yield folder


@pytest.mark.parametrize("mode", ["auto", "legacy"])
def test_an_mcp_client_sees_schemas_and_trades_values(network, folder, mode):
    node = network.nodes[0]

    async def hire():
        async with open_http(node, node.home.load_token(), mode=mode) as client:
            offers = (await call(client, "find_agents"))["capabilities"]
            (offer,) = [offer for offer in offers if offer["name"] == "stock"]
            assert offer["specification"] == "Counts an item."
            assert offer["input_schema"]["required"] == ["item"]
            assert offer["result_schema"]["additionalProperties"] == {"type": "integer"}
            done = await call(client, "delegate", capability="stock", value={"item": "nails"})
            assert (done["value"], done["text"]) == ({"nails": 7}, None)
            both = {"capability": "stock", "text": "a", "value": 1}
            assert "got both" in (await client.call_tool("delegate", both)).content[0].text

    asyncio.run(hire())


def test_an_a2a_client_sees_schemas_trades_values_and_rates_nothing(network, folder):
    node = network.nodes[0]

    async def hire():
        async with httpx.AsyncClient(trust_env=False) as http:
            card = await A2ACardResolver(http, door.url).get_agent_card()
        (skill,) = [skill for skill in card.skills if skill.name == "stock"]
        assert skill.description.endswith('"Counts an item."')
        schemas = MessageToDict(card.capabilities.extensions[0].params)["schemas"][skill.id]
        assert schemas["input"]["required"] == ["item"]
        request = ask("", "stock")
        ParseDict({"item": "bolts"}, request.message.parts[0].data)
        async with connect(door, node.home.load_token(), streaming=False) as client:
            (artifact,) = (await send(client, request)).artifacts
        assert MessageToDict(artifact.parts[0].data) == {"bolts": 7}
        async with open_http(node, node.home.load_token()) as client:
            task = (await call(client, "delegate", capability="stock", text="nuts"))["task"]
            rated = await call(client, "rate_result", task=task, right=False)
        assert (rated["right"], rated["wrong"]) == (0, 1)
        assert MessageToDict(artifact.metadata)[EXTENSION]["executor"] == rated["seller"]

    door = Door(node.home.path)
    try:
        asyncio.run(hire())
    finally:
        door.stop()


def test_a_notification_cancels_its_own_clients_task(network, folder):
    node = network.nodes[0]
    headers = {
        "authorization": f"Bearer {node.home.load_token()}",
        "accept": "application/json, text/event-stream",
        "mcp-protocol-version": "2025-11-25",
    }

    def post(session, method, params, **id_):
        body = {"jsonrpc": "2.0", "method": method, "params": params, **id_}
        request = http.build_request("POST", "/mcp", json=body, headers=session)
        return http.send(request, stream=method == "tools/call").raise_for_status()

    def begin(item):
        info = {"name": "test", "version": "1"}
        hello = {"protocolVersion": "2025-11-25", "capabilities": {}, "clientInfo": info}
        session = {"mcp-session-id": post({}, "initialize", hello, id=0).headers["mcp-session-id"]}
        order = {"capability": "stock", "text": item, "wait_seconds": 50}
        response = post(session, "tools/call", {"name": "delegate", "arguments": order}, id=1)
        wait_until((folder / item).exists, "the tool runs")
        return session, response

    def count(state):
        return len(http.get("/v1/tasks", params={"state": state}).json()["tasks"])

    url = node.client.info.api_url
    with httpx.Client(base_url=url, headers=headers, timeout=60, trust_env=False) as http:
        before = count("cancelled")
        calls = [begin("wait-1"), begin("wait-2")]
        for number, (session, response) in enumerate(calls, 1):
            assert post(session, "notifications/cancelled", {"requestId": 1}).status_code == 202
            assert b'"result"' not in response.read()
            wait_until(lambda n=number: count("cancelled") == before + n, "one more is cancelled")
            assert count("working") == len(calls) - number
        # A client with a session asks for a stream, and ends the session.
        assert {http.request(x, "/mcp").status_code for x in ("GET", "DELETE")} == {405}
