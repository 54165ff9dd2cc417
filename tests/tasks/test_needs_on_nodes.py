"""Needs and buyers on running nodes: from config.toml and `serve` to the buyer's commands."""

import pytest

import econode
from node.routes import core as core_routes
from tests.agents.offers.test_serve_on_nodes import Serving
from tests.system.network import Network, wait_until

GRAPH = '[step.one]\ncapability = "echo"\ntext = "x"\nneeds = {{ memory = "{}" }}\n'


@pytest.fixture
def network(tmp_path):
    network = Network(tmp_path, 4)
    for node, size, labels in zip(network.nodes[1:3], (32, 2), (("eu",), ()), strict=True):
        changes = {("agent", "memory_bytes"): size * 10**9, ("agent", "labels"): labels}
        network.configure(node, changes)
    try:
        network.start()
        yield network
    finally:
        network.end()


@pytest.mark.full
def test_tasks_go_to_the_machine_that_fits_and_serves_their_buyer(network, tmp_path):
    buyer, large, small, stranger = network.nodes
    echo = ("--command", "cat", "--name", "echo", "--verification", "accepted")
    named = ("--buyers", buyer.peer_id)
    with (
        Serving(large, large.home.path, *echo, "--price", "50", "--jobs", "2", *named),
        Serving(small, small.home.path, *echo, "--price", "5", *named),
        econode.connect(buyer.home.path) as node,
    ):
        for each in (buyer, stranger):
            wait_until(
                lambda x=each: (
                    len(x.client.call(core_routes.FIND_CARDS, capability="echo").cards) == 2
                ),
                "two offers",
            )
        assert "32 GB" in buyer.econode("directory", "find").out
        (offered,) = (x for x in buyer.client.capabilities().capabilities if x.name == "echo")
        assert offered.resources.endswith("labels: eu")

        before = buyer.client.status().position
        with pytest.raises(econode.Error, match=r"has 64 GB of memory .* the most is 32 GB"):
            list(node.map("echo", ["x"], needs={"memory": "64GB"}))
        planned = buyer.econode("task", "plan", "--capability", "echo", "--needs", "labels=us")
        assert planned.code == 1
        assert "has the label us" in planned.err
        (tmp_path / "job.toml").write_text(GRAPH.format("64GB"))
        assert (
            "the most is" in buyer.econode("task", "submit", "--graph", tmp_path / "job.toml").err
        )
        with econode.connect(stranger.home.path) as other, pytest.raises(econode.Error) as raised:
            other.run("echo", "x")
        assert raised.value.type == "not-served"
        assert buyer.client.status().position == before

        inputs = [str(number) for number in range(12)]
        done = list(node.map("echo", inputs, needs={"memory": "20GB", "labels": ["eu"]}))
        assert sorted(each.result.decode() for each in done) == sorted(inputs)
        assert {each.result.executor for each in done} == {large.peer_id}
        assert node.run("echo", "x", avoid=[small.peer_id]).executor == large.peer_id
        (tmp_path / "job.toml").write_text(GRAPH.format("20GB"))
        assert buyer.econode("task", "submit", "--graph", tmp_path / "job.toml", "--wait").code == 0
        order = ("--capability", "echo", "--input", tmp_path / "job.toml", "--needs", "memory=20GB")
        (task,) = buyer.econode("task", "submit", *order, "--json").document["tasks"]
        assert buyer.client.task(task["id"]).needs == "20 GB"
