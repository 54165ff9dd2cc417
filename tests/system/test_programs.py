"""The examples of docs/examples/ that use the package `econode`, as people run them, and what they
rely on: a node that is killed, and many tasks."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

import econode
from econode.tasks.feeder import TASKS_PER_REQUEST
from tests.system.conftest import count_offers
from tests.system.network import ROOT, make_environment, wait_until


def start(node, example, *arguments, path=os.environ["PATH"]):
    return subprocess.Popen(
        [sys.executable, str(ROOT / "docs" / "examples" / f"{example}.py"), *arguments],
        env=make_environment() | {"ECONODE_HOME": str(node.home.path), "PATH": path},
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )


def run(node, example, *arguments, **environment):
    with start(node, example, *arguments, **environment) as process:
        out, err = process.communicate(timeout=60)
    assert process.returncode == 0, err
    return out.splitlines()


def test_one_task(network):
    (line,) = run(network.nodes[0], "one_task")
    count, price = line.removesuffix(" credits").split(" for ")
    assert count == "6"
    assert 0 < int(price) <= 100


def test_a_shared_counter(network):
    for count in (1, 2):
        visit, report = run(network.nodes[0], "shared_counter")
        assert visit == f"visit {count}"
        assert report.startswith("only I write the report now")


def test_on_asyncio(network):
    *counted, refused = run(network.nodes[0], "on_asyncio")
    assert counted == ["to be -> 2", "or not -> 2", "to be, that is the question -> 6"]
    assert refused.startswith("refused: no agent offers 'mind-reading'")


def test_on_trio(network):
    assert run(network.nodes[1], "on_trio") == ["6"]


def test_a_buyer_that_looks_at_price_and_result(network):
    price, result = run(network.nodes[0], "buyer")
    assert price.endswith("credits; results are accepted")
    assert result == "10"


@pytest.mark.full
def test_an_mcp_client(network):
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"  # where `econode` is
    assert run(network.nodes[0], "mcp_client", path=path) == ["['summary', 'word-count']", "6"]


@pytest.mark.full
def test_a_folder_of_files(network, tmp_path):
    for number in range(TASKS_PER_REQUEST + 6):
        (tmp_path / f"{number}.txt").write_text("word " * number)
    lines = run(network.nodes[0], "many_files", str(tmp_path))
    counted = dict(line.rsplit(" ", 1) for line in lines)
    assert counted == {
        str(tmp_path / f"{number}.txt"): str(number) for number in range(TASKS_PER_REQUEST + 6)
    }


def test_a_seller_and_an_agent_that_buys(network):
    with start(network.nodes[1], "auction_agent") as agent:
        try:
            assert agent.stdout.readline() == "looking for auctions\n"
            sold = run(network.nodes[0], "auction_seller")
            assert sold == [f"sold to {network.nodes[1].peer_id} for 10"]
            assert [agent.stdout.readline() for _ in range(2)] == ["bid 60\n", "won for 10\n"]
        finally:
            agent.kill()


def test_a_program_sells_what_it_can_do_until_it_is_interrupted(network):
    seller, buyer = network.nodes[1], network.nodes[0]
    with start(seller, "seller") as program:
        try:
            wait_until(lambda: count_offers(network) == 9, "the function offered")
            with econode.connect(buyer.home.path) as node:
                sold = node.run("count-telling-words", "to be or not to be")
                assert (sold, sold.executor) == (b"3", seller.peer_id)
            program.send_signal(signal.SIGINT)
            assert program.wait(30) == 0, program.stderr.read()
        finally:
            program.kill()
    wait_until(lambda: count_offers(network) == 8, "the offer withdrawn")


def test_a_function_that_cannot_run_is_not_offered(network):
    @econode.capability
    def divide(text: str) -> str:
        return str(1 // text.count("x"))

    assert divide("xx") == "0"
    with (
        pytest.raises(econode.Error, match="ZeroDivisionError"),
        divide.offered(network.nodes[0].home.path),
    ):
        pass


def test_a_result_that_nobody_checks_is_paid_or_refused(network):
    with econode.connect(network.nodes[0].home.path) as node:
        assert node.run("summary", "two words") == b"2"
        with pytest.raises(econode.TaskFailed, match="not accepted") as refused:
            node.run("summary", "two words", accept=lambda result: result != b"2")
        assert node.task(refused.value.task)["grade"] == "poor"


def test_a_task_outlives_its_node_and_is_not_paid_twice(network):
    requester = network.nodes[2]
    with econode.connect(requester.home.path) as node:
        task = node.submit("word-count", "one two three", key="invoice-17")
        requester.kill()
        requester.start()
        assert node.wait(task) == b"3"
        again = node.run("word-count", "one two three", key="invoice-18")
        once = node.run("word-count", "one two three", key="invoice-18")
        assert again.task == once.task != task
        assert node.submit("word-count", "one two three", key="invoice-17") == task


def test_a_proof_is_checked_without_a_node(network):
    node = network.nodes[0]
    with econode.connect(node.home.path) as connected:
        result = connected.run("word-count", "a b")
        proof = connected.prove("result", result.task)
    proven = econode.check_proof(proof, node.home.genesis_path)
    assert (proven["id"], proven["facts"][0]["kind"]) == (result.task, "task_ended")
    with pytest.raises(ValueError, match="not those about"):
        econode.check_proof(proof.replace(result.task.encode(), b"0" * 64), node.home.genesis_path)
