"""Two owners who both have the model: what they list, and whose server answers."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from node.models.discovery import Discovery
from tests.models.owners import lab, list_models, make_client, selling  # noqa: F401
from tests.models.servers import Ollama, list_words, serving
from tests.waiting import wait_until

DIGEST = "ab" * 32


class CuttingOllama(Ollama):
    """Answers prompts of any length, unless its own API is told not to cut them."""

    context = 4_096

    def api_ps(self):
        self.send({"models": [{"name": "m", "context_length": self.context}]})

    def api_tags(self):
        local = {"name": "m", "digest": DIGEST, "details": {"quantization_level": "Q4_K_M"}}
        self.send({"models": [local, {"name": "big", "remote_host": "https://cloud.example"}]})

    def api_show(self):
        self.send({"capabilities": ["completion", "tools"]})

    def api_chat(self):
        if len(list_words(self.asked["messages"])) > self.context and not self.asked["truncate"]:
            self.send({"error": "the input length exceeds the context length"}, 400)
        else:
            self.send({"done": True})


class LongOllama(CuttingOllama):
    context = 16_384


@pytest.fixture(scope="module")
def group(lab):  # noqa: F811
    with (
        closing(make_client(lab, "group")) as client,
        serving(CuttingOllama, "m") as own,
        serving(LongOllama, "m", "big") as sold,
        selling(lab, client, sold.url),
    ):
        lab.type("buyer", "serve", "--openai", own.url, "--permanent")
        wait_until(lambda: list_models(client)["m"]["sellers"] == 2, "both copies", 60)
        yield client, own, sold


def ask(client, text="Hi", model="m"):
    body = {"model": model, "messages": [{"role": "user", "content": text}]}
    return client.post("chat/completions", json=body)


def is_bought(*request):
    return ask(*request).raise_for_status().json()["usage"]["cost"] > 0


def test_copies_are_described_and_a_cloud_model_must_be_named(group):
    client, _, sold = group
    (model,) = list_models(client).values()
    found = {
        x["context_length"]: (x["quantization"], x["digest"], x["abilities"])
        for x in model["sources"]
    }
    assert found == dict.fromkeys((4_096, 16_384), ("Q4_K_M", DIGEST, ["tools"]))
    with closing(Discovery(sold.url, "", ["big"], None)) as discovery:
        assert [each.name for each in discovery.fetch_inventory().models] == ["big"]


def test_the_own_server_answers_what_fits_and_nothing_is_cut(group):
    client, _, _ = group
    assert not is_bought(client)
    assert is_bought(client, "and " * 9_000)
    assert is_bought(client, "Hi", "m?context=8000")
    assert ask(client, "1 " * 17_000).json()["error"]["code"] == "context_length_exceeded"


def test_a_seller_stands_in_for_a_busy_or_failing_own_server(group, monkeypatch):
    client, own, _ = group
    has_begun, may_fail = threading.Event(), threading.Event()

    def hang_and_fail(reply):
        if reply.path.endswith("/completions"):
            has_begun.set()
            may_fail.wait(120)
        reply.fail(500, "out of memory")

    monkeypatch.setattr(own, "script", hang_and_fail)
    with ThreadPoolExecutor() as pool:
        first = pool.submit(is_bought, client, "first")
        assert has_begun.wait(60)
        assert is_bought(client, "second")
        assert not first.done()
        may_fail.set()
        assert first.result()
