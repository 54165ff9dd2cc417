"""Tokens with a spending limit on real nodes: no crowd of requests passes one, no restart forgets
what was spent, and what a request did not cost is given back."""

import json
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from copy import copy
from pathlib import Path
from urllib.parse import urlsplit

import pytest
import trio

import econode
from econode.machine.syncing import write_atomic
from node.extras.auctions.schemas import AuctionLot, AuctionOrder
from node.extras.cells import routes as cell_routes
from node.machine.clock import CLOCK_FILE_VARIABLE
from node.problem import Problem
from node.routes import core as core_routes
from node.schemas.tasks import TaskRequest
from tests.system.conftest import DURATION_MS
from tests.system.holder import OTHER, Holder
from tests.system.lossy import read_facts, unstored_responses
from tests.system.network import FREE, run_alone, wait_until
from tests.waiting import until

CROWD, AMOUNT, FEE, LIMIT = 1_000, 3, 1, 1_000
DAY_S = 86_400


@pytest.fixture(scope="module")
def alone(tmp_path_factory):
    """A committee of one, whose clock a test may put forward."""
    folder = tmp_path_factory.mktemp("alone")
    clock = folder / "clock"
    clock.write_text("0")
    values = {("api", "requests_under_way_max"): 2 * CROWD, ("api", "requests_per_s"): 10 * CROWD}
    with run_alone(folder, values, {CLOCK_FILE_VARIABLE: str(clock)}) as node:
        yield node


def get_free(node, peer):
    (account,) = node.client.stake(peer).accounts
    return account.free


class Crowd:
    """CROWD payments that are sent at one moment, each on a connection of its own."""

    def __init__(self, holder):
        info = holder.node.home.load_info()
        self.address = (info.api_address, info.api_port)
        body = json.dumps({"to": OTHER, "amount": AMOUNT})
        self.request = (
            f"POST /v1/transfers HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n"
            f"Authorization: Bearer {holder.secret}\r\n\r\n{body}"
        ).encode()
        self.connecting = trio.CapacityLimiter(32)  # the node's queue of them is short
        self.connected, self.statuses = 0, []
        self.all_connected = trio.Event()

    async def pay(self):
        async with self.connecting:
            stream = await trio.open_tcp_stream(*self.address)
        async with stream:
            self.connected += 1
            if self.connected == CROWD:
                self.all_connected.set()
            await self.all_connected.wait()
            await stream.send_all(self.request)
            answer = await stream.receive_some()
            self.statuses.append(int(answer.split()[1]))


async def test_a_crowd_of_requests_never_passes_a_limit(alone):
    holder, before = Holder(alone, "crowd", limit=LIMIT), get_free(alone, OTHER)
    crowd, sums = Crowd(holder), []
    async with trio.open_nursery() as nursery:
        for _ in range(CROWD):
            nursery.start_soon(crowd.pay)
        await crowd.all_connected.wait()
        while len(crowd.statuses) < CROWD:
            sums.append(sum(await trio.to_thread.run_sync(holder.read)))
    paid = LIMIT // (AMOUNT + FEE)
    assert Counter(crowd.statuses) == {200: paid, 403: CROWD - paid}
    assert max(sums) <= LIMIT
    assert get_free(alone, OTHER) - before == paid * AMOUNT
    await until(lambda: holder.read() == (LIMIT, 0))


def test_sums_outlive_the_end_of_the_process(alone):
    holder = Holder(alone, "builder", limit=500)
    assert holder.pay(99).status_code == 200
    lot = {"name": "wall", "limit": 200}
    order = {"kind": "first_price", "direction": "reverse", "lots": [lot]}
    times = {"bid_ms": 3_600_000, "reveal_ms": 3_600_000}
    opened = holder.ask("POST", "/v1/auctions", json=order | times)
    assert opened.status_code == 200, opened.text
    assert holder.read() == (101, 200)
    alone.kill()
    alone.start_alone()
    assert sum(holder.read()) == 301
    wait_until(lambda: holder.read() == (101, 200), "what the log says of the two")
    refused = holder.pay(199)
    assert (refused.status_code, refused.json()["type"]) == (
        403,
        "urn:econode:problem:limit-reached",
    )
    assert "199 left of 500 per day" in refused.json()["detail"]
    assert "the next day begins at" in refused.json()["detail"]
    assert holder.read() == (101, 200)
    cancelled = holder.ask("POST", f"/v1/auctions/{opened.json()['auction']}/cancel")
    assert cancelled.status_code == 200, cancelled.text
    wait_until(lambda: holder.read() == (102, 0), "the budget given back")
    assert holder.pay(199).status_code == 200


def check_foreign(answer):
    assert (answer.status_code, answer.json()["type"]) == (403, "urn:econode:problem:not-own-work")


def test_a_token_cancels_only_its_own_jobs_and_auctions_also_after_a_restart(alone):
    maker, other = Holder(alone, "maker"), Holder(alone, "meddler", "operate")
    sale = {"kind": "english", "direction": "forward", "lots": [{"name": "free", "limit": 1}]}
    sale |= {"bid_ms": 3_600_000, "increment": 1, "cap": 10}  # it reserves no credits

    def begin(ask, run):
        job = ask("POST", "/v1/jobs", json={"run": run * 32, "name": "job", "key": run}).json()
        auction = ask("POST", "/v1/auctions", json=sale).json()
        return [f"/v1/jobs/{job['id']}/cancel", f"/v1/auctions/{auction['auction']}/cancel"]

    owner = copy(maker)
    owner.secret = alone.home.load_token()
    own, left, owners = begin(maker.ask, "a"), begin(maker.ask, "b"), begin(owner.ask, "c")
    alone.kill()
    alone.start_alone()
    for path in own + owners:
        check_foreign(other.ask("POST", path))
    for path in owners:
        check_foreign(maker.ask("POST", path))
    check_foreign(other.ask("PUT", "/v1/jobs", json={"run": "a" * 32, "closed": True}))
    tasks = [{"capability": "any", "input": "0" * 64}]
    check_foreign(other.ask("POST", "/v1/tasks", json={"tasks": tasks, "run": "a" * 32}))
    for holder, paths in ((maker, own), (owner, left + owners)):
        assert [holder.ask("POST", path).json()["state"] for path in paths[:2]] == ["cancelled"] * 2


def test_a_token_changes_only_its_own_offers(alone, words_service):
    maker, other = Holder(alone, "lender", "operate"), Holder(alone, "rival", "operate")
    offer = {"name": "lent", "port": urlsplit(words_service.url).port, "secret": "s" * 16}
    assert maker.ask("POST", "/v1/offers", json=offer).is_success
    check_foreign(other.ask("POST", "/v1/offers", json=offer | {"price": 1}))
    check_foreign(other.ask("DELETE", "/v1/offers/lent"))
    assert maker.ask("DELETE", "/v1/offers/lent").is_success


def test_a_refusal_by_the_committee_costs_its_fee(alone):
    holder = Holder(alone, "rich", limit=10 * FREE)
    assert holder.pay(5 * FREE).json()["type"] == "urn:econode:problem:insufficient-credits"
    wait_until(lambda: holder.read() == (FEE, 0), "the amount given back")


def test_a_change_that_is_repeated_is_put_aside_once(alone):
    holder, key = Holder(alone, "stubborn", limit=30), {"Idempotency-Key": "again"}
    answers = [
        holder.ask("POST", "/v1/transfers", json={"to": OTHER, "amount": 20}, headers=key)
        for _ in range(3)
    ]
    assert {answer.content for answer in answers} == {answers[0].content}
    assert (answers[0].status_code, holder.read()) == (200, (21, 0))


def test_a_new_day_has_a_limit_of_its_own(alone):
    holder, whole = Holder(alone, "daily", limit=50), Holder(alone, "gift", limit=50, period=None)
    key = {"Idempotency-Key": "tomorrow"}
    order = {"json": {"to": OTHER, "amount": 9}, "headers": key}
    for each in (holder, whole):
        assert each.pay(44).status_code == 200
        assert each.ask("POST", "/v1/transfers", **order).status_code == 403
    write_atomic(Path(alone.environment[CLOCK_FILE_VARIABLE]), b"%d" % DAY_S)
    assert holder.read() == (0, 0)
    assert holder.ask("POST", "/v1/transfers", **order).status_code == 200
    refused = whole.ask("POST", "/v1/transfers", **order)
    assert (refused.status_code, whole.read()) == (403, (45, 0))
    assert "5 left of 50 in all" in refused.json()["detail"]


def test_a_task_costs_what_was_paid_for_it(village):
    """Its escrow is put aside until it has ended; what a refused one would have cost comes back."""
    node = village.nodes[0]
    wait_until(lambda: "words" in str(node.client.capabilities()), "somebody who counts words")
    holder = Holder(node, "counter", limit=1_000)
    blob = holder.ask("PUT", "/v1/blobs", content=b"to be or not to be").json()["digest"]

    def submit(budget, capability="words"):
        tasks = [{"capability": capability, "input": blob}]
        order = {"tasks": tasks, "budget": budget, "duration_ms": DURATION_MS}
        return holder.ask("POST", "/v1/tasks", json=order)

    assert submit(100, "nothing").status_code == 404
    assert submit(1_000).json()["type"] == "urn:econode:problem:limit-reached"
    assert holder.read() == (0, 0)
    answer = submit(100)
    assert answer.status_code == 200, answer.text
    spent, reserved = holder.read()
    assert spent + reserved > 100
    (task,) = answer.json()["tasks"]
    wait_until(lambda: node.client.task(task).ended_ms, "the task ended")
    wait_until(lambda: holder.read()[1] == 0, "the rest given back")
    me, paid = node.peer_id, 0
    for entry in node.client.facts(answer.json()["position"], 200).entries:
        moves = [move for fact in entry.facts if fact.get("task") == task for move in fact["moves"]]
        paid += sum(m["amount"] * ((m["source"] == me) - (m["target"] == me)) for m in moves)
    assert holder.read() == (paid, 0)
    assert FEE < paid < spent + reserved
    node.client.call(core_routes.REVOKE_TOKEN, name="counter")


def test_bids_put_aside_what_they_lock_until_others_have_won(village):
    seller, rival = village.nodes[1].client, village.nodes[2].client
    holder = Holder(village.nodes[0], "bidder", limit=100)
    watcher = Holder(village.nodes[0], "watcher", "read")
    lot = AuctionLot(name="lamp", limit=10)
    terms = {"direction": "forward", "lots": (lot,), "cap": 60}
    english = AuctionOrder(kind="english", bid_ms=120_000, increment=1, **terms)
    sealed = AuctionOrder(kind="first_price", bid_ms=12_000, reveal_ms=8_000, **terms)
    lamp, other = seller.auctions.open(english).auction, seller.auctions.open(sealed).auction

    def bid(auction, price):
        answer = holder.ask("POST", f"/v1/auctions/{auction}/bids", json={"price": price})
        return answer.json().get("said", answer.json().get("type"))

    node = village.nodes[0].client
    wait_until(lambda: node.auctions.show(lamp) and node.auctions.show(other), "both are known")
    assert bid(lamp, 20) == "placed"
    assert sum(holder.read()) == 20 + FEE
    wait_until(lambda: rival.auctions.bid(lamp, 30), "a better bid")
    wait_until(lambda: holder.read() == (FEE, 0), "the first bid given back")
    assert bid(other, 15) == "sealed"
    assert sum(holder.read()) == 60 + 3 * FEE
    assert bid(lamp, 40) == "urn:econode:problem:limit-reached"
    assert holder.ask("GET", f"/v1/auctions/{other}").json()["own"] != []
    assert watcher.ask("GET", f"/v1/auctions/{other}").json()["own"] == []
    wait_until(lambda: holder.read() == (15 + 3 * FEE, 0), "what the winner pays")
    for name in ("bidder", "watcher"):
        node.call(core_routes.REVOKE_TOKEN, name=name)


def test_a_lock_costs_its_fees_and_its_deposit_counts_only_while_it_is_held(alone):
    holder = Holder(alone, "cron", limit=300)
    with econode.connect(url=holder.options["base_url"], token=holder.secret) as job:
        for turn in range(3):
            with job.lock("backup"):
                assert holder.read()[1] > 256
                with pytest.raises(econode.Refused, match="limit"):
                    job.set_cell("another", "x")
            assert holder.read() == (2 * FEE * (turn + 1), 0)


def test_a_cell_counts_as_much_as_it_locks(alone):
    holder = Holder(alone, "keeper", limit=1_000)
    for size, locked in ((10, 266), (100, 356), (10, 266), (100, 356)):
        assert holder.ask("PUT", "/v1/cells/value?name=notes", content=bytes(size)).is_success
        wait_until(lambda locked=locked: holder.read()[1] == locked, f"{locked} are reserved")
    alone.client.call(cell_routes.DELETE, name="notes")
    wait_until(lambda: holder.read() == (4 * FEE, 0), "the deposit is free")


@pytest.mark.parametrize("may", ["trade", "operate"])
def test_no_token_changes_a_name_or_gives_up_prepaid_calls(alone, may):
    holder = Holder(alone, f"namer-{may}", may)
    alone.client.call(cell_routes.WRITE, OTHER.encode(), name="names/alice", lasts_ms=0)
    for method, name in (
        ("PUT", "names/alice"),
        ("DELETE", "names/alice"),
        ("DELETE", "prepaid/0"),
    ):
        for owner in ({}, {"owner": alone.peer_id}):
            answer = holder.ask(method, "/v1/cells/value", params={"name": name, **owner})
            assert answer.status_code == 403


def test_a_token_is_charged_all_that_a_sealed_task_costs(own_network):
    buyer = own_network.nodes[0]
    holder = Holder(buyer, "sealer", limit=5_000)
    with econode.connect(url=holder.options["base_url"], token=holder.secret) as job:
        since = buyer.client.status().position + 1
        job.run("word-count", b"to be or not", sealed=True)
        wait_until(lambda: not holder.read()[1], "the task is settled")
        facts = read_facts(buyer, since)
    me, left = buyer.peer_id, 0
    for fact in (x for x in facts if x["kind"] != "fees_shared"):
        left += sum(
            x["amount"] * ((x["source"] == me) - (x["target"] == me)) for x in fact["moves"]
        )
    assert any(fact["kind"] == "key_given" for fact in facts)
    assert holder.read()[0] == left


def connect(holder):
    return econode.connect(url=holder.options["base_url"], token=holder.secret)


def test_the_fees_for_keys_count_when_sealed_tasks_wait_for_a_limit(own_network):
    """The limit has room for the escrows of all, but not for their keys as well."""
    node = own_network.nodes[0]
    with econode.connect(node.home.path) as owner:
        escrow = owner.plan("word-count", budget=200)["escrow"]
    with connect(Holder(node, "sealed-job", limit=3 * escrow + 10)) as job:
        outcomes = job.map("word-count", ["a", "a b", "a b c"], budget=200, sealed=True)
        assert sorted(done.result for done in outcomes) == [b"1", b"2", b"3"]


def test_a_task_waits_for_what_the_tokens_last_task_gives_back(own_network):
    node = own_network.nodes[0]
    with connect(Holder(node, "one-by-one", limit=1_000)) as job:
        for _ in range(4):
            assert job.run("word-count", "a b", budget=600) == b"2"


def test_requests_of_one_token_at_one_moment_wait_for_one_another(own_network):
    node = own_network.nodes[0]
    with connect(Holder(node, "at-once", limit=1_000)) as job, ThreadPoolExecutor() as pool:
        results = pool.map(lambda x: job.run("word-count", x, budget=600), "abc")
        assert list(results) == [b"1"] * 3


def test_a_token_answers_only_its_own_tasks_and_graphs(own_network):
    node = own_network.nodes[0]
    maker, other = Holder(node, "author"), Holder(node, "stranger")
    with connect(maker) as job, connect(other) as reader, ThreadPoolExecutor() as pool:
        task = job.submit("summary", "a b", accept_ms=600_000)
        wait_until(lambda: node.client.task(task).state == "delivered", "the result")
        waiting = pool.submit(reader.wait, task)
        check_foreign(other.ask("POST", f"/v1/tasks/{task}/cancel"))
        check_foreign(other.ask("POST", f"/v1/tasks/{task}/answer", json={"paid_ppm": 0}))
        check_foreign(other.ask("POST", "/v1/hurry", json={"tasks": [task]}))
        graph = job.submit_graph({"step": {"count": {"capability": "word-count", "text": "a"}}})
        check_foreign(other.ask("POST", f"/v1/graphs/{graph}/cancel"))
        check_foreign(other.ask("POST", f"/v1/jobs/{graph}/cancel"))
        assert job.wait(task) == waiting.result() == b"2"
        assert job.wait_graph(graph).results["count"] == b"1"


def test_a_graph_whose_response_was_not_stored_is_not_refused_when_repeated(own_network):
    node = own_network.nodes[0]
    step = {"capability": "word-count", "text": "a b", "budget": 100}
    holder = Holder(node, "grapher", limit=1_000)
    with connect(holder) as job:
        with unstored_responses(node):
            graph = job.submit_graph({"step": {"count": step}}, key="once")
        job.wait_graph(graph)
        wait_until(lambda: not holder.read()[1], "the task is settled")
        assert holder.pay(1_000 - holder.read()[0] - FEE).is_success
        assert job.submit_graph({"step": {"count": step}}, key="once") == graph


def test_sealed_tasks_leave_the_account_the_fees_for_their_keys(own_network):
    """Without a key nobody can run the task, and the requester pays for that."""
    node, other = own_network.nodes[2], own_network.nodes[3]
    with econode.connect(node.home.path) as owner:
        escrow = owner.plan("word-count", budget=200)["escrow"]
        away = get_free(node, node.peer_id) - FEE - (2 * escrow + FEE)
        node.client.transfer(other.peer_id, away)
        outcomes = list(owner.map("word-count", ["a", "a b"], budget=200, sealed=True))
    other.client.transfer(node.peer_id, away)
    assert sorted(done.result for done in outcomes) == [b"1", b"2"]


def test_tasks_that_are_not_paced_leave_the_fees_for_their_keys_too(own_network):
    node, other = own_network.nodes[2], own_network.nodes[3]
    client = node.client
    task = TaskRequest(capability="word-count", input=client.put_blob(b"a b", sealed=True).digest)
    with econode.connect(node.home.path) as owner:
        escrow = owner.plan("word-count", budget=200)["escrow"]
        away = get_free(node, node.peer_id) - FEE - (2 * escrow + FEE)
        client.transfer(other.peer_id, away)
        with pytest.raises(Problem, match="fees for sharing the keys"):
            client.submit_tasks([task, task], 200)
        away += escrow - FEE
        client.transfer(other.peer_id, escrow - FEE)
        (cut,) = client.submit_tasks([task], 200).tasks  # its whole escrow would leave nothing
        assert owner.wait(cut) == b"2"
    other.client.transfer(node.peer_id, away)
