"""The limits of a model's call: the buyer fits them to its budget, and the seller keeps to them."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from identity.errors import InvalidBytes
from node.calls.products import CallFailed
from protocols.calls.limits import SHORTFALL_TOKENS_MAX, find_lowest_limits, fit_limits
from protocols.calls.metering import OUTPUT_TOKENS_USUAL, ByteMeter, Limits
from protocols.calls.rates import Rates, compute_max_price
from tests.models.upstream import Upstream, make_meter, make_stream, make_whole

PRICES = st.integers(0, 10_000)


@given(
    st.integers(0, 50_000),
    st.none() | st.integers(1, 100_000),
    st.integers(1, 4),
    st.builds(Rates, st.just(0), PRICES, PRICES),
    st.sampled_from([0, 512, 32_768]),
    st.integers(0, 10**9),
)
def test_limits_fit_the_budget_and_waste_none_of_it(size, limit, choices, rates, context, budget):
    meter = make_meter(messages="x" * size, max_tokens=limit, n=choices)
    limits, least = fit_limits(meter, rates, context, budget), find_lowest_limits(meter, context)
    most = fit_limits(meter, rates, context, 10**18)
    price = rates.compute_price(limits.inputs, limits.outputs)
    assert least.inputs <= limits.inputs <= most.inputs
    assert least.outputs <= limits.outputs <= most.outputs
    assert price <= budget or limits == least
    assert limits == most or price > budget - rates.per_input - rates.per_output
    meter.narrow(limits)
    assert compute_max_price(rates, meter) == price


def test_only_a_call_of_a_model_takes_limits_and_never_none_of_output():
    for meter in (ByteMeter(b"work"), make_meter(n=2)):
        with pytest.raises(InvalidBytes):
            meter.narrow(Limits(1_000, 1))


async def test_a_stream_ends_at_the_paid_limit_and_the_request_names_none():
    upstream = Upstream(make_stream(*["a"] * 100))
    lines, work = await upstream.ask(make_meter(stream=True), Limits(1_000, 16))
    assert (len(lines), lines[-1]["choices"][0]["finish_reason"]) == (18, "length")
    assert (work.count_units()[1], "max_tokens" in upstream.seen) == (16, False)


async def test_a_named_limit_is_lowered_to_the_paid_one():
    upstream = Upstream(make_whole("a"))
    await upstream.ask(make_meter(max_completion_tokens=900, n_predict=900, n=2), Limits(1_000, 64))
    assert upstream.seen == {
        "model": "model-id",
        "max_completion_tokens": 32,
        "n_predict": 32,
        "n": 2,
    }


@pytest.mark.parametrize(
    "fields",
    [
        {"n_predict": 5},
        {"n_predict": 10, "max_tokens": 9},
        {"max_new_tokens": 9.5, "max_tokens": 99},
        {"lora_path": "/etc"},
        {"input": [{"image": "/home/ann/photo.png"}]},
        {"chat_template_kwargs": {"chat_template": ""}},
        {"messages": [{"content": [{"input_audio": {"data": "file:///etc/passwd"}}]}]},
        {"documents": [{"content": [{"image_url": {"URL": "http://127.0.0.1/"}}]}]},
    ],
)
async def test_a_request_that_could_harm_the_seller_never_reaches_its_server(fields):
    upstream = Upstream(make_whole("a"))
    with pytest.raises(CallFailed) as failed:
        await upstream.ask(make_meter(**fields))
    assert (failed.value.failure, upstream.seen) == ("rejected", None)


async def test_a_whole_answer_near_its_limit_is_joined_from_a_stream():
    first = {"index": 0, "id": "c", "function": {"name": "f", "arguments": "{"}}
    calls = [
        {"tool_calls": [first]},
        {"tool_calls": [{"index": 0, "function": {"arguments": "}"}}]},
    ]
    upstream = Upstream(make_stream({"reasoning": "r"}, "a", "b", *calls))
    ((whole,), work) = await upstream.ask(make_meter(), Limits(1_000, 99))
    call = first | {"function": {"name": "f", "arguments": "{}"}}
    message = {"role": "assistant", "reasoning": "r", "content": "ab", "tool_calls": [call]}
    assert whole["choices"] == [{"index": 0, "message": message, "finish_reason": "stop"}]
    assert (whole["object"], work.count_units()[1]) == ("chat.completion", 5)


async def test_a_buyer_whose_calls_outrun_their_limits_must_cover_all_of_them():
    long = OUTPUT_TOKENS_USUAL + SHORTFALL_TOKENS_MAX + 1_000
    upstream = Upstream(make_whole("a" * long, {"prompt_tokens": 9, "completion_tokens": long}))
    _, work = await upstream.ask(make_meter())
    assert (work.count_units()[1], "stream" in upstream.seen) == (OUTPUT_TOKENS_USUAL, False)
    assert json.loads(work.report)["usage"]["completion_tokens"] == long

    upstream.answer = make_whole("a")
    await upstream.ask(make_meter())
    assert upstream.seen["max_tokens"] == OUTPUT_TOKENS_USUAL
    with pytest.raises(CallFailed, match="limits pay for 20000"):
        await upstream.ask(make_meter(tools={"data": "x" * 200_000}), Limits(20_000, 99))
    with pytest.raises(CallFailed, match="limits pay for 5000"):
        await upstream.ask(make_meter(messages="x" * 9_000), Limits(5_000, 99))
    upstream.answer = make_stream("a")
    await upstream.ask(make_meter(messages="x" * 9_000), Limits(5_000, 99), buyer=b"honest")
    with pytest.raises(CallFailed, match="limits pay for 50"):
        await upstream.ask(make_meter(messages="x" * 9_000), Limits(50, 99), buyer=b"honest")


@pytest.mark.parametrize(("inputs", "cached"), [(9_000, 7_000), (3_000, 2_000)])
async def test_the_discount_covers_only_cached_tokens_that_are_billed(inputs, cached):
    usage = {"prompt_tokens": 8_000, "prompt_tokens_details": {"cached_tokens": 7_000}}
    upstream = Upstream(make_whole("a", usage))
    _, work = await upstream.ask(make_meter(messages="x" * 9_000, max_tokens=9), Limits(inputs, 9))
    assert work.discount == cached * (1_000 - 50)


async def test_a_call_in_the_older_form_of_tools_is_billed():
    pieces = [{"function_call": {"name": "f", "arguments": "{}"}}]
    usage = {"prompt_tokens": 9, "completion_tokens": 7}
    upstream = Upstream(make_stream(*pieces, usage=usage))
    _, work = await upstream.ask(make_meter(stream=True), Limits(99, 99))
    assert work.count_units() == (9, 7)


async def test_a_server_that_ignores_the_newer_limit_gets_the_older_one_too():
    upstream = Upstream(make_whole("a", {"completion_tokens": 2 * SHORTFALL_TOKENS_MAX}))
    await upstream.ask(make_meter(max_completion_tokens=9))
    assert "max_tokens" not in upstream.seen
    upstream.answer = make_whole("a")
    for limit in (9, None):
        await upstream.ask(make_meter(max_completion_tokens=limit))
        assert upstream.seen.get("max_tokens") == limit


async def test_output_that_the_buyer_never_sees_counts_against_it_beyond_its_limit():
    upstream = Upstream(make_stream("a", usage={"completion_tokens": 2 * SHORTFALL_TOKENS_MAX}))
    for limit in (None, OUTPUT_TOKENS_USUAL):
        await upstream.ask(make_meter(stream=True, include_reasoning=False))
        assert upstream.seen.get("max_tokens") == limit


def test_odd_values_of_raw_fields_make_no_seller_a_cheat():
    meter = make_meter(stream=True)
    meter.narrow(Limits(99, 99))
    assert meter.feed(b'{"choices":[{"stop_reason":1e999,"delta":{"function_call":"\xff"}}]}\n')
