"""HTTP as proxies, browsers and caches expect it of the local API."""

import re

import httpx
import pytest
import trio
import trio.testing
from starlette.responses import StreamingResponse

from node.api.http import HttpRules
from node.api.relay import CancellableResponse
from node.api.server import bind
from node.problem import Problem
from tests.waiting import until

EVIL = {
    "x-forwarded-host": "evil.example",
    "x-forwarded-proto": "https",
    "x-forwarded-prefix": "/evil",
    "x-forwarded-for": "127.0.0.1",
    "forwarded": "for=127.0.0.1;host=evil.example;proto=https",
}


async def list_operations(served):
    """(method, path with something in its place) of the API's document."""
    document = (await served.client.get("/openapi.json")).json()
    for path, item in document["paths"].items():
        for method in item:
            yield method.upper(), re.sub("{prefix}", "abcd", path).replace("{name}", "main.js")


async def test_head_answers_as_get_without_a_body(served):
    async for method, path in list_operations(served):
        if method != "GET" or path.endswith("/events"):
            continue
        get, head = [await served.client.request(each, path) for each in ("GET", "HEAD")]
        assert head.status_code == get.status_code, path
        assert head.content == b""
        assert head.headers["content-type"] == get.headers["content-type"]
        if path not in ("/metrics", "/v1/status"):  # these count and measure
            assert head.headers["content-length"] == get.headers["content-length"], path


async def test_head_of_an_event_stream_ends(served):
    with trio.fail_after(10):
        for path in ("/v1/events", "/v1/data/events?namespace=a&key=b"):
            head = await served.client.head(path)
            assert (head.status_code, head.content) == (200, b"")
            assert head.headers["content-type"].startswith("text/event-stream")
        await until(lambda: not served.api._streams)


async def test_a_wrong_method_is_told_which_are_right(served):
    there = {}
    async for method, path in list_operations(served):
        there.setdefault(path, set()).update({method, "HEAD"} if method == "GET" else {method})
    del there["/v1/tasks/plan"]  # GET there asks for a task by that name
    del there["/v1/models"]  # but for POST, it is short for /openai/v1/models
    assert there["/v1/data"] == {"GET", "HEAD", "PUT", "DELETE"}
    for path, methods in there.items():
        for wrong in {"GET", "POST", "PUT", "DELETE", "PATCH", "OPTIONS"} - methods:
            answer = await served.client.request(wrong, path)
            assert answer.status_code == 405, (wrong, path)
            assert set(answer.headers["allow"].split(", ")) == methods, path


@pytest.mark.parametrize(
    ("path", "location"),
    [
        ("/v1/status/", "../status"),
        ("/v1/status//", "../../status"),
        ("/v1/tasks/abcd/?committee=a%20b", "../abcd?committee=a%20b"),
        ("/dashboard", "./"),
        ("/dashboard/", "../"),
        ("/dashboard/index.html", "../"),
    ],
)
async def test_redirects_hold_below_any_prefix_and_believe_no_header(served, path, location):
    answer = await served.client.get(path, headers=EVIL)
    assert (answer.status_code, answer.headers["location"]) == (307, location)


async def test_forwarded_headers_change_nothing(served):
    async def ask(path, headers):
        answer = await served.client.get(path, headers=headers)
        assert "evil" not in str(answer.headers) + answer.text
        return answer.status_code, answer.text

    for path in ("/", "/health", "/openapi.json", "/v1/nothing", "/v1/nothing/"):
        assert await ask(path, EVIL) == await ask(path, {})
    async with httpx.AsyncClient(base_url=served.url, trust_env=False) as stranger:
        assert (await stranger.get("/v1/status", headers=EVIL)).status_code == 401


async def test_private_answers_are_not_kept_and_pages_are_asked_for_again(served):
    for path in ("/v1/status", "/health", "/openapi.json", "/v1/nothing"):
        headers = (await served.client.get(path)).headers
        assert (headers["cache-control"], headers["x-content-type-options"]) == (
            "no-store",
            "nosniff",
        )
    page = await served.client.get("/")
    assert page.headers["cache-control"] == "no-cache"
    for known in (
        page.headers["etag"],
        f"W/{page.headers['etag']}",
        f'"x", {page.headers["etag"]}',
    ):
        again = await served.client.get("/", headers={"if-none-match": known})
        assert (again.status_code, again.content) == (304, b"")
    other = await served.client.get("/dashboard/main.js", headers={"if-none-match": '"x"'})
    assert other.status_code == 200


async def test_no_proxy_holds_back_events(served):
    async with served.client.stream("GET", "/v1/events") as stream:
        assert stream.headers["x-accel-buffering"] == "no"
        assert stream.headers["cache-control"] == "no-store, no-transform"


async def test_an_answer_before_the_body_leaves_the_connection_or_says_that_it_closes(served):
    head = b"POST /v1/tasks HTTP/1.1\r\nhost: 127.0.0.1\r\ncontent-length: 4\r\n\r\n"
    async with await trio.open_tcp_stream("127.0.0.1", served.port) as stream:
        for body in (b"late", b"next"):
            await stream.send_all(head)
            with trio.move_on_after(0.1):  # the body comes in a packet of its own
                pytest.fail(f"answered before the body: {await stream.receive_some()!r}")
            await stream.send_all(body)
            answer = b""
            while not answer.endswith(b"\r\n0\r\n\r\n"):
                answer += await stream.receive_some()
            assert answer.startswith(b"HTTP/1.1 401")
            assert b"connection: close" not in answer
        await stream.send_all(head)  # and no body at all
        with trio.fail_after(10):
            answer = b"".join([part async for part in stream])
        assert answer.startswith(b"HTTP/1.1 401")
        assert b"connection: close" in answer


async def write_pieces(writer):
    await writer.write(b"one ")
    await writer.end(b"two")


@pytest.mark.parametrize(
    "make_response",
    [
        lambda: CancellableResponse(write_pieces, "text/plain"),
        lambda: StreamingResponse([b"one ", b"two"]),
    ],
)
async def test_a_stream_over_http_1_0_ends_by_closing(served, nursery, make_response):
    async def app(scope, receive, send):
        await make_response()(scope, receive, send)

    listener = bind("127.0.0.1", 0)
    address = listener.getsockname()
    await nursery.start(served.api._run_server, HttpRules(app), listener)
    for _ in range(20):  # the outcome depends on trio's random order of tasks
        async with await trio.open_tcp_stream(*address) as stream:
            await stream.send_all(b"GET / HTTP/1.0\r\n\r\n")
            with trio.fail_after(10):
                assert b"".join([part async for part in stream]).endswith(b"one two")


async def serve_stream(served, nursery, produce):
    """Ask for the stream that `produce` writes, and return the connection after its first piece."""

    async def app(scope, receive, send):
        await CancellableResponse(produce, "text/plain")(scope, receive, send)

    listener = bind("127.0.0.1", 0)
    address = listener.getsockname()
    await nursery.start(served.api._run_server, HttpRules(app), listener)
    stream = await trio.open_tcp_stream(*address)
    await stream.send_all(b"GET / HTTP/1.1\r\nhost: localhost\r\n\r\n")
    received = b""
    while b"one " not in received:
        received += await stream.receive_some()
    return stream


async def test_a_hang_up_stops_a_silent_stream(served, nursery):
    stopped = trio.Event()

    async def produce(writer):
        try:
            await writer.write(b"one ")
            await trio.sleep_forever()
        finally:
            stopped.set()

    await (await serve_stream(served, nursery, produce)).aclose()
    await until(stopped.is_set)


async def test_a_response_under_way_ends_although_the_server_stops(served, nursery, monkeypatch):
    monkeypatch.setattr("node.api.server.STOP_GRACE_S", 60)

    async def produce(writer):
        await writer.write(b"one ")
        served.api.stop()
        await trio.testing.wait_all_tasks_blocked()
        await writer.end(b"two")

    async with await serve_stream(served, nursery, produce) as stream:
        assert b"two" in b"".join([part async for part in stream])


async def test_an_aborted_stream_closes_its_connection_without_a_last_chunk(served, nursery):
    async def produce(writer):
        await writer.write(b"one ")
        raise Problem("failed", "the seller has gone")

    async with await serve_stream(served, nursery, produce) as stream:
        with trio.fail_after(10):
            assert b"0\r\n" not in b"".join([part async for part in stream])


async def test_an_early_response_is_whole_whenever_the_unread_body_ends(served, nursery):
    async def app(scope, receive, send):
        headers = [(b"connection", b"close")]
        await send({"type": "http.response.start", "status": 413, "headers": headers})
        await stream.send_all(b"x")
        for _ in range(delay):
            await trio.lowlevel.checkpoint()
        await send({"type": "http.response.body", "body": b"refused"})

    listener = bind("127.0.0.1", 0)
    address = listener.getsockname()
    await nursery.start(served.api._run_server, app, listener)
    for delay in list(range(5)) * 10:  # noqa: B007  (`app` reads it)
        async with await trio.open_tcp_stream(*address) as stream:
            await stream.send_all(b"POST / HTTP/1.1\r\nhost: a\r\ncontent-length: 1\r\n\r\n")
            received = b""
            while not received.endswith(b"0\r\n\r\n"):
                part = await stream.receive_some()
                assert part, received
                received += part
