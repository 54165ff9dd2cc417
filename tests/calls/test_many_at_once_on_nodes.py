"""A client has many calls and tasks under way, on two nodes made by `up` and `join`."""

import asyncio
import os
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import anyio
import pytest

import econode
from devnet.bench.jobs.lab import Lab
from econode.client.caller import ApiCaller
from econode.client.websocket import MESSAGE_BYTES_MAX
from protocols.genesis import Parameters
from tests.system.network import wait_until

RUNS = Counter()
GATE = threading.Event()
STOPPED = threading.Event()


@econode.capability(price=2, jobs=64, verification="accepted")
async def echo(data: bytes) -> bytes:
    RUNS[data[:64]] += 1
    if data == b"bad":
        raise ValueError("a bad input")
    try:
        while data.startswith(b"wait") and not GATE.is_set():
            await asyncio.sleep(0.01)
    except asyncio.CancelledError:
        STOPPED.set()
        raise
    return bytes(30 << 20) if data == b"large" else data


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    with ExitStack() as stack:
        lab = stack.enter_context(closing(Lab(tmp_path_factory.mktemp("shop"), ("ann", "bob"))))
        lab.pair(share=False)
        lab.type("bob", "stake", "bond", str(Parameters().bond_min))
        stack.enter_context(echo.offered(lab.folder / "bob"))
        lab.wait_offer("ann", "echo", lab.type("bob", "status")["peer_id"])
        yield lab
        assert not [x for x in lab.nodes.values() if "Traceback" in x.log_path.read_text()]


@pytest.fixture
def node(lab):
    GATE.clear()
    STOPPED.clear()
    with lab.connect() as node:
        yield node
    GATE.set()


def make_inputs(count):
    return [os.urandom(8).hex().encode() for _ in range(count)]


def list_facts(node, start, kind):
    """The facts of this kind after a position, as a list for each entry that has some."""
    found = []
    while entries := node.ask("GET", "/v1/facts", params={"from": start + 1})["entries"]:
        found += ([x for x in entry["facts"] if x["kind"] == kind] for entry in entries)
        start = entries[-1]["position"]
    return [facts for facts in found if facts]


def read_position(node):
    return node.ask("GET", "/v1/status")["position"]


@pytest.mark.parametrize("backend", ["asyncio", "trio"])
def test_a_slow_a_large_and_a_cancelled_call_hold_up_no_other(lab, node, backend):
    slow, inputs = b"wait" + os.urandom(8), make_inputs(100)
    inputs += (bytes(MESSAGE_BYTES_MAX - less) for less in (0, 100, 150, 200, 1_000))
    results = {}

    async def main():
        async def call(data):
            results[data] = await client.call("echo", data)

        async with lab.connect() as client, anyio.create_task_group() as waiting:
            waiting.start_soon(call, slow)
            await anyio.to_thread.run_sync(wait_until, lambda: RUNS[slow], "the slow call")
            async with anyio.create_task_group() as others:
                for data in (b"large", *inputs):
                    others.start_soon(call, data)
            (line,) = client._caller._transport._lines._lines.values()
            assert list(line._asked) == [0]
            waiting.cancel_scope.cancel()
            with anyio.CancelScope(shield=True):
                assert await anyio.to_thread.run_sync(STOPPED.wait, 60)
                assert (await client.call("echo", b"on"), line.ended_s) == (b"on", None)

    anyio.run(main, backend=backend)
    assert results.pop(b"large") == bytes(30 << 20)
    assert results == {data: data for data in inputs}


def test_more_calls_than_the_node_takes_at_once_wait_in_the_client(lab, monkeypatch):
    monkeypatch.setattr("econode.client.request_line.CALLS_MAX", 8)
    inputs = [b"wait" + data for data in make_inputs(30)]

    async def main():
        async with lab.connect() as client:
            calls = [asyncio.create_task(client.call("echo", data)) for data in inputs]
            await asyncio.to_thread(wait_until, lambda: all(map(RUNS.get, inputs[:8])), "8 calls")
            calls.pop(20).cancel()
            calls.pop(0).cancel()
            await asyncio.to_thread(wait_until, lambda: RUNS[inputs[8]], "the next call")
            assert not any(map(RUNS.get, inputs[9:]))
            GATE.set()
            return await asyncio.gather(*calls)

    GATE.clear()
    assert asyncio.run(main()) == inputs[1:20] + inputs[21:]
    assert not RUNS[inputs[20]]


def test_calls_at_once_are_each_paid_and_counted_against_their_token(lab, node):
    secret = lab.type("ann", "token", "new", "caller", "--may", "trade", "--spend", "50")["secret"]
    spent = node.tabs()["spent"]
    url = node._caller._address.url
    with econode.connect(url=url, token=secret) as caller, ThreadPoolExecutor(64) as pool:
        calls = [pool.submit(caller.call, "echo", data) for data in make_inputs(64)]
        refusals = Counter(getattr(call.exception(), "type", "paid") for call in calls)
    assert refusals == {"paid": 25, "limit-reached": 39}
    assert node.tabs()["spent"] == spent + 50
    with lab.connect("bob") as seller:
        wait_until(lambda: seller.tabs()["earned"] == spent + 50, "the last total")


def test_runs_of_many_threads_share_requests_and_a_stream_but_not_their_verdicts(node, monkeypatch):
    streams, read_stream = [], ApiCaller.read_stream
    monkeypatch.setattr(
        ApiCaller, "read_stream", lambda *a, **k: streams.append(a[1]) or read_stream(*a, **k)
    )
    start, inputs = read_position(node), [*make_inputs(22), b"refused", b"bad"]
    together = threading.Barrier(len(inputs))

    def run(data):
        together.wait()
        return node.run("echo", data, accept=lambda got: got != b"refused")

    with ThreadPoolExecutor(len(inputs)) as pool:
        *good, refused, bad = (pool.submit(run, data) for data in inputs)
    assert [each.result() for each in good] == inputs[:-2]
    assert isinstance(refused.exception(), econode.NotAccepted)
    assert isinstance(bad.exception(), econode.InputRejected)
    opened = list_facts(node, start, "task_opened")
    assert sum(map(len, opened)) == len({x.result().task for x in good}) + 2 == len(inputs)
    assert len(opened) < len(inputs) // 2
    assert streams == ["/v1/events"]


def test_a_cancelled_run_ends_only_its_own_task(lab, node):
    start, inputs = read_position(node), [b"wait%d" % number for number in range(4)]

    async def main():
        async with lab.connect() as client:
            runs = [asyncio.create_task(client.run("echo", data)) for data in inputs[:3]]
            runs.append(asyncio.create_task(client.run("echo", inputs[3], key="kept")))
            await asyncio.to_thread(wait_until, lambda: all(map(RUNS.get, inputs)), "four runs")
            runs.pop().cancel()
            runs.pop().cancel()
            assert await asyncio.to_thread(STOPPED.wait, 60)
            GATE.set()
            return await asyncio.gather(*runs, client.run("echo", inputs[3], key="kept"))

    assert asyncio.run(main()) == [*inputs[:2], inputs[3]]
    outcomes = Counter(x["outcome"] for each in list_facts(node, start, "task_ended") for x in each)
    assert outcomes == {"settled": 3, "cancelled": 1}


def test_a_run_that_is_cancelled_after_its_delivery_frees_its_seller(lab, node):
    start = read_position(node)

    async def main():
        async def give_up(_):
            run.cancel()
            await asyncio.Event().wait()

        async with lab.connect() as client:
            run = asyncio.create_task(client.run("echo", b"late", accept=give_up))
            await asyncio.wait([run])
            await asyncio.to_thread(wait_until, lambda: list_facts(node, start, "settled"), "pay")

    asyncio.run(main())


def test_runs_that_a_token_cannot_afford_together_wait_or_are_refused_one_by_one(lab, node):
    secret = lab.type("ann", "token", "new", "runner", "--may", "trade", "--spend", "30")["secret"]
    url = node._caller._address.url
    with econode.connect(url=url, token=secret) as caller, ThreadPoolExecutor(16) as pool:
        runs = [pool.submit(caller.run, "echo", data) for data in make_inputs(16)]
        outcomes = Counter(getattr(run.exception(), "type", "paid") for run in runs)
    assert outcomes.keys() == {"paid", "limit-reached"}
    (token,) = (x for x in lab.type("ann", "token", "list")["tokens"] if x["name"] == "runner")
    assert 2 * outcomes["paid"] <= token["spent"] <= 30


@pytest.mark.parametrize("victim", ["ann", "bob"])
def test_a_killed_node_loses_no_credit_and_charges_nothing_twice(lab, node, victim):
    def count_calls(client):
        return sum(tab["calls"] for tab in client.tabs()["tabs"])

    start, paid_before = read_position(node), count_calls(node)
    tasks, calls, has_returned = [], [], threading.Event()

    def repeat(hire, results):
        while not has_returned.is_set():
            (data,) = make_inputs(1)
            try:
                results.append(hire("echo", data) == data)
            except econode.Refused as refused:  # while the seller is away, and for free
                if refused.type != "no-seller":
                    raise
                has_returned.wait(0.1)

    with ThreadPoolExecutor(24) as pool:
        try:
            loops = [pool.submit(repeat, node.run, tasks) for _ in range(8)]
            loops += [pool.submit(repeat, node.call, calls) for _ in range(16)]
            wait_until(lambda: tasks and len(calls) > 50, "a load", 120)
            lab.nodes[victim].kill()
            lab.start(victim)
            done = len(tasks) + 8, len(calls) + 32
            wait_until(lambda: len(tasks) > done[0] and len(calls) > done[1], "more work", 200)
        finally:
            has_returned.set()
    assert [loop.result() for loop in loops] == [None] * 24
    assert all(tasks + calls)
    for kind in ("task_opened", "settled"):
        assert sum(map(len, list_facts(node, start, kind))) == len(tasks)
    # A node that is killed between a call's payment and its response cannot repeat that response.
    in_flight = 16 if victim == "ann" else 0
    assert count_calls(node) - paid_before <= len(calls) + in_flight
    with lab.connect("bob") as seller:
        wait_until(lambda: count_calls(seller) == count_calls(node), "equal totals")
        assert all(each.ask("GET", "/v1/stake")["conserved"] for each in (node, seller))
