"""Base URLs, the port for models, aliases and agents' settings, on one node with its own server."""

import json
import shlex
import tomllib
from contextlib import closing

import httpx
import pytest

from devnet.bench.jobs.lab import Lab
from devnet.manifest import choose_ports
from node.home.folder import Home
from node.models.aliases import resolve_alias
from node.problem import Problem
from node.routes.route import MODEL_APIS
from node.routes.table import ROUTES
from tests.models import servers
from tests.models.owners import list_models, make_client
from tests.waiting import wait_until

ALIASES = {"claude-*": "coder?context=16", "claude-opus-*": "coder?context=99999999", "lost": "x"}
ASKED = {"model": "claude-4", "max_tokens": 9, "messages": [{"role": "user", "content": "hi"}]}


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    peers, models = choose_ports(2)
    pairs = ", ".join(f'"{name}" = "{target}"' for name, target in ALIASES.items())
    with (
        closing(Lab(tmp_path_factory.mktemp("plugging"), ["buyer"])) as lab,
        servers.serving(servers.LlamaCpp, "coder:latest") as server,
    ):
        lab.environment["ECONODE_API_MODELS_ADDRESS"] = "127.0.0.1"
        lab.environment["ECONODE_API_MODELS_PORT"] = str(models)
        lab.environment["ECONODE_API_MODEL_ALIASES"] = f"{{{pairs}}}"
        lab.start("buyer", "up", "--no-share", "--listen", f"/ip4/127.0.0.1/tcp/{peers}")
        lab.wait("buyer", lambda node: bool(node.ask("GET", "/v1/status")), "start")
        lab.type("buyer", "serve", "--openai", server.url, "--permanent")
        yield lab


@pytest.fixture(scope="module")
def client(lab):
    with make_client(lab, "any") as client:
        client.models_url = Home(lab.folder / "buyer").load_info().models_url
        wait_until(lambda: list_models(client), "the model", 60)
        yield client


@pytest.mark.parametrize("port", ["url", "models_url"])
def test_every_usual_base_url_works(client, port):
    url = getattr(client, port)
    for base in ("v1", "openai", "openai/v1"):
        assert client.post(f"{url}/{base}/chat/completions", json=ASKED).json()["choices"]
        assert client.get(f"{url}/{base}/models").json()["object"] == "list"
    headers = {"x-api-key": client.key, "anthropic-version": "2023-06-01"}
    with httpx.Client(headers=headers, trust_env=False, timeout=60) as other:
        for base in ("v1", "v1/v1", "anthropic", "anthropic/v1", "anthropic/v1/v1"):
            assert other.post(f"{url}/{base}/messages", json=ASKED).json()["type"] == "message"
            assert other.get(f"{url}/{base}/models").json()["last_id"] == "claude-*"
            model = other.get(f"{url}/{base}/models").json()["data"][0]
            assert other.get(f"{url}/{base}/models/{model['id']}").json() == model
            missing = other.get(f"{url}/{base}/models/no/such").json()
            assert missing["error"]["type"] == "not_found_error"


def test_the_port_serves_only_models_and_only_to_further_tokens(lab, client):
    for method, path in ROUTES:
        if not path.startswith(MODEL_APIS):
            assert "only models" in client.request(method, client.models_url + path).text, path
    owner = Home(lab.folder / "buyer").load_token()
    reader = lab.type("buyer", "token", "new", "reader")["secret"]
    for token, status in ((owner, 403), (reader, 403), ("wrong", 401), (client.key, 200)):
        headers = {"authorization": f"Bearer {token}", "host": "desk.example"}
        sent = {"json": ASKED, "headers": headers}
        assert client.post(f"{client.models_url}/v1/messages", **sent).status_code == status
        assert client.post(f"{client.url}/v1/messages", **sent).status_code == 421


def test_aliases_keep_their_requirements_and_are_listed_if_they_work(client):
    assert list(list_models(client)) == ["coder:latest", "claude-*"]
    assert client.get("models/claude-4").json()["alias_of"] == "coder?context=16"
    for name in ("claude-opus-4", "claude-4?context=99999999", "lost"):
        assert client.post("chat/completions", json=ASKED | {"model": name}).status_code == 404
    assert resolve_alias({"own*": "coder", "own": "own"}, "own") == "own"


def test_a_token_comes_with_an_agents_settings(lab, client):
    def make(agent, *more):
        words = "token", "new", agent, "--for", agent
        return lab.type("buyer", *words, *more)["settings"]

    context = list_models(client)["coder:latest"]["context_length"]
    with pytest.raises(Problem, match="one of coder:latest; got absent"):
        make("codex", "--model", "absent")
    codex = tomllib.loads(make("codex", "--model", "coder?context=16"))
    assert (codex["model"], codex["model_context_window"]) == ("coder?context=16", context)
    provider = codex["model_providers"]["econode"]
    sent = {"json": {"model": codex["model"], "input": "hi"}, "headers": provider["http_headers"]}
    assert client.post(f"{provider['base_url']}/responses", **sent).is_success
    assert f"CLAUDE_CODE_MAX_CONTEXT_TOKENS={context}" in shlex.split(make("claude-code"))
    models = json.loads(make("opencode"))["provider"]["econode"]["models"]
    assert models["coder:latest"]["limit"]["context"] == context
    assert f"OPENAI_API_BASE_URL={client.models_url}/v1" in make("open-webui").split()
