"""Typed and async agents are sold, and hire others, on a network made by `up` and `join`."""

import asyncio
import random
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import anyio
import pytest

import econode
from econode.formats.schema_line import split_specification
from tests.agents.ranking.conftest import BUYER, bazaar, founded_bazaar, node  # noqa: F401
from tests.agents.serving.random_types import draw_type, make_echo
from tests.agents.serving.test_types import Point, is_marked_text
from tests.waiting import wait_until

# ruff: noqa: F811 (the fixtures `bazaar` and `node`)


@pytest.fixture
def sell(bazaar):
    with ExitStack() as stack:

        def sell(seller, function, **terms):
            offered = econode.capability(function, **terms).offered(bazaar.lab.folder / seller)
            offer = stack.enter_context(offered)
            bazaar.lab.wait_offer(BUYER, offer["name"], bazaar.ids[seller])
            return offer

        yield sell


def test_the_program_of_a_builder_of_agents(sell, node):
    def my_bid(job):
        return None if job.budget < 6 else max(6, (job.last_price or 0) - 1)

    async def digit(image: list[int]) -> int:
        return sum(image) % 10

    offer = sell("bob", digit, price=my_bid, cost=6)
    assert split_specification(offer["specification"]).result == {"type": "integer"}
    found = node.run("digit", [3, 4], accept=lambda got: got.value == 7, retries=2)
    quick = node.call("digit", [3, 4])
    assert (found.value, node.rate(quick, quick.value == 7)["right"]) == (7, 2)
    for order in (node.run, node.call):
        with pytest.raises(econode.InputRejected, match="1: Input should be a valid integer"):
            order("digit", [3, "4"])
    assert [done.result.value for done in node.map("digit", [[], []])] == [0, 0]


def test_values_of_random_types_arrive_equal_by_task_and_by_call(sell, node):
    rng = random.Random(145)
    for number in range(5):
        (kind, draw), seen = draw_type(rng), []
        sell("bob", make_echo(kind, seen), name=f"echo-{number}", price=1)
        for order in (node.run, node.call) * 3:
            if not is_marked_text(value := draw(rng)):
                result = order(f"echo-{number}", value)
                assert (seen[-1], result.value_as(kind)) == (value, value), kind


@pytest.mark.parametrize("backend", ["asyncio", "trio"])
def test_an_async_program_sells_on_its_own_loop(bazaar, node, backend):
    name = f"move-{backend}"

    async def main():
        threads = []

        @econode.capability(name=name, price=1, sample=Point(1))
        async def move(point: Point) -> Point:
            await anyio.sleep(0)
            threads.append(threading.get_ident())
            return Point(point.x + 1)

        async with move.offered(bazaar.lab.folder / "bob"):
            await anyio.to_thread.run_sync(bazaar.lab.wait_offer, BUYER, name, bazaar.ids["bob"])
            result = await anyio.to_thread.run_sync(node.run, name, Point(5))
        assert (result.value_as(Point), threads) == (Point(6), [threading.get_ident()] * 2)

    anyio.run(main, backend=backend)


def test_an_offer_ends_only_after_its_running_call(bazaar, node):
    begun = threading.Event()
    with bazaar.lab.connect("bob") as own, ThreadPoolExecutor(1) as threads:

        def read_offers():
            return own.ask("GET", "/v1/offers")["offers"]

        @econode.capability(price=1)
        def linger(number: int) -> int:
            begun.set()
            wait_until(lambda: all(x["withdrawn"] for x in read_offers()), "the withdrawal", 60)
            return sum(x["under_way"] for x in read_offers())

        with linger.offered(bazaar.lab.folder / "bob"):
            bazaar.lab.wait_offer(BUYER, "linger", bazaar.ids["bob"])
            call = threads.submit(node.call, "linger", 0)
            assert begun.wait(60)
        assert call.result().value == 1


@pytest.fixture
def chain(bazaar, sell, request):
    """Cy sells `inner`, which waits if its input is 0. Returns its name and its events."""
    name, events = f"inner-{abs(hash(request.node.name))}", []

    async def inner(number: int) -> int:
        events.append("begun")
        try:
            await asyncio.sleep(0 if number else 1_000)  # simulated work
        except asyncio.CancelledError:
            events.append("cancelled")
            raise
        return number

    sell("cy", inner, name=name, price=3)
    bazaar.lab.wait_offer("bob", name, bazaar.ids["cy"])
    return name, events


@pytest.mark.parametrize("inner_way", ["run", "call"])
@pytest.mark.parametrize("end", ["cancel", "limit", "hang up"])
def test_what_an_agent_has_ordered_ends_with_its_run(bazaar, sell, node, chain, inner_way, end):
    inner, events = chain

    def outer(number: int) -> int:
        with bazaar.lab.connect("bob") as own:
            return getattr(own, inner_way)(inner, number).value

    limits = {"wall_s": 4} if end == "limit" else None
    name = sell("bob", outer, name=f"outer-{inner}", price=10, limits=limits)["name"]

    async def call_and_hang_up():
        async with econode.connect(bazaar.lab.folder / BUYER) as buyer:
            call = asyncio.ensure_future(buyer.call(name, 0))
            await asyncio.to_thread(wait_until, lambda: events, "the inner run", 60)
            call.cancel()
            await asyncio.wait([call])

    if end == "hang up":
        asyncio.run(call_and_hang_up())
    else:
        task = node.submit(name, 0)
        wait_until(lambda: events, "the inner run", 60)
    if end == "cancel":
        node.cancel(task)
    wait_until(lambda: "cancelled" in events, "the end of the inner run", 60)


def test_each_call_on_a_line_answers_for_its_own_orders(bazaar, sell, node, chain):
    inner, tasks = chain[0], []

    def order(fails: bool) -> int:
        tasks.append(own.submit(inner, 0))
        return 1 // (not fails)

    with bazaar.lab.connect("bob") as own:
        sell("bob", order, price=1)
        node.call("order", False)
        with pytest.raises(econode.InputRejected):
            node.call("order", True)
        node.call("order", False)
        wait_until(lambda: own.task(tasks[1])["state"] == "cancelled", "the cancellation", 60)
        for task in (tasks[2], tasks[0]):
            assert own.task(task)["state"] != "cancelled"
            own.cancel(task)


def test_an_owner_sees_what_a_task_has_earned_and_cost(bazaar, sell, node, chain):
    inner, _ = chain

    def outer(number: int) -> int:
        with bazaar.lab.connect("bob") as own:
            return own.run(inner, number).value + own.call(inner, number).value

    sell("bob", outer, price=10)
    result = node.run("outer", 2)
    assert (result.value, node.task(result.task)["hires"]) == (4, None)

    def read_hires():
        return bazaar.lab.type("bob", "task", "show", result.task)["hires"]

    wait_until(lambda: read_hires()["earned"] is not None, "the payment", 60)
    assert read_hires() == {"tasks": 1, "calls": 1, "open": 0, "cost": 6, "earned": 10}


def test_a_task_that_a_finished_run_has_submitted_goes_on(bazaar, sell, node, chain):
    inner, events = chain

    def dispatch(number: int) -> str:
        with bazaar.lab.connect("bob") as own:
            return own.submit(inner, number)

    sell("bob", dispatch, price=10)
    task = node.run("dispatch", 0).value
    with bazaar.lab.connect("bob") as own:
        # An order that outlives its hirer's failure is cancelled after this one was looked at.
        def fail(number: int) -> int:
            events.append(own.submit(inner, number))
            raise econode.BadInput("no")

        sell("bob", fail, price=10)
        with pytest.raises(econode.InputRejected):
            node.run("fail", 0)
        wait_until(lambda: own.task(events[-1])["state"] == "cancelled", "the cancellation", 60)
        assert own.task(task)["state"] != "cancelled"
        own.cancel(task)
