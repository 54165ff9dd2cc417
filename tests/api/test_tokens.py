"""Tokens of the local API: how they begin and end, and that none gets in another's way."""

import httpx
import pytest

from identity import keys
from node.api import server
from node.api.guard import TokenLimits
from node.api.server import Api, bind
from node.grants import book
from node.routes.table import ROUTES
from node.schemas.answer import KEY_HEADER
from tests.api.streams import open_stream
from tests.waiting import until

TOKEN = "t" * 43
OTHER = keys.compute_peer_id(keys.PrivateKey(bytes([7]) * 32).public)
DAY_MS = 86_400_000
LAST_CHUNK = b"\r\n0\r\n\r\n"


async def make(served, name, may="read", **order):
    answer = await served.client.post("/v1/tokens", json={"name": name, "may": may, **order})
    assert answer.status_code == 200, answer.text
    return {"authorization": f"Bearer {answer.json()['secret']}"}


def read_type(answer):
    return answer.status_code, answer.json()["type"].removeprefix("urn:econode:problem:")


async def test_every_route_says_what_it_needs(served):
    listed = [f"{method} {path}" for method, path in ROUTES]
    served_routes = [
        f"{method} {route.path}"
        for route in served.api.app.routes
        for method in route.methods - {"HEAD"}
    ]
    assert sorted(listed) == sorted(served_routes)


async def test_the_refusal_says_what_is_needed(served):
    headers = await make(served, "eyes")
    body = {"to": OTHER, "amount": 1}
    answer = await served.client.post("/v1/transfers", json=body, headers=headers)
    assert read_type(answer) == (403, "not-allowed")
    detail = (
        "the API token 'eyes' has only the right to read; this request needs one that may trade"
    )
    assert answer.json()["detail"] == detail
    answer = await served.client.get("/v1/tokens", headers=headers)
    assert "the owner's token" in answer.json()["detail"]


async def test_a_revoked_an_expired_and_an_unknown_token(served, monkeypatch):
    short = await make(served, "short", duration_ms=DAY_MS)
    lasting = await make(served, "lasting")
    for headers in (short, lasting):
        assert (await served.client.get("/v1/status", headers=headers)).status_code == 200
    assert (await served.client.delete("/v1/tokens/lasting")).json()["name"] == "lasting"
    now_ms = book.read_clock_ms()
    monkeypatch.setattr(book, "read_clock_ms", lambda: now_ms + DAY_MS)
    for headers, problem in (
        (short, "token-expired"),
        (lasting, "token-revoked"),
        ({"authorization": f"Bearer {'x' * 43}"}, "unauthorised"),
    ):
        answer = await served.client.get("/v1/status", headers=headers)
        assert read_type(answer) == (401, problem)
        assert answer.headers["www-authenticate"] == "Bearer"
    assert read_type(await served.client.delete("/v1/tokens/lasting")) == (404, "not-found")
    await make(served, "short")  # in place of the expired one


async def test_event_streams_end_with_their_token(served, monkeypatch):
    ended = await make(served, "ended")
    going = await make(served, "going")
    monkeypatch.setitem(served.client.headers, "authorization", ended["authorization"])
    async with open_stream(served, "/v1/events?from=0") as (_, stream):
        monkeypatch.setitem(served.client.headers, "authorization", going["authorization"])
        async with open_stream(served, "/v1/events?from=0") as (_, other):
            assert await stream.read_event() is not None
            assert await other.read_event() is not None
            owner = {"authorization": f"Bearer {TOKEN}"}
            await served.client.delete("/v1/tokens/ended", headers=owner)
            assert await stream.read_to(LAST_CHUNK)
            await until(lambda: len(served.api._streams) == 1)


async def test_an_event_stream_ends_when_its_token_expires(served, monkeypatch):
    headers = await make(served, "short", duration_ms=DAY_MS)
    now_ms = server.read_clock_ms()
    monkeypatch.setattr(server, "read_clock_ms", lambda: now_ms + DAY_MS - 200)
    monkeypatch.setitem(served.client.headers, "authorization", headers["authorization"])
    async with open_stream(served, "/v1/events?from=0") as (_, stream):
        assert await stream.read_event() is not None
        assert await stream.read_to(LAST_CHUNK)


async def test_no_token_uses_up_the_limits_of_another(served, nursery):
    api = Api(served.node, TOKEN, limits=TokenLimits(requests_per_s=0.001, burst=2))
    port = await nursery.start(api.serve, bind("127.0.0.1", 0))
    wild, calm = await make(served, "wild"), await make(served, "calm")
    owner = {"authorization": f"Bearer {TOKEN}"}
    async with httpx.AsyncClient(base_url=f"http://127.0.0.1:{port}", trust_env=False) as client:
        for headers in (wild, calm, owner):
            answers = [await client.get("/v1/status", headers=headers) for _ in range(3)]
            assert [answer.status_code for answer in answers] == [200, 200, 429]
    api.stop()


async def test_each_token_has_idempotency_keys_of_its_own(served):
    first, second = await make(served, "a", "trade"), await make(served, "b", "trade")
    for headers, amount in ((first, 1), (second, 2), (first, 1), (second, 2), ({}, 4)):
        body = {"to": OTHER, "amount": amount}
        keyed = {**headers, KEY_HEADER: "1"}
        assert (await served.client.post("/v1/transfers", json=body, headers=keyed)).is_success
    stake = (await served.client.get("/v1/stake", params={"account": OTHER})).json()
    assert stake["accounts"][0]["free"] == 7


async def test_a_secret_is_told_once_and_kept_nowhere(served, caplog):
    order = {"name": "shop", "may": "trade", "limit": 5, "period": "day"}
    made = await served.client.post("/v1/tokens", json=order, headers={KEY_HEADER: "k"})
    secret = made.json()["secret"]
    assert secret not in repr(served.node.kept_answers.kept)
    listed = await served.client.get("/v1/tokens")
    assert listed.json()["tokens"] == [made.json()["token"]]
    assert secret not in listed.text + caplog.text
    again = await served.client.post("/v1/tokens", json=order, headers={KEY_HEADER: "other"})
    assert read_type(again) == (409, "name-taken")


@pytest.mark.parametrize(
    ("order", "where"),
    [
        ({"name": "a b"}, "$.name"),
        ({"name": ""}, "$.name"),
        ({"may": "everything"}, "$.may"),
        ({"may": "models", "spaces": ["lab"]}, "spaces"),
        ({"limit": 5}, "limit"),
        ({"may": "trade", "limit": 0}, "$.limit"),
        ({"may": "trade", "limit": 1 << 64}, "$.limit"),
        ({"may": "trade", "period": "day"}, "period"),
        ({"may": "trade", "limit": 5, "period": "year"}, "$.period"),
        ({"duration_ms": 0}, "$.duration_ms"),
    ],
)
async def test_an_order_that_means_nothing_is_refused(served, order, where):
    body = {"name": "shop", "may": "read", **order}
    answer = await served.client.post("/v1/tokens", json=body)
    assert (read_type(answer), answer.json()["where"]) == ((400, "invalid-request"), where)
    assert (await served.client.get("/v1/tokens")).json()["tokens"] == []


async def test_there_is_an_end_to_the_number_of_tokens(served, monkeypatch):
    monkeypatch.setattr(book, "GRANTS_MAX", 2)
    monkeypatch.setattr(book, "REVOKED_MAX", 1)
    for name in ("a", "b"):
        await make(served, name)
    answer = await served.client.post("/v1/tokens", json={"name": "c", "may": "read"})
    assert read_type(answer) == (409, "too-many-tokens")
    for name in ("a", "b"):
        await served.client.delete(f"/v1/tokens/{name}")
    await make(served, "c")
    assert len(served.node.grants._grants) == 2
