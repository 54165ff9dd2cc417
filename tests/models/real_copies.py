"""Real copies of a model under llama.cpp. `MODEL_COPIES` names a folder with five files:

- `true.gguf`: SmolLM2-360M-Instruct in Q8_0, and from that `true-Q4_K_M.gguf` and `true-Q4_0.gguf`;
- `small.gguf`: SmolLM2-135M-Instruct in Q8_0;
- `thinking.gguf`: SmolLM3-3B in Q4_0.

Running this module records the checks' scores that test_model_records.py replays.
"""

import json
import os
import random
import shutil
import subprocess
import tempfile
from contextlib import ExitStack, contextmanager
from functools import partial
from itertools import batched, product
from pathlib import Path
from types import SimpleNamespace

import trio

from devnet.bench.models.model_servers import ServerEndpoint, open_model
from devnet.manifest import choose_ports
from devnet.processes import NodeProcess, stop_all
from node.models.judging.check import CheckingCopy, ModelCheck, SellerAnswer
from node.models.judging.faults import read_answer
from node.models.judging.logprobs import choose_spots
from tests.models.reporting import CHUNK_TOKENS, DEFAULTS, report
from tests.models.servers import Plain, serving
from tests.waiting import wait_until

FOLDER = Path(os.environ.get("MODEL_COPIES", "/nonexistent"))
SCORES = Path(__file__).with_name("recorded_scores.json")
COPIES = {
    "reference": ("true.gguf",),
    "other batches": ("true.gguf", "--batch-size", "16", "--ubatch-size", "8"),
    "Q4_K_M": ("true-Q4_K_M.gguf",),
    "135M": ("small.gguf",),
}
_FOR_PANELS = {
    "Q4_0": ("true-Q4_0.gguf",),
    "thinking": ("thinking.gguf", "--threads", "2", "--reasoning-format", "none"),
}
"""On one core, Q4_K_M reads a prompt too slowly for a panel's many requests."""
TASKS = "Explain {} simply.", "Write a short story about {}.", "Give advice about {}.", "Define {}."
TOPICS = (
    *("rain", "chess", "bridges", "sleep", "volcanoes", "bread", "money", "bees", "trains"),
    *("maps", "music", "vaccines", "deserts", "Python", "gardens", "whales", "taxes", "glass"),
    *("running", "the moon", "tea", "castles", "batteries", "owls", "memory"),
)
ANSWER_TOKENS = 24


def list_prompts(count, seed):
    prompts = [task.format(topic) for task, topic in product(TASKS, TOPICS)]
    random.Random(seed).shuffle(prompts)
    return [prompts[number % len(prompts)] for number in range(count)]


def open_copy(name, folder):
    file, *options = (COPIES | _FOR_PANELS)[name]
    command = [shutil.which("llama-server"), "--model", str(FOLDER / file), "--alias", "small"]
    command += ["--host", "127.0.0.1", "--ctx-size", "2048", "--parallel", "1", "--offline"]
    (folder / name).mkdir(exist_ok=True)
    return open_model([*command, "--threads", "1", *options, "--api-key"], folder / name)


@contextmanager
def open_as(server, name, folder):
    """A copy under `server`, which is llama.cpp, Ollama, or one of `reporting.WAYS`."""
    if server == "ollama":
        yield from _open_ollama(name, folder)
        return
    with open_copy(name, folder) as endpoint, endpoint.connect() as client:
        if server == "llama.cpp":
            yield endpoint
            return
        with serving(_Imitation, "small") as imitation:
            imitation.way, imitation.client = server, client
            yield ServerEndpoint(imitation.url, "")


def _open_ollama(name, folder):
    (port,) = choose_ports(1)
    home = folder / f"ollama-{port}"
    home.mkdir()
    variables = {"OLLAMA_HOST": f"127.0.0.1:{port}", "HOME": str(home), "OLLAMA_NO_CLOUD": "1"}
    process = NodeProcess("ollama", [shutil.which("ollama"), "serve"], home / "log", variables)
    process.start()
    try:
        (home / "Modelfile").write_text(f"FROM {FOLDER / COPIES[name][0]}\nPARAMETER num_thread 1")
        create = partial(subprocess.run, cwd=home, env=os.environ | variables, capture_output=True)
        wait_until(lambda: not create(["ollama", "create", "small"]).returncode, "Ollama", 120)
        yield ServerEndpoint(f"http://127.0.0.1:{port}/v1", "")
    finally:
        stop_all([process])


class _Imitation(Plain):
    """Has llama.cpp answer, and reports the probabilities in another server's way."""

    def v1_chat_completions(self):
        asked = self.asked
        wishes = {"stream": False, "stream_options": None, "logprobs": True, "top_logprobs": 20}
        answer = self.server.client.post("chat/completions", json=DEFAULTS | asked | wishes).json()
        (choice,) = answer["choices"]
        own = (choice.get("logprobs") or {}).get("content", [])
        tokens = list(report(self.server.way, asked, own))
        if not asked.get("stream"):
            choice["logprobs"] = {"content": tokens} if asked.get("logprobs") else None
            self.send(answer)
            return
        self.begin()
        head = {key: answer[key] for key in ("id", "created", "model")}
        for chunk in batched(tokens, CHUNK_TOKENS, strict=False):
            delta = {"content": "".join(token["token"] for token in chunk)}
            logprobs = {"content": chunk} if asked.get("logprobs") else None
            self.event(head | {"choices": [{"index": 0, "delta": delta, "logprobs": logprobs}]})
        end = {"index": 0, "delta": {}, "finish_reason": choice["finish_reason"]}
        self.event(head | {"choices": [end], "usage": answer["usage"]})
        self.wfile.write(b"data: [DONE]\n\n")


def score(seller, reference, prompt, trials):
    async def ask(name, meter):
        response = {b"seller": seller, b"copy": reference}[name].post(
            "chat/completions", json=json.loads(meter.body)
        )
        paid = SimpleNamespace(price=0, inputs=response.json()["usage"]["prompt_tokens"])
        return SimpleNamespace(pieces=[response.content], paid=paid)

    request = {"model": "small", "messages": [{"role": "user", "content": prompt}]}
    wishes = {"max_tokens": ANSWER_TOKENS, "logprobs": True, "top_logprobs": 5}
    response = seller.post("chat/completions", json=request | wishes)
    lines, inputs = [response.content], response.json()["usage"]["prompt_tokens"]
    spots = choose_spots(lines, read_answer(lines), is_greedy=False)
    check = ModelCheck(SellerAnswer(b"seller", request, spots, inputs, True), ask, trials)
    finding = trio.run(check.run, [CheckingCopy(b"copy", b"", True, 0)], True)
    return finding and round(finding.excess, 3)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as top, ExitStack() as opened:
        clients = {x: opened.enter_context(open_copy(x, Path(top))).connect() for x in COPIES}
        reference, trials = clients.pop("reference"), {}
        scores = {name: [] for name in clients}
        for prompt, name in product(list_prompts(60, seed=1), clients):
            scores[name].append(score(clients[name], reference, prompt, trials))
            SCORES.write_text(json.dumps(scores) + "\n")
