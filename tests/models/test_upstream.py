"""A seller's model server, asked with requests that a hostile buyer chooses."""

import sys

import pytest

from identity.errors import InvalidBytes
from node.calls.products import CallFailed
from protocols.calls.metering import TokenMeter, join_request
from tests.models.upstream import Upstream, make_meter, make_whole

TEXT = b'data: {"choices":[{"delta":{"content":"word"}}]}\n\n'
STOP = b'data: {"choices":[{"delta":{},"finish_reason":"stop"}]}\n\n'
DONE = b"data: [DONE]\n\n"


async def ask(meter, answer):
    return (await Upstream(answer).ask(meter))[1]


@pytest.mark.parametrize("fields", [{"n": 2}, {"prompt": ["a", "b"]}])
async def test_asking_for_choices_that_the_server_ignores_makes_no_answer_free(fields):
    work = await ask(make_meter(stream=True, **fields), TEXT + STOP + DONE)
    assert work.meter.is_answer
    assert work.meter.limit(*work.units)[1] == 1


@pytest.mark.parametrize("answer", [TEXT + STOP + TEXT, TEXT + DONE])
async def test_a_stream_that_breaks_off_is_no_answer(answer):
    with pytest.raises(CallFailed, match="did not finish"):
        await ask(make_meter(stream=True, n=2), answer)


@pytest.mark.parametrize("separator", [b", ", b",\n"])
async def test_a_server_that_cannot_stream_may_answer_whole(separator):
    usage = {"prompt_tokens": 1, "completion_tokens": 2}
    server = Upstream(make_whole("hello there", usage).replace(b", ", separator))
    (answer,), work = await server.ask(make_meter(ignore_eos=True))
    assert server.seen["stream"]
    assert (answer["choices"][0]["message"]["content"], work.units) == ("hello there", (1, 2))


async def test_its_whole_answer_is_one_event_for_a_buyer_that_streams():
    server = Upstream(make_whole("hello there", {"prompt_tokens": 1, "completion_tokens": 2}))
    (event,), work = await server.ask(make_meter(stream=True))
    assert (event["choices"][0]["delta"]["content"], work.units) == ("hello there", (1, 2))


async def test_a_request_of_any_depth_is_answered_or_rejected():
    ends, limit = set(), sys.getrecursionlimit()
    for depth in (1, *range(limit - 150, limit), 200_000):
        body = b'{"model":"m","stream":true,"tools":' + b"[" * depth + b"1" + b"]" * depth + b"}"
        try:
            await ask(TokenMeter(join_request("chat/completions", body)), TEXT + STOP)
            ends.add("answered")
        except CallFailed, InvalidBytes:
            ends.add("rejected")
    assert ends == {"answered", "rejected"}
