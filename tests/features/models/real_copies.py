"""Real copies of a model under llama.cpp. `MODEL_COPIES` names a folder with four files:

- `true.gguf`: SmolLM2-360M-Instruct in Q8_0, and from that `true-Q4_K_M.gguf` and `true-Q4_0.gguf`;
- `small.gguf`: SmolLM2-135M-Instruct in Q8_0.

Running this module records the checks' scores that test_model_records.py replays.
"""

import json
import os
import random
import shutil
import tempfile
from contextlib import ExitStack
from itertools import product
from pathlib import Path
from types import SimpleNamespace

import trio

from devnet.bench.models.model_servers import open_model
from node.features.models.models.judging.check import Answer, Check, Checker
from node.features.models.models.judging.faults import read_answer
from node.features.models.models.judging.logprobs import choose_spots

FOLDER = Path(os.environ.get("MODEL_COPIES", "/nonexistent"))
SCORES = Path(__file__).with_name("recorded_scores.json")
COPIES = {
    "reference": ("true.gguf",),
    "other batches": ("true.gguf", "--batch-size", "16", "--ubatch-size", "8"),
    "Q4_K_M": ("true-Q4_K_M.gguf",),
    "135M": ("small.gguf",),
}
_FOR_PANELS = {"Q4_0": ("true-Q4_0.gguf",)}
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
    check = Check(Answer(b"seller", request, spots, inputs, True), ask, trials)
    finding = trio.run(check.run, [Checker(b"copy", b"", True, 0)], True)
    return finding and round(finding.excess, 3)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as top, ExitStack() as opened:
        clients = {x: opened.enter_context(open_copy(x, Path(top))).connect() for x in COPIES}
        reference, trials = clients.pop("reference"), {}
        scores = {name: [] for name in clients}
        for prompt, name in product(list_prompts(60, seed=1), clients):
            scores[name].append(score(clients[name], reference, prompt, trials))
            SCORES.write_text(json.dumps(scores) + "\n")
