"""Calls of capabilities between real nodes."""

import os
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import httpx
import pytest
import trio

import econode
from node.home.config import CapabilityConfig
from protocols.calls.tabs import UNSPENT_MAX
from tests.agents.offers.test_serve_on_nodes import Serving
from tests.system.network import Network, wait_until

WORK = """
import os
from pathlib import Path

def echo(data):
    return data

def parse(text: str):
    return str(int(text))

def drip(text: str):
    yield "first"
    while text == "wait" and not Path("go").exists():
        Path("pid").write_text(str(os.getpid()))
    if text == "break":
        raise ValueError("in the middle")
    yield "second"
"""


@pytest.fixture(scope="module")
def network(tmp_path_factory):
    """Node 0 buys. Node 1 is the cheapest seller."""
    network = Network(tmp_path_factory.mktemp("calls"), 4)
    for number, node in enumerate(network.nodes):
        (node.home.path / "work.py").write_text(WORK)
        names = ("echo", "parse") if number else ()
        offered = [CapabilityConfig(name=x, kind="python", target=f"work:{x}") for x in names]
        network.configure(node, {("agent", "price_base"): 1 if number == 1 else 10}, offered)
    try:
        network.start()
        client = network.nodes[0].client
        wait_until(lambda: sum(len(x.agents) for x in client.capabilities().capabilities) == 6, "6")
        yield network
        assert not [node for node in network.nodes if "Traceback" in node.read_log()]
    finally:
        network.end()


@pytest.fixture
def buyer(network):
    with econode.connect(network.nodes[0].home.path) as node:
        yield node


def open_http(node):
    headers = {"authorization": f"Bearer {node.home.load_token()}"}
    return httpx.Client(base_url=node.home.load_info().api_url, headers=headers, timeout=60)


def test_calls_go_to_the_cheapest_seller_which_gets_their_sum(network, buyer):
    results = [buyer.call("echo", f"call {number}") for number in range(100)]
    assert results == [f"call {number}".encode() for number in range(100)]
    assert {(x.seller, x.checks) for x in results} == {(network.nodes[1].peer_id, "none")}
    with econode.connect(network.nodes[1].home.path) as seller:
        total = buyer.tabs()["spent"]
        wait_until(lambda: seller.tabs()["earned"] == total, "the last total")
    assert total == pytest.approx(sum(each.price for each in results))
    (tab,) = buyer.tabs()["tabs"]
    assert (tab["calls"], tab["total"]) == (100, total)
    assert total <= tab["cover"] <= total + UNSPENT_MAX + 1
    assert f"{total:.3f}" in network.nodes[0].econode("tabs").out


def test_status_and_tabs_show_the_credits_that_are_funded_ahead(network, buyer):
    buyer.call("echo", "")
    wait_until(lambda: buyer.ask("GET", "/v1/status")["prepaid"]["credits"] > 700, "a full tab")
    for verb in ("status", "tabs"):
        assert "they pay for direct calls until " in network.nodes[0].econode(verb).out


def test_large_inputs_and_many_callers_at_once(buyer):
    large = os.urandom(20 << 20)
    with ThreadPoolExecutor(32) as pool:
        edges = (bytes(size) for size in (92, 93, 65_502, 65_503, 65_536, 65_537))
        inputs = [large, b"", *edges, *(b"%d" % number for number in range(300))]
        assert list(pool.map(lambda data: buyer.call("echo", data), inputs)) == inputs


def test_the_size_of_an_input_is_paid(network, buyer):
    # After a burst, a dearer seller may have answered so much faster that it gets a call.
    results = (buyer.call("echo", bytes(size)) for size in (0, 4 << 20))
    small, large = (x.price - (1 if x.seller == network.nodes[1].peer_id else 10) for x in results)
    assert large - small == pytest.approx(4, rel=0.05)


def test_a_revoked_token_cannot_use_its_open_socket(network):
    node = network.nodes[0]
    secret = node.client.make_token("caller", "trade", 1_000, None, None).secret
    with econode.connect(url=node.home.load_info().api_url, token=secret) as caller:
        assert caller.call("echo", "1") == b"1"
        (line,) = caller._caller._transport._lines._lines.values()
        assert line.ended_s is None
        assert node.econode("token", "revoke", "caller").code == 0
        with pytest.raises(econode.Refused) as caught:
            caller.call("echo", "2")
    assert caught.value.status == 401


def test_a_rejected_input_is_told_and_free(buyer):
    assert buyer.call("parse", "42") == b"42"
    spent = buyer.tabs()["spent"]
    with pytest.raises(econode.InputRejected, match="forty") as caught:
        buyer.call("parse", "forty")
    assert caught.value.code == "ValueError"
    assert buyer.tabs()["spent"] == spent
    with pytest.raises(econode.Refused, match="offered now: echo"):
        buyer.call("absent", "")


def test_a_repeated_call_is_paid_once(buyer):
    first, spent = buyer.call("echo", "once", key="k"), buyer.tabs()["spent"]
    assert buyer.call("echo", "once", key="k") == first
    assert buyer.tabs()["spent"] == spent
    with pytest.raises(econode.Refused, match="another request"):
        buyer.call("echo", "other", key="k")


def test_one_request_makes_a_call_and_says_that_it_is_unchecked(network):
    with open_http(network.nodes[0]) as http:
        for path in ("/v1/run/echo", "/v1/run/echo?by=stream"):
            answer = http.post(path, content=b"body")
            assert (answer.content, answer.headers["econode-checks"]) == (b"body", "none")
        rejected = http.post("/v1/run/parse", content=b"forty")
    assert (rejected.status_code, rejected.json()["title"]) == (422, "input rejected")


async def call_and_give_up(buyer, pid_file):
    async with econode.connect(buyer.home.path) as node, trio.open_nursery() as nursery:
        assert await node.call("drip", "now") == b"firstsecond"
        nursery.start_soon(node.call, "drip", "wait")
        read_pid = partial(wait_until, lambda: pid_file.exists() and pid_file.read_text(), "a run")
        pid = await trio.to_thread.run_sync(read_pid)
        nursery.cancel_scope.cancel()
    return pid


def test_a_function_that_yields_is_streamed_and_stopped(network, buyer, tmp_path):
    (tmp_path / "work.py").write_text(WORK)
    with Serving(network.nodes[2], tmp_path, "work:drip", "--verification", "accepted") as serving:
        serving.wait_for("Ctrl-C withdraws it")
        network.wait_equal()
        assert buyer.call("drip", "now") == b"firstsecond"
        with pytest.raises(econode.NoAnswer, match="output of drip broke off"):
            list(buyer.call_stream("drip", "break"))

        pieces = buyer.call_stream("drip", "wait")
        assert next(pieces) == b"first"
        pid = wait_until(
            lambda: (tmp_path / "pid").exists() and (tmp_path / "pid").read_text(), "1"
        )
        pieces.close()
        wait_until(lambda: not os.path.exists(f"/proc/{pid}"), "the function is stopped")

        (tmp_path / "pid").unlink()
        pid = trio.run(call_and_give_up, network.nodes[0], tmp_path / "pid")
        wait_until(lambda: not os.path.exists(f"/proc/{pid}"), "the function is stopped")

        pieces = buyer.call_stream("drip", "wait")
        assert next(pieces) == b"first"
        (tmp_path / "go").touch()
        assert list(pieces) == [b"second"]
