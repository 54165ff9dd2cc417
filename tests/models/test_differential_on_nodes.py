"""One table of requests goes to a server directly and through two nodes. Status, events and usage
must agree.

The variable MODEL_SERVERS adds real servers, by their addresses with spaces between them.
"""

import os
import shutil
import socket
import subprocess
from contextlib import closing, nullcontext

import anthropic
import httpx
import openai
import pytest
from openai.types import Completion, CreateEmbeddingResponse
from openai.types.chat import ChatCompletion, ChatCompletionChunk
from openai.types.responses import Response, ResponseStreamEvent
from pydantic import TypeAdapter

from tests.browser.conftest import CHROMIUM, QUIET, require_browser
from tests.models import servers
from tests.models.owners import lab, list_models, make_client, read_events, selling  # noqa: F401

# ruff: noqa: F811 (the fixture `lab`)
SCRIPTED = [servers.LlamaCpp, servers.Ollama, servers.Vllm, servers.Sglang]
REAL = os.environ.get("MODEL_SERVERS", "").split()
CHAT, USAGE = "chat/completions", {"stream": True, "stream_options": {"include_usage": True}}
SCHEMA = {"type": "object", "properties": {"city": {"enum": ["Paris"]}}, "required": ["city"]}
TOOLS = [{"type": "function", "function": {"name": "weather", "parameters": SCHEMA}}]
PICTURE = {"type": "image_url", "image_url": {"url": "data:image/png;base64,AAAA"}}
NO_REUSE = {"connection": "close"}  # llama.cpp hangs up after a stream, without notice
HARMLESS = {
    "top_k": 1,
    "mirostat": 0,
    "num_ctx": 4096,
    "modalities": ["text"],
    "user": "me",
    "stop": None,
}


def say(content, **more):
    return {"messages": [{"role": "user", "content": content}], **more}


TABLE = {
    "whole": (CHAT, say("Name a colour", max_tokens=9)),
    "the owner's limit": (CHAT, say("Tell a long story " * 9)),
    "stream": (CHAT, say("Name a colour", max_tokens=9, stream=True)),
    "stream with usage": (CHAT, say("Name a colour", max_tokens=2, **USAGE)),
    "the newer name of the limit": (CHAT, say("Name a colour", max_completion_tokens=2)),
    "two choices": (CHAT, say("Name some extraordinarily unremarkable colours", max_tokens=5, n=2)),
    "two streamed choices": (CHAT, say("Name a colour", max_tokens=3, n=2, **USAGE)),
    "a tool": (CHAT, say("Paris?", tools=TOOLS, tool_choice="required", max_tokens=40)),
    "more events than tokens": (CHAT, say("Paris?", tools=TOOLS, max_tokens=8, **USAGE)),
    "harmless fields": (CHAT, say("Name a colour", max_tokens=2, **HARMLESS)),
    "a picture": (CHAT, say([PICTURE], max_tokens=2)),
    "too long": (CHAT, say("a " * 41_000, max_tokens=2)),
    "too long to stream": (CHAT, say("a " * 41_000, max_tokens=2, stream=True)),
    "text": ("completions", {"prompt": "One two three", "max_tokens": 2}),
    "streamed text": ("completions", {"prompt": "One two three", "max_tokens": 2, **USAGE}),
    "embeddings": ("embeddings", {"input": ["a cat", "two dogs"]}),
}
SCRIPTED_ONLY = {
    "more events than tokens": "llama.cpp hides a call that is cut off, and unseen tokens are free",
    "the newer name of the limit": "Ollama ignores it, and its first answer outruns the bill",
}
_TYPES = {"chat.completion": ChatCompletion, "chat.completion.chunk": ChatCompletionChunk}
_TYPES |= {"text_completion": Completion, "list": CreateEmbeddingResponse}


@pytest.fixture(scope="module", params=SCRIPTED + REAL, ids=lambda x: getattr(x, "__name__", x))
def ways(request, lab):
    """The scripted server or None, the model's name, and the direct and the shared client."""
    kind, is_real = request.param, request.param in REAL
    with nullcontext() if is_real else servers.serving(kind, kind.owner) as server:
        url, name = kind if is_real else server.url, f"way-{request.param_index}"
        with (
            httpx.Client(base_url=url, timeout=600, headers=NO_REUSE, trust_env=False) as direct,
            make_client(lab, name, "--spend", "5000/day") as shared,
            selling(lab, shared, url) as model,
        ):
            yield server, model, direct, shared


def summarise(response, *, wants_usage):
    """What a client can rely on. Ids, times and the state of a real server's cache may differ."""
    if not response.is_success:
        error = response.json().get("error", response.json())
        return response.status_code, [
            error.get(key) for key in ("message", "type", "code", "n_ctx")
        ]
    is_stream = response.headers["content-type"].startswith("text/event-stream")
    events = read_events(response) if is_stream else [response.json()]
    choices = [choice for event in events for choice in event.get("choices", ())]
    for choice in choices:
        for call in (choice.get("delta") or choice.get("message") or {}).get("tool_calls", ()):
            call.pop("id", None)
    usages = [
        x["usage"] for x in events if (x.get("usage") or {}).get("total_tokens")
    ] * wants_usage
    counts = (
        [usages[-1]["prompt_tokens"], sum(x.get("completion_tokens", 0) for x in usages)]
        if usages
        else None
    )
    vectors = [len(each["embedding"]) for each in events[0].get("data", ())]
    return response.status_code, sorted(choices, key=lambda x: x["index"]), vectors, counts


@pytest.mark.parametrize("case", TABLE)
def test_a_request_gives_what_it_gives_directly(ways, case):
    server, model, *clients = ways
    path, asked = TABLE[case]
    asked = (
        asked | {"model": model} | ({} if path == "embeddings" else {"temperature": 0, "seed": 1})
    )
    responses, seen = [], []
    if server is None:
        if case in SCRIPTED_ONLY:
            pytest.skip(f"only with a scripted model server: {SCRIPTED_ONLY[case]}")
        clients[0].post(path, json=asked)  # a model computes a little differently from its cache
    for client in clients:
        if server is not None:
            server.cache = ["Name"]
        responses.append(client.post(path, json=asked))
        seen.append(server and server.last | {"stream_options": None})
    direct, shared = responses
    wants_usage = "stream_options" in asked or not asked.get("stream")
    assert summarise(shared, wants_usage=wants_usage) == summarise(direct, wants_usage=wants_usage)
    assert (seen[1], shared.headers.get("econode-dropped")) == (seen[0], None)
    if not shared.is_success:
        return
    *events, last = read_events(shared) if asked.get("stream") else [shared.json()]
    for event in [last] if path == "completions" else [*events, last]:
        _TYPES[event["object"]].model_validate(event)
    usage = last["usage"]
    cached = (usage.get("prompt_tokens_details") or {}).get("cached_tokens", 0)
    price = (
        1_000 * (usage["prompt_tokens"] - cached) + 50 * cached + 4_000 * usage["completion_tokens"]
    )
    assert usage["cost"] == price / 1e6
    if server is not None and not asked.get("stream"):
        told = direct.json()
        assert (usage | told["usage"], last.get("timings")) == (usage, told.get("timings"))


def return_data(kind, media_type):
    block = {"type": kind, "source": {"type": "base64", "media_type": media_type, "data": "AAAA"}}
    use = {"type": "tool_use", "id": "t", "name": "fetch", "input": {"url": "http://a.invalid/"}}
    result = {"type": "tool_result", "tool_use_id": "t", "content": [block]}
    turns = [("user", "Look"), ("assistant", [use]), ("user", [result])]
    return {"messages": [{"role": role, "content": content} for role, content in turns]}


MESSAGES = {
    "text": say("Name a colour", system=[{"type": "text", "text": "Be brief."}], top_k=1),
    "a limit": say("Name a colour", max_tokens=2),
    "a stop": say("Count to ten", stop_sequences=[","]),
    "thinking": say("Name a colour", thinking={"type": "enabled", "budget_tokens": 1_024}),
    "a tool": say(
        "Paris?",
        tools=[{"name": "weather", "description": "Gives the weather.", "input_schema": SCHEMA}],
        tool_choice={"type": "any"},
        max_tokens=40,
    ),
    "a tool's picture": return_data("image", "image/png"),
    "a tool's PDF": return_data("document", "application/pdf"),
}


def summarise_message(response, *, is_stream):
    """The events without ids, and the last value of each count."""
    response.raise_for_status()
    events = read_events(response) if is_stream else [response.json()]
    events = [each for each in events if each["type"] != "ping"]
    usage = {}
    for event in events:
        usage |= event.pop("message", event).pop("usage", {})
        blocks = [event.get("content_block", {}), event.get("delta", {}), *event.get("content", ())]
        for each in (event, *blocks):
            for key in [x for x in each if x in ("id", "model") or not each[x]]:
                del each[key]
    cached = usage.get("cache_read_input_tokens", 0)
    price = 1_000 * usage["input_tokens"] + 50 * cached + 4_000 * usage["output_tokens"]
    return events, usage["input_tokens"], cached, usage.get("cost", price / 1e6)


@pytest.mark.parametrize("stream", [False, True])
@pytest.mark.parametrize("case", MESSAGES)
def test_a_message_gives_what_the_servers_own_route_gives(ways, case, stream):
    server, model, direct, shared = ways
    asked = {"model": model, "max_tokens": 9, "temperature": 0, "stream": stream} | MESSAGES[case]
    url = f"{shared.url}/anthropic/v1/messages"
    if direct.post("messages", json=asked).status_code == 404:  # this also fills the cache
        assert shared.post(url, json=asked).status_code == (400 if "picture" in case else 200)
        return
    expected = summarise_message(direct.post("messages", json=asked), is_stream=stream)
    assert summarise_message(shared.post(url, json=asked), is_stream=stream) == expected
    assert server is None or server.last == asked


def test_the_context_is_listed(ways):
    server, model, _, shared = ways
    context = list_models(shared)[model]["context_length"]
    assert context == servers.CONTEXT if server else context >= 2_048


def test_the_responses_api_has_the_types_of_openai(ways):
    _, model, _, shared = ways
    tool = {"type": "function", "name": "weather", "parameters": SCHEMA, "strict": False}
    for more in ({}, {"tools": [tool], "tool_choice": "required"}):
        asked = {"model": model, "input": "Paris?", "max_output_tokens": 40, **more}
        Response.model_validate(shared.post("responses", json=asked).json())
        events = read_events(shared.post("responses", json=asked | {"stream": True}))
        assert [each["sequence_number"] for each in events] == list(range(len(events)))
        TypeAdapter(list[ResponseStreamEvent]).validate_python(events)
        with openai.OpenAI(base_url=str(shared.base_url), api_key=shared.key) as client:
            assert client.responses.create(**asked).usage.output_tokens


def test_the_anthropic_client_streams_a_tool_call_and_counts_tokens(ways):
    server, model, _, shared = ways
    asked = say(
        "Paris",
        model=model,
        system="Be brief.",
        tools=[{"name": "weather", "input_schema": SCHEMA}],
    )
    for number in range(3):  # a small model needs examples
        use = {
            "type": "tool_use",
            "id": f"id{number}",
            "name": "weather",
            "input": {"city": "Paris"},
        }
        result = {"type": "tool_result", "tool_use_id": use["id"], "content": "Sun"}
        asked["messages"] += [{"role": "assistant", "content": [use]}, *say([result])["messages"]]
        asked["messages"] += [{"role": "assistant", "content": "Sun."}, *say("Paris")["messages"]]
    with anthropic.Anthropic(base_url=f"{shared.url}/anthropic", api_key=shared.key) as client:
        assert model in [each.id for each in client.models.list()]
        forced = {"tool_choice": {"type": "tool", "name": "weather"}, "max_tokens": 40}
        with client.messages.stream(**asked, **forced, extra_body={"temperature": 0}) as stream:
            message = stream.get_final_message()
        counted = client.messages.with_raw_response.count_tokens(**asked)
        if server is None and model.endswith(":latest") and message.stop_reason != "tool_use":
            pytest.skip("only with a scripted model server: Ollama has ignored tool_choice")
        call = message.content[-1]
        assert (message.stop_reason, call.name, call.input) == (
            "tool_use",
            "weather",
            {"city": "Paris"},
        )
        prompt = message.usage.input_tokens + message.usage.cache_read_input_tokens
        is_estimated = "econode-estimated" in counted.headers
        assert is_estimated or counted.parse().input_tokens == prompt
        if server is not None:
            assert is_estimated == (model in ("library", "sglang"))

        result = {"type": "tool_result", "tool_use_id": call.id, "content": "It is sunny"}
        asked["messages"] += [
            {"role": "assistant", "content": [x.to_dict() for x in message.content]}
        ]
        asked["messages"] += [{"role": "user", "content": [result]}]
    url, asked = f"{shared.url}/anthropic/v1/messages?beta=true", asked | {"max_tokens": 2}
    whole = anthropic.types.Message.model_validate(shared.post(url, json=asked).json())
    assert (whole.stop_reason, whole.usage.output_tokens) == ("max_tokens", 2)
    events = read_events(shared.post(url, json=asked | {"stream": True}))
    events = [each for each in events if each["type"] != "ping"]
    TypeAdapter(list[anthropic.types.RawMessageStreamEvent]).validate_python(events)


def test_documents_are_ranked(ways):
    server, model, _, shared = ways
    asked = {"model": model, "query": "cat", "documents": ["A dog barks", "cat"], "top_n": 1}
    ranked = shared.post("rerank", json=asked).raise_for_status().json()
    assert ([each["index"] for each in ranked["results"]], ranked["usage"]["cost"] > 0) == (
        [1],
        True,
    )
    if server is not None:
        assert ranked.get("method") == ("embeddings" if model == "library" else None)


PAGE_SCRIPT = """async ([url, key, model]) => {
    const headers = {authorization: `Bearer ${key}`, "content-type": "application/json"};
    const messages = [{role: "user", content: "Hi"}];
    const body = JSON.stringify({model, messages, max_tokens: 2, odd: 1});
    const response = await fetch(url, {method: "POST", headers, body});
    return [(await response.json()).choices.length, response.headers.get("econode-dropped")];
}"""


@pytest.mark.full
def test_a_page_in_chromium_gets_a_chat(lab, ways):
    _, model, _, shared = ways
    driver = require_browser()
    with (
        servers.serving(servers.Plain) as site,
        make_client(lab, f"page-{site.server_port}", "--origin", site.url) as client,
        driver.sync_playwright() as playwright,
        closing(playwright.chromium.launch(executable_path=CHROMIUM, args=QUIET)) as browser,
    ):
        page, url = browser.new_page(), f"{shared.base_url}{CHAT}"
        page.goto(f"{site.url}/models")
        assert page.evaluate(PAGE_SCRIPT, [url, client.key, model]) == [1, "odd"]
        page.goto(f"{site.url}/models".replace("127.0.0.1", "localhost"))
        with pytest.raises(driver.Error, match="Failed to fetch"):
            page.evaluate(PAGE_SCRIPT, [url, client.key, model])


@pytest.mark.full
@pytest.mark.timeout(1_200)
def test_codex_finishes_a_turn(ways, tmp_path):
    server, model, _, shared = ways
    if server or not shutil.which("codex") or [x for _, x in socket.if_nameindex()] != ["lo"]:
        pytest.skip("only with a real model server, codex on PATH, and no interface but loopback")
    (brief := tmp_path / "brief.md").write_text("Be brief.")  # its own take a small machine minutes
    (tmp_path / "config.toml").write_text(
        f'model_instructions_file = "{brief}"\n'
        f'model = "{model}"\nmodel_provider = "econode"\ncheck_for_update_on_startup = false\n'
        "[analytics]\nenabled = false\n"
        f'[model_providers.econode]\nname = "Econode"\nbase_url = "{shared.base_url}"\n'
        'env_key = "OPENAI_API_KEY"\n'
    )
    command = ["codex", "exec", "--json", "--skip-git-repo-check", "Say hello."]
    env = os.environ | {"CODEX_HOME": str(tmp_path), "OPENAI_API_KEY": shared.key}
    done = subprocess.run(
        command, cwd=tmp_path, env=env, input="", capture_output=True, text=True, check=False
    )
    assert '"turn.completed"' in done.stdout, done.stdout + done.stderr
