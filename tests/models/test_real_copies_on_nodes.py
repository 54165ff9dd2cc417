"""Real models under llama.cpp and Ollama. real_copies.py names the files that these need."""

import json
import random
import shutil
import statistics
import time
from collections import Counter
from contextlib import ExitStack, contextmanager
from itertools import cycle

import pytest

from node.models.discovery import KEY_VARIABLE
from tests.models.market import SELLERS, ask, open_market
from tests.models.owners import read_events
from tests.models.real_copies import FOLDER, list_prompts, open_as, open_copy

pytestmark = [
    pytest.mark.full,
    pytest.mark.timeout(3_600),
    pytest.mark.skipif(
        not (FOLDER.is_dir() and shutil.which("llama-server") and shutil.which("ollama")),
        reason="only with real models, in MODEL_COPIES",
    ),
]
REQUESTS, ANSWER_TOKENS = 300, 12
SERVERS = "llama.cpp", "ollama", "vllm processed", "sglang chunks"
WISHES = [
    {"stream": is_streamed} | more
    for more in ({}, {"temperature": 0.3}, {"temperature": 0}, {"temperature": 1})
    for is_streamed in (False, True)
]


@contextmanager
def selling(folder, *copies, settings="", server="llama.cpp"):
    """The last copy is at half the price, under `server`."""
    with open_market(folder) as market, ExitStack() as opened:
        for seller, copy in zip(SELLERS, copies, strict=True):
            kind = server if seller == "cheap" else "llama.cpp"
            endpoint = opened.enter_context(open_as(kind, copy, folder))
            market.lab.environment[KEY_VARIABLE] = endpoint.key
            market.sell(seller, endpoint.url, "--name", "small")
        del market.lab.environment[KEY_VARIABLE]
        market.restart_buyer(settings)
        yield market, opened.enter_context(market.connect("small"))


def iterate_sellers(market, client):
    for prompt, wishes in zip(list_prompts(REQUESTS, seed=2), cycle(WISHES)):
        response = ask(client, "small", prompt, max_tokens=ANSWER_TOKENS, **wishes)
        yield market.name_seller(read_events(response)[-1] if wishes["stream"] else response.json())


@pytest.mark.parametrize("server", SERVERS)
def test_a_smaller_model_loses_the_traffic(tmp_path, server):
    sellers = []
    copies = "reference", "other batches", "135M"
    with selling(tmp_path, *copies, server=server) as (market, client):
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


@pytest.mark.parametrize(
    ("server", "copy"), [("llama.cpp", "Q4_K_M"), *((x, "other batches") for x in SERVERS)]
)
def test_an_honest_copy_is_never_blamed(tmp_path, server, copy):
    with selling(tmp_path, "reference", "Q4_0", copy, server=server) as (market, client):
        counts = Counter()
        for seller in iterate_sellers(market, client):
            counts[seller] += 1
            records = market.read_records(client, "small")
            assert "passed over" not in str(records)
        print(counts, records)
        assert records["cheap"].endswith("checks")


THINK_BRIEFLY = "Think in one sentence between <think> and </think>, and then answer."
CAPITALS = dict(
    pair.split(":")
    for pair in [
        "Australia:Canberra",
        "Canada:Ottawa",
        "Turkey:Ankara",
        "Morocco:Rabat",
        "Nigeria:Abuja",
        "Peru:Lima",
        "Chile:Santiago",
        "Kenya:Nairobi",
        "Ghana:Accra",
        "Senegal:Dakar",
        "Vietnam:Hanoi",
        "Nepal:Kathmandu",
        "Norway:Oslo",
        "Latvia:Riga",
        "Estonia:Tallinn",
        "Lithuania:Vilnius",
        "Slovenia:Ljubljana",
        "Slovakia:Bratislava",
        "Croatia:Zagreb",
        "Uruguay:Montevideo",
        "Ecuador:Quito",
        "Jordan:Amman",
        "Oman:Muscat",
        "Qatar:Doha",
        "Uganda:Kampala",
        "Zambia:Lusaka",
        "Mali:Bamako",
        "Angola:Luanda",
        "Rwanda:Kigali",
        "Namibia:Windhoek",
        "Laos:Vientiane",
        "Armenia:Yerevan",
        "Albania:Tirana",
        "Fiji:Suva",
        "Eritrea:Asmara",
        "Gabon:Libreville",
        "Bhutan:Thimphu",
        "Togo:Lome",
        "Niger:Niamey",
        "Malawi:Lilongwe",
    ]
)


def list_questions(seed):
    """Each has four answers to choose from, and the right one."""
    dice = random.Random(seed)
    for country, capital in CAPITALS.items():
        choices = [capital, *dice.sample(sorted({*CAPITALS.values()} - {capital}), 3)]
        dice.shuffle(choices)
        yield f"What is the capital of {country}: {', '.join(choices)}?", choices, capital


@pytest.fixture
def members(tmp_path):
    """Each copy under a name of its own, and a panel of each way."""
    ways = ("vote", "judge", "second-round")
    panels = (f'{x} = {{ models = {json.dumps(SELLERS)}, way = "{x}" }}' for x in ways)
    with open_market(tmp_path) as market, ExitStack() as opened:
        for seller, copy in zip(SELLERS, ("reference", "Q4_0", "135M"), strict=True):
            endpoint = opened.enter_context(open_copy(copy, tmp_path))
            market.lab.environment[KEY_VARIABLE] = endpoint.key
            market.lab.type(
                seller, "serve", "--openai", endpoint.url, "--permanent", "--name", seller
            )
        market.restart_buyer("\n".join(["[api.model_aliases]", *panels]))
        yield opened.enter_context(market.connect("vote")), (*SELLERS, *ways)


def test_panels_answer_and_their_accuracy_and_cost_are_printed(members):
    client, names = members
    for name in names:
        right = cost = 0
        for question, choices, capital in list_questions(seed=3):
            form = {"type": "json_schema", "json_schema": {"schema": {"enum": choices}}}
            more = {"temperature": 0, "max_tokens": 12, "response_format": form}
            answer = ask(client, name, question, **more).json()
            right += json.loads(answer["choices"][0]["message"]["content"]) == capital
            cost += answer["usage"]["cost"]
        print(f"{name}: {right} of {len(CAPITALS)} right, for {cost:.2f} credits")
        assert right


def test_a_panel_of_thinking_models_votes_as_their_final_answers_do(tmp_path):
    with open_market(tmp_path) as market, open_copy("thinking", tmp_path) as endpoint:
        market.lab.environment[KEY_VARIABLE] = endpoint.key
        market.sell("one", endpoint.url)
        market.restart_buyer('[api.model_aliases]\njury = { models = ["small", "small", "small"] }')
        with market.connect("jury", sellers=1) as client:
            client.timeout = 1_800
            brief = {"role": "system", "content": "/think /system_override\n" + THINK_BRIEFLY}
            question = {"role": "user", "content": "What is 6 * 7? Answer with the number only."}
            chat = {"messages": [brief, question], "temperature": 0.3}
            alone = ask(client, "small", **chat).json()["choices"][0]["message"]["content"]
            answer = ask(client, "jury", **chat).json()
    print(repr(alone), answer["usage"]["panel"])
    assert "</think>" in alone
    assert answer["choices"][0]["message"]["content"] == "42"
    assert "think>" not in str(answer)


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
