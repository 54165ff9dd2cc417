"""`econode a2a` as agents use it: with the official client, over both of its bindings."""

import asyncio
import functools
import signal
import subprocess
import sys
from contextlib import asynccontextmanager

import httpx
import pytest
from a2a.client import A2ACardResolver, ClientConfig, ClientFactory
from a2a.client.errors import A2AClientError
from a2a.helpers import new_text_message
from a2a.types import a2a_pb2 as a2a
from a2a.utils import errors
from google.protobuf.json_format import MessageToDict

from econode import connect as connect_node
from tests.agents.offers.test_serve_on_nodes import WORDS, Serving
from tests.system.holder import Holder
from tests.system.network import ROOT, econode, make_environment, wait_until
from tests.system.test_programs import run

EXTENSION = "urn:econode:a2a:work:1"
WORKING, DONE = a2a.TASK_STATE_WORKING, a2a.TASK_STATE_COMPLETED
BINDINGS = ("JSONRPC", "HTTP+JSON")

pytestmark = pytest.mark.full


def on_asyncio(test):
    """The client leaves its generators to that event loop."""

    @functools.wraps(test)
    def run(**fixtures):
        asyncio.run(test(**fixtures))

    return run


class Door:
    """The command as a process; started again, it takes the same port."""

    def __init__(self, home, *flags):
        self.home, self.flags, self.port = home, flags, 0
        self.start()

    def start(self):
        command = [sys.executable, "-m", "node.cli", "a2a", "--home", self.home, *self.flags]
        self.process = subprocess.Popen(
            [*command, "--port", str(self.port)],
            env=make_environment(),
            cwd=ROOT,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )
        self.url = self.process.stdout.readline().split()[-1]
        self.port = int(self.url.rpartition(":")[2])

    def stop(self, number=signal.SIGTERM):
        self.process.send_signal(number)
        _, err = self.process.communicate(timeout=20)
        assert "Traceback" not in err, err
        return self.process.returncode


@pytest.fixture(scope="module")
def door(network):
    door = Door(network.nodes[0].home.path)
    yield door
    assert door.stop() == 0


@pytest.fixture(scope="module")
def buyer(network):
    return Holder(network.nodes[0], "buyer")


@pytest.fixture
def held(network, tmp_path):
    """Where somebody offers `hold`, which works on "wait" until a file `go` is there."""
    (tmp_path / "words.py").write_text(WORDS)
    with Serving(network.nodes[1], tmp_path, "words:hold") as serving:
        serving.wait_for("Ctrl-C withdraws it")
        wait_until(lambda: "'hold'" in str(network.nodes[0].client.capabilities()), "an offer")
        yield tmp_path
        (tmp_path / "go").touch()
        assert serving.end() == 0


@asynccontextmanager
async def connect(door, token, binding=BINDINGS[0], **options):
    headers = {"authorization": f"Bearer {token}"} if token else {}
    async with httpx.AsyncClient(headers=headers, timeout=60, trust_env=False) as http:
        card = await A2ACardResolver(http, door.url).get_agent_card()
        config = ClientConfig(httpx_client=http, supported_protocol_bindings=[binding], **options)
        yield ClientFactory(config).create(card)


def ask(text, capability="word-count", context=None, **order):
    message = new_text_message(text, context_id=context, role=a2a.ROLE_USER)
    message.metadata.update({EXTENSION: {"capability": capability, **order}})
    return a2a.SendMessageRequest(message=message)


async def collect(events):
    return [event async for event in events]


def read_state(node, task):
    return node.client.task(task.id.partition(".")[0]).state


async def send(client, request):
    """The task that a client without streaming gets."""
    (answer,) = await collect(client.send_message(request))
    return answer.task


def test_the_example(network, door, buyer):
    skills, result = run(network.nodes[0], "a2a_client", door.url, buyer.secret)
    assert "word-count" in skills
    assert result == "6"


@on_asyncio
async def test_the_card_tells_what_agents_offer_now(door):
    async with httpx.AsyncClient(trust_env=False) as http:
        card = await A2ACardResolver(http, door.url).get_agent_card()
    assert {"word-count", "summary"} == {skill.name for skill in card.skills}
    assert [each.protocol_binding for each in card.supported_interfaces] == list(BINDINGS)
    assert card.capabilities.extensions[0].uri == EXTENSION


@pytest.mark.parametrize("binding", BINDINGS)
@on_asyncio
async def test_the_main_job(door, buyer, network, binding):
    async with connect(door, buyer.secret, binding, streaming=False) as client:
        request = ask("to be or not to be", context="a talk/über words", budget=90)
        task = await send(client, request)
        assert (task.status.state, task.context_id) == (DONE, "a talk/über words")
        (artifact,) = task.artifacts
        assert artifact.parts[0].text == "6"
        receipt = MessageToDict(artifact.metadata)[EXTENSION]
        known = network.nodes[0].client.task(receipt["task"])
        assert (receipt["price"], receipt["executor"]) == (known.price, known.executor)
        assert 0 < known.price <= known.budget == 90
        assert await client.get_task(a2a.GetTaskRequest(id=task.id)) == task
        assert await send(client, request) == task  # sent again, it is not paid again


@pytest.mark.parametrize("binding", BINDINGS)
@on_asyncio
async def test_a_stream_tells_each_step(door, buyer, binding):
    """`read` waits for its payment, so that no step is too short to be seen."""
    async with connect(door, buyer.secret, binding) as client:
        first, *steps, result, end = await collect(client.send_message(ask("a b", "summary")))
        told = [first.task.status.state, *(step.status_update.status.state for step in steps)]
        assert set(told) <= {a2a.TASK_STATE_SUBMITTED, WORKING}
        assert (told, told[-1]) == (sorted(told), WORKING)
        assert result.artifact_update.artifact.parts[0].text == "2"
        assert end.status_update.status.state == DONE
        with pytest.raises(errors.UnsupportedOperationError, match="has ended"):
            await collect(client.subscribe(a2a.SubscribeToTaskRequest(id=first.task.id)))


@pytest.mark.parametrize("binding", BINDINGS)
@on_asyncio
async def test_a_task_is_taken_back(door, buyer, held, binding):
    async with connect(door, buyer.secret, binding, streaming=False, polling=True) as client:
        task = await send(client, ask("wait", capability="hold"))
        assert task.status.state in (a2a.TASK_STATE_SUBMITTED, WORKING)
        cancelled = await client.cancel_task(a2a.CancelTaskRequest(id=task.id))
        assert (cancelled.id, cancelled.status.state) == (task.id, a2a.TASK_STATE_CANCELED)
        with pytest.raises(errors.TaskNotCancelableError):
            await client.cancel_task(a2a.CancelTaskRequest(id=task.id))


@on_asyncio
async def test_the_node_responds_when_a_task_leaves_its_state(network, held):
    async with connect_node(network.nodes[0].home.path) as node:
        task = await node.submit("hold", "wait")

        async def wait(state, seconds=30):
            params = {"changed_from": state, "seconds": seconds}
            return (await node.ask("GET", f"/v1/tasks/{task}", params=params))["state"]

        state = "opened"
        while state != "working":
            state, before = await wait(state), state
            assert state != before
        assert await wait("working", seconds=0) == "working"
        state, _ = await asyncio.gather(wait("working"), node.cancel(task))
        assert state == "cancelled"


@on_asyncio
async def test_whoever_polls_gets_a_result_that_nobody_checks(door, buyer, network):
    node = network.nodes[0]
    async with connect(door, buyer.secret, streaming=False, polling=True) as client:
        task = await send(client, ask("a b c", "summary"))
        wait_until(lambda: read_state(node, task) == "delivered", "a result, not paid")
        got = await client.get_task(a2a.GetTaskRequest(id=task.id))
        assert (got.status.state, got.artifacts[0].parts[0].text) == (DONE, "3")
        assert read_state(node, task) == "settled"


@on_asyncio
async def test_a_stream_outlives_the_node(door, buyer, network, held):
    node = network.nodes[0]
    async with connect(door, buyer.secret) as client:
        events = client.send_message(ask("wait", "hold"))
        first = await anext(events)
        wait_until((held / "begun").exists, "somebody works on it")
        node.kill()
        (held / "go").touch()
        node.start()
        *_, result, end = await collect(events)
        assert result.artifact_update.task_id == first.task.id
        assert result.artifact_update.artifact.parts[0].text == "wait"
        assert end.status_update.status.state == DONE


@on_asyncio
async def test_a_task_outlives_a_hang_up_and_the_door_prints_no_error(door, buyer, network, held):
    async with connect(door, buyer.secret) as client:
        events = client.send_message(ask("wait", "hold"))
        task = (await anext(events)).task
        wait_until((held / "begun").exists, "somebody works on it")
        await events.aclose()
    (held / "go").touch()
    wait_until(lambda: read_state(network.nodes[0], task) in ("delivered", "settled"), "a result")
    assert door.stop() == 0
    door.start()


@on_asyncio
async def test_a_task_outlives_the_node_and_the_door(door, buyer, network):
    node = network.nodes[0]
    async with connect(door, buyer.secret, polling=True, streaming=False) as client:
        task = await send(client, ask("one two three four", "summary"))
        wait_until(lambda: read_state(node, task) == "delivered", "a result, not paid")
        node.kill()
        with pytest.raises(errors.InternalError, match="cannot be reached"):
            await client.get_task(a2a.GetTaskRequest(id=task.id))
    assert door.stop() == 0
    door.start()
    node.start()
    wait_until(lambda: node.count_connected() >= 3, "linked again")
    async with connect(door, buyer.secret) as client:
        request = a2a.SubscribeToTaskRequest(id=task.id)
        first, *_, result, end = await collect(client.subscribe(request))
        assert first.task.status.state == WORKING
        assert result.artifact_update.artifact.parts[0].text == "4"
        assert end.status_update.status.state == DONE


@pytest.mark.parametrize("binding", BINDINGS)
@on_asyncio
async def test_tasks_are_listed_page_by_page(door, network, binding):
    lister = Holder(network.nodes[0], f"lister-{binding[:4]}")
    async with connect(door, lister.secret, binding, streaming=False) as client:
        sent = [await send(client, ask("a " * n, context=f"talk{n % 2}")) for n in range(4)]
        listed, request = [], a2a.ListTasksRequest(page_size=2, include_artifacts=True)
        while len(listed) < len(sent):
            page = await client.list_tasks(request)
            assert (len(page.tasks), page.page_size) == (2, 2)
            assert page.total_size == len(sent)
            listed += page.tasks
            request.page_token = page.next_page_token
        assert (listed, page.next_page_token) == (sent[::-1], "")
        talk = await client.list_tasks(a2a.ListTasksRequest(context_id="talk1"))
        assert ([each.id for each in talk.tasks], talk.total_size) == ([sent[3].id, sent[1].id], 2)
        since = a2a.ListTasksRequest(status_timestamp_after=sent[2].status.timestamp)
        assert [each.id for each in (await client.list_tasks(since)).tasks] == [
            sent[3].id,
            sent[2].id,
        ]
        plain = await client.list_tasks(a2a.ListTasksRequest(status=DONE))
        assert plain.tasks[0].id == sent[-1].id
        assert {(each.status.state, len(each.artifacts)) for each in plain.tasks} == {(DONE, 0)}
        under_way = await client.list_tasks(a2a.ListTasksRequest(status=WORKING))
        assert sent[0].id not in {each.id for each in under_way.tasks}
        asked = await client.list_tasks(a2a.ListTasksRequest(status=a2a.TASK_STATE_INPUT_REQUIRED))
        assert (len(asked.tasks), asked.total_size, asked.next_page_token) == (0, 0, "")
        for wrong, error, text in (
            ({"page_size": 101}, errors.InvalidParamsError, "page size"),
            ({"page_token": "nonsense"}, errors.InvalidParamsError, "expected a nextPageToken"),
        ):
            with pytest.raises(error, match=f"(?i){text}"):
                await client.list_tasks(a2a.ListTasksRequest(**wrong))


@on_asyncio
async def test_a_token_reaches_only_its_own_tasks(door, buyer, network, held):
    node, request = network.nodes[0], ask("wait", "hold")
    async with connect(door, buyer.secret, streaming=False, polling=True) as client:
        task = await send(client, request)
    other = Holder(node, "other")
    async with connect(door, other.secret) as client:
        assert (await client.list_tasks(a2a.ListTasksRequest())).total_size == 0
        for reach in (
            lambda: client.get_task(a2a.GetTaskRequest(id=task.id)),
            lambda: client.cancel_task(a2a.CancelTaskRequest(id=task.id)),
            lambda: collect(client.subscribe(a2a.SubscribeToTaskRequest(id=task.id))),
        ):
            with pytest.raises(errors.TaskNotFoundError):
                await reach()
    async with connect(door, other.secret, streaming=False, polling=True) as client:
        twin = await send(client, request)  # the same messageId
        assert twin.id != task.id
        await client.cancel_task(a2a.CancelTaskRequest(id=twin.id))
    async with connect(door, (node.home.path / "api.token").read_text().strip()) as client:
        cancelled = await client.cancel_task(a2a.CancelTaskRequest(id=task.id))
        assert cancelled.status.state == a2a.TASK_STATE_CANCELED


def test_the_card_may_be_cached(door):
    with httpx.Client(base_url=door.url, trust_env=False) as http:
        card = http.get("/.well-known/agent-card.json")
        assert (card.headers["cache-control"], "last-modified" in card.headers) == (
            "max-age=60",
            True,
        )
        for tag, status in ((card.headers["etag"], 304), ('"other"', 200)):
            assert http.get(card.url, headers={"if-none-match": tag}).status_code == status


@on_asyncio
async def test_a_plain_message_gets_what_the_command_says(network, buyer):
    door = Door(network.nodes[0].home.path, "--capability", "word-count", "--budget", "70")
    request = ask("to be or not")
    request.message.metadata.Clear()
    async with httpx.AsyncClient(trust_env=False) as http:
        card = await A2ACardResolver(http, door.url).get_agent_card()
    assert "the input of word-count, for up to 70 credits" in card.description
    async with connect(door, buyer.secret, streaming=False) as client:
        task = await send(client, request)
        assert task.artifacts[0].parts[0].text == "4"
        assert network.nodes[0].client.task(task.id.partition(".")[0]).budget == 70
        summary = await send(client, ask("to be", "summary"))
        assert summary.artifacts[0].parts[0].text == "2"
    assert door.stop() == 0


@pytest.mark.parametrize("binding", BINDINGS)
@on_asyncio
async def test_wrong_input_costs_nothing_and_is_explained(door, network, binding):
    clumsy = Holder(network.nodes[0], f"clumsy-{binding[:4]}")
    plain = ask("x")
    plain.message.metadata.Clear()
    talk = ask("x")
    talk.message.task_id = "0" * 64 + ".eA"
    linked = ask("x")
    linked.message.parts[0].url = "urn:x"
    wrong = [
        (ask("x", capability="mind-reading"), errors.InvalidParamsError, "offered now: summary"),
        (ask("x", budget="much"), errors.InvalidParamsError, r"budget: .*valid integer"),
        (ask("x", bugdet=5), errors.InvalidParamsError, "bugdet"),
        (ask("x", seconds=-1), errors.InvalidParamsError, "seconds"),
        (plain, errors.InvalidParamsError, "needs 'urn:econode.* a default with --capability"),
        (linked, errors.ContentTypeNotSupportedError, "not as url"),
        (talk, errors.TaskNotFoundError, "0000"),
    ]
    async with connect(door, clumsy.secret, binding, streaming=False) as client:
        for request, error, text in wrong:
            with pytest.raises(error, match=text):
                await send(client, request)
        for unknown in ("0" * 64 + ".eA", "0" * 64, "nonsense"):
            with pytest.raises(errors.TaskNotFoundError):
                await client.get_task(a2a.GetTaskRequest(id=unknown))
    assert clumsy.read() == (0, 0)


@pytest.mark.parametrize("binding", BINDINGS)
@on_asyncio
async def test_a_token_keeps_its_limits(door, network, binding):
    name = binding[:4]
    poor = Holder(network.nodes[0], f"poor-{name}", limit=50)
    reader = Holder(network.nodes[0], f"reader-{name}", "read")
    async with connect(door, poor.secret, binding, streaming=False) as client:
        with pytest.raises(errors.UnsupportedOperationError, match="50 left of 50") as refused:
            await send(client, ask("x", budget=100))
        assert refused.value.data["type"] == "limit-reached"
        assert poor.read() == (0, 0)
    async with connect(door, reader.secret, binding, streaming=False) as client:
        with pytest.raises(errors.UnsupportedOperationError, match="one that may trade"):
            await send(client, ask("x"))
    chat = Holder(network.nodes[0], f"chat-{name}", "models")
    async with connect(door, chat.secret, binding, streaming=False) as client:
        with pytest.raises(errors.UnsupportedOperationError, match="only the right to call models"):
            await send(client, ask("x"))
    for secret in ("", "wrong"):
        async with connect(door, secret, binding, streaming=False) as client:
            with pytest.raises(A2AClientError, match="401"):
                await send(client, ask("x"))


@on_asyncio
async def test_a_message_has_an_id_of_its_own(door, buyer):
    async with connect(door, buyer.secret, streaming=False, polling=True) as client:
        request = ask("x")
        await send(client, request)
        request.message.parts[0].text = "y"
        with pytest.raises(errors.InvalidParamsError, match="messageId was used"):
            await send(client, request)


def test_what_is_no_request_gets_an_error_of_the_protocol(door, buyer):
    headers = {"authorization": f"Bearer {buyer.secret}", "a2a-version": "1.0"}
    with httpx.Client(base_url=door.url, headers=headers, trust_env=False) as http:
        assert http.post("/", content="{").json()["error"]["code"] == -32700
        assert http.post("/", json=[]).json()["error"]["code"] == -32600
        unknown = {"jsonrpc": "2.0", "id": 1, "method": "Guess"}
        assert http.post("/", json=unknown).json()["error"]["code"] == -32601
        refused = http.post("/message:send", content="{")
        assert (refused.status_code, refused.json()["error"]["status"]) == (400, "INVALID_ARGUMENT")
        nobody = http.get("/tasks/1", headers={"authorization": ""})
        assert (nobody.status_code, nobody.headers["www-authenticate"]) == (401, "Bearer")


def test_ctrl_c_ends_it_and_its_streams(network, buyer, held):
    door = Door(network.nodes[0].home.path, "--url", "http://localhost/behind/a/proxy/")
    headers = {"authorization": f"Bearer {buyer.secret}", "a2a-version": "1.0"}
    message = {"message": MessageToDict(ask("wait", "hold").message)}
    with httpx.Client(base_url=door.url, headers=headers, trust_env=False) as http:
        card = http.get("/.well-known/agent-card.json").json()
        assert card["supportedInterfaces"][0]["url"] == "http://localhost/behind/a/proxy"
        with http.stream("POST", "/message:stream", json=message) as answer:
            assert next(answer.iter_lines()).startswith("data: ")
            assert door.stop(signal.SIGINT) == 0


def test_a_wrong_home_or_port_is_named(door, tmp_path):
    done = econode("a2a", "--home", tmp_path, "--port", 0)
    assert (done.code, str(tmp_path) in done.err) == (1, True)
    done = econode("a2a", "--home", door.home, "--port", door.port)
    assert done.code == 1
    assert f"port {door.port}" in done.err
    done = econode("a2a", "--home", door.home, "--budget", 5)
    assert (done.code, "add --capability NAME" in done.err) == (1, True)
