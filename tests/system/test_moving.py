"""A home is moved by the manual's steps, and everything in it goes on."""

import queue
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

import econode
from node.client.unanswered import Unanswered
from node.extras.actors import routes as actor_routes
from node.extras.actors.schemas import ActorOrder
from tests.system.holder import Holder
from tests.system.network import ROOT, RealNode, wait_until

PROBE = (ROOT / "tests/system/actor_programs.py").read_text()
STEPS = {
    "words": {"capability": "word-count", "text": "a b\nc d e\nf\n", "each": "line", "most": 3},
    "again": {"capability": "word-count", "from": "words", "each": "output"},
    "all": {"capability": "word-count", "from": ["again", "words"]},
}


@pytest.fixture
def receiver():
    """The URL of a hook's receiver, and what it got."""
    got = queue.SimpleQueue()

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            got.put(self.rfile.read(int(self.headers["content-length"])))
            self.send_response(204)
            self.end_headers()

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}/", got
        server.shutdown()


def test_tokens_hooks_an_invitation_a_graph_and_an_actor_go_on(own_network, receiver, tmp_path):
    old, (url, got) = own_network.nodes[3], receiver
    holder, token = Holder(old, "shop", limit=100), old.home.load_token()
    assert holder.pay(9).is_success
    old.client.call(actor_routes.DEPLOY, ActorOrder("probe", PROBE))
    with Unanswered(old.home.path).take("a" * 64) as unanswered:
        pass
    with econode.connect(old.home.path) as node:
        node.ask("POST", "/v1/hooks", body={"url": url, "topics": ["tasks"]})
        invited = node.ask("POST", "/v1/invitations", body={"credits": 2_000, "duration_ms": 10**7})
        assert node.actor("probe").add(41) == 41
        graph = node.submit_graph({"step": STEPS})
    assert old.stop() == 0

    file, new = tmp_path / "one.backup", RealNode(tmp_path / "new")
    written = old.econode("ledger", "backup", file, "--with-key", "--blobs", "--json").document
    assert written["left_out"] == ["words.py"]  # a file that the node makes must be in the backup
    assert new.econode("ledger", "restore", file, "--votes-are-current").code == 0
    (new.home.path / "words.py").write_bytes((old.home.path / "words.py").read_bytes())
    own_network.nodes[3] = holder.node = new
    while not got.empty():
        got.get()
    new.start()
    own_network.wait_linked()

    assert new.home.load_token() == token
    assert holder.pay(9).is_success
    assert holder.read() == (20, 0)
    with Unanswered(new.home.path).take("a" * 64) as found:
        assert found.key == unanswered.key
    with econode.connect(new.home.path) as node:
        assert node.actor("probe").add(1) == 42
        assert node.ask("DELETE", f"/v1/invitations/{invited['id']}")["returned"] == 1_999
        node.wait_graph(graph)
        ended = node.graph(graph)
        assert (ended["state"], ended["done"]) == ("done", 7)
        tasks = node.ask("GET", "/v1/history/tasks", params={"mine": True})["tasks"]
        assert len(tasks) == sum(x["tries"] for step in ended["steps"] for x in step["tasks"])
    last = ended["steps"][-1]["tasks"][0]["id"].encode()
    wait_until(lambda: not got.empty() and last in got.get(), "the hook tells of the last task")
