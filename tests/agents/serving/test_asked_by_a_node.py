"""What a program lends, as the node's executor asks for it."""

import threading
from contextlib import closing

import pytest
import trio

from econode.agents.serving import FunctionServer, RunFailed
from econode.formats.pack_format import LEFT_OUT, OUTPUT, REJECTED
from node.agents.work.executor import (
    CallLimits,
    CapabilityExecutor,
    Completed,
    FailedRun,
    FailureReason,
)
from node.home.capability import CapabilitySpec


@pytest.fixture
async def executor(tmp_path, nursery):
    """Without a capability or a worker to spare."""
    executor = CapabilityExecutor([], CallLimits(), 1, tmp_path / "scratch", tmp_path)
    await nursery.start(lambda task_status: executor.run(task_status=task_status))
    return executor


def lend(executor, host, jobs=1):
    host.start()
    url = f"http://node:{host.secret}@127.0.0.1:{host.port}/"
    spec = CapabilitySpec("lent", "1", "http", url)
    executor.lend(spec, jobs)
    return spec


async def test_results_and_reasons_arrive(executor):
    def run(data):
        if data == b"away":
            raise RunFailed("unreachable", "gone", is_passing=True)
        return data.upper() if data != b"bad" else data / 2

    told = []
    with closing(FunctionServer(run, tell=told.append)) as host:
        spec = lend(executor, host)
        assert await executor.execute(spec.id, b"abc", b"\xab\x12") == Completed(b"ABC")
        assert told[0].task == "ab12"
        bad, away = [await executor.execute(spec.id, data) for data in (b"bad", b"away")]
        assert (bad.reason, bad.is_passing) == (FailureReason.CRASHED, False)
        assert (away.reason, away.is_passing) == (FailureReason.UNREACHABLE, True)
        executor.take_back(spec.id)
        refused = await executor.execute(spec.id, b"abc")
        assert isinstance(refused, FailedRun)
        assert refused.reason is FailureReason.REFUSED


async def test_it_gets_as_many_inputs_at_once_as_it_takes(executor):
    together = threading.Barrier(3, timeout=20)

    def run(data):
        together.wait()
        return data

    with closing(FunctionServer(run, jobs=3)) as host:
        spec = lend(executor, host, jobs=3)
        found = []

        async def ask():
            found.append(await executor.execute(spec.id, b"x"))

        async with trio.open_nursery() as nursery:
            for _ in range(3):
                nursery.start_soon(ask)
    assert found == [Completed(b"x")] * 3


async def test_a_pack_takes_few_requests_and_each_item_keeps_its_outcome(executor):
    def run(data):
        if data == b"500":
            raise MemoryError
        return data.upper() if data != b"7" else data / 2

    told = []
    with closing(FunctionServer(run, tell=told.append)) as host:
        items = [b"%d" % number for number in range(1_000)]
        done = await executor.execute_items(lend(executor, host).id, items, b"\xab")
    expected = [(OUTPUT, item) for item in items]
    expected[7], expected[500] = (REJECTED, b"TypeError"), (LEFT_OUT, b"")
    assert done.results == expected
    assert sum(each.items for each in told) == 1_000 > 10 * len(told)
    assert b"item 7: TypeError" in executor.logs.get(b"\xab").errors.read(0)[1]
