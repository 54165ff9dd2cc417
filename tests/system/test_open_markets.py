"""Markets that open by themselves, on real nodes: wishes and standing sales."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from msgspec.structs import replace

import econode
from node.home.config import CapabilityConfig, Sell, WantConfig
from node.home.config_file import render_table
from tests.system.lossy import read
from tests.system.network import Network, wait_until

pytestmark = [pytest.mark.timeout(180), pytest.mark.full]
VALUES = (90, 70, 50)


def on_demand(name, **more):
    return CapabilityConfig(name=name, kind="command", target=("cat",), on_demand=True, **more)


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    """The first buys tasks and sells lots; the others sell tasks on demand and want lots."""
    network = Network(tmp_path_factory.mktemp("open"), 4)
    first, *others = network.nodes
    offered = [
        on_demand("echo", linger="3s"),
        on_demand("copy"),
        on_demand("dear", price_base=500),
        on_demand("private", buyers=(others[0].peer_id,)),
    ]
    tables = [
        (first, "sell", Sell(lots=("gpu-hour",), cost=20, units_max=2, every="10s")),
        (first, "sell", Sell(lots=("disk",), cost=5, every="1h")),
    ]
    for node, value in zip(others, VALUES, strict=True):
        network.configure(node, {("agent", "strategy"): "truthful"}, offered)
        tables.append((node, "want", WantConfig(lots=("gpu-*",), value=value, units_max=100)))
    gate = f"until test -e {others[0].home.path.parent / 'gate'}; do sleep 0.2; done; cat"
    gated = replace(on_demand("gated", verification="accepted"), target=("sh", "-c", gate))
    tables.append((others[0], "capability", gated))
    for node, name, table in tables:
        with node.home.config_path.open("a") as file:
            file.write(render_table(name, table))
    try:
        network.start()
        yield network.nodes
        assert not any("Traceback" in node.read_log() for node in network.nodes)
    finally:
        network.end()


def list_offered(node):
    return {each["name"] for each in read(node, "/v1/capabilities")["capabilities"]}


def list_sales(node, lot):
    return [each for each in read(node, "/v1/auctions")["auctions"] if each["title"] == lot]


def test_wants_meet_a_standing_sale_at_one_price(nodes):
    def find_sold():
        sales = list_sales(nodes[0], "gpu-hour")
        return [each for each in sales if (each["state"], each["bids"]) == ("sold", 3)]

    sold = wait_until(find_sold, "a sale with three bids")[0]
    awards = read(nodes[0], f"/v1/auctions/{sold['id']}")["awards"]
    assert {each["winner"] for each in awards} == {node.peer_id for node in nodes[1:3]}
    assert {each["price"] for each in awards} <= {50, 51}  # 51 for who would lose a tie's draw


def test_a_wish_brings_sellers(nodes, tmp_path):
    (file := tmp_path / "input").write_text("hello")
    command = ("task", "submit", "--capability", "echo", "--input", file, "--wait")
    assert "no agent offers 'echo'" in nodes[0].econode(*command).err
    with ThreadPoolExecutor() as pool, econode.connect(nodes[0].home.path) as node:
        waiting = pool.submit(nodes[0].econode, *command, "--wait-for-seller", "1h")
        assert node.run("copy@1", "mine", wait_for_seller=40, budget=30) == b"mine"
        done = waiting.result()
    assert (done.code, "hello" in done.out + done.err) == (0, True), done.err
    assert f"echo: {nodes[0].peer_id} wishes for it" in nodes[2].read_log()


def test_wishes_that_no_seller_takes_are_listed_and_time_out(nodes):
    buyer, seller = nodes[0], nodes[2]
    command = ("task", "submit", "--capability", "private", "--wait-for-seller")
    assert "missing.txt" in buyer.econode(*command, "1h", "--input", "missing.txt").err
    assert "no seller came within 1" in buyer.econode(*command, "1s", "--input", __file__).err
    with econode.connect(buyer.home.path) as node, pytest.raises(econode.Error, match="no seller"):
        list(node.map("dear", ["x"], wait_for_seller=1, budget=499, specification="a\x1b[2J\nb"))
    for why in ("not among its buyers", "the budget of 499 is below its price"):
        wait_until(lambda why=why: why in seller.read_log(), why)
    rows = [line.split() for line in seller.econode("market", "wishes").out.splitlines()]
    assert ["dear", "499", buyer.peer_id, "a?[2J", "b"] in rows
    assert not list_offered(buyer) & {"dear", "private"}


def test_a_restart_opens_no_second_sale_and_ends_wishes_and_their_offers(nodes):
    first, other = nodes[:2]
    (sale,) = wait_until(lambda: list_sales(first, "disk"), "the hourly sale")
    first.econode("auction", "cancel", sale["id"])
    assert list_sales(first, "disk")[0]["state"] in ("cancelled", "unsold")
    first.kill()
    count = first.read_log().count("selling 2 of gpu-hour")
    first.start()
    wait_until(lambda: first.read_log().count("selling 2 of gpu-hour") > count, "the next sale", 90)
    wait_until(lambda: not read(other, "/v1/market/wishes")["total"], "no wish")
    wait_until(lambda: "echo" not in list_offered(other), "the end of the offers")
    first.client.transfer(other.peer_id, 1)  # ordered after any second opening
    assert len(list_sales(first, "disk")) == 1


def test_waiting_tasks_bring_back_the_offer_of_a_seller_that_restarted(nodes):
    buyer, seller = nodes[:2]
    with econode.connect(buyer.home.path) as node:
        node.submit("gated", "first", wait_for_seller=40)
        waiting = [node.submit("gated", str(number)) for number in range(12)]
        wait_until(lambda: not read(seller, "/v1/market/wishes")["total"], "no wish")
        assert node.task(waiting[-1])["state"] == "opened"
        seller.stop()
        (seller.home.path.parent / "gate").touch()
        seller.start()
        wait_until(lambda: node.task(waiting[-1])["executor"], "an award", 45)


def test_a_program_follows_keys_by_a_pattern_across_a_restart(nodes):
    with econode.connect(nodes[0].home.path) as node:
        for key in ("sold/milk", "bought/tea", "sold/tea"):
            node.set_data("shop", key, b"1")
        printed = nodes[1].econode("data", "watch", "shop", "s*tea", "--wildcard", "--count", 1)
        assert "sold/tea" in printed.out
        with closing(node.watch_data("shop", "sold/*", wildcard=True)) as changes:
            assert [next(changes)["key"] for _ in "12"] == ["sold/milk", "sold/tea"]
            nodes[0].kill()
            nodes[0].start()
            node.set_data("shop", "sold/tea", None)
            assert next(changes) == {"peer_id": nodes[0].peer_id, "key": "sold/tea", "value": None}


def test_waiting_for_a_seller_outlasts_a_restart(nodes):
    buyer, command = nodes[0], ("task", "submit", "--capability", "nobodys", "--input", __file__)
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(buyer.econode, *command, "--wait-for-seller", "10s")
        wait_until(lambda: "nobodys" in nodes[1].econode("market", "wishes").out, "the wish")
        buyer.kill()
        buyer.start()
        assert "no seller came within 10" in waiting.result().err
