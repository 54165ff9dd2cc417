"""Who gets a server's next slot, and which server gets a request."""

import json

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from node.calls.products import CallFailed
from node.models.choice import ServerChoice
from node.models.fit import ModelCopy, grade_sources, list_fitting
from node.models.slots import SlotRules, Slots
from node.problem import Problem
from protocols.calls.messages import ModelLoad
from protocols.calls.metering import TokenMeter, join_request
from protocols.calls.routing import CallExperience
from protocols.models.model_list import ModelTraits
from protocols.models.model_routing import ModelDemand, ServerCandidate, choose_server
from tests.models.upstream import Upstream, make_meter


@pytest.mark.parametrize(("paused", "expected"), [("", "aobcaba"), ("abc", "ao")])
async def test_the_owner_goes_first_guests_take_turns_and_a_pause_begins_none(paused, expected):
    refused, begun, first_may_end = set(), [], trio.Event()
    slots = Slots(1, SlotRules(lambda x: x == "o", lambda x: "paused" * (x in refused)))

    async def call(buyer):
        try:
            async with slots.hold(buyer):
                begun.append(buyer)
                await first_may_end.wait()
        except CallFailed:
            assert buyer in paused

    async with trio.open_nursery() as nursery:
        for buyer in "aaabbco":
            nursery.start_soon(call, buyer)
            await wait_all_tasks_blocked()
        with trio.move_on_after(0):
            await call("impatient")
        assert [slots.count_calls_ahead(buyer) for buyer in "aox"] == [4, 1, 7]
        refused.update(paused)
        first_may_end.set()
    assert "".join(begun) == expected
    assert slots.count_calls_ahead("x") == 0


def server(name, others=0, price=100, call_ms=5_000, output_us=20_000):
    return ServerCandidate(
        CallExperience(name, window=4), ModelLoad(1, others, call_ms, 1_000, output_us), price
    )


@pytest.mark.parametrize(
    ("servers", "demand", "chosen"),
    [
        ([server("cheap"), server("dear", price=110)], {}, "cheap"),
        ([server("busy", 1), server("idle", price=110)], {}, "idle"),
        ([server("slow", output_us=90_000), server("fast", price=150)], {}, "fast"),
        ([server("own", 1, None), server("idle")], {}, "idle"),
        ([server("a", 1), server("b", 2)], {}, None),
        (
            [server("fast", 1, call_ms=500), server("slow", output_us=150_000)],
            {"waited_ms": 2_000},
            "slow",
        ),
        ([server("a", 1), server("b", 2)], {"waited_ms": 20_000}, "a"),
        ([server("busy", 1), server("usurer", price=10_000)], {}, "busy"),
        ([server("cached", 1), server("idle")], {}, "idle"),
        ([server("cached", price=150), server("idle")], {}, "cached"),
        ([server("cached", 1), server("idle")], {"inputs": 50_000}, None),
        ([server("cached", 1), server("idle")], {"inputs": 50_000, "waited_ms": 30_000}, "idle"),
    ],
)
def test_the_wait_is_weighed_against_price_speed_and_cache(servers, demand, chosen):
    demand = ModelDemand(**{"inputs": 100, "outputs": 256, "previous_server": "cached"} | demand)
    for order in (servers, servers[::-1]):
        record, is_due = choose_server(order, demand, 1)
        assert (record.seller if is_due else None) == chosen


SOURCES = {
    "short": ModelCopy(4_096, ModelTraits("m", "Q8_0", "ab" * 32, ("vision",))),
    "long": ModelCopy(65_536, ModelTraits("m", "Q4_K_M", "", ("tools",))),
    "old": ModelCopy(8_192, None),
}


def list_best(model="m", content="Hi", sources=SOURCES):
    body = json.dumps({"model": model, "messages": [{"role": "user", "content": content}]})
    meter = TokenMeter(join_request("chat/completions", body.encode()))
    grades = grade_sources(meter, list_fitting(meter, sources))
    return [name for name, grade in grades.items() if grade == min(grades.values())]


def test_a_request_goes_where_it_fits():
    assert list_best() == ["short", "long", "old"]
    assert list_best(content="and " * 3_500) == ["long", "old"]
    assert list_best(content="and " * 99_000) == ["long"]
    assert list_best(content=[{"type": "image_url"}]) == ["short", "old"]
    assert list_best(content='"type": "image_url"') == ["short", "long", "old"]
    with pytest.raises(Problem, match="context length of 8192"):
        list_best(content="and " * 15_000, sources={"old": SOURCES["old"]})


async def test_room_outweighs_neither_a_pause_nor_an_own_model_that_is_not_loaded(autojump_clock):
    body = json.dumps({"model": "m", "messages": [{"role": "user", "content": "and " * 3_500}]})
    meter = TokenMeter(join_request("chat/completions", body.encode()))
    sources = SOURCES | {"me": ModelCopy(0, None)}
    assert ServerChoice(meter, sources, "me", Upstream(b"").model, bool).is_own_best()
    priced = [(CallExperience("short"), 1), (CallExperience("long", paused_until_ms=2), 100)]
    assert ServerChoice(meter, SOURCES, "me", None, bool).choose(priced, 1, None).seller == "short"


async def test_the_oldest_request_takes_a_freed_slot(autojump_clock):
    priced = [(CallExperience(name, window=2, under_way=1), 1) for name in ("short", "long")]
    old, new = (ServerChoice(make_meter(), SOURCES, "me", None, bool) for _ in range(2))
    queue = []
    with old.join_queue(queue), new.join_queue(queue):
        assert old.choose(priced, 1, None) is None
        priced[0][0].under_way = 0
        assert new.choose(priced, 1, None) is None
        assert old.choose(priced, 1, None).seller == "short"


def test_a_buyer_can_require_traits():
    assert list_best("m?quantization=q8_0") == list_best("m?digest=sha256:ababab") == ["short"]
    assert list_best("m?context=8192") == ["long", "old"]
    with pytest.raises(Problem, match="no seller offers m with"):
        list_best("m?context=8192&quantization=Q8_0")
    with pytest.raises(Problem, match="got 'ctx=1'"):
        list_best("m?ctx=1")
