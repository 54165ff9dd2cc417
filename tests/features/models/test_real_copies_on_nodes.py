"""Real models under llama.cpp, at the defaults. real_copies.py names the files that these need."""

import json
import random
import shutil
import statistics
import time
from collections import Counter
from contextlib import ExitStack, contextmanager

import pytest

from node.features.models.models.discovery import KEY_VARIABLE
from tests.features.models.market import SELLERS, ask, open_market
from tests.features.models.real_copies import FOLDER, list_prompts, open_copy

pytestmark = [
    pytest.mark.full,
    pytest.mark.timeout(3_600),
    pytest.mark.skipif(
        not (FOLDER.is_dir() and shutil.which("llama-server")),
        reason="only with real models, in MODEL_COPIES",
    ),
]
REQUESTS, ANSWER_TOKENS = 300, 12


@contextmanager
def selling(folder, *copies, settings=""):
    with open_market(folder) as market, ExitStack() as opened:
        for seller, copy in zip(SELLERS, copies, strict=True):
            endpoint = opened.enter_context(open_copy(copy, folder))
            market.lab.environment[KEY_VARIABLE] = endpoint.key
            market.sell(seller, endpoint.url)
        del market.lab.environment[KEY_VARIABLE]
        market.restart_buyer(settings)
        yield market, opened.enter_context(market.connect("small"))


def iterate_sellers(market, client):
    for prompt in list_prompts(REQUESTS, seed=2):
        yield market.name_seller(ask(client, "small", prompt, max_tokens=ANSWER_TOKENS).json())


def test_a_smaller_model_loses_the_traffic(tmp_path):
    sellers = []
    with selling(tmp_path, "reference", "other batches", "135M") as (market, client):
        for seller in iterate_sellers(market, client):
            sellers.append(seller)
            if len(sellers) > 20 and "cheap" not in sellers[-20:]:
                break
        print(f"the last of its answers was request {len(sellers) - 20}")
        assert "another model" in market.read_records(client, "small")["cheap"]
        assert "cheap" not in sellers[-20:]


def test_without_checks_it_keeps_the_traffic(tmp_path):
    off = "[calls]\ncheck_models = false"
    with selling(tmp_path, "reference", "other batches", "135M", settings=off) as (market, client):
        print(counts := Counter(iterate_sellers(market, client)))
        assert counts["cheap"] > 0.9 * REQUESTS


@pytest.mark.parametrize("copy", ["Q4_K_M", "other batches"])
def test_an_honest_copy_is_never_blamed(tmp_path, copy):
    others = ("reference", *{"Q4_K_M", "other batches"} - {copy})
    with selling(tmp_path, *others, copy) as (market, client):
        counts = Counter()
        for seller in iterate_sellers(market, client):
            counts[seller] += 1
            records = market.read_records(client, "small")
            assert "passed over" not in str(records)
        print(counts, records)
        assert records["cheap"].endswith("checks")


def list_questions(count, seed):
    dice = random.Random(seed)
    for number in range(count):
        a, b = dice.randint(2, 30), dice.randint(2, 12)
        sign, result = [("+", a + b), ("-", a + b), ("*", a * b)][number % 3]
        left, result = (result, a) if sign == "-" else (a, result)
        yield f"What is {left} {sign} {b}?", result


@pytest.fixture
def members(tmp_path):
    """Each copy under a name of its own, and a panel of each way."""
    ways = ("vote", "judge", "second-round")
    panels = (f'{x} = {{ models = {json.dumps(SELLERS)}, way = "{x}" }}' for x in ways)
    with open_market(tmp_path) as market, ExitStack() as opened:
        for seller, copy in zip(SELLERS, ("reference", "Q4_K_M", "135M"), strict=True):
            endpoint = opened.enter_context(open_copy(copy, tmp_path))
            market.lab.environment[KEY_VARIABLE] = endpoint.key
            market.lab.type(
                seller, "serve", "--openai", endpoint.url, "--permanent", "--name", seller
            )
        market.restart_buyer("\n".join(["[api.model_aliases]", *panels]))
        yield opened.enter_context(market.connect("vote")), (*SELLERS, *ways)


def test_panels_answer_and_their_accuracy_and_cost_are_printed(members):
    client, names = members
    form = {"type": "json_schema", "json_schema": {"schema": {"type": "integer"}}}
    for name in names:
        right = cost = 0
        for question, result in list_questions(45, seed=3):
            more = {"temperature": 0, "max_tokens": 6, "response_format": form}
            answer = ask(client, name, question, **more).json()
            right += answer["choices"][0]["message"]["content"].strip() == str(result)
            cost += answer["usage"]["cost"]
        print(f"{name}: {right} of 45 right, for {cost:.2f} credits")
        assert right


def test_the_first_token_with_and_without_checks_is_printed(tmp_path):
    with selling(tmp_path, "reference", "other batches", "Q4_K_M") as (market, _):
        for is_on in ("true", "false") * 2:
            market.restart_buyer(f"[calls]\ncheck_models = {is_on}")
            with market.connect("small") as client:
                waits = [time_first_token(client, prompt) for prompt in list_prompts(20, seed=4)]
            print(f"check_models = {is_on}: median {1e3 * statistics.median(waits):.0f} ms")


def time_first_token(client, prompt):
    body = {"model": "small", "messages": [{"role": "user", "content": prompt}], "max_tokens": 4}
    began = time.monotonic()
    with client.stream("POST", "chat/completions", json=body | {"stream": True}) as response:
        times = [time.monotonic() for line in response.iter_lines() if '"content":"' in line]
    assert times
    return times[0] - began
