"""Actors on real nodes: deployed, called, moved, upgraded and paid for, while hosts die."""

import itertools
import json
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

import econode
from node.extras.actors import routes as actor_routes
from node.extras.actors.schemas import ActorMove, ActorOrder, ActorPayment, ActorStop
from node.extras.cells import routes as cell_routes
from node.problem import Problem
from tests.system.network import ROOT, Network, wait_until

PROBE = (ROOT / "tests/system/actor_programs.py").read_text()
SHOPPING = ROOT / "docs/examples/shopping.py"


@pytest.fixture(scope="module")
def town(tmp_path_factory):
    """Four nodes. The last is the owner; the three others host `probe` for it."""
    network = Network(tmp_path_factory.mktemp("actors"), 4)
    try:
        network.start()
        *network.hosts, network.owner = network.nodes
        for host in network.hosts:
            assert host.econode("actor", "allow", network.owner.peer_id).code == 0
        network.wait_equal()
        deploy(network, "probe", PROBE, network.hosts, groups=2)
        yield network
        assert not [node for node in network.nodes if "Traceback" in node.read_log()]
    finally:
        network.end()


@pytest.fixture
def node(town):
    with econode.connect(town.owner.home.path) as connected:
        yield connected


def deploy(town, name, source=None, hosts=None, **terms):
    named = hosts and tuple(host.peer_id for host in hosts)
    done = town.owner.client.call(
        actor_routes.DEPLOY, ActorOrder(name, source, hosts=named, **terms)
    )
    town.wait_equal()
    return done


def read(town, actor):
    return town.owner.client.call(actor_routes.READ, actor=actor)


def find_holder(town, actor):
    holder = read(town, actor).holder
    return next(node for node in town.nodes if node.peer_id == holder)


def wait_copied(town, name="probe"):
    def is_copied():
        (found,) = [
            x
            for x in town.owner.client.call_pages(actor_routes.LIST, "deployments").deployments
            if x.name == name
        ]
        return all(group.copies == found.hosts for group in found.groups)

    wait_until(is_copied, "all hosts keep up")


def test_the_pages_shopping_list(town, tmp_path):
    assert SHOPPING.read_text().split("\n", 2)[2] in (ROOT / "docs/extras/actors.md").read_text()
    saved = tmp_path / "shopping.py"
    saved.write_text(SHOPPING.read_text(), encoding="utf-16", newline="\r\n")

    def say(*words):
        done = town.owner.econode("actor", *words)
        assert done.code == 0, done.err
        return done.out

    assert "add, bought" in say("deploy", "shopping", saved)
    assert json.loads(say("call", "shopping", "add", "milk", 2)) == {"milk": 2}
    say("send", "shopping", "add", 7)
    first, second = (host.peer_id for host in town.hosts[:2])
    say("deploy", "shopping", "--host", "self", "--host", first, "--host", second)
    wait_copied(town, "shopping")
    assert second in say("move", "shopping", f"…{second[-8:]}")
    assert json.loads(say("call", "shopping", "bought", "milk")) == {"7": 1}
    assert "bought 2 milk" in say("logs", "shopping")
    assert second[-8:] in say("list")
    say("stop", "shopping")
    assert "is stopped" in town.owner.econode("actor", "call", "shopping", "add", "tea").err
    say("deploy", "shopping")
    assert '{"wanted": {"7": 1}}' in say("show", "shopping")
    say("stop", "shopping", "--delete")
    say("deploy", "shopping", saved)
    assert json.loads(say("call", "shopping", "add", "tea")) == {"tea": 1}


async def test_a_call_with_a_key_takes_effect_once(town):
    async with econode.connect(town.owner.home.path) as node:
        assert [await node.actor("probe/once", key="k").add(3) for _ in "12"] == [3, 3]
        assert await node.actor("probe/once").add(amount=3) == 6


def test_a_method_that_raises_changes_and_sends_nothing(town, node):
    with pytest.raises(econode.ActorFailed, match=r"ValueError: no milk \(actor.py, line \d+\)"):
        node.actor("probe/spoilt").spoil()
    assert node.actor("probe/spoilt").add() == 1
    assert read(town, "probe/spoilt").outbox == read(town, "probe/witness").handled == 0
    assert "about to fail ?[2J" in town.owner.econode("actor", "logs", "probe/spoilt").out


def test_actors_call_each_other_hear_topics_and_keep_timers(town, node):
    assert node.actor("probe/front").relay("probe/back", 5) == 5
    node.actor("probe/clock").tick(0.1)
    node.actor("probe/ear").listen("probe/mouth")
    node.actor("probe/ears").listen_widely("probe/mouth")
    wait_until(lambda: read(town, "probe/mouth").subscribers == 2, "the subscription")
    node.actor("probe/mouth").tell(*"abcde")
    wait_until(lambda: read(town, "probe/ear").state["heard"] == list("abcde"), "the news")
    named = [f"news {word}" for word in "abcde"]
    wait_until(lambda: read(town, "probe/ears").state["heard"] == named, "news by a pattern")
    wait_until(lambda: not read(town, "probe/clock").timers, "the last tick")
    assert read(town, "probe/clock").state["count"] == 3


@pytest.mark.full
def test_one_that_blocks_or_dies_keeps_no_other_waiting(town, node, tmp_path):
    deploy(town, "solo", PROBE)
    node.actor("solo/slow").block.send(str(tmp_path / "held"))
    wait_until((tmp_path / "held").exists, "the method runs")
    assert node.actor("solo/quick").add() == 1
    with pytest.raises(econode.NoAnswer) as late:
        node.actor("solo/slow", seconds=0.2).add()
    (tmp_path / "held").rmdir()
    assert node.actor("solo/slow", key=late.value.key).add() == 1
    with pytest.raises(econode.ActorFailed, match="exit code 3"):
        node.actor("solo/quick").die()
    assert node.actor("solo/quick").add() == 2


NEWER = """import econode
class Newer(econode.Actor):
    total: int = 0
    @staticmethod
    def migrate(state):
        return {"total": 100 // state["count"]}
    async def add(self, amount: int) -> str:
        return f"new {self.total + amount}"
"""


@pytest.mark.full
def test_an_upgrade_migrates_the_state_or_keeps_the_old_program(town, node):
    deploy(town, "aging", PROBE)
    assert [node.actor(f"aging/{n}").add(n) for n in (0, 4)] == [0, 4]
    with pytest.raises(Problem, match=r"SyntaxError: .*line 2"):
        deploy(town, "aging", NEWER.replace("Actor):", "Actor)"))
    deploy(town, "aging", NEWER)
    assert [node.actor(f"aging/{n}").add(1) for n in (0, 4, 9)] == [1, "new 26", "new 1"]
    assert "keeps its previous program" in read(town, "aging/0").log[-1].text


def test_others_need_the_owners_leave_and_pay_in_advance(town):
    guest, owner = town.hosts[0], town.owner
    deploy(town, "shop", PROBE)
    guest.client.call(cell_routes.WRITE, owner.peer_id.encode(), name="names/alice", lasts_ms=0)
    with econode.connect(guest.home.path) as node:
        shop = node.actor("shop@alice")
        with pytest.raises(econode.Refused, match="as a caller"):
            shop.add()
        deploy(town, "shop", callers=(guest.peer_id,), price=5)
        paid = guest.econode("actor", "pay", "shop@alice", 12, "--json").document
        assert (paid["fact"]["to"], paid["fact"]["amount"]) == (owner.peer_id, 12)
        town.wait_equal()
        assert (shop.who(), shop.add()) == (guest.peer_id, 1)
        with pytest.raises(econode.Refused, match="each call costs 5"):
            shop.add()
        for name in ("actors/shop", "prepaid/0"):
            with pytest.raises(econode.Refused, match="only `econode actor` may write names"):
                node.set_cell(name, "1000")
    assert "as a reader" in guest.econode("actor", "show", "shop@alice").err
    deploy(town, "shop", readers=(guest.peer_id,))
    assert guest.client.call(actor_routes.READ, actor="shop@alice").state["count"] == 1
    with pytest.raises(Problem, match="has not agreed"):
        guest.client.call(
            actor_routes.DEPLOY, ActorOrder("squatter", PROBE, hosts=(owner.peer_id,))
        )
    assert owner.verify()["valid"]


def test_each_payment_buys_its_calls_once_whatever_is_deleted(town):
    guest = town.hosts[0]
    address = f"kiosk@{town.owner.peer_id}"

    def count_calls(amount):
        if amount:
            guest.client.call(actor_routes.PAY, ActorPayment(address, amount))
        town.wait_equal()
        for done in range(100):
            try:
                node.actor(address).add()
            except econode.Refused as refusal:
                return done if refusal.type == "unpaid" else refusal
        return None

    deploy(town, "kiosk", PROBE, callers=(guest.peer_id,), price=5)
    with econode.connect(guest.home.path) as node:
        before = {cell["name"] for cell in node.ask("GET", "/v1/cells")["cells"]}
        assert count_calls(15) == 3
        for cell in node.ask("GET", "/v1/cells")["cells"]:
            if cell["name"].startswith("prepaid/") and cell["name"] not in before:
                guest.client.call(cell_routes.DELETE, name=cell["name"])
        assert count_calls(10) == 2
        town.owner.client.call(actor_routes.STOP, ActorStop("kiosk", True))
        deploy(town, "kiosk", PROBE, callers=(guest.peer_id,), price=5)
        assert (count_calls(0), count_calls(5)) == (0, 1)


class Summing(BaseHTTPRequestHandler):
    def do_POST(self):
        asked = json.loads(self.rfile.read(int(self.headers["content-length"])))
        total = asked["state"].get("total", 0) + asked["arguments"][0]
        sent = [{"actor": "probe/told", "method": "add", "arguments": [total]}]
        self.send_response(200)
        self.end_headers()
        answer = {"state": {"total": total}, "reply": total, "send": sent}
        self.wfile.write(json.dumps(answer).encode())


@pytest.mark.full
def test_a_url_is_a_program_too(town, node):
    with HTTPServer(("127.0.0.1", 0), Summing) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        deploy(town, "web", url=f"http://127.0.0.1:{server.server_port}/")
        assert [node.actor("web").add(2) for _ in "12"] == [2, 4]
        server.shutdown()
    wait_until(lambda: read(town, "probe/told").state.get("count") == 6, "what it sent")


@pytest.mark.full
def test_nothing_is_lost_with_a_holder_and_its_disk(town, node):
    counter = node.actor("probe/lasting")
    assert counter.add() == 1
    wait_copied(town)
    lost = find_holder(town, "probe/lasting")
    lost.kill()
    for path in lost.home.path.glob("actors.sqlite3*"):
        path.unlink()
    assert counter.add() == 2
    lost.start()
    town.wait_linked()
    deploy(town, "probe", hosts=[lost])
    assert counter.add() == 3
    wait_until(lambda: find_holder(town, "probe/lasting") is lost, "its only host runs it")
    deploy(town, "probe", hosts=town.hosts)
    assert counter.add() == 4


@pytest.mark.full
@pytest.mark.timeout(900)
def test_ten_thousand_calls_while_hosts_are_killed_and_the_actor_moves(town):
    """Prints the longest time without an answer."""
    ended, answers, kills, moves = threading.Event(), [], [], []
    began = time.monotonic()

    def call(_):
        with econode.connect(town.owner.home.path) as node:
            for turn in range(1_250):
                answers.append((node.actor("probe/busy").add(), time.monotonic()))
                ended.wait(began + turn * 0.056 - time.monotonic())  # 70 s at least

    def kill():
        while not ended.wait(20 - 6 * bool(kills)):
            holder = find_holder(town, "probe/busy")
            holder.kill()
            kills.append(holder)
            ended.wait(6)
            holder.start()

    def move():
        while not ended.wait(7):
            with suppress(Problem):  # its new host was killed meanwhile
                moves.append(
                    town.owner.client.call(actor_routes.MOVE, ActorMove("probe/busy", None))
                )

    with ThreadPoolExecutor(10) as pool:
        troubles = [pool.submit(kill), pool.submit(move)]
        try:
            list(pool.map(call, range(8)))
        finally:
            ended.set()
    assert [trouble.result() for trouble in troubles] == [None, None]
    assert sorted(count for count, _ in answers) == list(range(1, 10_001))
    assert read(town, "probe/busy").state["count"] == 10_000
    assert min(len(kills), len(moves)) >= 3
    gap = max(b - a for a, b in itertools.pairwise(sorted(at for _, at in answers)))
    print(f"{len(kills)} kills, {len(moves)} moves, longest gap {gap:.2f} s")
