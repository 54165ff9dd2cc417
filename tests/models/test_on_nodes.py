"""Models between real nodes: the `openai` package at the buyer, a scripted server at the seller."""

import math
import re
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial

import httpx
import openai
import pytest

import econode
from devnet.live_files import read_files
from devnet.scripted_model import ModelScript, serving
from node.routes import core as core_routes
from protocols.calls.metering import FRAME_TOKENS, TEMPLATE_TOKENS
from protocols.calls.selling import WINDOW_MIN
from tests.agents.offers.test_serve_on_nodes import Serving
from tests.system.network import Network, wait_until

KEY = "sk-of-the-seller"
HELLO = [{"role": "user", "content": "one two three"}]


@pytest.fixture(scope="module")
def network(tmp_path_factory):
    network = Network(tmp_path_factory.mktemp("models"), 4)
    network.configure(network.nodes[0], {("calls", "token_price_max"): 1_000_000})
    try:
        network.start()
        yield network
        assert not [node for node in network.nodes if "Traceback" in node.read_log()]
    finally:
        network.end()


@pytest.fixture
def sell(network, tmp_path, request):
    """Sells a model with the test's own name, so that no test meets another's sellers."""
    name = re.sub(r"\W", "-", request.node.name[5:])

    def start(number, *options, **script):
        folder = tmp_path / str(number)
        folder.mkdir()
        server = stack.enter_context(serving(ModelScript(models=(name,), key=KEY, **script)))
        node, options = network.nodes[number], ("--openai", server.url, *options)
        server.name = name
        server.serving = stack.enter_context(
            Serving(node, folder, *options, environment={"ECONODE_MODEL_KEY": KEY})
        )
        server.serving.wait_for("Ctrl-C withdraws it")
        return server

    with ExitStack() as stack:
        yield start


@contextmanager
def connect(node, model, sellers=1, key=None):
    url, key = f"{node.home.load_info().api_url}/openai/v1", key or node.home.load_token()
    with openai.OpenAI(base_url=url, api_key=key, max_retries=0) as client:
        wait_until(
            lambda: (model, sellers) in [(x.id, x.sellers) for x in client.models.list()], "it"
        )
        yield client


def read_total(node, peer):
    """In millionths of a credit."""
    with econode.connect(node.home.path) as client:
        return round(
            1e6 * sum(x["total"] for x in client.tabs()["tabs"] if x["peer"] == peer.peer_id)
        )


def wait_agreed(network):
    """The total of node 0 at node 1, once both have it."""
    one, other = network.nodes[:2]
    wait_until(lambda: read_total(one, other) == read_total(other, one), "equal totals")
    return read_total(one, other)


def chat(client, name, text="one two three", **options):
    messages = [{"role": "user", "content": text}]
    return client.chat.completions.create(model=name, messages=messages, **options)


def test_the_openai_client_chats_streams_and_embeds(network, sell):
    server = sell(1)
    name = server.name
    made = network.nodes[0].econode("token", "new", "anna", "--may", "trade", "--spend", "500/day")
    told = dict(line.split("=", 1) for line in made.out.splitlines() if line.startswith("OPENAI_"))
    with connect(network.nodes[0], name, key=told["OPENAI_API_KEY"]) as client:
        assert str(client.base_url).rstrip("/") == told["OPENAI_BASE_URL"]
        assert client.models.retrieve(name).price_out == 4_000
        whole = chat(client, name)
        assert (whole.choices[0].message.content, whole.model) == ("one two three", name)
        assert (whole.usage.total_tokens, whole.usage.cost) == (6, 0.015)

        chunks = list(chat(client, name, stream=True))
        assert "".join(x.choices[0].delta.content or "" for x in chunks) == "one two three"
        assert (chunks[-1].choices[0].finish_reason, chunks[-1].usage.cost) == ("stop", 0.015)
        last = list(chat(client, name, stream=True, stream_options={"include_usage": True}))[-1]
        assert (last.choices, last.usage.completion_tokens) == ([], 3)

        tool = {"name": "look", "parameters": {"type": "object", "required": ["what"]}}
        called = chat(client, name, tools=[{"type": "function", "function": tool}])
        assert called.choices[0].message.tool_calls[0].function.name == "look"
        body = {"model": name, "prompt": "a b"}
        completed = client.post("/completions", body=body, cast_to=object)
        assert completed["choices"][0]["text"] == "a b"
        vectors = client.embeddings.create(model=name, input=["a", "b c"])
        assert [len(each.embedding) for each in vectors.data] == [16, 16]
    assert wait_agreed(network) > 45_000
    assert server.serving.end() == 0
    assert not any(
        KEY.encode() in x for x in read_files(network.nodes[1].home.path, "*.*").values()
    )


@pytest.mark.full
def test_the_owner_sees_its_model_and_is_warned_while_the_server_refuses(network, sell):
    def list_warnings():
        return [each for each in seller.client.status().warnings if server.url in each]

    server, seller = sell(1, "--jobs", "3"), network.nodes[1]
    with econode.connect(seller.home.path) as node:
        offers = [(x["name"], x["workers"]) for x in node.owner.overview()["selling"]]
    assert (server.name, 3) in offers
    assert not list_warnings()
    server.script.key = "another"
    wait_until(list_warnings, "the warning")
    assert server.serving.end() == 0
    wait_until(lambda: not list_warnings(), "its end")


def test_a_models_calls_are_recorded_and_stop_at_an_avoided_seller(network, sell):
    name, buyer, seller = sell(1).name, network.nodes[0], network.nodes[1].peer_id
    with connect(buyer, name) as client, econode.connect(buyer.home.path) as node:
        chat(client, name)
        award = node.ask("GET", "/v1/awards")["awards"][0]
        assert (award["kind"], award["name"]) == ("model", name)
        assert [(x["peer_id"], x["price"]) for x in award["bids"]] == [(seller, 4_000)]
        (price,) = (x for x in node.ask("GET", "/v1/market/prices")["direct"] if x["name"] == name)
        assert price["asks"] == price["recent"] == [4_000]
        buyer.econode("peers", "--avoid", seller)
        try:
            with pytest.raises(openai.NotFoundError, match=f"--unavoid {seller}"):
                chat(client, name)
        finally:
            buyer.econode("peers", "--unavoid", seller)
        chat(client, name)


def test_errors_have_the_form_of_that_api(network, sell):
    server, before = sell(1), wait_agreed(network)
    name = server.name
    with connect(network.nodes[0], name) as client:
        with pytest.raises(openai.NotFoundError, match=name) as absent:
            chat(client, "gpt-9")
        assert (absent.value.code, absent.value.param) == ("model_not_found", "model")
        with pytest.raises(openai.AuthenticationError):
            client.with_options(api_key="wrong").models.list()
        with pytest.raises(openai.BadRequestError, match="Expected `int"):
            chat(client, name, max_tokens="many")
        with pytest.raises(openai.BadRequestError, match="at least 1 token"):
            chat(client, name, max_tokens=0)
        picture = [{"type": "image_url", "image_url": {"url": server.url}}]
        with pytest.raises(openai.BadRequestError, match="fetches no addresses"):
            chat(client, name, picture)
        server.script.key = "changed"
        with pytest.raises(openai.InternalServerError, match="answered 401") as failed:
            chat(client, name)
        assert "key is wrong" not in failed.value.response.text
        assert KEY not in failed.value.response.text
        server.serving.wait_for("answered 401: the key is wrong")
    assert wait_agreed(network) == before


def test_hanging_up_stops_the_model_and_the_bill(network, sell):
    server, before = sell(1, tokens=5_000, token_ms=20), wait_agreed(network)
    with connect(network.nodes[0], server.name) as client:
        with chat(client, server.name, stream=True) as stream:
            next(stream)
        wait_until(lambda: server.counts.cut == 1, "the model is stopped")
        total = wait_until(lambda: wait_agreed(network) - before, "a bill") / 1e6
        assert total < 0.05 + 0.004 * server.counts.tokens < 2


def test_a_limit_holds_over_200_streams_at_once(network, sell):
    server = sell(1, "--jobs", "200", "--token-price", "0/250000", tokens=10, token_ms=300)
    node = network.nodes[0]
    key = node.client.make_token("many", "trade", 400, None, None).secret
    with connect(node, server.name, key=key) as client, ThreadPoolExecutor(200) as pool:
        body = {"model": server.name, "messages": HELLO, "max_tokens": 10, "stream": True}
        headers, limits = {"authorization": f"Bearer {key}"}, httpx.Limits(max_connections=None)
        with httpx.Client(headers=headers, limits=limits, timeout=90) as http:
            url = f"{client.base_url}chat/completions"
            answers = list(pool.map(lambda _: http.post(url, json=body), range(200)))
    served = [each for each in answers if each.status_code == 200]
    refused = {(x.status_code, x.json()["error"]["code"]) for x in answers if x not in served}
    assert refused == {(429, "insufficient_quota")}
    assert all('"cost":2.5,' in x.text and x.text.endswith("data: [DONE]\n\n") for x in served)
    whole = " ".join((["one", "two", "three"] * 4)[:10])
    assert {"".join(re.findall('"content": ?"(.*?)"', x.text)) for x in served} == {whole}
    assert server.counts.running_max > 32
    (token,) = [
        each
        for each in node.client.call_pages(core_routes.TOKENS, "tokens").tokens
        if each.name == "many"
    ]
    assert server.counts.requests == len(served)
    assert 390 <= math.ceil(2.5 * len(served)) == token.spent <= 400
    assert token.reserved == 0


def test_an_open_answer_is_shortened_to_what_the_token_has_left(network, sell):
    server, node = sell(1, tokens=2_000), network.nodes[0]
    key = node.client.make_token("poor", "trade", 3, None, None).secret
    with connect(node, server.name, key=key) as client:
        answer = chat(client, server.name)
    assert answer.choices[0].finish_reason == "length"
    assert (1 < answer.usage.cost <= 3, "max_tokens" in server.last) == (True, False)


def test_an_overcount_is_cut_down_to_the_bytes(network, sell):
    server = sell(1, overcount=1_000)
    with connect(network.nodes[0], server.name) as client:
        raw = client.chat.completions.with_raw_response.create(model=server.name, messages=HELLO)
    usage = raw.parse().usage
    assert usage.prompt_tokens == len(raw.http_request.content) + TEMPLATE_TOKENS
    assert usage.completion_tokens == len("one two three") + FRAME_TOKENS


def test_routing_keeps_conversations_and_passes_over_failures(network, sell):
    cheap, dear = sell(1), sell(2, "--token-price", "1500/6000")
    name, ids = cheap.name, [node.peer_id for node in network.nodes]
    with connect(network.nodes[0], name, sellers=2) as client:
        assert chat(client, name, "first").usage.seller == ids[1]
        cheap.script.key = "changed"
        assert list(chat(client, name, "second", stream=True))[-1].usage.seller == ids[2]
        cheap.script.key = KEY
        counter = iter(range(10**6))
        wait_until(
            lambda: chat(client, name, f"{next(counter)}").usage.seller == ids[1], "a return"
        )
        assert chat(client, name, "second").usage.seller == ids[2]
    with connect(network.nodes[1], name, sellers=2) as own:
        usage = chat(own, name).usage
        assert (usage.seller, usage.cost) == (ids[1], 0)
    assert dear.serving.end(signal.SIGTERM) == 0


def test_the_responses_api_streams_and_calls_tools(network, sell):
    server = sell(1)
    tool = {"type": "function", "name": "look", "parameters": {"required": ["what"]}}
    with connect(network.nodes[0], server.name) as client:
        create = partial(client.responses.create, model=server.name)
        whole = create(input="one two three", instructions="Repeat.")
        assert (whole.output_text, whole.usage.cost) == ("one two three", 0.016)
        assert create(input="a b", max_output_tokens=1).status == "incomplete"
        with client.responses.stream(model=server.name, input=HELLO, tools=[tool]) as stream:
            (call,) = stream.get_final_response().output
        assert (call.name, call.arguments) == ("look", '{"what": "one two three"}')
        result = {"type": "function_call_output", "call_id": call.call_id, "output": "sun"}
        events = list(create(input=[*HELLO, call, result], tools=[tool], stream=True))
        assert [x["role"] for x in server.last["messages"]] == ["user", "assistant", "tool"]
        assert "".join(getattr(x, "delta", "") for x in events) == "The tool says: sun"
        for event in events:
            type(event).model_validate(event.to_dict())
        with pytest.raises(openai.BadRequestError, match="whole conversation"):
            create(input="more", previous_response_id=whole.id)
        assert create(input="more", tools=[{"type": "web_search"}]).output_text == "more"


def test_a_stream_that_its_server_cuts_cleanly_ends_in_an_error(network, sell):
    server, before = sell(1, finishes=False), wait_agreed(network)
    for node in network.nodes[:2]:
        with connect(node, server.name) as client:
            with pytest.raises(openai.APIError, match="did not finish"):
                list(chat(client, server.name, stream=True))
            with pytest.raises(openai.APIError, match="did not finish"):
                list(client.responses.create(model=server.name, input="a b", stream=True))
    assert wait_agreed(network) == before


def test_photos_small_contexts_and_servers_without_base64(network, sell):
    server = sell(1, limit_max=100, knows_base64=False)
    photo = [
        {"type": "image_url", "image_url": {"url": "data:image/png;base64," + "A" * 5_000_000}}
    ]
    with connect(network.nodes[0], server.name) as client:
        assert chat(client, server.name, photo).usage.cost < 1
        assert server.last["messages"][0]["content"] == photo
        with pytest.raises(openai.BadRequestError, match="too large"):
            chat(client, server.name, max_tokens=101)
        embed = partial(client.embeddings.create, model=server.name, input="a")
        assert isinstance(embed(encoding_format="base64").data[0].embedding, str)
        assert embed().data == embed(encoding_format="float").data


@pytest.mark.parametrize("seller", [0, 1])
def test_revoking_a_token_ends_its_stream(network, sell, seller):
    server, node = sell(seller, tokens=5_000, token_ms=20), network.nodes[0]
    key = node.client.make_token("brief", "trade", 100, None, None).secret
    with connect(node, server.name, key=key) as client:
        stream = chat(client, server.name, stream=True)
        assert node.econode("token", "revoke", "brief").code == 0
        with pytest.raises(openai.APIError, match="revoked"):
            list(stream)
    wait_until(lambda: server.counts.cut == 1, "the model is stopped")


@pytest.mark.full
@pytest.mark.parametrize("victim", ["buyer", "seller"])
def test_a_kill_in_mid_stream_costs_that_call_alone(network, sell, victim):
    buyer, seller = network.nodes[:2]
    server = sell(1, "--token-price", "1000000/1000000")
    name, killed = server.name, buyer if victim == "buyer" else seller
    with connect(buyer, name) as client:
        assert [chat(client, name, max_tokens=9).usage.cost for _ in range(5)] == [6] * 5
        before = wait_agreed(network)
        server.script.tokens, server.script.token_ms = 500, 200
        stream = chat(client, name, stream=True, max_tokens=500)
        next(stream)
        killed.kill()
        killed.start()  # until the next session, the other side takes it for an outage
        with pytest.raises((openai.APIError, httpx.HTTPError)):
            list(stream)
    network.wait_linked()
    assert wait_agreed(network) == before
    server.script.tokens = None
    with connect(buyer, name) as client:
        chat(client.with_options(max_retries=5), name, max_tokens=9)
    assert wait_agreed(network) == before + 6_000_000
    wait_until(lambda: server.counts.cut == 1, "the model is stopped")


CHEATS = {
    "seller": "from protocols.calls.metering import TokenMeter\n"
    "TokenMeter.limit = lambda self, *units: units",
    "buyer": "from protocols.calls.buying import Tab\nTab.pay = lambda *_: 0",
}


@contextmanager
def cheating(network, node, role, folder):
    """The node runs changed code meanwhile."""

    def restart(environment):
        assert node.stop() == 0
        node.environment = environment
        node.start()
        network.wait_linked()

    (folder / "sitecustomize.py").write_text(CHEATS[role])
    usual = node.environment
    restart({**usual, "PYTHONPATH": f"{folder}:{node.root}"})
    try:
        yield
    finally:
        restart(usual)


def test_a_seller_that_bills_above_the_bytes_gets_nothing(network, sell, tmp_path):
    buyer = network.nodes[3]
    with cheating(network, network.nodes[2], "seller", tmp_path):
        server = sell(2, overcount=1_000)
        with connect(buyer, server.name) as client:
            for _ in range(2):
                with pytest.raises(openai.APIError, match="the bytes allow"):
                    chat(client, server.name, max_tokens=9)
        assert (read_total(buyer, network.nodes[2]), server.counts.tokens) == (0, 3)


def test_a_buyer_that_stops_signing_gets_two_windows(network, sell, tmp_path):
    server, answers = sell(1, "--jobs", "1"), []
    cheat = network.nodes[2]
    with cheating(network, cheat, "buyer", tmp_path):
        for why in ("more calls are unpaid", "more calls are unpaid", "left calls unpaid"):
            if answers:  # a new session has a new window
                cheat.end()
                cheat.start()
                network.wait_linked()
            with connect(cheat, server.name) as client, pytest.raises(openai.APIError, match=why):
                answers.extend(chat(client, server.name) for _ in range(100))
    assert len(answers) == 2 * WINDOW_MIN


def test_a_prepayment_does_not_crowd_out_its_call(network, sell):
    server, node = sell(1), network.nodes[0]
    key = node.client.make_token("one-credit", "trade", 1, None, None).secret
    with connect(node, server.name, key=key) as client:
        assert chat(client, server.name, max_tokens=3).usage.completion_tokens == 3


def test_a_request_above_the_owners_limit_is_no_fault_of_the_server(network, sell):
    server = sell(1, "--token-price", "1000000/1000000")
    with (
        connect(network.nodes[0], server.name) as client,
        pytest.raises(openai.PermissionDeniedError, match="credits_max"),
    ):
        chat(client, server.name, user="x" * 8_000)
    with (
        connect(network.nodes[3], server.name) as client,
        pytest.raises(openai.APIError, match="token_price_max"),
    ):
        chat(client, server.name, max_tokens=1)


def test_a_second_seller_is_asked_after_a_rejection(network, sell):
    picky, other = sell(1, context_bytes=1), sell(2, "--token-price", "1500/6000")
    with connect(network.nodes[0], picky.name, sellers=2) as client:
        assert chat(client, picky.name).usage.seller == network.nodes[2].peer_id
        with pytest.raises(openai.BadRequestError, match="the field 'lora'"):
            chat(client, picky.name, extra_body={"lora": [{"id": 0}]})
        chat(
            client,
            picky.name,
            max_tokens=-1,
            max_completion_tokens=2,
            extra_body={"Model": "other"},
        )
    assert (other.last["max_tokens"], "Model" in other.last) == (2, False)


def test_calls_go_on_while_the_committee_is_away(network, sell):
    server = sell(1, token_ms=50)
    name, buyer, before = server.name, network.nodes[0], wait_agreed(network)
    with connect(buyer, name) as client:
        stream = chat(client, name, stream=True, max_tokens=9)
        next(stream)
        for node in network.nodes[2:]:
            node.kill()
        assert list(stream)[-1].usage.cost == 0.015
        assert [chat(client, name, max_tokens=9).usage.cost for _ in range(9)] == [0.015] * 9
    assert wait_agreed(network) == before + 150_000
    for node in network.nodes[2:]:
        node.start()
    network.wait_linked()
