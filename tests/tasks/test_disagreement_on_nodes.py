"""An honest machine whose last digit differs: warned, kept out by its trial, or struck and told."""

import sys

import pytest

from node.agents.offers import routes as offer_routes
from node.agents.offers.schemas import ReofferRequest
from node.agents.work.health import FAILURES_MAX
from node.home.config import CapabilityConfig
from node.schemas.tasks import TaskRequest
from protocols.genesis import Parameters
from tests.agents.offers.test_serve_on_nodes import Serving
from tests.system.network import BOND, Network, wait_until

TOTAL = """
import os, sys, time
given = sys.stdin.read()
while given == "hang" and os.path.exists(sys.argv[1] + "/hangs"):
    time.sleep(0.05)
if os.path.exists(sys.argv[1] + "/broken"):
    sys.exit(2)
path = sys.argv[1] + "/differs"
differs = os.path.exists(path) and given in open(path).read()
print(given, 0.6 if differs else 0.1 + 0.2 + 0.3)
"""
QUICK = Parameters(work_phase_ms=4_000)


def offer(price):
    target = (sys.executable, "{folder}/total.py", "{folder}")
    return CapabilityConfig(
        name="total", kind="command", target=target, price_base=price, sample="s"
    )


@pytest.fixture
def network(tmp_path):
    """The first node buys. The last one is the cheapest, and differs for the inputs "s" and "a"."""
    network = Network(tmp_path, 4, parameters=QUICK)
    for node, price in zip(network.nodes, (None, 10, 10, 1), strict=True):
        (node.home.path / "total.py").write_text(TOTAL)
        network.configure(node, {}, [offer(price)] if price else [])
    (network.nodes[3].home.path / "differs").write_text("s a")
    try:
        network.start()
        wait_until(lambda: count_offers(network) == 3, "three offers")
        yield network
    finally:
        network.end()


def count_offers(network):
    return sum(len(each.agents) for each in network.nodes[0].client.capabilities().capabilities)


def submit(network, data):
    client = network.nodes[0].client
    request = TaskRequest(capability="total", input=client.put_blob(data).digest)
    return client.submit_tasks([request], 200, 60_000).tasks[0]


def run(network, data):
    client, task = network.nodes[0].client, submit(network, data)
    wait_until(lambda: client.task(task).state == "settled", "a result")
    return task


def wait_told(node, kind, text):
    def find():
        return next((each for each in getattr(node.client.status(), kind) if text in each), None)

    return wait_until(find, f"{text!r} among the {kind}")


def restart(node):
    assert node.stop() == 0
    node.start()


def test_from_a_warning_to_a_strike_and_a_ban(network):
    odd = network.nodes[3]
    wait_told(odd, "warnings", "gives another result for its sample than 2 of 2 other offers")
    wait_until(lambda: not network.nodes[1].client.status().warnings, "calm in the majority")

    task = run(network, b"a")
    alarm = wait_told(odd, "alarms", r"This node got 'a 0.6\n' (SHA-256 ")
    assert r"the others got 'a 0.6000000000000001\n'" in alarm
    assert task[:12] in alarm
    assert network.nodes[0].client.task(task).outvoted == (odd.peer_id,)
    assert "`econode reoffer total`" in alarm
    wait_told(odd, "warnings", "was fined")
    assert "outvoted" in odd.econode("status").out
    assert "outvoted" in odd.econode("doctor").out
    wait_until(lambda: "This node got 'a 0.6" in odd.read_log(), "the strike in the log")

    restart(odd)
    wait_told(odd, "alarms", "is not offered, because it would be outvoted")
    wait_told(odd, "alarms", "This node got 'a 0.6")
    wait_told(odd, "warnings", "was fined")
    assert "would be outvoted" in " ".join(
        odd.econode("reoffer", "total", "--risk-bond").err.split()
    )

    (odd.home.path / "differs").write_text("b")
    restart(odd)
    wait_told(odd, "alarms", "strike: total")
    unsure = odd.econode("reoffer", "total")
    assert (unsure.code, "whole bond" in " ".join(unsure.err.split())) == (1, True)
    assert count_offers(network) == 2
    assert odd.client.stake(odd.peer_id).accounts[0].bonded == BOND
    wait_until(
        lambda: odd.client.call(offer_routes.REOFFER, ReofferRequest(True), name="total"),
        "an offer",
    )
    wait_until(lambda: count_offers(network) == 3, "three offers")
    wait_told(odd, "warnings", "costs the bond and the seat")
    assert odd.client.status().alarms == ()

    task = run(network, b"b")
    ban = f"banned for an outvoted result in task {task[:12]}"
    assert f"its bond of {BOND} credits burned" in wait_told(odd, "alarms", ban)
    restart(odd)
    wait_told(odd, "alarms", ban)


def test_serve_offers_nothing_whose_result_differs_from_a_checked_one(network, tmp_path):
    odd = network.nodes[3]
    network.configure(odd, {})
    restart(odd)
    wait_until(lambda: count_offers(network) == 2, "two offers")
    task = run(network, b"a")
    wait_until(lambda: odd.client.task(task).state == "settled", "the task at the newcomer")
    words = ("--command", f"{sys.executable} total.py .", "--name", "total", "--sample", "s")
    (odd.home.path / "s").write_text("s")
    with Serving(odd, odd.home.path, *words) as serving:
        assert serving.process.wait(60) == 1
        said = " ".join(serving.read().split())
    assert "for their sample it gives" in said
    assert "2 other sellers get" in said
    assert (count_offers(network), odd.client.status().alarms) == (2, ())
    (odd.home.path / "differs").write_text("")
    with Serving(odd, odd.home.path, *words) as serving:
        serving.wait_for("exact: others run it again")


def test_a_killed_node_is_told_of_its_pause_and_is_not_fined(network):
    odd, buyer = network.nodes[3], network.nodes[0].client
    (odd.home.path / "hangs").touch()
    task = submit(network, b"hang")
    wait_until(lambda: buyer.task(task).executor == odd.peer_id, "an award")
    odd.kill()
    wait_until(lambda: buyer.task(task).executor not in (None, odd.peer_id), "another executor")
    odd.start()
    assert "resumes its offers automatically" in wait_told(odd, "warnings", "was paused")
    assert not any(task[:12] in x and "deposit" in x for x in odd.client.status().warnings)
    assert "was paused" in odd.econode("doctor").out
    assert "was paused" in odd.read_log()


@pytest.mark.full
def test_code_that_rejects_every_input_is_paused_by_its_fines(network):
    odd = network.nodes[3]
    (odd.home.path / "broken").touch()
    for number in range(FAILURES_MAX):
        run(network, b"%d" % number)
    wait_told(odd, "warnings", f"{FAILURES_MAX - 3} earlier penalties")
    assert "it keeps failing: crashed: it rejects inputs for which others" in odd.read_log()
