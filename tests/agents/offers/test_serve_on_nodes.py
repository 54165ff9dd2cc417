"""`econode serve` beside running nodes: what it offers is bought elsewhere, and ends with it."""

import os
import signal

import pytest

from node.agents.capabilities import LEASE_SECONDS
from node.agents.offers import routes as offer_routes
from node.routes import core as core_routes
from node.schemas.tasks import TaskRequest
from tests.system.network import (
    ROOT,
    WAIT_S_MAX,
    Network,
    start_process,
    wait_until,
)

WORDS = '''
"""Functions of somebody who knows nothing of Econode."""
from pathlib import Path

def count_words(text: str) -> str:
    """The number of words."""
    return str(len(text.split()))

def hold(data):
    """Waits for a file, once it has begun."""
    if data == b"wait":
        Path("begun").touch()
        while not Path("go").exists():
            pass
    return data

def fail(data):
    raise ValueError("never \\x1b[31m works")
'''
WAITING_LINES = {
    signal.SIGTERM: "stops once it has revealed 1",
    signal.SIGINT: "stops once verifiers are done and it has revealed 1",
}


class Serving:
    """A running `econode serve` in a folder of its own."""

    def __init__(self, node, folder, *arguments, environment=None):
        self.log = folder / "serve.log"
        with open(self.log, "wb") as log:
            words = "serve", *arguments, "--home", node.home.path
            self.process = start_process(words, log, log, ROOT, environment or {}, (), folder)

    def read(self):
        return self.log.read_text()

    def wait_for(self, text):
        wait_until(lambda: text in self.read(), f"{text!r} in {self.log}")

    def end(self, number=signal.SIGINT):
        self.process.send_signal(number)
        return self.process.wait(30)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()


@pytest.fixture(scope="module")
def network(tmp_path_factory):
    network = Network(tmp_path_factory.mktemp("serving"), 4)
    try:
        network.start()
        yield network
    finally:
        network.end()


@pytest.fixture
def folder(tmp_path, network):
    """The test before may have restarted a node, and withdrawn an offer of the same name."""
    network.wait_linked()
    wait_until(lambda: not {"hold", "count-words"} & list_offered(network), "no earlier offer")
    (tmp_path / "words.py").write_text(WORDS)
    return tmp_path


def list_offered(network):
    """What the first node sees, which offers nothing itself."""
    return {item.name for item in network.nodes[0].client.capabilities().capabilities}


def submit(network, capability, data):
    client = network.nodes[0].client
    request = TaskRequest(capability=capability, input=client.put_blob(data).digest)
    (task,) = client.submit_tasks([request], 100, 60_000).tasks
    return task


def wait_delivered(network, task):
    client = network.nodes[0].client
    wait_until(lambda: client.task(task).state == "delivered", f"{task} is delivered")
    return client.result(task)


def test_a_function_is_bought_by_another_node(network, folder):
    seller = network.nodes[1]
    with Serving(seller, folder, "words:count_words", "--price", "5") as serving:
        serving.wait_for("Ctrl-C withdraws it")
        assert "count-words, version 1" in serving.read()
        assert "5 credits a task\n" in serving.read()
        assert "accepted: the requester decides" in serving.read()
        wait_until(lambda: "count-words" in list_offered(network), "an offer")
        (card,) = wait_until(
            lambda: (
                network.nodes[0].client.call(core_routes.FIND_CARDS, capability="count-words").cards
            ),
            "the seller's card",
        )
        assert (card.peer_id, card.price_hint) == (seller.peer_id, 5)
        plan = network.nodes[0].econode("task", "plan", "--capability", "count-words")
        assert "accepted: the requester decides" in plan.out
        task = submit(network, "count-words", b"to be or not to be")
        assert wait_delivered(network, task) == b"6"
        serving.wait_for(f"{task[:12]}  18 bytes in, 1 bytes out")
        (folder / "text.txt").write_text("not to be")
        order = ("--capability", "count-words", "--input", folder / "text.txt")
        bought = network.nodes[0].econode("task", "submit", *order, "--wait")
        assert (bought.code, bought.err.splitlines()[-1]) == (0, "3")
        assert "econode task accept" in bought.err
        accepted = network.nodes[0].client.answer_task(task, 1_000_000)
        assert (accepted.state, accepted.executor) == ("settled", seller.peer_id)
        assert serving.end() == 0
        assert "withdrawn" in serving.read()
    wait_until(lambda: "count-words" not in list_offered(network), "a withdrawn offer")
    assert seller.client.call_pages(offer_routes.LIST, "offers").offers == ()
    assert "://node:" not in seller.read_log()


def test_nodes_that_offer_the_same_check_one_another(network, folder, tmp_path_factory):
    other = tmp_path_factory.mktemp("other")
    (other / "words.py").write_text(WORDS)
    first, second = network.nodes[1:3]
    with Serving(first, folder, "words:count_words", "--verification", "exact") as serving:
        serving.wait_for("Ctrl-C withdraws it")
        with Serving(second, other, "words:count_words") as joining:
            joining.wait_for("exact: others run it again")
            client = network.nodes[0].client
            wait_until(lambda: len(client.capabilities().capabilities[0].agents) == 2, "two offers")
            task = submit(network, "count-words", b"a b c")
            wait_until(lambda: client.task(task).ended_ms, "a task that ends")
            assert (client.task(task).state, client.result(task)) == ("settled", b"3")
            again = first.econode("serve", "--command", "wc -w", "--name", "count-words")
            assert (again.code, "another program offers it already" in again.err) == (1, True)


def test_a_killed_program_is_offered_no_longer(network, folder):
    command = ("--command", "wc -w", "--name", "wc")
    with Serving(network.nodes[1], folder, *command) as former:
        wait_until(lambda: "wc" in list_offered(network), "an offer")
        former.end(signal.SIGKILL)
    with Serving(network.nodes[1], folder, *command) as serving:  # it takes the former's place
        serving.wait_for("Ctrl-C withdraws it")
        serving.end(signal.SIGKILL)
        bound_s = LEASE_SECONDS + 15  # the lease, the pause between two offers, their order
        wait_until(lambda: "wc" not in list_offered(network), "an offer that ended", bound_s)


def test_what_fails_the_sample_is_never_offered(network, folder):
    with Serving(network.nodes[1], folder, "words:fail") as serving:
        assert serving.process.wait(60) == 1
        assert "ValueError: never ?[31m works (words.py:" in serving.read()
    assert network.nodes[1].client.call_pages(offer_routes.LIST, "offers").offers == ()


def test_work_under_way_is_finished_after_ctrl_c(network, folder):
    with Serving(network.nodes[1], folder, "words:hold") as serving:
        wait_until(lambda: "hold" in list_offered(network), "an offer")
        task = submit(network, "hold", b"wait")
        wait_until((folder / "begun").exists, "a task that has begun")
        os.killpg(serving.process.pid, signal.SIGINT)  # as a terminal does
        serving.wait_for("finishing 1 running tasks")
        wait_until(lambda: "hold" not in list_offered(network), "a withdrawn offer")
        (folder / "go").touch()
        assert wait_delivered(network, task) == b"wait"
        assert serving.process.wait(30) == 0


def test_a_node_that_is_started_again_offers_it_again(network, folder):
    seller = network.nodes[1]
    with Serving(seller, folder, "words:count_words") as serving:
        wait_until(lambda: "count-words" in list_offered(network), "an offer")
        assert seller.stop() == 0
        wait_until(lambda: "count-words" not in list_offered(network), "a withdrawn offer")
        serving.wait_for("the node is unreachable")
        seller.start()
        serving.wait_for("offered again\n")
        wait_until(
            lambda: seller.client.call_pages(offer_routes.LIST, "offers").offers[0].committees,
            "an offer that stands",
        )
        assert wait_delivered(network, submit(network, "count-words", b"a b")) == b"2"
        assert serving.end() == 0


def test_a_limit_of_the_program_holds_at_its_node_and_is_shown(network, folder):
    seller, limits = network.nodes[1], ("--limit", "wall_s=1", "--limit", "output_bytes_max=1KiB")
    with Serving(seller, folder, "words:hold", *limits) as serving:
        wait_until(lambda: "hold" in list_offered(network), "an offer")
        (offer,) = seller.client.call_pages(offer_routes.LIST, "offers").offers
        assert (offer.limits.wall_s, offer.limits.output_bytes_max) == (1, 1024)
        task = submit(network, "hold", bytes(2000))
        serving.wait_for("2000 bytes (limit output_bytes_max = 1024); raise it with --limit")
        buyer = network.nodes[0].client
        reason = wait_until(lambda: buyer.task(task).reason, "a reason")
        assert f"2000 bytes (limit output_bytes_max = 1024) (agent {seller.peer_id}); " in reason
        assert "raise output_bytes_max" in reason
        assert "2000 bytes" not in wait_until(lambda: seller.client.task(task).reason, "a reason")
        assert serving.end() == 0


def test_a_node_that_stops_hands_back_its_work_and_loses_nothing(network, folder):
    buyer, seller = network.nodes[0].client, network.nodes[2]
    with Serving(seller, folder, "words:hold") as serving:
        wait_until(lambda: "hold" in list_offered(network), "an offer")
        start = buyer.status().position + 1
        task = submit(network, "hold", b"wait")
        wait_until((folder / "begun").exists, "a task that has begun")
        assert seller.stop() == 0
        wait_until(lambda: "failed: unreachable" in buyer.task(task).reason, "a report", 5)
        serving.wait_for("the node cancelled the run")
        (folder / "go").touch()
        seller.start()
        assert wait_delivered(network, task) == b"wait"
        facts = [fact for entry in buyer.facts(start, 256).entries for fact in entry.facts]
        assert "paused" not in {fact["kind"] for fact in facts}
        assert seller.client.status().warnings == ()
        assert serving.end() == 0


@pytest.mark.full
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT, signal.SIGKILL])
def test_a_node_that_stops_reveals_its_result_once_it_is_checked(network, folder, number):
    checked = f"checked-{number.value}"  # a new seller would first repeat an earlier task
    buyer, sellers = network.nodes[0].client, network.nodes[1:3]
    for name in ("executor", "verifier"):
        (folder / name).mkdir()
        (folder / name / "words.py").write_text(WORDS)
    (folder / "executor" / "go").touch()
    serve = ("words:hold", "--name", checked, "--verification", "exact", "--price")
    with (
        Serving(sellers[0], folder / "executor", *serve, "1") as executor,
        Serving(sellers[1], folder / "verifier", *serve, "5") as verifier,
    ):
        for serving in (executor, verifier):
            serving.wait_for("Ctrl-C withdraws it")
        start = buyer.status().position + 1
        task = submit(network, checked, b"wait")
        wait_until((folder / "verifier" / "begun").exists, "a check that has begun")
        if number == signal.SIGKILL:
            sellers[0].kill()
            (folder / "executor" / "go").unlink()  # another run would never end
            sellers[0].start()
        else:
            sellers[0].process.send_signal(number)
            log, line = sellers[0].home.path / "node.log", WAITING_LINES[number]
            wait_until(lambda: line in log.read_text(), "a stop that waits")
        (folder / "verifier" / "go").touch()
        if number != signal.SIGKILL:
            assert sellers[0].process.wait(WAIT_S_MAX) == 0
            sellers[0].forget()
            sellers[0].start()
        wait_until(lambda: buyer.task(task).state == "settled", "a settled task")
        facts = [fact for entry in buyer.facts(start, 256).entries for fact in entry.facts]
        assert "paused" not in {fact["kind"] for fact in facts}
