"""Which answers count as broken, and that no answer or schema stalls their reader."""

import json
import random

import pytest

from node.models.judging.faults import (
    WholeAnswer,
    find_fault,
    outlasts_prompt,
    read_answer,
)
from node.models.judging.logprobs import (
    hide_logprobs,
    is_checkable,
    read_claims,
    read_first_spread,
)
from node.models.judging.schema_validation import fits_schema
from protocols.calls.metering import TokenMeter, join_request

CITY = {"type": "object", "properties": {"city": {"type": "string"}}, "required": ["city"]}
TOOLS = {"tools": [{"type": "function", "function": {"name": "find", "parameters": CITY}}]}
FORM = {"response_format": {"type": "json_schema", "json_schema": {"schema": CITY}}}


@pytest.mark.parametrize(
    ("asked", "said", "fault"),
    [
        ({}, WholeAnswer(" \n"), "empty"),
        ({}, WholeAnswer(reasoning="Hm", is_cut=True), ""),
        ({}, WholeAnswer("It is " + "very " * 30 + "ve", is_cut=True), "repeats"),
        ({}, WholeAnswer("".join(f"{x}. item\n" for x in range(99)) + "=" * 80), ""),
        (TOOLS, WholeAnswer(calls=[("find", '{"city": "Oslo"}')]), ""),
        (TOOLS, WholeAnswer(calls=[("find", '{"city": Oslo')]), "schema"),
        (TOOLS, WholeAnswer(calls=[("find", '{"city": Oslo')], is_cut=True), ""),
        (TOOLS, WholeAnswer(calls=[("find", '{"city": 1}')]), "schema"),
        (TOOLS, WholeAnswer(calls=[("other", "{}")]), "unknown tool"),
        (TOOLS, WholeAnswer("No need."), ""),
        (TOOLS | {"tool_choice": "required"}, WholeAnswer("No need."), "no tool"),
        (FORM, WholeAnswer('{"city": "Oslo"}'), ""),
        (FORM, WholeAnswer("{}"), "not the JSON"),
        ({"response_format": {"type": "json_object"}}, WholeAnswer("Sure!"), "not the JSON"),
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
TOKENS = [
    {"token": token, "top_logprobs": [*TOPS, {"token": token * 2, "logprob": -9}]}
    for token in ("é", " b", "c", " d")
]
CHAT = encode({"choices": [{"message": {"content": "é bc d"}, "logprobs": {"content": TOKENS}}]})


def test_both_apis_answers_are_read():
    assert read_answer(MESSAGE_STREAM, "messages") == WholeAnswer(
        "Hi", "", [("find", '{"a":1}')], True
    )
    message = encode({"type": "message", "content": CONTENT})
    assert read_answer(message) == WholeAnswer()  # a chat's client finds nothing in it
    whole = read_answer(message, "messages")
    assert whole == WholeAnswer("Hi", "", [("find", '{"choices": 1}')])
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


def test_a_list_of_equal_labels_is_sound_but_unasked_repetition_is_not():
    labels = WholeAnswer("negative\n" * 15)
    assert find_fault({}, labels) == ""
    assert not outlasts_prompt({"messages": [{"content": "Label these 15 reviews"}]}, labels)
    assert not outlasts_prompt({"messages": [{"content": "Label:" + " bad film" * 15}]}, labels)
    assert outlasts_prompt({"messages": [{"content": "Tell a story"}]}, labels)
