"""An owner's HTTP service gets the content type that it needs, and its errors are no results."""

import json
from contextlib import ExitStack
from typing import Annotated

import pytest
from fastapi import Body, Depends, FastAPI, Form, Request, Response, UploadFile
from hypothesis import given
from hypothesis import strategies as st
from pydantic import BaseModel

from econode.formats.json_values import encode_value
from node.agents.offers.commands.program import _open_services, try_program
from node.agents.offers.commands.serve import SAMPLE
from node.agents.offers.commands.service_trial import try_route
from node.agents.work.context import RunContext
from node.agents.work.executor import CallLimits, CapabilityExecutor, Completed
from node.agents.work.openapi_bodies import find_body_format
from node.agents.work.service_errors import find_protocol_error, read_invalid_fields
from node.home.capability import CapabilitySpec
from node.problem import Problem
from tests.agents.serving.a2a_agents import Obedient, make_app
from tests.agents.serving.local_server import serve_app

LETTER = b'{"text": "two words", "to": "Ann"}'
POSTS = []
"""The content type and body of each request that has reached a route's own code."""


class Letter(BaseModel):
    text: str
    to: str


def make_service(**options):
    async def record(request: Request):
        POSTS.append((request.headers["content-type"], await request.body()))

    app = FastAPI(**options)
    recorded = {"dependencies": [Depends(record)]}

    @app.post("/count/{language}", **recorded)
    def count(letter: Letter):
        return len(letter.text.split())

    @app.post("/embedded", **recorded)
    def embedded(text: Annotated[str, Body()], to: Annotated[str, Body()]):
        return len(text.split())

    @app.post("/bytes", **recorded)
    def take_bytes(data: Annotated[bytes, Body()]):
        return len(data)

    @app.post("/text", **recorded)
    def take_text(text: Annotated[str, Body()]):
        return text

    @app.post("/form")
    def form(text: Annotated[str, Form()]):
        return text

    @app.post("/upload")
    def upload(picture: UploadFile):
        return picture.size

    @app.post("/needs/{status}")
    async def needs_json(request: Request, status: int):
        """Flask answers 415 for another type. A route of Express crashes on its missing body."""
        if request.headers["content-type"] != "application/json":
            return Response(status_code=status)
        try:
            return len((await request.json())["text"].split())
        except ValueError:
            return Response(status_code=400)

    @app.post("/refuses/{status}", **recorded)
    def refuses(status: int):
        return Response(status_code=status)

    @app.post("/echo")
    async def echo(request: Request, media: str = "application/json"):
        return Response(await request.body(), media_type=media)

    return app


@pytest.fixture(scope="module")
def base():
    def make(url):
        app = make_service()
        app.mount("/mounted", make_service())
        app.mount("/undocumented", make_service(openapi_url=None))
        app.mount("/agent", make_app(Obedient(), url))
        return app

    with serve_app(make) as url:
        yield url


@pytest.fixture
def configure(base, tmp_path, nursery):
    """Start a route as a capability of config.toml; returns a function that runs an input."""
    POSTS.clear()

    async def configure(path):
        spec = CapabilitySpec("service", "1", "http", base + path)
        executor = CapabilityExecutor([spec], CallLimits(), 1, tmp_path / "scratch")
        await nursery.start(executor.run)
        return lambda data, **options: executor.execute(spec.id, data, **options)

    return configure


@pytest.fixture
def serve(base):
    with ExitStack() as stack:

        def serve(path, sample=SAMPLE):
            program = _open_services(stack, "http", [base + path], 1, CallLimits())
            return try_route(program, program.route, sample, sample is SAMPLE)

        yield serve


@pytest.mark.parametrize("path", ["/count/en", "/embedded", "/mounted/count/en"])
async def test_a_declared_json_route_gets_each_input_once(configure, path):
    run = await configure(path)
    value = encode_value({"text": "one", "to": "Bob"})
    assert (await run(LETTER), await run(value)) == (Completed(b"2"), Completed(b"1"))
    assert [("application/json", LETTER), ("application/json", value)] == POSTS


async def test_a_rejection_names_each_field(configure):
    run = await configure("/count/en")
    failed = await run(json.dumps({"other": "x" * 5000}).encode())
    assert failed.rejection == "http 422"
    assert failed.detail.endswith("body.text: Field required; body.to: Field required")
    assert (await run(b"\xff")).rejection == "http 400"


@pytest.mark.parametrize(
    ("path", "data", "result"),
    [
        ("/form", b"text=a+b", b'"a b"'),
        ("/upload", b"\xff\0\1", b"3"),
        ("/undocumented/count/en", LETTER, b"2"),
        ("/needs/415", LETTER, b"2"),
    ],
)
async def test_other_routes_work_from_their_first_input(configure, path, data, result):
    run = await configure(path)
    assert [await run(data), await run(data)] == [Completed(result)] * 2


@pytest.mark.parametrize(("path", "result"), [("/bytes", b"3"), ("/text", b'"\\"a\\""')])
async def test_a_route_that_takes_plain_bytes_gets_json_as_plain_bytes(configure, path, result):
    run = await configure(path)
    assert await run(b'"a"') == Completed(result)
    assert POSTS == [("application/octet-stream", b'"a"')]


@pytest.mark.parametrize("status", [400, 415, 422, 500])
async def test_an_input_that_a_route_has_used_is_not_sent_again(configure, status):
    run = await configure(f"/refuses/{status}")
    assert str(status) in (await run(LETTER)).detail
    assert [body for _, body in POSTS].count(LETTER) == 1


def test_a_sample_reveals_a_type_that_no_response_names(serve):
    program = serve("/needs/500", LETTER)
    assert try_program(program, LETTER, None) is None
    assert program.run(b'{"text": "one"}') == b"1"
    assert serve("/undocumented/form", b"text=a").run(b"text=b") == b'"b"'


def test_only_a_route_that_rejects_text_by_its_type_needs_a_sample(serve):
    for path in ("/count/en", "/undocumented/count/en", "/needs/415"):
        assert serve(path).needs_sample
    for path in ("/text", "/refuses/400", "/missing"):
        assert not serve(path).needs_sample
    with pytest.raises(Problem, match=r"body\.to: Field required"):
        try_program(serve("/count/en", b'{"text": ""}'), b"", None)


def test_an_a2a_agent_behind_http_is_pointed_to_its_option(serve):
    with pytest.raises(Problem, match="JSON-RPC error -32700") as raised:
        try_program(serve("/agent/a2a"), SAMPLE, None)
    assert "--a2a" in raised.value.remedy


def reply(**fields):
    return json.dumps({"jsonrpc": "2.0", "id": 1, **fields}).encode()


async def test_a_protocols_error_is_neither_a_result_nor_streamed(configure):
    run = await configure("/echo")
    internal = reply(error={"code": -32603, "message": "a secret"})
    for body, rejection in [
        (reply(error={"code": -32602, "message": "no city"}), "json-rpc -32602"),
        (internal, None),
        (b"[%b]" % internal, None),
        (reply(result={"task": {"status": {"state": "TASK_STATE_FAILED"}}}), None),
        (reply(result={"contextId": "c", "status": {"state": "rejected"}}), "a2a rejected"),
        (reply(result={"isError": True, "content": []}), None),
    ]:
        failed = await run(body, context=RunContext(emit=pytest.fail))
        assert (failed.rejection, "secret" in failed.detail) == (rejection, False)
    for body in (
        reply(result={"status": {"state": "failed"}}, error=None),
        b"[%b,%b]" % (internal, reply(result=1)),
        b'{"error": {"code": -32603}}',
    ):
        assert await run(body) == Completed(body)


async def test_an_error_in_an_event_stream_is_no_result(configure):
    run = await configure("/echo?media=text/event-stream")
    good = b"data: %b\r\n\r\n" % reply(result=1)
    assert await run(good) == Completed(good)
    assert "JSON-RPC error 7" in (await run(good + b"data: " + reply(error={"code": 7}))).detail


WORDS = st.sampled_from(
    [
        *("2.0", "error", "code", "message", "result", "task", "status", "state", "failed"),
        *("detail", "type", "loc", "msg", "body", "content", "schema", "$ref", "#/paths"),
        *("anyOf", "object", "required", "properties", "format", "binary"),
        *("application/json", "multipart/form-data"),
    ]
)
DOCUMENTS = st.recursive(
    st.none() | st.integers() | WORDS | st.text(max_size=3),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(WORDS, inner, max_size=4),
    max_leaves=12,
)


@given(DOCUMENTS, WORDS, st.binary())
def test_no_response_breaks_a_reader(document, word, noise):
    for body in (noise, reply(**{word: document}), b'"jsonrpc"' + noise, b'["jsonrpc",' * 5000):
        find_protocol_error(body, "application/json")
        find_protocol_error(b"data:" + body, "text/event-stream")
        read_invalid_fields(body)
    for request in (document, {"content": {word: {"schema": document}}}):
        find_body_format({"paths": {"/{x}": {"post": {"requestBody": request}}}}, "/a")
    find_body_format({"paths": document}, word)
