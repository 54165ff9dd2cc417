"""Which answers count as broken, and that no answer or schema stalls their reader."""

import json
import random
from types import SimpleNamespace

import pytest

from node.features.models.models.judging.faults import Said, find_fault, read_answer
from node.features.models.models.judging.logprobs import (
    hide_logprobs,
    is_checkable,
    read_claims,
    read_first_spread,
)
from node.features.models.models.judging.schema_validation import fits_schema
from node.features.models.models.panels.ballot import Ballot, normalize
from node.features.models.models.panels.members import Members
from node.features.models.models.panels.sitting import Sitting
from node.home.config_calls import Panel
from protocols.calls.metering import TokenMeter, join_request

CITY = {"type": "object", "properties": {"city": {"type": "string"}}, "required": ["city"]}
TOOLS = {"tools": [{"type": "function", "function": {"name": "find", "parameters": CITY}}]}
FORM = {"response_format": {"type": "json_schema", "json_schema": {"schema": CITY}}}


@pytest.mark.parametrize(
    ("asked", "said", "fault"),
    [
        ({}, Said(" \n"), "empty"),
        ({}, Said(reasoning="Hm", is_cut=True), ""),
        ({}, Said("It is " + "very " * 30 + "ve", is_cut=True), "repeats"),
        ({}, Said("".join(f"{x}. item\n" for x in range(99)) + "=" * 80), ""),
        (TOOLS, Said(calls=[("find", '{"city": "Oslo"}')]), ""),
        (TOOLS, Said(calls=[("find", '{"city": Oslo')]), "schema"),
        (TOOLS, Said(calls=[("find", '{"city": Oslo')], is_cut=True), ""),
        (TOOLS, Said(calls=[("find", '{"city": 1}')]), "schema"),
        (TOOLS, Said(calls=[("other", "{}")]), "unknown tool"),
        (TOOLS, Said("No need."), ""),
        (TOOLS | {"tool_choice": "required"}, Said("No need."), "no tool"),
        (FORM, Said('{"city": "Oslo"}'), ""),
        (FORM, Said("{}"), "not the JSON"),
        ({"response_format": {"type": "json_object"}}, Said("Sure!"), "not the JSON"),
    ],
)
def test_a_fault_is_named(asked, said, fault):
    found = find_fault(asked, said)
    assert (fault in found, bool(found)) == (True, bool(fault))


def encode(*events):
    return [json.dumps(event).encode() for event in events]


START = {"type": "tool_use", "name": "find", "input": {}}
MESSAGE_STREAM = encode(
    {"type": "content_block_delta", "index": 0, "delta": {"text": "Hi"}},
    {"type": "content_block_start", "index": 1, "content_block": START},
    {"type": "content_block_delta", "index": 1, "delta": {"partial_json": '{"a":1}'}},
    {"type": "message_delta", "delta": {"stop_reason": "max_tokens"}},
)
CONTENT = [{"text": "Hi"}, START | {"input": {"choices": 1}}]
TOPS = [{"token": "é", "logprob": -0.1}, {"token": "e", "logprob": -3}]
TOKENS = [{"token": token, "top_logprobs": TOPS} for token in ("é", " b", "c", " d")]
CHAT = encode({"choices": [{"message": {"content": "é bc d"}, "logprobs": {"content": TOKENS}}]})


def test_both_apis_answers_are_read():
    assert read_answer(MESSAGE_STREAM, "messages") == Said("Hi", "", [("find", '{"a":1}')], True)
    message = encode({"type": "message", "content": CONTENT})
    assert read_answer(message) == Said()  # a chat's client finds nothing in it
    whole = read_answer(message, "messages")
    assert whole == Said("Hi", "", [("find", '{"choices": 1}')])
    assert (
        read_answer(encode({"choices": [{"text": "a"}]}, {"choices": [{"text": "b"}]})).text == "ab"
    )


def test_claims_count_only_if_they_spell_the_answer():
    assert list(read_claims(CHAT, "é bc d")) == [0, 1, 4]
    assert read_claims(CHAT, "é bc e f g") == {}


@pytest.mark.parametrize(
    ("more", "expected"),
    [
        ({"temperature": 1.5, "frequency_penalty": 0, "tools": []}, True),
        ({"frequency_penalty": 1}, False),
        (TOOLS, False),
        ({"n": 2}, False),
        ({"messages": [{"role": "user", "content": [{"type": "image_url"}]}]}, False),
        ({"messages": [{"role": "assistant", "content": "It"}]}, False),
        ({"messages": 1}, False),
    ],
)
def test_only_plain_chats_are_checked(more, expected):
    body = {"model": "m", "messages": [{"role": "user", "content": "Hi"}]} | more
    assert is_checkable(TokenMeter(join_request("chat/completions", *encode(body)))) is expected


@pytest.mark.parametrize(
    "schema",
    [
        {"$schema": "http://json-schema.org/draft-07/schema#", "pattern": "^(a+)+$"},
        {"$ref": "http://127.0.0.1:1/schema"},
        {"anyOf": [{"$ref": "#"}, {"$ref": "#"}]},
        {"type": 7},
    ],
)
def test_a_schema_that_cannot_be_decided_blames_nobody(schema):
    assert fits_schema("a" * 64 + "b", schema)


def mutate(value, dice):
    if dice.random() < 0.12:
        return dice.choice([None, -1e308, 1e308, 999, "", "é", [], {}, [None], True])
    if isinstance(value, dict):
        return {key: mutate(item, dice) for key, item in value.items()}
    return [mutate(item, dice) for item in value] if isinstance(value, list) else value


def test_no_line_and_no_request_makes_the_readers_fail():
    dice = random.Random(0)
    for _ in range(3_000):
        lines = dice.choice([CHAT, MESSAGE_STREAM])
        lines = encode(*(mutate(json.loads(line), dice) for line in lines))
        said = read_answer(lines, dice.choice(["messages", "completions"]))
        asked = mutate(TOOLS | FORM, dice)
        assert isinstance(find_fault(asked if isinstance(asked, dict) else {}, said), str)
        spreads = [read_first_spread(lines), *read_claims(lines, said.text).values()]
        assert all(0 < odds <= 1 for spread in spreads for odds in spread.values())
        assert not read_first_spread(list(map(hide_logprobs, lines)))


def test_answers_that_differ_only_in_form_are_one_vote():
    assert normalize("<think>Hm</think> **Paris.**") == normalize('"paris"') != normalize("Paris?")
    assert normalize('```json\n{"b": 1, "a": 2}\n```') == normalize('{"a":2,"b":1}')
    assert len({normalize(x) for x in ("-5", "5", "5!", "5.")}) == 3


@pytest.mark.parametrize("seed", range(50))
def test_a_vote_that_stops_early_has_the_whole_votes_winner(seed):
    dice = random.Random(seed)
    weights = [dice.choice([1, 1, 1, 3.5]) for _ in range(dice.randint(2, 7))]
    answers = [dice.choice(["a", "a", "b", "c", None]) for _ in weights]
    early, whole = Ballot(weights), Ballot(weights)
    while asked := early.list_next():
        for member in asked:
            early.note(member, answers[member])
    for member, answer in enumerate(answers):
        whole.note(member, answer)
    assert early.find_winner() == whole.find_winner()


@pytest.mark.parametrize(
    ("way", "answers", "expected"),
    [
        ("vote", ["It is…", "It is…", "42"], "42"),
        ("vote", ["A…", "B…", "B…"], "B…"),
        ("judge", ["42", "42", "42", "The best…"], "42"),
    ],
)
async def test_a_cut_answer_counts_only_if_none_is_whole(way, answers, expected):
    async def ask(body):
        text = answers[int(json.loads(body)["model"])]
        choice = {"message": {"content": text}, "finish_reason": "length" * text.endswith("…")}
        return SimpleNamespace(pieces=encode({"choices": [choice]}))

    panel = Panel(models=("0", "1", "2"), way=way, judge="3" if way == "judge" else None)
    sitting = Sitting(panel, {"messages": [{"content": "?"}]}, Members(ask, ""), [1, 1, 1])
    assert (await sitting.decide()).text == expected
