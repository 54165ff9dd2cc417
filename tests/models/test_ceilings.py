"""Answers whose payment grows, between a simulated buyer and seller of a real `SoldModel`."""

import json
from contextlib import asynccontextmanager

import pytest
import trio
from msgspec import UNSET
from msgspec.structs import replace

from identity import schema
from node.calls.buyer import Buyer
from node.calls.orders import CallOrder
from node.calls.seller import CallSeller
from node.home.config import Config
from node.home.config_calls import CallsConfig
from node.models.message_events import MessageEvents
from node.models.usage import build_report
from node.problem import Problem
from protocols.calls import messages
from protocols.calls.metering import TokenMeter, join_request
from protocols.calls.rates import Rates
from tests.calls.test_worlds import repeatable  # noqa: F401
from tests.calls.world import MODEL, Simulation, pass_time
from tests.models.upstream import (
    Upstream,
    make_message_stream,
    make_meter,
    make_stream,
    make_whole,
)

TOKENS = 9_000
USAGE = {"prompt_tokens": 9, "completion_tokens": TOKENS}
PRICE = 9_000 + 4_000 * TOKENS
STREAM = make_stream(*["word"] * TOKENS, usage=USAGE)


@asynccontextmanager
async def trading(folder, change=lambda message: message, answer=STREAM, **settings):
    """`change` replaces each message on its way, or drops it by returning None."""

    def tamper(frame):
        message = change(messages.decode_call_message(frame))
        return message and schema.encode(message)

    sim = Simulation(0, folder)
    sim.tamper = tamper
    sim._models["m1"] = Upstream(answer, engine="llamacpp").model
    sim.configs["alice"] = Config(calls=CallsConfig(**settings))
    async with trio.open_nursery() as nursery:
        sim.start(nursery, callers=0)
        await pass_time(1)
        yield sim
        nursery.cancel_scope.cancel()


async def ask(sim, stream=True, *, is_message=False):
    data = join_request("chat/completions", make_meter(stream=stream).body)
    order = CallOrder(
        MODEL, "model", lambda: [sim.world.keys[x] for x in sim._models], data, TokenMeter
    )
    if is_message:
        meter = make_meter(stream=stream, messages=[], max_tokens=32_000)
        order.message = join_request("messages", meter.body)
    receipt = await sim.nodes["alice"].services[Buyer].call(order)
    await pass_time(1)
    return receipt


def count_words(receipt):
    return b"".join(receipt.pieces).count(b"word")


@pytest.mark.parametrize("lost", [messages.Charge, messages.Pay, messages.Follow, messages.Bill])
async def test_a_long_answer_is_whole_and_paid_once_though_the_link_drops(
    autojump_clock, tmp_path, lost
):
    def drop_once(message):
        if isinstance(message, lost) and not sim.link_epoch:
            return sim.break_links()
        return message

    async with trading(tmp_path, drop_once) as sim:
        receipt = await ask(sim)
        assert (count_words(receipt), sim.link_epoch) == (TOKENS, 1)
        assert receipt.paid.price == sim.read_tab("m1")[0] == sim.read_tab("alice")[0] == PRICE
        assert not any(x.reserved for x in sim.nodes["m1"].services[CallSeller].customers.values())


async def test_a_long_whole_answer_is_paid_in_full(autojump_clock, tmp_path):
    async with trading(tmp_path, answer=make_whole("word" * TOKENS, USAGE)) as sim:
        assert (await ask(sim, stream=False)).paid.price == PRICE


@pytest.mark.parametrize("stream", [True, False])
async def test_the_owners_limit_ends_an_answer_and_is_named(autojump_clock, tmp_path, stream):
    async with trading(tmp_path, credits_max=10) as sim:
        receipt = await ask(sim, stream)
    usage = build_report(receipt)["usage"]
    assert json.loads(receipt.pieces[-1])["choices"][0]["finish_reason"] == "length"
    assert (usage["cost"], "credits_max" in usage["cut_short"]) == (10, True)


@pytest.mark.parametrize(("credits", "reason"), [(5, "max_tokens"), (50, "tool_use")])
async def test_a_native_message_is_joined_near_its_budget(
    autojump_clock, tmp_path, credits, reason
):
    answer = make_message_stream(*["word"] * 2_000)
    async with trading(tmp_path, answer=answer, credits_max=credits) as sim:
        receipt = await ask(sim, stream=False, is_message=True)
    message = json.loads(MessageEvents({}).encode_unstreamed(receipt))
    assert (message["stop_reason"], message["model"]) == (reason, "m")
    assert ("cut_short" in message["usage"]) == (reason == "max_tokens")
    if reason == "tool_use":
        thought, call = message["content"]
        assert (thought["thinking"], call["input"]) == ("word" * 2_000, {"a": 1})


@pytest.mark.parametrize("engines", [("llamacpp", "vllm"), ("vllm", "llamacpp")])
async def test_a_message_moves_to_a_seller_of_the_other_kind(autojump_clock, tmp_path, engines):
    answer = make_stream("word") if engines[1] == "vllm" else make_message_stream("word")
    broken = Upstream(b"", engine=engines[0])
    broken.model.rates = Rates(0, 100, 100)
    async with trading(tmp_path) as sim:
        await sim.add_rival(broken.model.rates)
        sim._models = {"m1": Upstream(answer, engine=engines[1]).model, "m2": broken.model}
        receipt = await ask(sim, is_message=True)
    events = MessageEvents({})
    text = events.keep_alive() + events.convert_lines(receipt.pieces) + events.end(receipt)
    assert broken.seen
    assert [text.count(x) for x in (b": message_start", b"word", b": message_delta")] == [1, 1, 1]


async def test_a_buyer_that_signs_no_charge_gets_only_its_first_ceiling(
    autojump_clock, tmp_path, monkeypatch
):
    monkeypatch.setattr("node.calls.sold_ceiling.WAIT_SECONDS_MAX", 5)
    async with trading(tmp_path, lambda x: None if isinstance(x, messages.Pay) else x) as sim:
        assert 1_024 <= count_words(await ask(sim)) < 1_100


@pytest.mark.parametrize(
    ("kind", "changes", "reason"),
    [
        (messages.Charge, {"price": PRICE}, "more than the price of"),
        (messages.Bill, {"outputs": 3 * TOKENS}, "more than the ceiling"),
        (messages.Bill, {"charged": UNSET}, "it deducted 0"),
    ],
)
async def test_a_seller_cannot_bill_more_than_is_due(
    autojump_clock, tmp_path, kind, changes, reason
):
    async with trading(tmp_path, lambda x: replace(x, **changes) if type(x) is kind else x) as sim:
        with pytest.raises(Problem, match=reason):
            await ask(sim)
        assert sim.read_tab("alice")[0] < PRICE


async def test_a_seller_cannot_reserve_far_more_than_it_has_written(autojump_clock, tmp_path):
    def watch(message):
        if isinstance(message, messages.Charge):
            return replace(message, wanted=1 << 60)
        if isinstance(message, messages.Follow):
            ceilings.append(message.ceiling)
        return message

    ceilings = []
    async with trading(tmp_path, watch) as sim:
        await ask(sim)
    assert 0 < max(ceilings) < 6 * PRICE
