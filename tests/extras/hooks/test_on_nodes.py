"""Hooks of a real node: a receiver that is away or fails at times misses nothing, nor does it when
the node is killed; the example checks what it is sent."""

import json
import os
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import httpx
import pytest

from devnet.manifest import choose_ports
from node.extras.auctions.schemas import AuctionLot, AuctionOrder
from node.extras.hooks import routes as hook_routes
from tests.system.holder import OTHER
from tests.system.network import ROOT, run_alone, wait_until

TOPICS = ["entries", "auctions"]
AUCTION = AuctionOrder(
    kind="first_price",
    direction="reverse",
    lots=(AuctionLot(name="wall", limit=20),),
    bid_ms=3_600_000,
    reveal_ms=3_600_000,
)


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with run_alone(tmp_path_factory.mktemp("hooks")) as node:
        yield node


def act(node, times):
    for _ in range(times):
        node.client.transfer(OTHER, 1)
        node.client.auctions.open(AUCTION)


class Receiver:
    """Answers 500 to every fifth request, and notes the others."""

    def __init__(self, port):
        self.taken, self.count = [], 0
        receiver = self

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self):
                body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
                receiver.count += 1
                fails = receiver.count % 5 == 0
                if not fails:
                    event = (self.headers["econode-event-id"], self.headers["econode-event"], body)
                    receiver.taken.append(event)
                self.send_response(500 if fails else 200)
                self.end_headers()

            def log_message(self, *_):
                pass

        self._server = ThreadingHTTPServer(("127.0.0.1", port), Handler)
        self._thread = threading.Thread(target=self._server.serve_forever)

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._server.shutdown()
        self._thread.join()
        self._server.server_close()


def read_events(node, first, last):
    """What the event stream sends of the entries from `first` to `last`."""
    found, lines = [], {}
    info, token = node.home.load_info(), node.home.load_token()
    headers, params = {"authorization": f"Bearer {token}"}, {"from": first, "topic": TOPICS}
    with (
        httpx.Client(base_url=info.api_url, headers=headers, trust_env=False) as http,
        http.stream("GET", "/v1/events", params=params) as response,
    ):
        for line in response.iter_lines():
            name, _, value = line.partition(": ")
            lines[name] = value
            if name == "data":
                found.append((lines["id"], lines["event"], json.loads(value)))
                if lines["id"] == str(last):
                    return found
    raise AssertionError("the stream ended")


def drop_certified(events):
    """Whether an entry is certified already depends on when it is read."""
    return [(id_, name, data | {"certified": None}) for id_, name, data in events]


def test_every_event_arrives_in_order(node):
    (port,) = choose_ports(1)
    hook = node.client.call(
        hook_routes.ADD, {"url": f"http://127.0.0.1:{port}/", "topics": TOPICS, "name": "shop"}
    ).hook
    act(node, 4)
    wait_until(
        lambda: "hook shop accepts no events" in str(node.client.status().alarms), "an alarm"
    )
    assert "hook shop accepts no events" in node.econode("doctor").out
    with Receiver(port) as receiver:
        wait_until(lambda: len(receiver.taken) >= 6, "the first events")
        node.kill()
        node.start_alone()
        act(node, 4)
        last = node.client.status().position
        wait_until(
            lambda: node.client.call_pages(hook_routes.LIST, "hooks").hooks[0].position >= last,
            "all events taken",
        )
        assert node.client.status().alarms == ()
    taken = drop_certified(receiver.taken)
    once = [event for number, event in enumerate(taken) if event not in taken[:number]]
    assert len(taken) - len(once) <= 1  # the one that was under way when the node was killed
    assert once == drop_certified(read_events(node, hook.position + 1, last))
    assert {name for _, name, _ in once} == {"entry", "auction"}
    log = node.read_log()
    assert (log.count("takes no events: "), log.count("takes events again")) == (1, 1)
    node.client.call(hook_routes.REMOVE, name="shop")


def read_amount(example):
    """Of the next payment that the example prints."""
    while True:
        name, _, data = example.stdout.readline().partition(" ")
        entry = json.loads(data)
        assert (name, "position" in entry) == ("entry", True)
        for fact in entry["facts"]:
            if fact["kind"] == "paid":
                return fact["amount"]


def test_the_example_prints_events_and_refuses_a_wrong_signature(node):
    (port,) = choose_ports(1)
    url = f"http://127.0.0.1:{port}/"
    made = node.client.call(hook_routes.ADD, {"url": url, "topics": ["entries"], "name": "example"})
    with subprocess.Popen(
        [sys.executable, str(ROOT / "docs" / "examples" / "hook_receiver.py"), str(port)],
        env=os.environ | {"HOOK_SECRET": made.secret},
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        text=True,
    ) as example:
        try:
            for amount in (11, 12):
                node.client.transfer(OTHER, amount)
                assert read_amount(example) == amount
                for signature in ("v1,AAAA", "", "ä"):
                    headers = {
                        "webhook-id": "x",
                        "webhook-timestamp": "1",
                        "webhook-signature": signature.encode(),
                        "econode-event": "entry",
                    }
                    answer = httpx.post(url, headers=headers, json={"facts": []}, trust_env=False)
                    assert answer.status_code == 401
        finally:
            example.kill()
    node.client.call(hook_routes.REMOVE, name="example")
