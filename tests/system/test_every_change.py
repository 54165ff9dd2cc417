"""Every route of the OpenAPI document that changes something, on real nodes: its response is lost,
its request is repeated, and it is done once. A route that no scene here asks fails these tests."""

import base64
import inspect
import os
import re
from contextlib import suppress
from pathlib import Path

import pytest

import econode
from crdt import items
from crdt.facts import cells as facts_cells
from devnet.scripted_model import ModelScript, serving
from econode.client.blobs import BATCH_BYTES_MAX
from econode.machine.syncing import write_atomic
from identity.keys import PrivateKey, compute_peer_id
from node.api.server import describe_api
from node.extras.actors import routes as actor_routes
from node.extras.market import routes as market_routes
from node.feature import load_features
from node.home.config import CapabilityConfig
from node.machine.clock import CLOCK_FILE_VARIABLE
from node.membership.invitations import routes as invitation_routes
from node.problem import Problem
from protocols.genesis import Parameters
from protocols.ledger import evidence
from protocols.ledger.operations.operation import BLOB_BYTES_MAX, Transfer
from protocols.ledger.operations.payments import PayAll, Payment
from protocols.ledger.semantics import SUPPORTED
from protocols.pbft.submitter import Submitter
from tests.ledger.evidence.test_on_nodes import make_votes
from tests.system.conftest import ACCOUNT, INSIDER
from tests.system.holder import OTHER
from tests.system.lossy import Asker, Proxy, ask_as_person, ask_as_program, read, read_facts
from tests.system.network import ROOT, RealNode, wait_until
from tests.system.page_steps import do
from tests.system.town import Town

pytestmark = pytest.mark.timeout(600)  # some seventy requests, and auctions between them

PROBE = (ROOT / "tests/system/actor_programs.py").read_text()
HOUR_MS, DAY_S = 3_600_000, 86_400
RULES = Parameters(bid_phase_ms=1_500, variable_phase_ms_min=1_000)


class Walk:
    """Four nodes of five members. `is_largest`: lists, texts and blobs are as long as allowed."""

    def __init__(self, network: Town, ask: Asker, clock: Path, is_largest: bool) -> None:
        self.network, self.ask, self.clock, self.is_largest = network, ask, clock, is_largest
        self.me, self.other, *_ = network.nodes

    def most(self, largest: int, usual: int = 1) -> int:
        return largest if self.is_largest else usual

    def text(self, chars_max: int, start: object = "x") -> str:
        return str(start).ljust(self.most(chars_max), "x")

    def peers(self, count_max: int) -> list[str]:
        keys = (PrivateKey.generate().public for _ in range(self.most(count_max, 2)))
        return list(map(compute_peer_id, keys))

    def count(self, path: str, field: str):
        return lambda: len(read(self.me, path)[field])

    def wait(self, what: str, path: str, is_so, **params):
        for node in (self.me, self.other):
            wait_until(lambda node=node: is_so(read(node, path, **params)), what, 90)

    def is_stale(self, committee: str) -> bool:
        client = self.me.client.at(committee)
        client.transfer(self.me.peer_id, 1)  # a batch brings the time
        return client.crossings().borders[0].stale_ms < client.status().agreed_time_ms

    def pass_time(self, seconds: int) -> None:
        write_atomic(self.clock, b"%d" % (int(self.clock.read_text()) + seconds))


def upgrade(w: Walk) -> None:
    wait_until(lambda: w.other.client.consent_upgrade(SUPPORTED), "enough announcements")
    w.ask("POST /v1/upgrades/consents", {"semantics": SUPPORTED}, "upgrade_consented")
    for node in w.network.nodes[2:]:
        node.client.consent_upgrade(SUPPORTED)
    w.wait("the switch", "/v1/upgrades", lambda found: found["semantics"] == SUPPORTED)


def pay(w: Walk) -> None:
    w.ask("POST /v1/transfers", {"to": OTHER, "amount": 5}, "paid")
    payments = [{"to": peer, "amount": 2} for peer in w.peers(256)]
    w.ask("POST /v1/payments", {"payments": payments}, "paid_all")
    w.ask("POST /v1/bonds", {"amount": 50}, "bonded")
    w.ask("POST /v1/unbondings", {"amount": 20}, "unbonding_began")
    signer = Submitter(w.network.genesis.make_committee(), ACCOUNT, 1)
    many = PayAll(tuple(Payment(PrivateKey.generate().public, 1) for _ in range(256)))
    signed = signer.sign(many if w.is_largest else Transfer(INSIDER.public, 1)).data
    w.ask("POST /v1/operations", signed, "paid_all" if w.is_largest else "paid")
    order = {"credits": 100, "duration_ms": HOUR_MS}
    made = w.ask("POST /v1/invitations", order, w.count("/v1/invitations", "invitations"))
    w.ask("DELETE /v1/invitations/{id}", b"", "paid", at=made["id"])
    own = w.me.client.make_invitation(100, HOUR_MS, machines=1)
    w.me.client.call(invitation_routes.TAKE_BACK, id=own.invitation.id)
    w.ask("PUT /v1/machines/{peer}", at=w.me.peer_id)
    w.ask("DELETE /v1/machines/{peer}", b"", w.count("/v1/machines", "removed"), at=w.me.peer_id)


def decide(w: Walk) -> None:
    options = [w.text(64, number) for number in range(w.most(16, 2))]
    poll = w.ask("POST /v1/polls", {"question": w.text(512), "options": options}, "poll_opened")
    w.ask("POST /v1/polls/{poll}/ballot", {"option": options[0]}, "ballots_counted", at=poll["id"])
    poll = w.ask("POST /v1/polls", {"question": w.text(512), "options": options}, "poll_opened")
    w.ask("DELETE /v1/polls/{poll}", b"", "poll_ended", at=poll["id"])
    w.ask("PUT /v1/delegate", {"delegate": w.other.peer_id}, "delegate_named")
    w.ask("PUT /v1/allowances", {"to": w.other.peer_id, "amount": 5}, "allowance_set")
    w.ask("PUT /v1/returns", {"daily_ppm": 1}, lambda: read(w.me, "/v1/returns")["daily_ppm"])
    told = "amendment_consented"
    made = w.ask("POST /v1/rules/proposals", {"values": {"operation_fee": 2}}, told)
    w.ask("PUT /v1/rules/proposals/{proposal}", {"consents": False}, told, at=made["id"])


def keep(w: Walk) -> None:
    def count_revisions():
        return read(w.me, "/v1/cells/value", name=name)["revision"]

    name, value = w.text(64), bytes(w.most(facts_cells.VALUE_BYTES_MAX))
    w.ask("PUT /v1/cells/value", value, count_revisions, name=name)
    w.ask("DELETE /v1/cells/value", b"", "cell_ended", name=name)
    w.ask("POST /v1/cells/writers", {"writer": OTHER, "may_write": True}, "writer_named")
    place = {"namespace": w.text(64), "key": w.text(64)}
    w.ask("PUT /v1/data", bytes(w.most(items.VALUE_BYTES_MAX)), **place)
    w.ask("DELETE /v1/data", **place)
    w.ask("PUT /v1/market/wishes", {"capability": w.text(64), "specification": w.text(500)})
    w.ask("PUT /v1/blobs", bytes(w.most(BLOB_BYTES_MAX)))
    blobs = [os.urandom(w.most(BATCH_BYTES_MAX // 64)) for _ in range(w.most(64))]
    w.ask("PUT /v1/blobs/several", {"blobs": [base64.b64encode(x).decode() for x in blobs]})
    size = w.most(BLOB_BYTES_MAX + 1)  # a file's own limit is too large for a test
    w.ask("POST /v1/files/uploads", {"size_bytes": size, "mark": "ab" * 32})
    file = w.ask("PUT /v1/files/content", bytes(size), w.count("/v1/files", "files"))
    assert w.ask("POST /v1/files/fetches", {"root": file["root"], "size_bytes": size})["whole"]
    w.ask("DELETE /v1/files/content", root=file["root"], size_bytes=size)


def write_together(w: Walk) -> None:
    def count():
        return sum(read(w.me, "/v1/documents/content", name=name)["counters"].values())

    name = w.text(512)
    edit = {"kind": "counter", "field": w.text(512)}
    w.ask("POST /v1/documents/edits", {"edit": edit}, count, name=name)
    w.ask("DELETE /v1/documents", b"", lambda: -count(), name=name)
    w.ask("PUT /v1/memory/model")
    w.ask("PUT /v1/sharing", allow=OTHER, accept_price=OTHER)
    w.ask("PUT /v1/sharing/pause", {"paused": False})


def remember(w: Walk) -> None:
    def count():
        return read(w.me, "/v1/spaces/show", space=name)["notes"]

    name, other = w.text(48), {"account": w.other.peer_id}
    made = w.ask("POST /v1/spaces", {"name": name}, "cell_written")
    w.ask("PUT /v1/spaces", {"name": name, "keep_ms": 1 << 40}, "cell_written")
    w.ask("POST /v1/spaces/roles", other | {"role": "writer"}, "cell_written", space=name)
    w.ask("POST /v1/spaces/regards", other | {"regard": "trusted"}, space=name)
    w.ask("POST /v1/spaces/joined", {"address": made["address"]}, node=w.other)
    w.ask("DELETE /v1/spaces/joined", node=w.other, space=name)
    notes = [{"text": w.text(4_000 if at else 16_384, at)} for at in range(w.most(1_000))]
    each = {"space": name, "times": len(notes)}
    ids = w.ask("POST /v1/memory/notes", {"notes": notes}, count, **each)["ids"]
    w.ask("POST /v1/memory/search", {"q": w.text(250_000, "0 ")}, space=name)
    w.ask("POST /v1/memory/useful", {"ids": ids}, space=name)
    assert w.ask("POST /v1/memory/forgotten", {"ids": ids}, lambda: -count(), **each)["ids"]


def admit(w: Walk) -> None:
    name = w.text(32)
    tokens, hooks = w.count("/v1/tokens", "tokens"), w.count("/v1/hooks", "hooks")
    w.ask("POST /v1/tokens", {"name": name, "may": "read"}, tokens)
    w.ask("DELETE /v1/tokens/{name}", b"", lambda: -tokens(), at=name)
    url = w.text(2_000, f"{w.other.home.load_info().api_url}/x")
    made = w.ask("POST /v1/hooks", {"url": url, "topics": ["auctions"]}, hooks)
    w.ask("DELETE /v1/hooks/{name}", b"", lambda: -hooks(), at=made["hook"]["name"])
    port = w.other.home.load_info().api_port
    offer = {"name": name, "port": port, "secret": "s" * 16, "specification": w.text(16_384)}
    w.ask("POST /v1/offers", offer)
    w.ask("DELETE /v1/offers/{name}", at=name)


def act(w: Walk) -> None:
    def read_count():
        return w.me.client.call(actor_routes.READ, actor="probe").state.get("count", 0)

    allowed = {"owner": w.me.peer_id, "is_willing": True}
    w.ask(
        "POST /v1/actors/owners",
        allowed,
        lambda: len(w.other.client.call_pages(actor_routes.LIST, "deployments").hosts_for),
        node=w.other,
    )
    w.network.wait_equal()
    guest, hosts = w.network.nodes[2], [w.me.peer_id, w.other.peer_id]
    order = {"name": "probe", "source": w.text(120_000, f"{PROBE}#"), "hosts": hosts, "price": 1}
    order |= {"callers": [guest.peer_id, *w.peers(31)], "readers": w.peers(32)}
    w.ask("POST /v1/actors", order | {"groups": w.most(64)})
    message = {"actor": "probe", "method": "add", "arguments": [1]}
    w.ask("POST /v1/actors/call", message, read_count)
    w.ask("POST /v1/actors/send", message, read_count)
    first = w.me.client.call(actor_routes.READ, actor="probe").holder
    w.ask(
        "POST /v1/actors/move",
        {"actor": "probe"},
        lambda: w.me.client.call(actor_routes.READ, actor="probe").holder != first,
    )
    w.network.wait_equal()
    payment = {"actor": f"probe/{w.text(128)}@{w.me.peer_id}", "amount": 5}
    w.ask("POST /v1/actors/payments", payment, "paid", node=guest)
    w.ask("POST /v1/actors/stop", {"name": "probe", "delete": True})


def work(w: Walk) -> None:
    digest, count = w.me.client.put_blob(b"to be").digest, w.most(64)
    w.ask("POST /v1/tasks/plan", {"capability": "word-count", "count": w.most(100_000)})
    w.ask("POST /v1/ask/plan", {"capability": "word-count"})
    w.ask("POST /v1/ask", {"capability": "word-count", "input": digest}, "task_opened")
    tasks = [{"capability": "summary", "input": digest}] * count
    task, *_ = w.ask("POST /v1/tasks", {"tasks": tasks}, "task_opened", times=count)["tasks"]
    w.wait("a result", f"/v1/tasks/{task}", lambda found: found["state"] == "delivered")
    w.ask("POST /v1/tasks/{prefix}/answer", {}, "work_answered", at=task)
    w.ask("POST /v1/ratings", {"result": task, "right": True})
    proof = wait_until(lambda: read(w.me, f"/v1/tasks/{task}", proof=1), "a proof")
    w.ask("POST /v1/proofs/verify", base64.b64decode(proof["proof"]))
    slow = {"tasks": [{"capability": "summary", "input": w.me.client.put_blob(b"slow").digest}]}
    (task,) = w.me.client.change("POST", "/v1/tasks", object, slow)["tasks"]
    w.ask("POST /v1/hurry", {"tasks": [task] * w.most(512)})
    w.ask("POST /v1/tasks/{prefix}/cancel", at=task)
    run = {"run": task[:32]}
    job = w.ask("POST /v1/jobs", {**run, "name": w.text(100)}, w.count("/v1/jobs", "jobs"))
    w.ask("PUT /v1/jobs", {**run, "total": 3})
    w.ask("PUT /v1/names", {"peer_id": OTHER, "name": w.text(32)})
    w.ask("POST /v1/peers/records/{peer}/forgive", at=OTHER)
    w.ask("POST /v1/functions/sellers", {"capability": "native", "doubted": w.peers(256)})
    w.ask("POST /v1/jobs/{prefix}/cancel", at=job["id"])
    lines = (w.text(500, "slow") + "\n") * w.most(10)
    step = {"capability": "summary", "text": lines, "each": "line", "most": 10}
    steps = {f"step-{number}": step for number in range(w.most(100))}
    graph = w.ask("POST /v1/graphs", {"graph": {"step": steps}}, w.count("/v1/graphs", "graphs"))
    w.ask("POST /v1/graphs/{prefix}/cancel", at=graph["id"])
    wait_until(lambda: read(w.me, f"/v1/graphs/{graph['id']}")["ended_ms"], "its end", 120)


def queue(w: Walk) -> None:
    """No node here sells commands, so the sweep's array has ended, and no guest has a job."""
    order = {"run": "5e" * 16, "name": "sweep", "kind": "exec"}
    job = w.me.client.change("POST", "/v1/jobs", object, order)["id"]
    word = base64.b64encode(bytes(16)).decode()
    given = {"argv": [word], "variables": [], "manifest": "", "seller": OTHER, "may_move": True}
    plan = {"folder": word, "cores": 1, "inputs": [given] * w.most(10_000)}
    plan["arrays"] = [{"seller": OTHER, "sale": word, "manifests": []}]
    w.ask("PUT /v1/jobs/{prefix}/sweep", plan, at=job)
    w.ask("POST /v1/jobs/{prefix}/cover", at=job)
    wait_until(lambda: read(w.me, f"/v1/jobs/{job}")["unfetched"], "the sweep's end")
    w.ask(
        "PUT /v1/jobs/{prefix}/sweep/receipt",
        {"done": 1},
        lambda: read(w.me, f"/v1/jobs/{job}")["done"],
        at=job,
    )
    with pytest.raises((econode.Error, Problem), match="this single detached job"):
        w.ask("PUT /v1/jobs/{prefix}/start", {"spares": []}, at=job)
    w.ask.asked.add("PUT /v1/jobs/{prefix}/start")
    attended = w.me.client.change("POST", "/v1/jobs", object, order | {"run": "5f" * 16})["id"]
    turn = {"folder": word, "cores": 1, "count": 1, "home_only": 0, "is_expecting": False}
    turn["places"] = [{"seller": None, "sale": None, "slots": 1}]
    w.ask("PUT /v1/jobs/{prefix}/sweep/turn", turn, at=attended)
    w.ask("PUT /v1/jobs/{prefix}/checks", {"number": 1}, at=attended)
    with pytest.raises((econode.Error, Problem), match=r"no partner|commands can be paid"):
        w.ask("POST /v1/commands", {"argv": ["true"]})
    w.ask.asked.add("POST /v1/commands")
    for route, body in (
        ("POST /v1/jobs/{prefix}/steps", {"argv": ["true"]}),
        ("POST /v1/jobs/{prefix}/steps/{step}/cancel", b""),
    ):
        with pytest.raises((econode.Error, Problem)):  # a sweep has no container of its own
            w.ask(route, body, at=job)
        w.ask.asked.add(route)
    w.ask("POST /v1/queue/drain")
    with pytest.raises((econode.Error, Problem), match=job[:8]):
        w.ask("POST /v1/queue/{prefix}/cancel", at=job)
    w.ask.asked.add("POST /v1/queue/{prefix}/cancel")


def call(w: Walk) -> None:
    def count_calls():
        return sum(x["calls"] for x in read(w.me, "/v1/tabs")["tabs"])

    text, route = w.text(1 << 20).encode(), "POST /v1/run/{name}"
    w.wait(
        "sellers",
        "/v1/capabilities",
        lambda x: sum(len(c["agents"]) for c in x["capabilities"]) == 6,
    )
    w.ask(route, text, count_calls, at="word-count", by="call")
    with serving(ModelScript(models=("m",))) as server:
        offer = {"url": server.url, "models": [{"name": "m", "id": "m"}]}
        asked = {"messages": [{"role": "user", "content": w.text(100_000)}]}
        for path, body in (
            ("POST /openai/v1/chat/completions", asked),
            ("POST /openai/v1/completions", {"prompt": w.text(100_000)}),
            ("POST /openai/v1/responses", {"input": w.text(100_000)}),
            ("POST /openai/v1/embeddings", {"input": w.text(100_000)}),
            ("POST /openai/v1/rerank", {"query": "a", "documents": [w.text(100_000)]}),
            ("POST /anthropic/v1/messages", asked),
            ("POST /anthropic/v1/messages/count_tokens", asked),
        ):  # the node's own model is free; as in the OpenAI API, a repetition is answered anew
            w.ask("POST /v1/models", offer)
            w.ask(path, body | {"model": "m"})


def strike(w: Walk) -> None:
    odd = w.network.nodes[3]
    (odd.home.path / "differs").touch()
    since = w.me.client.status().position

    def is_outvoted():
        tasks = [{"capability": "word-count", "input": w.me.client.put_blob(os.urandom(8)).digest}]
        (task,) = w.me.client.change("POST", "/v1/tasks", object, {"tasks": tasks})["tasks"]
        wait_until(lambda: w.me.client.task(task).state == "settled", "a result")
        return any(fact["kind"] == "outvoted" for fact in read_facts(w.me, since))

    wait_until(is_outvoted, "a strike", 120)
    (odd.home.path / "differs").unlink()
    w.network.wait_equal()
    w.ask(
        "POST /v1/offers/{name}/again",
        {"risk_bond": True},
        lambda: sum(b"again" in each for each in odd.read_operations()),
        at="word-count",
        node=odd,
    )


def trade(w: Walk) -> None:
    lots = [{"name": w.text(64, n), "limit": 1, "text": w.text(256)} for n in range(w.most(64, 2))]
    order = {"kind": "combinatorial", "direction": "forward", "lots": lots, "cap": 100}
    order |= {"bid_ms": HOUR_MS, "reveal_ms": HOUR_MS}
    opened = w.ask("POST /v1/auctions", order, "auction_began")["auction"]
    w.ask("POST /v1/auctions/{prefix}/cancel", b"", "auction_cancelled", at=opened)
    order |= {"bidders": [w.other.peer_id], "delivery_ms": HOUR_MS, "accept_ms": HOUR_MS}
    opened = w.me.client.change("POST", "/v1/auctions", object, order)["auction"]
    w.network.wait_equal()
    bundles = [{"lots": [lot["name"]], "price": 5} for lot in lots[: RULES.auction_bundles_max]]
    by_other = {"at": opened, "node": w.other}
    w.ask(
        "POST /v1/auctions/{prefix}/bids", {"bundles": bundles}, "auction_bid_committed", **by_other
    )
    w.wait("an award", f"/v1/auctions/{opened}", lambda x: x["summary"]["state"] == "delivering")
    w.ask("POST /v1/auctions/{prefix}/deliveries", {"note": w.text(512)}, "delivered", at=opened)
    w.network.wait_equal()
    w.ask("POST /v1/auctions/{prefix}/acceptances", {}, "delivery_ended", **by_other)


def steer(w: Walk) -> None:
    def wait_for(state):
        w.wait(state, "/v1/variables/show", lambda x: x["summary"]["state"] == state, name="rate")

    choices = [w.text(64, number) for number in range(w.most(64, 2))]
    terms = {"name": "rate", "text": w.text(512), "choices": choices, "initial": 0, "pool": 100}
    terms |= {"rounds": 1, "term_ms": 10_000, "bid_ms": 5_000, "reveal_ms": 3_000, "reserve": 1}
    terms |= {"cap": 50, "deposit": 10, "changes_max": 5}
    w.ask("POST /v1/variables", terms, "variable_opened")
    w.network.wait_equal()
    w.other.client.auctions.bid(
        w.other.client.call(market_routes.VARIABLE, name="rate").summary.auction, 30
    )
    wait_for("term")
    w.ask(
        "POST /v1/variables/value", {"value": choices[1]}, "variable_set", node=w.other, name="rate"
    )
    wait_for("report")
    w.ask("POST /v1/variables/report", {"objective_ppm": 1}, "report_committed", name="rate")


def cross(w: Walk) -> None:
    name, nodes = w.text(32), w.network.nodes
    order = {"name": name, "members": [node.peer_id for node in nodes], "duration_ms": HOUR_MS}
    order |= {"bond": 10_000, "free": 100_000}
    formed = w.ask("POST /v1/committees", order, "committee_proposed")["fact"]["committee"]
    w.ask("POST /v1/committees/consents", {"committee": formed}, "committee_consented")
    for node in nodes[1:]:
        wait_until(lambda node=node: node.client.consent_committee(formed), "a consent")
    w.wait("sellers", "/v1/capabilities", lambda x: len(x["capabilities"]) == 2, committee=name)
    w.ask("POST /v1/crossings", {"to": OTHER, "amount": 7, "to_committee": name}, "exported")
    tasks = [{"capability": "summary", "input": w.me.client.put_blob(b"x").digest}] * w.most(64)
    order = {"tasks": tasks, "funded_by": "main"}
    w.ask("POST /v1/fundings", order, "task_opened", times=len(tasks), committee=name)
    w.pass_time(400 * DAY_S)
    for committee in ("main", name):
        wait_until(lambda committee=committee: w.is_stale(committee), "a stale border")
    w.ask(
        "POST /v1/reopenings",
        {"neighbour": name},
        lambda: sum(b"reopen_border" in x for x in w.me.read_operations()),
        times=2,
    )


def govern(w: Walk) -> None:
    insider = compute_peer_id(INSIDER.public)
    w.ask("POST /v1/members/votes", {"member": insider, "successor": None}, "member_voted")
    votes = make_votes(w.network, key=INSIDER)
    w.ask("POST /v1/evidence", evidence.encode_file(votes, w.network.id), "slashed")
    w.ask("POST /v1/recovery/resume")
    w.ask("POST /v1/members/admissions", {"applicant": w.network.outside[0].peer_id})
    w.ask("POST /v1/members/join", {}, "member_joined", node=w.network.outside[0])
    w.ask("POST /v1/members/leave", b"", "member_left", node=w.network.outside[0])


def stop(w: Walk) -> None:
    with suppress(econode.Error, Problem):  # the repetition finds no node
        w.ask("POST /v1/shutdown")
    assert w.me.process.wait(30) == 0
    w.ask.asked.add("POST /v1/shutdown")


SCENES = (
    upgrade,
    pay,
    decide,
    keep,
    write_together,
    remember,
    admit,
    act,
    call,
    strike,
    work,
    queue,
    trade,
    steer,
    govern,
    cross,
    stop,
)
WORDS = """
import pathlib, time
def count(text):
    return b"%d" % (len(text.split()) + pathlib.Path(__file__).with_name("differs").exists())
def slow(text):
    time.sleep(600 if text.startswith(b"slow") else 0)
    return text
"""


def list_changing_routes() -> set[str]:
    paths = describe_api()["paths"]
    return {f"{m.upper()} {path}" for path in paths for m in paths[path] if m != "get"}


def test_each_changing_route_has_a_scene():
    """Reads the scenes' source, and so needs no node. The walk checks that they really ask."""
    source = "".join(map(inspect.getsource, SCENES))
    assert set(re.findall(r'"([A-Z]+ /[^"]*)"', source)) == list_changing_routes()


def check_backup(node: RealNode, folder: Path) -> None:
    """The stopped node has used every changing route of every feature, so a new feature's files
    are in its home, too. It must come back with all of them."""
    declared = {name for each in load_features() for name in (*each.files, *each.databases)}
    used = {name for name in declared if (node.home.path / name).exists()}
    assert {name for each in load_features() for name in each.databases} <= used
    backup = folder / "used.backup"
    left_out = do(node, "ledger", "backup", backup, "--with-key", "--blobs")["left_out"]
    assert left_out == ["commands"]  # a restored queue would start commands a second time
    node.home.path.rename(folder / "lost")
    do(node, "ledger", "restore", backup, "--votes-are-current")
    assert all((node.home.path / name).exists() for name in used)
    node.start()
    wait_until(lambda: node.client.transfer(node.peer_id, 1), "a payment of the restored node")
    for path, field in (("/v1/jobs", "jobs"), ("/v1/spaces", "spaces")):
        assert read(node, path)[field]


def walk(folder: Path, client, *, is_largest: bool) -> None:
    network = Town(
        folder,
        4,
        1,
        parameters=RULES,
        outsiders=[INSIDER],
        accounts=[ACCOUNT],
        semantics=SUPPORTED - 1,
    )
    (clock := folder / "clock").write_text("0")
    offered = [
        CapabilityConfig(name="word-count", kind="python", target="words:count"),
        CapabilityConfig(
            name="summary", kind="python", target="words:slow", verification="accepted"
        ),
    ]
    for node in (*network.members, *network.outside):
        node.environment = {CLOCK_FILE_VARIABLE: str(clock)}
    for node in network.members[1:]:
        (node.home.path / "words.py").write_text(WORDS)
        network.configure(node, {}, offered)
    try:
        network.start()
        with Proxy() as proxy:
            w = Walk(network, Asker(proxy, client, network.nodes[0]), clock, is_largest)
            for scene in SCENES:
                scene(w)
        check_backup(w.me, folder)
    finally:
        network.end()
    assert w.ask.asked == list_changing_routes()
    assert not [node for node in network.nodes if "Traceback" in node.read_log()]


@pytest.mark.full
@pytest.mark.parametrize("client", [ask_as_person, ask_as_program])
def test_each_change_whose_response_is_lost_is_done_once(tmp_path, client):
    walk(tmp_path, client, is_largest=False)


@pytest.mark.full
def test_each_route_takes_its_largest_request(tmp_path):
    walk(tmp_path, ask_as_program, is_largest=True)
