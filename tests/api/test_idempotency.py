"""A change that is sent twice under one key is carried out once, also over a restart."""

import sqlite3
from contextlib import closing

import httpx
import pytest
import trio
from msgspec import msgpack
from msgspec.structs import replace

from identity import keys
from identity.envelope import parse
from node.api.idempotency import BEGUN, KEY_CHARS_MAX, Idempotent
from node.ledger import kept_answers
from node.ledger.kept_answers import AnswerStore
from node.ledger.ledger import Ledger
from node.ledger.rows import decode_list
from node.problem import Problem
from node.schemas.answer import KEY_HEADER
from node.schemas.kept import ANSWERS_KEPT_MAX, KeptAnswer
from node.services.once import Begun
from protocols.ledger.operations.operation import Transfer, decode_operation
from tests.system.network import Network, wait_until

OTHER = keys.compute_peer_id(keys.PrivateKey(bytes([7]) * 32).public)


async def _pay(served, key, amount=1):
    body = {"to": OTHER, "amount": amount}
    return await served.client.post("/v1/transfers", json=body, headers={KEY_HEADER: key})


async def _read_paid(served):
    stake = (await served.client.get("/v1/stake", params={"account": OTHER})).json()
    return stake["accounts"][0]["free"]


async def test_the_same_request_is_carried_out_once_and_answered_twice(served):
    first, second = await _pay(served, "a"), await _pay(served, '"a"')
    assert first.status_code == 200
    assert (second.status_code, second.content) == (200, first.content)
    assert second.headers["content-type"] == first.headers["content-type"]
    assert await _read_paid(served) == 1
    assert (await _pay(served, "b")).status_code == 200
    assert await _read_paid(served) == 2


async def test_a_key_names_one_request(served):
    await _pay(served, "a")
    other = await _pay(served, "a", amount=2)
    assert (other.status_code, other.json()["type"]) == (422, "urn:econode:problem:key-reused")
    elsewhere = await served.client.post("/v1/bonds", json={"amount": 1}, headers={KEY_HEADER: "a"})
    assert elsewhere.status_code == 422
    assert await _read_paid(served) == 1


async def test_a_refusal_is_an_answer_too(served):
    first, second = await _pay(served, "a", 10**9), await _pay(served, "a", 10**9)
    assert first.status_code == 400
    assert second.content == first.content
    assert second.headers["content-type"] == "application/problem+json"


async def test_a_request_under_way_is_not_begun_again(served, monkeypatch):
    go_on, begun, transfer = trio.Event(), trio.Event(), served.node.transfer

    async def wait(to, amount):
        begun.set()
        await go_on.wait()
        return await transfer(to, amount)

    monkeypatch.setattr(served.node, "transfer", wait)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_pay, served, "a")
        await begun.wait()
        again = await _pay(served, "a")
        assert (again.status_code, again.json()["type"]) == (409, "urn:econode:problem:in-flight")
        assert (await _pay(served, "a", amount=2)).status_code == 422
        go_on.set()
    assert (await _pay(served, "a")).status_code == 200
    assert await _read_paid(served) == 1


async def test_what_the_node_could_not_do_now_may_be_tried_again(served, monkeypatch):
    transfer, broken = served.node.transfer, True

    async def fail(to, amount):
        if broken:
            raise Problem("committee-halted", "it is halted", status=503)
        return await transfer(to, amount)

    monkeypatch.setattr(served.node, "transfer", fail)
    assert (await _pay(served, "a")).status_code == 503
    broken = False
    assert (await _pay(served, "a")).status_code == 200


async def test_a_fault_is_kept_since_it_may_have_done_something(served, monkeypatch):
    async def fail(to, amount):
        raise RuntimeError("a bug")

    monkeypatch.setattr(served.node, "transfer", fail)
    assert (await _pay(served, "a")).status_code == 500
    monkeypatch.undo()
    assert (await _pay(served, "a")).status_code == 500
    assert (await _pay(served, "b")).status_code == 200


async def test_what_a_crash_interrupted_is_not_known(served):
    kept = served.node.kept_answers
    await _pay(served, "a")
    kept.kept["a"] = KeptAnswer(kept.kept["a"].request)
    again = await _pay(served, "a")
    assert (again.status_code, again.json()["type"]) == (409, "urn:econode:problem:outcome-unknown")
    assert await _read_paid(served) == 1


async def test_a_request_that_is_cut_off_is_no_fault_and_may_come_again(served):
    """As it is when the node stops while a payment waits for its committee."""

    async def app(scope, receive, send):
        if waits.pop():
            await trio.sleep_forever()
        await send({"type": "http.response.start", "status": 200, "headers": []})
        await send({"type": "http.response.body", "body": b"done"})

    async def receive():
        return {"type": "http.request", "body": b"", "more_body": False}

    async def send(message):
        sent.append(message)

    waits, sent = [False, True], []
    keyed = Idempotent(app, served.node.kept_answers)
    headers = [(KEY_HEADER.lower().encode(), b"cut")]
    scope = {"type": "http", "method": "POST", "path": "/", "query_string": b"", "headers": headers}
    with trio.move_on_after(0.01) as cut:
        await keyed(scope, receive, send)
    assert cut.cancelled_caught
    assert not sent
    await keyed(scope, receive, send)
    assert sent[-1]["body"] == b"done"


@pytest.mark.parametrize("key", ["", "x" * (KEY_CHARS_MAX + 1), "a b", "é", '"'])
async def test_a_key_that_is_none_is_refused(served, key):
    answer = await served.client.post(
        "/v1/transfers", json={"to": OTHER, "amount": 1}, headers={KEY_HEADER: key.encode()}
    )
    assert answer.status_code == 400
    assert answer.json()["where"] == KEY_HEADER


async def test_every_change_takes_a_key(served):
    document = (await served.client.get("/openapi.json")).json()
    for path, item in document["paths"].items():
        for method, operation in item.items():
            names = {each["name"] for each in operation.get("parameters", ())}
            assert (KEY_HEADER in names) is (method != "get"), (method, path)


async def test_the_ledger_keeps_the_last_answers(tmp_path):
    async with Ledger.open(tmp_path / "l.sqlite3", bytes(32)) as ledger:
        answers = AnswerStore(ledger)
        kept = KeptAnswer(bytes(32), 200, "application/json", b"{}")
        rows = [
            (f"k{i}", kept.request, 200, kept.media, kept.body) for i in range(ANSWERS_KEPT_MAX)
        ]
        await ledger.change([("INSERT INTO answers VALUES (?, ?, ?, ?, ?)", rows)])
        await answers.write("last", kept)
        assert await answers.read("last") == kept
        assert await answers.read("k1") == kept
        assert await answers.read("k0") is None
        await answers.write("last", None)
        assert await answers.read("last") is None


async def test_nobody_pushes_out_the_keys_of_another(tmp_path, monkeypatch):
    monkeypatch.setattr(kept_answers, "ANSWERS_KEPT_MAX", 20)
    kept, tokens = KeptAnswer(bytes(32), 200, "application/json", b"{}"), [1, 12]
    async with Ledger.open(tmp_path / "l.sqlite3", bytes(32)) as ledger:
        answers = AnswerStore(ledger, lambda: tokens)
        for key in ("invoice", "12/invoice"):
            await answers.write(key, kept)
        for number in range(50):
            await answers.queue(f"1/{number}", kept)
            await answers.write(f"lock-{number}", replace(kept, is_routine=True))
        keys = ("invoice", "12/invoice", "1/49", "lock-49", "1/0", "lock-0")
        assert [await answers.read(key) for key in keys] == [kept] * 4 + [None] * 2
        tokens.remove(12)
        await answers.write("another", kept)
        assert [await answers.read(key) for key in keys[:3]] == [kept, None, kept]


async def test_an_old_long_answer_gives_way_and_its_key_stays(tmp_path, monkeypatch):
    monkeypatch.setattr(kept_answers, "LONG_ANSWERS_BYTES_MAX", 250_000)
    kept = KeptAnswer(bytes(32), 200, "application/json", bytes(100_000))
    async with Ledger.open(tmp_path / "l.sqlite3", bytes(32)) as ledger:
        answers = AnswerStore(ledger)
        for key in "abc":
            await answers.write(key, kept)
        oldest, *others = [await answers.read(key) for key in "abc"]
    assert others == [kept, kept]
    assert (oldest.request, oldest.status) == (kept.request, 409)
    assert b"done-already" in oldest.body


async def test_a_secret_is_repeated_from_memory_and_never_stored(served):
    asked = {"json": {"name": "job", "may": "read"}, "headers": {KEY_HEADER: "a"}}
    first, again = [(await served.client.post("/v1/tokens", **asked)).json() for _ in "12"]
    assert first == again
    stored = served.node.kept_answers.kept["a"].body.decode()
    assert "done-already" in stored
    assert first["secret"] not in stored


@pytest.mark.networks
def test_an_answer_outlives_a_crash(tmp_path):
    network = Network(tmp_path, 1)
    node = network.nodes[0]
    try:
        node.start("--allow-single")
        first = _pay_real(node)
        node.kill()
        node.start("--allow-single")
        assert _pay_real(node) == first
        node.kill()
        _forget_answer(node)
        node.start("--allow-single")
        assert _pay_real(node) == first
        assert node.client.stake(OTHER).accounts[0].free == 5
    finally:
        network.end()


def _forget_answer(node):
    """As if the node had ended between executing the payment and keeping its answer."""
    with closing(sqlite3.connect(node.home.ledger_path)) as db, db:
        rows = db.execute("SELECT committee, operations FROM batches WHERE position > 0").fetchall()
        (begun,) = [
            Begun(committee, 0, statement)
            for committee, packed in rows
            for statement in decode_list(packed)
            if isinstance(
                decode_operation(parse(statement, size_max=1 << 20).payload).body, Transfer
            )
        ]
        done = db.execute(
            "UPDATE answers SET status = 0, media = ?, body = ?", (BEGUN, msgpack.encode(begun))
        )
        assert done.rowcount == 1


def _read_body(statement):
    return decode_operation(parse(statement, size_max=1 << 20).payload).body


def _pay_real(node):
    wait_until(lambda: node.client.status(), "a node that answers")
    info = node.home.load_info()
    answer = httpx.post(
        f"http://127.0.0.1:{info.api_port}/v1/transfers",
        json={"to": OTHER, "amount": 5},
        headers={"authorization": f"Bearer {node.home.load_token()}", KEY_HEADER: "once"},
        trust_env=False,
        timeout=30,
    )
    assert answer.status_code == 200
    return answer.content
