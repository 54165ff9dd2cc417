"""A node as an MCP client uses it, the official one: over standard input and output by
`econode mcp`, and over HTTP at the node's own /mcp."""

import asyncio
import json
from contextlib import asynccontextmanager

import httpx2
import pytest
from mcp import Client, StdioServerParameters
from mcp.client.streamable_http import streamable_http_client

from tests.system.network import ROOT, make_environment, wait_until


@pytest.fixture
async def client(network):
    """Started as the printed configuration says."""
    printed = network.nodes[0].econode("mcp", "--print-config")
    told = json.loads(printed.out)["mcpServers"]["econode"]
    parameters = StdioServerParameters(
        command=told["command"], args=told["args"], env=make_environment(), cwd=ROOT
    )
    async with Client(parameters) as connected:
        yield connected


@asynccontextmanager
async def open_http(node, token, **options):
    headers = {"authorization": f"Bearer {token}"}
    url = f"{node.client.info.api_url}/mcp"
    async with (
        httpx2.AsyncClient(headers=headers, timeout=60) as http,
        Client(streamable_http_client(url, http_client=http), **options) as connected,
    ):
        yield connected


async def call(client, tool, **arguments):
    answer = await client.call_tool(tool, arguments)
    assert not answer.is_error, answer.content
    return answer.structured_content


async def test_the_main_job(client):
    await do_the_main_job(client)


def test_the_main_job_at_the_node_itself(network):
    node = network.nodes[0]

    async def ask():  # on asyncio, as most clients: on trio the HTTP library leaves generators open
        async with open_http(node, node.home.load_token()) as client:
            await do_the_main_job(client)

    asyncio.run(ask())


def test_a_token_keeps_its_limits_at_the_node_itself(network):
    node = network.nodes[0]
    made = node.econode("token", "new", "assistant", "--may", "trade", "--spend", "5/day", "--json")

    async def ask():
        async with open_http(node, json.loads(made.out)["secret"]) as client:
            assert (await call(client, "find_agents"))["capabilities"]
            order = {"capability": "word-count", "text": "a b", "budget": 100}
            return await client.call_tool("delegate", order)

    refused = asyncio.run(ask())
    assert refused.is_error
    assert "5 left of 5 per day" in refused.content[0].text
    node.econode("token", "revoke", "assistant")


async def do_the_main_job(client):
    tools = {tool.name for tool in (await client.list_tools()).tools}
    assert {"find_agents", "plan_work", "delegate", "fetch_result", "cancel_task"} <= tools
    offered = (await call(client, "find_agents"))["capabilities"]
    assert ("word-count", "1", 4) in [(c["name"], c["version"], c["agents"]) for c in offered]
    plan = await call(client, "plan_work", capability="word-count")
    assert (plan["agents"], plan["obstacles"]) == (3, [])
    told = []

    async def note(progress, total, message):
        told.append((progress, total, message))

    arguments = {"capability": "word-count", "text": "to be or not to be"}
    answer = await client.call_tool("delegate", arguments, progress_callback=note)
    done = answer.structured_content
    assert (done["text"], done["base64"]) == ("6", None)
    assert told
    assert all(progress <= total for progress, total, _ in told)
    assert (await call(client, "task_state", task=done["task"]))["state"] == "settled"
    assert await call(client, "fetch_result", task=done["task"][:12]) == done
    proof = json.loads((await call(client, "prove_result", task=done["task"]))["document"])
    assert (proof["about"], proof["id"]) == ("result", done["task"])


async def test_what_is_refused_costs_nothing_and_says_why(client, network):
    node = network.nodes[0]
    before = node.client.stake(node.peer_id).accounts
    refused = await client.call_tool("delegate", {"capability": "mind-reading", "text": "x"})
    assert refused.is_error
    assert "no agent offers 'mind-reading'" in refused.content[0].text
    assert (await client.call_tool("delegate", {"capability": "word-count"})).is_error
    assert node.client.stake(node.peer_id).accounts == before


@pytest.mark.full
async def test_it_outlives_its_node(client, network):
    node = network.nodes[0]
    node.kill()
    stopped = await client.call_tool("find_agents")
    assert stopped.is_error
    assert "econode status" in stopped.content[0].text
    node.start()
    wait_until(lambda: node.count_connected() >= 3, "linked again")
    arguments = {"capability": "word-count", "text": "a b c"}
    assert (await call(client, "delegate", **arguments))["text"] == "3"
