"""Scripts and modules on four real nodes: equal results, and fuel that has a price."""

import hashlib
import json

import pytest

import econode
from econode.formats.script import pack
from node.home.built_in import PYTHON, WASM
from node.scripts.prepare import compile_python
from tests.scripts.test_modules import GIVEN, JOINS, make, move
from tests.system.conftest import count_offers
from tests.system.network import Network, wait_until

pytestmark = [pytest.mark.full, pytest.mark.timeout(400)]
SCRIPT = """
import json, random, statistics
print(json.dumps(statistics.stdev(random.gauss() for _ in range(1_000))))
"""


@pytest.fixture(scope="module")
def requester(tmp_path_factory):
    compile_python()
    network = Network(tmp_path_factory.mktemp("code"), 4)
    for node in network.nodes:
        network.configure(node, {}, [PYTHON, WASM])
    try:
        network.start()
        wait_until(lambda: count_offers(network) == 8, "all capabilities offered")
        yield network.nodes[0]
    finally:
        network.end()


@pytest.mark.parametrize(("name", "given"), [("python", (SCRIPT,)), ("wasm", GIVEN)])
def test_executor_and_verifier_get_equal_bytes_and_fuel(requester, name, given):
    start = requester.client.status().position
    with econode.connect(requester.home.path) as node:
        result = node.run(name, pack(*given), seconds=200)
    answer = json.loads(result)
    assert answer["output"]
    assert answer["fuel"] > 0
    revealed = {
        fact["party"]: fact["output"]
        for entry in requester.client.facts(start, 256).entries
        for fact in entry.facts
        if fact["kind"] == "work_revealed" and fact["task"] == result.task
    }
    assert len(revealed) >= 2
    assert set(revealed.values()) == {hashlib.sha256(result).hexdigest()}


@pytest.mark.parametrize(
    ("source", "most"), [("", 10**11), (JOINS, 2 * 10**10)], ids=["py", "wasm"]
)
def test_more_fuel_costs_more(requester, source, most):
    with econode.connect(requester.home.path) as node:
        assert node.run_script(source, budget=60).fuel
        assert node.run_script(source, fuel=most).price >= 10 + 85


def test_a_step_of_a_graph_buys_fuel(requester, tmp_path):
    (tmp_path / "one.py").write_text("print(1)")
    (tmp_path / "job.toml").write_text('[step.one]\nscript = "one.py"\nfuel = 40_000_000_000')
    with econode.connect(requester.home.path) as node:
        ended = node.run_graph(tmp_path / "job.toml")
    assert ended.results == {"one": b"1\n"}
    assert ended.paid >= 10 + 25


def test_a_step_of_a_graph_runs_a_module(requester, tmp_path):
    (tmp_path / "one.wasm").write_bytes(
        make(move("fd_read", 0, 64, 5) + move("fd_write", 1, 64, 5))
    )
    (tmp_path / "job.toml").write_text('[step.one]\nscript = "one.wasm"\ntext = "given"')
    with econode.connect(requester.home.path) as node:
        assert node.run_graph(tmp_path / "job.toml").results == {"one": b"given"}
