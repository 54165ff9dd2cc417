"""Coding agents and chat pages at the buyer, and a server that comes and goes at the seller."""

import re
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import anthropic
import httpx
import pytest

from node.home.config_file import load_config
from node.models.streams import KEEP_ALIVE_SECONDS
from tests.models import servers
from tests.models.owners import lab, list_models, make_client, read_events, selling  # noqa: F401
from tests.system.network import RealNode
from tests.waiting import wait_until

# ruff: noqa: F811 (the fixture `lab`)
PAGE = "http://localhost:5173"


class OlderLlamaCpp(servers.LlamaCpp):
    def v1_messages(self):
        self.fail(404, "File Not Found")


@pytest.fixture(scope="module")
def owner(lab):
    with make_client(lab, "rich", "--spend", "100000/day") as client:
        yield client


@pytest.fixture(scope="module")
def sold(lab, owner):
    with (
        servers.serving(OlderLlamaCpp, "coder:latest") as server,
        selling(lab, owner, server.url),
    ):
        yield server


@pytest.fixture
def server(sold):
    sold.script, sold.cache = None, []
    return sold


def chat(client, content="one two", model="coder", **more):
    body = {"model": model, "messages": [{"role": "user", "content": content}], **more}
    return client.post("chat/completions", json=body)


def read_spent(lab, name):
    with lab.connect("buyer") as node:
        (token,) = [x for x in node.ask("GET", "/v1/tokens")["tokens"] if x["name"] == name]
    return token["spent"], token["reserved"]


def test_the_readmes_token_lasts_an_agent_over_a_hundred_turns_and_is_used_up(lab, server):
    """Each turn has 30,000 cached tokens, reads 500 new ones and writes 200."""
    system, turns = "word " * 30_000, 0
    with make_client(lab, "agent") as client:
        while True:
            asked = {"model": "coder", "max_tokens": 32_000, "stream": True, "system": system}
            asked["messages"] = [{"role": "user", "content": text} for text in [f"{turns} " * 500]]
            server.script = lambda reply: reply.complete(
                [*reply.asked["messages"], {"content": "a " * 200}], "chat.completion"
            )
            response = client.post(f"{client.url}/anthropic/v1/messages", json=asked)
            if not response.is_success:
                break
            usage, turns = read_events(response)[-2]["usage"], turns + 1
            assert usage["cache_read_input_tokens"] == 30_000 * (turns > 1)
            assert usage["output_tokens"] == 200 or turns > 100
    assert (response.status_code, response.json()["error"]["type"]) == (429, "rate_limit_error")
    spent, reserved = read_spent(lab, "agent")
    # The rest is less than one uncached turn would cost.
    assert (turns >= 100, 460 <= spent <= 500, reserved) == (True, True, 0)


def test_answers_share_a_token_until_it_is_spent_and_then_say_so(lab, server):
    def ask(stream):
        response = chat(client, "word", stream=stream, max_tokens=9_000, ignore_eos=True)
        return read_events(response)[-1] if stream else response.json()

    def answer_together(reply):
        together.wait(60)
        reply.route()

    together = threading.Barrier(2)
    server.script = answer_together
    with make_client(lab, "short", "--spend", "15/day") as client, ThreadPoolExecutor() as pool:
        for last in pool.map(ask, (True, False)):
            assert last["choices"][0]["finish_reason"] == "length"
            assert "'short' has reached its spending limit" in last["usage"]["cut_short"]
    assert read_spent(lab, "short") == (15, 0)


@pytest.mark.parametrize(
    ("limit", "agents"), [pytest.param(500, 10, marks=pytest.mark.full), (3_000, 64)]
)
def test_reservations_leave_no_slot_idle(lab, limit, agents):
    def ask(_):
        return chat(client, "abc " * 30_000, model, stream=True, max_tokens=32_000)

    def answer_together(reply):
        reply.begin()
        reply.event({"choices": [{"delta": {"content": "Hi"}}]})
        together.wait(60)
        reply.event({"choices": [{"delta": {}, "finish_reason": "stop"}]})

    together = threading.Barrier(agents)
    with (
        make_client(lab, f"team-{agents}", "--spend", f"{limit}/day") as client,
        servers.serving(servers.Vllm, f"wide-{agents}") as server,
        selling(lab, client, server.url) as model,
        ThreadPoolExecutor(agents) as pool,
    ):
        server.script = answer_together
        assert all('"stop"' in each.text for each in pool.map(ask, range(agents)))


@pytest.mark.full
@pytest.mark.parametrize("kinds", [("LlamaCpp", "Vllm"), ("Vllm", "LlamaCpp")], ids="-".join)
def test_a_message_moves_between_a_native_and_a_translating_server(lab, owner, kinds):
    def fail_first(reply):
        paths.append(reply.path)
        (reply.begin if len(paths) == 1 else reply.route)()

    paths = []
    with (
        servers.serving(getattr(servers, kinds[0]), kinds[0]) as own,
        servers.serving(getattr(servers, kinds[1]), kinds[0]) as other,
        selling(lab, owner, other.url) as model,
        anthropic.Anthropic(base_url=f"{owner.url}/anthropic", api_key=owner.key) as client,
    ):
        lab.type("buyer", "stake", "bond", "1000")
        lab.type("buyer", "serve", "--openai", own.url, "--permanent")
        wait_until(lambda: list_models(owner)[model]["sellers"] == 2, "both servers", 60)
        own.script = other.script = fail_first
        said = [{"role": "user", "content": "one two"}]
        with client.messages.stream(model=model, max_tokens=9, messages=said) as stream:
            assert [each.type for each in stream].count("message_start") == 1
            assert stream.get_final_text() == " one two"
        lab.type("buyer", "serve", "--openai", own.url, "--withdraw")
    assert sorted(paths) == ["/v1/chat/completions", "/v1/messages"]


def test_codex_and_vercels_sdk_go_through_two_turns(owner, server):
    add = {
        "type": "function",
        "name": "add",
        "parameters": {"type": "object", "required": ["step"]},
    }
    tools = [{"type": "web_search"}, {"type": "namespace", "name": "plans", "tools": [add]}]
    start = [{"role": "developer", "content": "Only read."}, {"role": "user", "content": "Go"}]
    asked = {"model": "coder", "instructions": "Code.", "input": start, "tools": tools, "odd\n": 1}
    first = owner.post("responses", json=asked | {"stream": True})
    assert first.headers["econode-dropped"] == "odd?, tools.web_search"
    (call,) = read_events(first)[-1]["response"]["output"]
    assert (call["namespace"], call["name"], call["arguments"]) == (
        "plans",
        "add",
        '{"step": "Go"}',
    )

    result = {"type": "function_call_output", "call_id": call["call_id"], "output": "done"}
    reference = {"type": "item_reference", "id": call["id"]}
    for item in (call, reference):
        second = owner.post("responses", json=asked | {"input": [*start, item, result]}).json()
        assert second["output"][0]["content"][0]["text"] == " done"
        assert [x["role"] for x in server.last["messages"]] == [
            "system",
            "user",
            "assistant",
            "tool",
        ]
    assert second["usage"]["input_tokens_details"]["cached_tokens"] == 5


def test_the_owners_limit_ends_a_response_without_failing_codexs_turn(owner, server):
    asked = {"model": "coder", "input": "a " * 99, "stream": True}
    ends = [
        read_events(owner.post("responses", json=asked | {"max_output_tokens": x}))[-1]
        for x in (None, 5)
    ]
    assert [each["type"] for each in ends] == ["response.completed", "response.incomplete"]
    assert {each["response"]["status"] for each in ends} == {"incomplete"}


def test_another_token_cannot_refer_to_an_item(lab, owner, server):
    (item,) = owner.post("responses", json={"model": "coder", "input": "secret"}).json()["output"]
    with make_client(lab, "other") as other:
        refused = other.post("responses", json={"model": "coder", "input": [{"id": item["id"]}]})
    assert (refused.status_code, "`store`" in refused.text) == (400, True)


def test_vercels_sdk_goes_on_after_a_failed_stream_and_without_v1(owner, server):
    def break_off(reply):
        reply.begin()
        reply.event({"choices": [{"delta": {"content": "Half"}}]})

    server.script = break_off
    events = read_events(
        owner.post("responses", json={"model": "coder", "input": "a", "stream": True})
    )
    server.script, (item,) = None, (x["item"] for x in events if "item" in x)
    assert owner.post(
        "responses", json={"model": "coder", "input": [{"id": item["id"]}]}
    ).is_success
    assert server.last["messages"] == [{"role": "assistant", "content": "Half"}]
    asked = {"model": "coder", "messages": [{"role": "user", "content": "a"}]}
    assert owner.post(f"{owner.url}/anthropic/messages", json=asked).json()["type"] == "message"


def test_repeating_a_permanent_offer_keeps_its_buyers(lab):
    peer = lab.type("buyer", "id")["peer_id"]
    with servers.serving(servers.Plain, "private") as server:
        words = ("serve", "--openai", server.url, "--permanent")
        lab.type("seller", *words, "--buyers", peer)
        lab.type("seller", *words, "--jobs", "2")
        tables = load_config(lab.folder / "seller" / "config.toml").model_server
        lab.type("seller", *words, "--withdraw")
    assert [(x.jobs, x.buyers) for x in tables if x.url == server.url] == [(2, (peer,))]


def test_each_api_reports_an_overflow_as_its_agents_expect(owner, server):
    with (
        anthropic.Anthropic(base_url=f"{owner.url}/anthropic", api_key=owner.key) as client,
        pytest.raises(anthropic.BadRequestError, match="prompt is too long"),
    ):
        client.messages.create(
            model="coder", max_tokens=9, messages=[{"role": "user", "content": "a " * 41_000}]
        )

    def fail_late(reply):
        reply.begin()
        reply.event(
            {"error": {"code": 400, "message": "full", "type": "exceed_context_size_error"}}
        )

    server.script = fail_late
    last = read_events(
        owner.post("responses", json={"model": "coder", "input": "a", "stream": True})
    )[-1]
    assert (last["type"], last["response"]["error"]["code"]) == (
        "response.failed",
        "context_length_exceeded",
    )


def test_headers_come_before_the_first_token_and_the_stream_stays_alive(owner, server):
    def read_slowly(reply):
        reply.begin()
        may_answer.wait(100)
        reply.event({"choices": [{"delta": {"content": "Hi"}, "finish_reason": "stop"}]})

    may_answer, server.script = threading.Event(), read_slowly
    asked = {"model": "coder", "messages": [], "stream": True}
    with owner.stream(
        "POST", "chat/completions", json=asked, timeout=5 * KEEP_ALIVE_SECONDS
    ) as got:
        lines = got.iter_lines()
        assert next(lines).startswith(":")
        may_answer.set()
        assert '"Hi"' in "".join(lines)


def test_hanging_up_on_zero_usage_pays_for_the_prompt(lab, server):
    def count_zeros(reply):
        reply.begin()
        usage = {"prompt_tokens": 0, "completion_tokens": 0}
        reply.event({"choices": [{"text": " word"}], "usage": usage})
        reply.rfile.read(1)

    server.script = count_zeros
    asked = {"model": "coder", "prompt": "abc " * 10_000, "stream": True}
    with (
        make_client(lab, "hasty") as client,
        client.stream("POST", "completions", json=asked) as got,
    ):
        next(line for line in got.iter_lines() if "word" in line)
    wait_until(lambda: read_spent(lab, "hasty") == (11, 0), "the bill", 60)


def test_requests_of_megabytes_are_answered_at_default_prices(lab, owner, server):
    texts = [f"{'cat' * (number % 3)} {'w' * 999}" for number in range(5_000)]
    found = owner.post("embeddings", json={"model": "coder", "input": texts}).json()
    assert [(x["index"], x["embedding"][0]) for x in found["data"]] == [
        (x, x % 3) for x in range(5_000)
    ]
    assert found["usage"]["prompt_tokens"] == len(" ".join(texts).split())
    sound = {"type": "input_audio", "input_audio": {"format": "wav", "data": "A" * (31 << 20)}}
    with make_client(lab, "listener") as client:
        assert (
            chat(client, [sound, {"type": "text", "text": "one"}]).json()["usage"]["cost"] == 0.005
        )
        refused = client.post("embeddings", json={"model": "coder", "input": texts})
    assert (refused.status_code, read_spent(lab, "listener")) == (429, (1, 0))


def test_a_page_calls_only_with_a_token_that_names_its_origin(lab, owner, server):
    def ask_before(origin):
        headers = {"origin": origin, "access-control-request-headers": "authorization,x-own"}
        return httpx.options(f"{owner.url}/anthropic/v1/messages", headers=headers, trust_env=False)

    assert "access-control-allow-origin" not in ask_before(PAGE).headers
    with make_client(lab, "page", "--origin", f"{PAGE}/chat.html") as page:
        allowed = ask_before(PAGE)
        assert (allowed.status_code, allowed.headers["access-control-allow-origin"]) == (204, PAGE)
        assert allowed.headers["access-control-allow-headers"] == "authorization,x-own"
        assert ask_before("http://localhost:5174").status_code == 403
        page.headers["origin"] = PAGE
        for response in (chat(page, stream=True), chat(page, model="none")):
            assert response.headers["access-control-allow-origin"] == PAGE
        assert "access-control-allow-origin" not in page.get(f"{page.url}/v1/status").headers
    assert owner.get("models", headers={"origin": PAGE}).status_code == 403


def test_an_offer_outlasts_odd_models_a_reboot_and_its_servers_restart(lab, owner):
    def read_status(name):
        return RealNode(lab.folder / name).econode("status").out

    with ExitStack() as stack:
        server = stack.enter_context(servers.serving(servers.Vllm, "steady"))
        stack.enter_context(selling(lab, owner, server.url))
        server.models = ["My Coder 7B", "模型", *(f"a{number}" for number in range(70)), "steady"]
        wait_until(lambda: "My-Coder-7B" in list_models(owner), "the new models", 60)
        assert chat(owner, model="steady").is_success
        assert re.search(
            r"models +sells .*steady.*\n(.*\n)*warning .* the limit of 64", read_status("seller")
        )
        assert re.search(r"models +sells none; can use .*steady", read_status("buyer"))

        server.models, server.is_loading = ["steady"], True
        lab.nodes["seller"].kill()
        lab.start("seller", "up")
        wait_until(lambda: "steady" not in list_models(owner), "the withdrawal", 60)
        assert (
            chat(owner, model="steady").status_code,
            chat(owner, model="never").status_code,
        ) == (503, 404)
        wait_until(lambda: "got status 503" in read_status("seller"), "the warning", 60)
        server.is_loading = False
        wait_until(lambda: chat(owner, model="steady").is_success, "an answer", 60)
    wait_until(lambda: "steady" not in list_models(owner), "the end of the offer", 60)
    assert server.url not in (lab.folder / "seller" / "config.toml").read_text()


def test_a_seller_without_output_meets_a_deadline_and_origins_are_stored(lab, server):
    def send_no_text(reply):
        reply.begin()
        while not has_ended.wait(0.1):
            reply.wfile.write(b":\n\n")

    make_client(lab, "stored", "--origin", "https://chat.example:443").close()
    lab.nodes["buyer"].kill()
    lab.environment["ECONODE_CALLS_SILENCE_S"] = "1"
    lab.start("buyer")
    lab.wait_trading("buyer")
    tokens = lab.type("buyer", "token", "list")["tokens"]
    assert [x["origins"] for x in tokens if x["name"] == "stored"] == [["https://chat.example"]]
    has_ended, server.script = threading.Event(), send_no_text
    with make_client(lab, "patient") as client:
        wait_until(
            lambda: "made no output in 1 s" in chat(client, stream=True).text, "the deadline", 60
        )
    has_ended.set()
    wait_until(lambda: read_spent(lab, "patient") == (0, 0), "the release", 60)
