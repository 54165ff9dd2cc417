"""Programs, commands and MCP agents that wait for tasks: many at once, briefly, or interrupted."""

import asyncio
import threading
from contextlib import ExitStack
from functools import partial

import anyio
import httpx
import pytest
from mcp import Client

import econode
from econode.client import caller
from econode.gateways.mcp_server import make_server
from node.api.server import STREAMS_MAX
from tests.system.holder import Holder
from tests.system.network import wait_until
from tests.system.test_mcp import call

GO = threading.Event()


@econode.capability(price=2, verification="accepted", jobs=40, sample=b"now")
def patient(text: str) -> str:
    """Says it again, when it is told to."""
    if text.startswith("wait"):
        GO.wait(90)
    return text


@pytest.fixture(scope="module")
def node(own_network):
    buyer, seller = own_network.nodes[:2]
    with patient.offered(seller.home.path):
        wait_until(lambda: "Says it again" in str(buyer.client.capabilities()), "a specification")
        yield buyer


@pytest.fixture(autouse=True)
def _go():
    GO.clear()
    yield
    GO.set()


def list_states(node):
    with econode.connect(node.home.path) as client:
        found = client.ask("GET", "/v1/history/tasks", params={"mine": True})
    return [task["state"] for task in found["tasks"]]


@pytest.mark.full
def test_more_runs_wait_than_a_token_has_streams(node):
    async def main():
        async with econode.connect(node.home.path) as client:
            runs = asyncio.gather(*(client.run("patient", text, budget=5) for text in texts))
            is_open = lambda: len(list_states(node)) == before + len(texts)  # noqa: E731
            await asyncio.to_thread(wait_until, is_open, "all are open")
            async with asyncio.timeout(30):  # a stream is left for others
                events = client.events("peers")
                await anext(events)
                await events.aclose()
            GO.set()
            return await runs

    texts, before = [f"wait {n}" for n in range(STREAMS_MAX + 4)], len(list_states(node))
    results = asyncio.run(main())
    assert [result.decode() for result in results] == texts
    assert all(result.price > 0 and result.executor for result in results)


def test_a_program_and_a_command_wait_while_others_hold_all_streams(node, monkeypatch):
    monkeypatch.setattr(caller, "PATIENCE_S", 0.0)
    holder = Holder(node, "crowded")
    with httpx.Client(**holder.options) as http, ExitStack() as streams:
        for _ in range(STREAMS_MAX):
            assert streams.enter_context(http.stream("GET", "/v1/events")).status_code == 200
        with econode.connect(node.home.path, token=holder.secret) as client:
            assert client.run("patient", "now", budget=5) == b"now"
        with type(node.client)(node.client.info, holder.secret) as commands:
            position = commands.status().position
            assert next(commands.events(position)).position == position


@pytest.mark.parametrize("wrong", [object(), [b"a"], float("nan")])
def test_an_input_of_another_type_is_refused_in_words(node, wrong):
    with econode.connect(node.home.path) as client:
        with pytest.raises(TypeError, match="JSON cannot hold the value"):
            client.run("patient", wrong)
        with pytest.raises(TypeError, match="a list of inputs"):
            client.map("patient", "abc")


def test_an_agent_pays_once_however_often_it_calls(node):
    async def main():
        async with Client(make_server(partial(econode.connect, node.home.path))) as client:
            tools = {tool.name: tool.annotations for tool in (await client.list_tools()).tools}
            assert tools["find_agents"].read_only_hint is True
            assert (tools["recall"].read_only_hint, tools["forget"].destructive_hint) == (
                True,
                True,
            )
            assert tools["delegate"].read_only_hint is False
            delegate = partial(
                call, client, "delegate", capability="patient", text="wait", budget=5
            )
            async with anyio.create_task_group() as given_up:
                given_up.start_soon(delegate)
                await asyncio.to_thread(
                    wait_until, lambda: len(list_states(node)) > before, "a task"
                )
                given_up.cancel_scope.cancel()
            is_ended = lambda: list_states(node)[0] == "cancelled"  # noqa: E731
            await asyncio.to_thread(wait_until, is_ended, "it is taken back")
            first, again = [await delegate(wait_seconds=0) for _ in range(2)]
            assert (first["done"], first["repeated"], again["repeated"]) == (False, False, True)
            assert not (await call(client, "fetch_result", task=first["task"], wait_seconds=0))[
                "done"
            ]
            GO.set()
            fetched = await call(client, "fetch_result", task=first["task"])
            assert (fetched["done"], fetched["text"]) == (True, "wait")
            assert again["task"] == (await delegate())["task"] == first["task"]
            assert (await delegate(key="anew"))["task"] != first["task"]

    before = len(list_states(node))
    asyncio.run(main())
    assert list_states(node)[: len(list_states(node)) - before] == [
        "settled",
        "settled",
        "cancelled",
    ]
