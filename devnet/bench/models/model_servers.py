"""Starts OpenAI-compatible servers on loopback, for the benchmarks `chat` and `calls`.

They are a scripted model, llama.cpp, LiteLLM's proxy, and a node's API in front of a seller.
"""

import json
import os
import secrets
import shutil
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import httpx

from devnet.bench.jobs.lab import POLL_S, START_S_MAX, Lab
from devnet.manifest import choose_ports
from devnet.processes import NodeProcess, stop_all
from node.commands.common import open_client
from node.machine.installation import make_command
from node.models.discovery import KEY_VARIABLE
from node.problem import Problem

MODEL = "small"
GGUF_VARIABLE = "CHAT_GGUF"
_OFFLINE = {"LITELLM_LOCAL_MODEL_COST_MAP": "True", "LITELLM_TELEMETRY": "False"}


@dataclass(frozen=True, slots=True)
class ServerEndpoint:
    """The URL and API key of an OpenAI-compatible server."""

    url: str
    key: str

    def connect(self) -> httpx.Client:
        headers = {"authorization": f"Bearer {self.key}"}
        return httpx.Client(base_url=self.url, headers=headers, timeout=120, trust_env=False)


def choose_model_command(*, is_real: bool) -> list[str]:
    """The command line of a server for `MODEL`. It ends with the option for the API key, whose
    value the caller appends.

    Raises Problem if llama.cpp or its model is missing.
    """
    if not is_real:
        return [*make_command("devnet.scripted_model"), "--model", MODEL, "--key"]
    program = shutil.which("llama-server")
    path = os.environ.get(GGUF_VARIABLE, "")
    if program is None:
        remedy = "install llama.cpp, and put its programs on PATH"
        raise Problem("bench-jobs", "a real model needs llama-server, found none", remedy=remedy)
    if not Path(path).is_file():
        detail = f"expected the path of a GGUF file whose chat template has tools, got {path!r}"
        raise Problem("bench-jobs", detail, where=GGUF_VARIABLE, remedy="set that variable")
    return [
        *(program, "--model", str(Path(path).resolve()), "--alias", MODEL, "--host", "127.0.0.1"),
        *("--ctx-size", "4096", "--jinja", "--embeddings", "--pooling", "mean", "--api-key"),
    ]


def open_model(command: Sequence[str], folder: Path) -> AbstractContextManager[ServerEndpoint]:
    """Run a command of `choose_model_command`. Raises Problem."""
    key = secrets.token_hex()
    return _open_server("model", [*command, key], key, folder, {})


def open_litellm(
    program: str, model: ServerEndpoint, folder: Path, *others: ServerEndpoint
) -> AbstractContextManager[ServerEndpoint]:
    """Run LiteLLM's proxy in front of the model, with one key and no database. With `others`, it
    routes to the least busy. Raises Problem."""
    key = f"sk-{secrets.token_hex()}"
    path = folder / "litellm.yaml"
    routes = (
        {"model": f"openai/{MODEL}", "api_base": x.url, "api_key": x.key} for x in (model, *others)
    )
    models = [{"model_name": MODEL, "litellm_params": route} for route in routes]
    settings = {"model_list": models, "general_settings": {"master_key": key}}
    if others:
        settings["router_settings"] = {"routing_strategy": "least-busy"}
    path.write_text(json.dumps(settings))
    command = [program, "--config", str(path), "--host", "127.0.0.1"]
    return _open_server("litellm", command, key, folder, _OFFLINE)


def sell_model(lab: Lab, seller: str, model: ServerEndpoint) -> ServerEndpoint:
    """Have the node `seller` sell the model, and return the buyer's endpoint for it.

    Raises Problem.
    """
    lab.environment[KEY_VARIABLE] = model.key
    process = lab.serve(seller, "--openai", model.url)
    del lab.environment[KEY_VARIABLE]
    endpoint = make_token(lab, lab.names[0], "anna")
    _wait_listed(endpoint, process)
    return endpoint


def make_token(lab: Lab, node: str, name: str) -> ServerEndpoint:
    made = lab.type(node, "token", "new", name, "--may", "models", "--spend", "500/day")
    with open_client(lab.folder / node) as client:
        return ServerEndpoint(f"{client.info.api_url}/openai/v1", made["secret"])


@contextmanager
def _open_server(
    name: str, command: Sequence[str], key: str, folder: Path, environment: Mapping[str, str]
) -> Iterator[ServerEndpoint]:
    (port,) = choose_ports(1)
    process = NodeProcess(
        name, [*command, "--port", str(port)], folder / f"{name}.log", environment
    )
    process.start()
    try:
        endpoint = ServerEndpoint(f"http://127.0.0.1:{port}/v1", key)
        _wait_listed(endpoint, process)
        yield endpoint
    finally:
        stop_all([process])


def _wait_listed(endpoint: ServerEndpoint, process: NodeProcess) -> None:
    deadline_s = time.monotonic() + START_S_MAX
    with endpoint.connect() as client:
        while process.is_running() and time.monotonic() < deadline_s:
            with suppress(httpx.HTTPError):
                listed = client.get("models").raise_for_status().json()["data"]
                if any(each["id"] == MODEL for each in listed):
                    return
            time.sleep(POLL_S)
    raise Problem("bench-jobs", f"{process.name} offers no model:\n{process.read_log_end()}")
