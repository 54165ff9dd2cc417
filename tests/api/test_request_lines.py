"""Requests on a request line pass the same checks as those by HTTP."""

import json
from contextlib import asynccontextmanager

import pytest
from trio_websocket import ConnectionClosed, open_websocket

from econode.client import request_line as line
from econode.client.transport import FREQUENT
from node.routes.table import ROUTES
from tests.api.conftest import TOKEN
from tests.api.test_tokens import make

BLOB = line.encode_request("PUT", "/v1/blobs", {}, {}, b"an input")


@asynccontextmanager
async def open_line(served, authorization=f"Bearer {TOKEN}"):
    async with open_websocket(
        "127.0.0.1",
        served.port,
        line.PATH,
        use_ssl=False,
        subprotocols=[line.SUBPROTOCOL],
        extra_headers=[(b"authorization", authorization.encode())],
    ) as socket:
        yield socket


async def ask(socket, request):
    await socket.send_message(line.encode_frame(line.REQUEST, 7, request))
    ((kind, number, body),) = line.pop_frames(bytearray(await socket.get_message()))
    assert (kind, number) == (line.END, 7)
    status, content, _ = line.decode_response(body)
    return status, json.loads(content)


def test_client_and_node_agree_on_what_a_line_carries():
    for (method, path), route in ROUTES.items():
        assert bool(FREQUENT.fullmatch(f"{method} {path[4:]}")) == route.is_frequent, path


@pytest.mark.parametrize("may", ["read", "models", "trade"])
@pytest.mark.parametrize(
    ("method", "path", "params", "headers"),
    [
        ("PUT", "/v1/blobs", {}, {}),
        ("PUT", "/v1/blobs", {"sealed": "perhaps"}, {}),
        ("POST", "/v1/tasks", {}, {"idempotency-key": "no spaces"}),
        ("POST", "/v1/tasks", {}, {}),
        ("POST", "/v1/run/echo", {"wrong_cost": -1}, {}),
    ],
)
async def test_a_response_equals_that_by_http(served, may, method, path, params, headers):
    token = await make(served, "one", may)
    by_http = await served.client.request(
        method, path, params=params, headers=token | headers, content=b"x"
    )
    async with open_line(served, *token.values()) as socket:
        on_line = await ask(socket, line.encode_request(method, path, params, headers, b"x"))
    assert on_line == (by_http.status_code, by_http.json())


async def test_a_request_brings_no_other_token_and_reaches_no_other_route(served):
    owner = {"authorization": f"Bearer {TOKEN}"}
    async with open_line(served, *(await make(served, "one", "read")).values()) as socket:
        assert (await ask(socket, line.encode_request("PUT", "/v1/blobs", {}, owner, b"")))[
            0
        ] == 401
        assert (await ask(socket, line.encode_request("GET", "/v1/events", {}, {}, b"")))[0] == 404


@pytest.mark.parametrize(
    "message",
    [
        line.encode_frame(line.REQUEST, 1, b"no JSON"),
        line.encode_frame(line.REQUEST, 1, BLOB)[:-1],
        line.encode_frame(line.REQUEST, 1, BLOB) * 2,
        line.encode_frame(line.END, 1),
    ],
)
async def test_a_client_that_breaks_the_format_is_cut_off(served, message):
    async def read_all():
        while True:
            await socket.get_message()

    async with open_line(served) as socket:
        await socket.send_message(message)
        with pytest.raises(ConnectionClosed):
            await read_all()
    async with open_line(served) as socket:
        assert (await ask(socket, BLOB))[0] == 200
