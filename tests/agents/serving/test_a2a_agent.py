"""An A2A agent as the program of `econode serve --a2a`."""

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from functools import partial

import httpx
import pytest
from a2a.helpers import new_data_part
from a2a.types import a2a_pb2 as a2a
from hypothesis import given
from hypothesis import strategies as st
from starlette.responses import JSONResponse, RedirectResponse, Response

from econode.agents.call_line import CALL
from econode.agents.calling import RunFailed, attempt
from econode.agents.runs import Control
from econode.agents.serving import CannotServe
from econode.formats.json_values import MARK, decode_value, encode_value
from econode.gateways import a2a_agent_forms as forms
from econode.gateways.a2a_agent import A2aAgent
from tests.agents.serving.a2a_agents import Obedient, make_app
from tests.agents.serving.local_server import serve_app

WAYS = {
    "json-rpc": {},
    "rest": {"binding": "HTTP+JSON"},
    "polled": {"streaming": False},
    "former json-rpc": {"version": "0.3"},
    "former polled": {"version": "0.3", "streaming": False},
    "former rest": {"version": "0.3", "binding": "HTTP+JSON"},
}


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


def connect(stack, url, token="", seconds=60, bytes_max=1000):
    return stack.enter_context(closing(A2aAgent(url, token, seconds, bytes_max)))


def start(stack, **options):
    executor = Obedient()
    return executor, stack.enter_context(serve_app(partial(make_app, executor, **options)))


@pytest.fixture(scope="module", params=WAYS)
def sold(request):
    with ExitStack() as stack:
        executor, url = start(stack, **WAYS[request.param])
        yield executor, connect(stack, url)


def run(agent, data, control):
    with control.as_current():
        return attempt(agent.run, data)


def test_text_bytes_and_values_arrive_as_they_were_sent(sold):
    executor, agent = sold
    executor.inputs.clear()
    inputs = ["Grüße".encode(), b"\xff\0", encode_value({"n": [1, 2.5, None]}), b"text" + MARK]
    assert [agent.run(data) for data in inputs] == inputs
    assert len(executor.inputs) == len(inputs)
    assert agent.run(b"message") == b"a reply"
    assert agent.run(b"state COMPLETED") == b"the reason"
    assert agent.run(b"revised") == b"final"
    assert decode_value(agent.run(b"mixed")) == {"parts": [{"text": "see"}, {"data": {"n": 1}}]}


def test_no_error_is_a_result(sold):
    executor, agent = sold
    for data, rejection, detail in [
        (b"state REJECTED", "a2a rejected", "the reason"),
        (b"state INPUT_REQUIRED", "a2a input-required", "the reason"),
        (b"state AUTH_REQUIRED", None, "authorization"),
        (b"state FAILED", None, "the reason"),
        (b"state CANCELED", None, "cancelled"),
        (b"invalid", "invalid arguments", "no such city"),
        (b"raise", None, "failed"),
        (b"nothing", None, "no artifact"),
        (encode_value(2**60), "invalid arguments", "2^53"),
        (b"x" * 1001, None, "output_bytes_max"),
    ]:
        failed = attempt(agent.run, data)
        assert (failed.rejection, detail in failed.detail) == (rejection, True), (data, failed)
    for _ in ("input", "authorization"):  # no task is left waiting for them
        executor.cancelled.get(timeout=60)
    while not executor.cancelled.empty():
        executor.cancelled.get()


def test_text_is_streamed_before_the_task_ends(sold):
    executor, agent = sold
    agent._may_stream = True  # other tests make this agent revise its text
    control, pieces = Control(CALL), []
    control.emit = lambda piece: (pieces.append(piece), len(pieces) > 1 or executor.gate.put(None))
    assert run(agent, b"chunks", control) == b"one two"
    assert pieces in ([b"one "], [b"one ", b"two"])


def test_a_cancellation_reaches_the_agent(sold):
    executor, agent = sold
    control = Control()
    with ThreadPoolExecutor() as pool:
        control.errors.write = lambda _: pool.submit(control.cancel)
        assert "cancelled" in run(agent, b"wait", control).detail
    assert executor.cancelled.get(timeout=60)


def test_a_timeout_cancels_a_task_whose_id_has_not_yet_arrived(stack):
    executor, url = start(stack)
    assert attempt(connect(stack, url, seconds=0).run, b"wait").limit == "wall_s"
    assert executor.cancelled.get(timeout=60)


def test_a_caller_never_gets_a_draft_joined_to_the_result(stack):
    agent = connect(stack, start(stack)[1])
    assert "not the text that it streamed" in run(agent, b"revised", Control(CALL)).detail
    control = Control(CALL)
    control.emit = pytest.fail
    assert run(agent, b"revised", control) == b"final"


def test_an_agent_of_values_gets_plain_json_as_data_and_is_not_streamed(stack):
    agent = connect(stack, start(stack, modes=["application/json"])[1])
    assert not forms.takes_text(agent.card)
    assert agent.run(b'{"b": 1, "a": 2}\n') == encode_value({"a": 2, "b": 1})
    assert "parts" in decode_value(run(agent, b"mixed", Control(CALL)))


def test_neither_a_card_nor_a_redirect_leads_elsewhere(stack):
    strays, keys = [], []

    async def elsewhere(scope, receive, send):
        strays.append(scope)
        await Response()(scope, receive, send)

    other = stack.enter_context(serve_app(lambda _: elsewhere))
    inner = make_app(Obedient(), other)

    async def front(scope, receive, send):
        keys.append(dict(scope["headers"]).get(b"authorization"))
        app = RedirectResponse(other) if scope["path"].startswith("/moved") else inner
        await app(scope, receive, send)

    url = stack.enter_context(serve_app(lambda _: front))
    agent = connect(stack, url, token="secret")
    assert (agent.run(b"hi"), agent.ignored_urls) == (b"hi", [f"{other}/a2a"])
    assert keys == [b"Bearer secret"] * 2
    with pytest.raises(CannotServe, match="answered 307") as raised:
        connect(stack, url.replace("//", "//me:secret@") + "/moved?key=secret")
    assert (keys[-1], strays) == (b"Basic bWU6c2VjcmV0", [])
    assert "secret" not in str(raised.value)


@pytest.mark.parametrize(
    ("status", "detail", "is_passing"),
    [(401, "ECONODE_A2A_TOKEN", False), (503, "answered 503", True), (200, "failed", False)],
)
def test_an_http_failure_is_the_sellers(stack, status, detail, is_passing):
    async def app(scope, receive, send):
        card = {"name": "x", "url": "/private", "protocolVersion": "0.3.0"}
        response = JSONResponse(card) if scope["method"] == "GET" else Response("<p>", status)
        await response(scope, receive, send)

    agent = connect(stack, stack.enter_context(serve_app(lambda _: app)) + "/card.json")
    failed = attempt(agent.run, b"hi")
    assert (failed.rejection, failed.is_passing) == (None, is_passing)
    assert detail in failed.detail
    assert "private" not in failed.detail


def test_a_task_outlives_its_broken_stream(stack):
    executor = Obedient()

    def make(url):
        inner = make_app(executor, url)

        async def app(scope, receive, send):
            async def send_until_text(message):
                if b"artifactUpdate" in message.get("body", b""):
                    executor.gate.put(None)
                    raise ConnectionAbortedError
                await send(message)

            await inner(scope, receive, send_until_text)

        return app

    assert connect(stack, stack.enter_context(serve_app(make))).run(b"chunks") == b"one two"
    assert executor.inputs == ["chunks"]


def test_a_card_without_an_http_interface_is_refused(stack):
    with pytest.raises(CannotServe, match="expected a JSON-RPC or HTTP"):
        connect(stack, start(stack, binding="GRPC")[1])


@given(st.text(), st.sampled_from(["", "//", "http://", "http://a@b:1/"]))
def test_every_pinned_url_is_at_the_owners_origin(text, prefix):
    interface = a2a.AgentInterface(url=prefix + text, protocol_binding="JSONRPC")
    card = a2a.AgentCard(supported_interfaces=[interface])
    with suppress(httpx.InvalidURL, ValueError):
        forms.pin_interfaces(card, httpx.URL("https://agent.test:8/x"))
        assert card.supported_interfaces[0].url.startswith("https://agent.test:8/")


VALUES = st.recursive(
    st.none() | st.integers() | st.floats() | st.text(st.characters()),
    lambda inner: st.lists(inner) | st.dictionaries(st.text(), inner),
    max_leaves=5,
)


@given(st.binary() | VALUES.map(lambda x: json.dumps(x).encode()), st.booleans(), st.booleans())
def test_any_input_is_one_part_or_is_rejected(data, is_marked, takes_text):
    card = a2a.AgentCard(default_input_modes=[] if takes_text else ["application/json"])
    message = attempt(partial(forms.make_message, card), data + MARK * is_marked)
    if isinstance(message, RunFailed):
        assert message.rejection == "invalid arguments"
    else:
        assert len(message.parts) == 1


PARTS = st.one_of(
    st.builds(a2a.Part),
    st.builds(a2a.Part, text=st.text()),
    st.builds(a2a.Part, raw=st.binary()),
    st.builds(a2a.Part, url=st.text()),
    st.floats().map(new_data_part),
)


@given(st.lists(st.tuples(st.sampled_from("ab"), st.lists(PARTS, max_size=3), st.booleans())))
def test_a_streamed_task_gives_the_bytes_of_the_stored_one(updates):
    streamed, polled, stored = forms.AgentAnswer(1 << 20), forms.AgentAnswer(1 << 20), {}
    for id_, parts, append in updates:
        artifact = a2a.Artifact(artifact_id=id_, parts=parts)
        update = a2a.TaskArtifactUpdateEvent(artifact=artifact, append=append)
        streamed.add(a2a.StreamResponse(artifact_update=update))
        stored[id_] = (stored.get(id_, []) if append else []) + parts
    artifacts = [a2a.Artifact(artifact_id=id_, parts=parts) for id_, parts in stored.items()]
    polled.add(a2a.StreamResponse(task=a2a.Task(artifacts=artifacts)))
    try:
        result = polled.encode_result()
    except RunFailed:
        with pytest.raises(RunFailed):
            streamed.encode_result()
    else:
        assert streamed.encode_result() == result
        assert result.startswith(streamed.get_leading_text().encode())
