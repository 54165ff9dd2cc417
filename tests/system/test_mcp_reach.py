"""What an MCP agent reaches: its own jobs, tasks and notes, within a limit that the node keeps."""

import re
import secrets
import shlex
import sys
from contextlib import asynccontextmanager
from functools import partial

import pytest
from mcp import Client, StdioServerParameters
from mcp.client.stdio import stdio_client

import econode
from econode.gateways.mcp_access import connect_agent, connect_home
from econode.gateways.mcp_server import make_server
from node.routes import core as core_routes
from node.schemas.tokens import KEPT_NAME
from tests.system.network import Network, make_environment
from tests.system.test_mcp import call

WORK = {"capability": "word-count", "text": "a b c"}


@pytest.fixture
def node(network):
    return network.nodes[1]


@pytest.fixture
async def owner(node):
    async with econode.connect(node.home.path) as connected:
        yield connected


@pytest.fixture(scope="module")
def space(network):
    assert network.nodes[1].econode("space", "new", "reach").code == 0
    return "reach"


@pytest.fixture(params=["kept", "trade", "operate"])
def connect(request, node, space):
    if request.param == "kept":
        yield partial(connect_home, node.home.path)
        return
    made = node.client.make_token(secrets.token_hex(4), request.param, spaces=(space,))
    yield partial(connect_agent, node.home.path, made.secret)
    node.client.call(core_routes.REVOKE_TOKEN, name=made.token.name)


async def refuse(client, tool, **arguments):
    answer = await client.call_tool(tool, arguments)
    assert answer.is_error, answer.content
    return answer.content[0].text


def obey(node, refusal):
    """Run the command that a message names."""
    done = node.econode(*shlex.split(re.search("econode (token mcp.*)", refusal)[1]))
    assert done.code == 0, done.err


async def test_an_agent_sees_only_the_jobs_of_its_token(owner, connect):
    order = {"kind": "map", "name": "secret"}
    foreign = await owner.ask("POST", "/v1/jobs", body=order | {"run": secrets.token_hex(16)})
    async with connect() as agent:
        own = await agent.ask("POST", "/v1/jobs", body=order | {"run": secrets.token_hex(16)})
        assert (await agent.ask("GET", f"/v1/jobs/{own['id']}"))["name"] == "secret"
        assert not any(job["foreign"] for job in (await agent.ask("GET", "/v1/jobs"))["jobs"])
        reads = ("", "/tasks", "/log", "/output", "/files", "/changes", "/sweep", "/usage")
        for method, path in [*(("GET", path) for path in reads), ("POST", "/cancel")]:
            with pytest.raises(econode.Refused, match="this agent has started no job"):
                await agent.ask(method, f"/v1/jobs/{foreign['id']}{path}")


async def test_an_agent_reads_only_the_tasks_of_its_token(owner, connect, space):
    foreign = await owner.submit("word-count", "the owner's words")
    async with Client(make_server(connect)) as agent:
        own = (await call(agent, "delegate", **WORK))["task"]
        await owner.wait(foreign)
        for tool in ("task_state", "fetch_result", "prove_result", "cancel_task"):
            assert "has started no task" in await refuse(agent, tool, task=foreign)
            assert "pattern" in await refuse(agent, tool, task="../status?")
        assert "no task" in await refuse(agent, "remember", text="x", task=foreign, space=space)
    async with Client(make_server(connect)) as later:
        assert (await call(later, "fetch_result", task=own))["text"] == "3"


async def test_an_agent_changes_only_the_notes_that_it_wrote(owner, connect, space):
    memory, key = owner.memory(space), secrets.token_hex(4)
    foreign = await memory.remember("the owner's", key=key)
    async with Client(make_server(connect, memory_only=True)) as agent:
        write = partial(call, agent, "remember", space=space)
        assert (await write(text="the owner's", key=key))["ids"] == [foreign]
        (adopted,) = (await write(text=f"both {key}"))["ids"]
        assert await memory.remember(f"both {key}") == adopted
        for tool, arguments in [
            ("forget", {"ids": [foreign]}),
            ("forget", {"ids": [adopted]}),
            ("remember", {"text": "mine", "key": key}),
            ("remember", {"text": "mine", "replaces": [foreign]}),
        ]:
            assert "only the notes that it wrote" in await refuse(
                agent, tool, space=space, **arguments
            )
        first, second = [(await write(text=text, key=f"{key}2"))["ids"] for text in "ab"]
        assert {*(await call(agent, "forget", ids=second, space=space))["ids"]} == {*first, *second}
    assert [note.id async for note in memory.notes() if note.key == key] == [foreign]


async def test_the_kept_token_opens_private_only_after_the_named_command(node, owner):
    await owner.memory().remember("the safe opens with an axolotl")
    async with Client(make_server(partial(connect_home, node.home.path))) as agent:
        await call(agent, "remember", text="an axolotl swims")
        found = await call(agent, "recall", question="axolotl")
        assert [note["space"] for note in found["notes"]] == ["agents"]
        assert (await owner.memory("agents").status())["address"] is None
        obey(node, await refuse(agent, "recent", space="private"))
        assert (await call(agent, "recent"))["searched"] == ["private"]
        assert len((await call(agent, "recall", question="axolotl"))["notes"]) == 2
    node.client.set_kept_token(None, None, (), allow=False)


@pytest.mark.full
async def test_the_kept_tokens_refusals_name_the_commands_that_end_them(node):
    node.client.set_kept_token(1, "day", (), allow=False)
    async with Client(make_server(partial(connect_home, node.home.path))) as agent:
        obey(node, await refuse(agent, "delegate", **WORK))
        task = (await call(agent, "delegate", **WORK))["task"]
        node.econode("token", "revoke", KEPT_NAME)
        assert node.econode("token", "mcp", "--spend", "50000/day").code != 0
        obey(node, await refuse(agent, "task_state", task=task))
        await call(agent, "task_state", task=task)
    node.client.set_kept_token(50_000, "day", (), allow=False)


@pytest.mark.full
async def test_the_kept_token_and_its_revocation_outlast_restarts(tmp_path):
    network = Network(tmp_path, 1)
    (node,) = network.nodes
    words = ["-m", "node.cli", "mcp", "--memory-only", "--home", str(node.home.path)]
    command = StdioServerParameters(command=sys.executable, args=words, env=make_environment())

    @asynccontextmanager
    async def start(name):
        with (tmp_path / name).open("w") as log:
            async with Client(stdio_client(command, errlog=log)) as client:
                yield client

    try:
        async with start("first") as first:
            await refuse(first, "list_spaces")
            node.start_alone()
            node.econode("space", "new", "agents")
            ids = (await call(first, "remember", text="okapi"))["ids"]
            node.stop()
            node.start_alone()
            async with start("second") as second:
                assert (await call(second, "recent"))["searched"] == ["agents-2"]
                await call(second, "forget", ids=ids)
        node.econode("token", "revoke", KEPT_NAME)
        node.kill()
        node.start_alone()
        async with start("third") as third:
            assert "was revoked" in await refuse(third, "list_spaces")
    finally:
        network.end()
    logs = [(tmp_path / name).read_text() for name in ("first", "second", "third")]
    assert ["--private" in log for log in logs] == [True, False, False]
