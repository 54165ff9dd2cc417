"""An A2A agent and a FastAPI route are sold on one node, and hired from another."""

from contextlib import ExitStack
from functools import partial

import pytest

import econode
from devnet.bench.jobs.lab import stop_all
from tests.agents.ranking.conftest import BUYER
from tests.agents.serving.a2a_agents import HelloWorld, Obedient, make_app
from tests.agents.serving.local_server import serve_app
from tests.agents.serving.test_http_service import make_service, reply
from tests.system.network import wait_until

pytestmark = pytest.mark.full


@pytest.fixture
def sell(bazaar):
    with ExitStack() as stack:

        def sell(make, name, option, path, *words):
            url = stack.enter_context(serve_app(make))
            stack.callback(stop_all, [bazaar.lab.serve("bob", option, url + path, *words)])
            bazaar.lab.wait_offer(BUYER, name, bazaar.ids["bob"])

        yield sell


def test_hello_world_is_hired_by_task_and_by_call(sell, node):
    sell(partial(make_app, HelloWorld()), "hello-world-agent", "--a2a", "")
    wait_until(
        lambda: "Just a hello" in str(node.ask("GET", "/v1/capabilities")), "its description"
    )
    assert node.run("hello-world-agent", "hi") == b"Hello, World!"
    assert node.call("hello-world-agent", "hi") == b"Hello, World!"


def test_streams_errors_and_cancellations_cross_the_network(sell, node):
    agent = Obedient()
    sell(partial(make_app, agent), "obey", "--a2a", "", "--name", "obey")
    assert node.call("obey", {"n": 1}).value == {"n": 1}
    pieces = iter(node.call_stream("obey", "chunks"))
    assert next(pieces) == b"one "
    agent.gate.put(None)
    assert b"".join(pieces) == b"two"
    with pytest.raises(econode.Error, match="the agent rejected the task: the reason"):
        node.run("obey", "state REJECTED")
    task = node.submit("obey", "wait")
    wait_until(lambda: "wait" in agent.inputs, "the agent's task")
    node.cancel(task)
    assert agent.cancelled.get(timeout=60)


def test_a_json_rpc_error_behind_http_is_not_paid(sell, node, tmp_path):
    (sample := tmp_path / "sample.json").write_bytes(reply(result=1))
    sell(
        lambda _: make_service(), "rpc", "--http", "/echo", "--name", "rpc", "--sample", str(sample)
    )
    task = node.submit("rpc", reply(error={"code": -32602, "message": "no city"}))
    with pytest.raises(econode.Error, match="JSON-RPC error -32602: no city"):
        node.wait(task)
    assert node.task(task)["state"] == "failed"


def test_a_json_route_needs_no_sample_and_names_a_missing_field(sell, node):
    sell(lambda _: make_service(), "count", "--http", "/count/en", "--name", "count")
    assert node.run("count", {"text": "two words", "to": "Ann"}) == b"2"
    for hire in (node.run, node.call):
        with pytest.raises(econode.Error, match=r"body\.to: Field required"):
            hire("count", {"text": "two words"})
