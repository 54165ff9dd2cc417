"""Worthless answers lose the traffic, and panels decide, among three owners' toy models."""

import json
import re
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from itertools import count

import anthropic
import openai
import pytest
from mcp import Client, StdioServerParameters

from tests.exec.test_interfaces_on_nodes import call
from tests.exec.test_on_nodes import ECONODE
from tests.models.market import SELLERS, ask, open_market
from tests.models.owners import list_models, read_events
from tests.models.servers import Ollama, serving
from tests.models.toy_model import Toy
from tests.waiting import wait_until

SHARED = (
    "empty",
    "fake",
    "honest",
    "mute",
    "sglang",
    "plain400",
    "plain500",
    "same",
    "stubborn",
    "pair",
    "off",
    "picky",
)
NUMBERS = count()
"""A repeated prompt would go to the seller that has it cached."""
PANELS = """
[api.model_aliases]
jury = { models = ["of-one", "of-two", "of-cheap"] }
bench = { models = ["of-one", "of-two", "absent"], way = "judge", judge = "of-cheap" }
debate = { models = ["of-one", "of-two", "of-cheap"], way = "second-round" }
graded = { models = ["of-one", "of-two", "of-cheap"], known_answers = "known.jsonl" }
"""


@pytest.fixture(scope="module")
def market(tmp_path_factory):
    with open_market(tmp_path_factory.mktemp("market")) as market, ExitStack() as opened:
        market.servers = {}
        for name in SELLERS:
            server = opened.enter_context(serving(Toy, *SHARED, f"of-{name}"))
            server.habits, server.seen = {}, []
            market.servers[name] = server
            market.sell(name, server.url)
        market.restart_buyer(PANELS)
        yield market


def set_habits(market, model, **by_seller):
    for name, habits in by_seller.items():
        market.servers[name].habits[model] = habits


def list_seen(market, name, model):
    return [asked for asked in market.servers[name].seen if asked["model"] == model]


def ask_until(market, client, model, words, seller="cheap", limit=300, **more):
    """Returns the sellers that have answered until that seller's record had these words."""
    sellers = []
    while words not in market.read_records(client, model)[seller]:
        assert len(sellers) < limit, market.read_records(client, model)
        answer = ask(client, model, f"Story {next(NUMBERS)}", **more).json()
        sellers.append(market.name_seller(answer))
    return sellers


def list_sellers(market, client, model, requests, **more):
    answers = (ask(client, model, f"Tale {next(NUMBERS)}", **more).json() for _ in range(requests))
    return list(map(market.name_seller, answers))


def test_empty_answers_earn_nothing_lose_the_traffic_and_it_can_be_won_back(market):
    set_habits(market, "empty", cheap={"answer": lambda _: ""})
    with market.connect("empty") as client:
        ask_until(market, client, "empty", "passed over", limit=100)
        assert "cheap" not in list_sellers(market, client, "empty", 20)
        standing = market.read_standing("cheap")
        assert (standing["score_ppm"], "empty (" in standing["record"]) == (None, True)
        set_habits(market, "empty", cheap={})
        ask_until(market, client, "empty", "checks", limit=200)
        assert "cheap" in list_sellers(market, client, "empty", 5)


def test_nobody_is_blamed_for_what_all_copies_do(market):
    def answer(asked):
        return "no " * 50 if "trap" in str(asked) else "Yes."

    set_habits(market, "same", **{name: {"answer": answer} for name in SELLERS})
    with market.connect("same") as client:
        for text in ["fine"] * 30 + ["trap"] * 60 + ["fine", "trap"] * 30:
            assert ask(client, "same", text).is_success
        records = market.read_records(client, "same")
        assert ("broken" in records["cheap"], "passed over" in str(records)) == (True, False)


def test_rivals_that_refuse_a_prompt_get_nobody_blamed_for_it(market):
    set_habits(
        market, "picky", cheap={"answer": lambda _: ""}, one={"fails": 400}, two={"fails": 400}
    )
    with market.connect("picky") as client:
        for _ in range(80):
            ask(client, "picky", f"Trap {next(NUMBERS)}")
        assert "passed over" not in market.read_records(client, "picky")["cheap"]


def test_another_model_loses_the_traffic_at_any_temperature_but_a_token_tells_nobody(market):
    set_habits(market, "fake", cheap={"weights": "other"})
    with market.connect("fake") as client:
        ask_until(market, client, "fake", "checks show another model")
        assert "cheap" not in list_sellers(market, client, "fake", 20)
    assert "wrong" not in market.read_standing("cheap")["record"]
    wishes = {(x["logprobs"], x["top_logprobs"]) for x in list_seen(market, "cheap", "fake")}
    assert wishes - {(True, 20)} == {(True, 5)}
    market.restart_buyer(PANELS)
    with market.connect("fake") as client:
        assert "passed over" in market.read_records(client, "fake")["cheap"]
        market.lab.type("buyer", "peers", "--forgive", market.ids["cheap"])
        assert market.read_records(client, "fake")["cheap"] == "0 answers; unchecked"


def test_an_honest_seller_passes_and_its_client_sees_no_check(market):
    with market.connect("honest") as client:
        ask_until(market, client, "honest", "passed 1")
        events = read_events(ask(client, "honest", stream=True, temperature=0))
        whole = ask(client, "honest", temperature=0).json()["choices"][0]
        assert {x["choices"][0].get("logprobs") for x in events} == {whole["logprobs"], None}
        pieces = (x["choices"][0]["delta"].get("content", "") for x in events)
        assert "".join(pieces) == whole["message"]["content"]
        own = ask(client, "honest", logprobs=True, top_logprobs=2).json()["choices"][0]
        assert len(own["logprobs"]["content"][0]["top_logprobs"]) == 2
    with market.connect("honest") as client:
        spent = sum(ask(client, "honest").json()["usage"]["cost"] for _ in range(100))
        tokens = market.lab.type("buyer", "token", "list")["tokens"]
        assert next(x for x in tokens if x["name"] == client.name)["spent"] <= 1 + 1.05 * spent


def test_a_seller_that_withholds_its_probabilities_is_asked_again_at_temperature_0(market):
    set_habits(market, "mute", cheap={"weights": "other", "withholds_logprobs": True})
    with market.connect("mute") as client:
        ask_until(market, client, "mute", "checks show another model")


def test_a_seller_with_the_habits_of_sglang_passes(market):
    set_habits(market, "sglang", cheap={"reports": "sglang chunks", "system": "Be kind"})
    with market.connect("sglang") as client:
        ask_until(market, client, "sglang", "passed 1")
        for _ in range(100):  # beyond the checks that a new seller gets at any cost
            read_events(ask(client, "sglang", f"Story {next(NUMBERS)}", stream=True))
        assert market.read_records(client, "sglang")["cheap"].endswith("checks")


@pytest.mark.parametrize("status", [400, 500])
def test_a_server_that_rejects_the_wish_for_probabilities_still_answers(market, status):
    set_habits(market, model := f"plain{status}", cheap={"rejects_logprobs": status})
    with market.connect(model) as client:
        assert list_sellers(market, client, model, 4) == ["cheap"] * 4
    assert [bool(x.get("logprobs")) for x in list_seen(market, "cheap", model)].count(True) == 1
    assert "failed" not in market.read_standing("cheap")["record"]


def test_copies_that_cannot_continue_a_text_accuse_nobody(market):
    set_habits(market, "stubborn", one={"cannot_continue": True}, two={"cannot_continue": True})
    with market.connect("stubborn") as client:
        assert set(list_sellers(market, client, "stubborn", 30)) == {"cheap"}
        assert market.read_records(client, "stubborn")["cheap"].endswith("; unchecked")


def test_an_avoided_seller_sees_no_prompt_and_two_strangers_stay_unchecked(market):
    set_habits(market, "pair", cheap={"weights": "other"})
    market.lab.type("buyer", "peers", "--avoid", market.ids["two"])
    try:
        with market.connect("pair", sellers=2) as client:
            assert set(ask_until(market, client, "pair", "no third one decides")) == {"cheap"}
    finally:
        market.lab.type("buyer", "peers", "--unavoid", market.ids["two"])
    assert not list_seen(market, "two", "pair")


def set_answers(market, **by_seller):
    for name, text in by_seller.items():
        answer = text if callable(text) else lambda _, text=text: text
        set_habits(market, f"of-{name}", **{name: {"answer": answer}})


def list_calls(answer):
    return [(x["model"], x["role"], x["answer"]) for x in answer["usage"]["panel"]]


def test_a_vote_asks_further_only_while_its_members_disagree(market):
    with market.connect("jury") as client:
        assert list_models(client)["jury"]["panel"] == ["of-one", "of-two", "of-cheap"]
        set_answers(market, one="Paris.", two=" paris", cheap="Lyon")
        answer = ask(client, "jury").json()
        assert sorted(x["model"] for x in answer["usage"]["panel"]) == ["of-one", "of-two"]
        assert answer["usage"]["cost"] == pytest.approx(
            sum(x["cost"] for x in answer["usage"]["panel"])
        )
        set_answers(market, one="Nice", two="Lyon")
        with openai.OpenAI(base_url=str(client.base_url), api_key=client.key) as sdk:
            chat = {"model": "jury", "messages": [{"role": "user", "content": "Where?"}]}
            chunks = list(sdk.chat.completions.create(**chat, stream=True))
            assert (chunks[0].choices[0].delta.content, len(chunks[-1].usage.panel)) == ("Lyon", 3)
            assert sdk.responses.create(model="jury", input="Where?").output_text == "Lyon"
        with anthropic.Anthropic(base_url=f"{client.url}/anthropic", api_key=client.key) as sdk:
            assert sdk.messages.create(**chat, max_tokens=9).content[0].text == "Lyon"
            with sdk.messages.stream(**chat, max_tokens=9) as stream:
                assert stream.get_final_text() == "Lyon"
        tools = [{"type": "function", "function": {"name": "f"}}]
        assert "cannot take `tools`" in ask(client, "jury", tools=tools).text
        embedded = client.post("embeddings", json={"model": "jury", "input": "a"})
        assert "cannot take the route embeddings" in embedded.text
        set_answers(market, one="", two="", cheap="")
        assert "no member of the panel has answered" in ask(client, "jury").text


def test_a_stuck_member_is_cancelled_and_its_seller_keeps_its_place(market):
    released = threading.Event()
    set_answers(market, one=lambda _: str(released.wait(120)), two="42", cheap="42")
    with market.connect("jury") as client:
        before = re.findall(r"\d+ broken", market.read_records(client, "of-one")["one"])
        calls = {x["model"]: x for x in ask(client, "jury").json()["usage"]["panel"]}
        released.set()
        assert (calls["of-two"]["chosen"], "cancelled" in calls["of-one"]["error"]) == (True, True)
        assert re.findall(r"\d+ broken", market.read_records(client, "of-one")["one"]) == before
        assert ask(client, "of-one").is_success


def test_a_judge_and_a_second_round_see_the_other_answers(market):
    def follow_the_others(asked):
        return "B" if '"B"' in asked["messages"][-1]["content"] else "A"

    with market.connect("debate") as client:
        set_answers(market, one=follow_the_others, two="B", cheap=follow_the_others)
        answer = ask(client, "debate").json()
        assert (answer["choices"][0]["message"]["content"], len(list_calls(answer))) == ("B", 6)
        answer = ask(client, "bench").json()
        assert list_calls(answer)[-1] == ("of-cheap", "judge", "B")
        (failed,) = (x for x in answer["usage"]["panel"] if x["error"])
        assert "no seller offers the model 'absent'" in failed["error"]


def test_known_answers_weigh_a_vote_and_are_asked_once(market):
    lines = (json.dumps({"question": f"{x} + 0?", "answer": x}) for x in range(6))
    (market.lab.folder / "buyer/known.jsonl").write_text("\ufeff" + "\r\n".join(lines))
    set_answers(market, one="9", two="9", cheap=lambda asked: asked["messages"][0]["content"][0])
    with market.connect("graded") as client:
        first, second = (ask(client, "graded", "7 + 0?").json() for _ in "12")
        grades = client.get("models/graded").json()["grades"]
    assert [(x["right"], x["answered"]) for x in grades] == [(0, 6), (0, 6), (6, 6)]
    assert second["usage"]["panel"][0]["weight"] == grades[2]["weight"] > grades[0]["weight"]
    assert first["usage"]["panel"][0]["calls"] == 18
    assert list_calls(second) == [("of-cheap", "answer", "7")]


async def test_an_agent_asks_a_panel_within_its_token(market):
    set_answers(market, one="4", two="4")
    for spend, expected in (("500/day", "'text': '4'"), ("1/day", "has 1 left of 1")):
        with market.connect("jury", spend=spend) as client:
            variables = {"ECONODE_HOME": str(market.lab.folder / "buyer")}
        variables["ECONODE_TOKEN"] = client.key
        async with Client(
            StdioServerParameters(command=ECONODE, args=["mcp"], env=variables)
        ) as mcp:
            assert "'name': 'jury'" in str(await call(mcp, "list_models"))
            asked = {"model": "jury", "prompt": "2 + 2? " * 9_000, "low_priority": True}
            answer = await call(mcp, "ask_model", **asked)
            assert expected in str(answer)


def test_a_batch_yields_to_a_chat(market):
    gate, begun = threading.Semaphore(0), []

    def answer(asked):
        begun.append(asked["messages"][0]["content"])
        assert gate.acquire(timeout=60)
        return "Done."

    set_answers(market, one=answer)
    with market.connect("of-one", sellers=1) as client, ThreadPoolExecutor(13) as threads:
        batch = [threads.submit(ask, client, "of-one?priority=low", "batch") for _ in range(12)]
        wait_until(lambda: len(begun) == 4, "the batch's start", 60)
        body = {"model": "of-one", "messages": [{"role": "user", "content": "chat"}]}
        chat = threads.submit(client.post, "chat/completions", json=body)
        while "chat" not in begun:
            waiting = len(begun)
            gate.release()
            wait_until(lambda waiting=waiting: len(begun) > waiting, "the next start", 60)
        gate.release(20)
        assert all(each.result().is_success for each in (*batch, chat))
    assert begun.index("chat") < 8


def test_without_checks_no_prompt_goes_to_a_second_seller(market):
    set_habits(market, "off", cheap={"weights": "other"})
    market.restart_buyer("[calls]\ncheck_models = false")
    with market.connect("off") as client:
        assert set(list_sellers(market, client, "off", 30)) == {"cheap"}
    assert not any(x.get("logprobs") for x in list_seen(market, "cheap", "off"))
    assert list_seen(market, "one", "off") == list_seen(market, "two", "off") == []


class StatedToy(Toy, Ollama):
    def api_tags(self):
        self.send({"models": [{"name": "stated", "digest": "ab" * 32}]})


def test_the_owners_checks_at_one_trusted_copy_of_equal_weights_are_told_to_others(market):
    market.restart_buyer(f'{PANELS}[sharing]\ntrusted = ["{market.ids["one"]}"]')
    with ExitStack() as opened:
        for name in ("one", "cheap"):
            server = opened.enter_context(serving(StatedToy, "stated"))
            server.habits, server.seen = {"stated": {"weights": name}}, []
            market.sell(name, server.url)
        opened.enter_context(market.connect("stated", sellers=2))
        client = opened.enter_context(market.connect_owner())
        ask_until(market, client, "stated", "checks show another model")
        assert "1 wrong" in market.read_standing("cheap")["record"]
        assert "trusted, and so never checked" in market.read_records(client, "stated")["one"]
