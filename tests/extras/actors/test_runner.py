"""Methods that never end, in real workers."""

import msgspec
import trio

from node.agents.work.executor import CallLimits
from node.extras.actors import runner
from node.extras.actors.runner import ActorJob, ActorRunner
from protocols.extras.actors.deployment import ActorAddress
from protocols.extras.actors.records import ActorProgram, ActorRun, MailboxMessage
from tests.extras.actors.one_host import OWNER

SOURCE = """\
import asyncio, time, econode
class A(econode.Actor):
    async def waits(self): await asyncio.Event().wait()
    async def blocks(self): time.sleep(1000)
    async def works(self): return 1
    async def asks(self): return await self.actor("b").m()
"""
PROGRAMS = {b"1234": msgspec.json.encode(ActorProgram(SOURCE, "a.py", "", ""))}


def make_job(method, then):
    message = MailboxMessage(b"1", OWNER, method, b"{}")
    run = ActorRun(b"", 1, ActorAddress(OWNER, "a", ""), b"1234", b"", b"{}", message)
    return ActorJob(run, PROGRAMS, then)


async def test_a_method_that_takes_too_long_fails_and_the_next_works(
    tmp_path, nursery, monkeypatch
):
    workers = ActorRunner(nursery, CallLimits(wall_s=0.3), tmp_path, None, lambda: None)
    give, effects = trio.open_memory_channel(1)

    async def run(method, grace_s):
        monkeypatch.setattr(runner, "GRACE_S", grace_s)
        workers.start(make_job(method, give.send_nowait))
        workers.flush()
        return (await effects.receive()).value

    assert b"longer than 0.3 s" in await run("waits", 1_000)
    assert b"longer than 0.3 s" in await run("blocks", 0)
    assert await run("works", 1_000) == b"1"


async def test_a_method_that_blocks_holds_up_none_that_came_with_it(tmp_path, nursery):
    workers = ActorRunner(
        nursery,
        CallLimits(wall_s=900),
        tmp_path,
        lambda _, __, then: then(True, b"2"),
        lambda: None,
    )
    give, effects = trio.open_memory_channel(200)
    for method in ("works", "blocks", *["asks"] * 100):
        workers.start(make_job(method, give.send_nowait))
    assert sorted([(await effects.receive()).value for _ in range(101)]) == [b"1", *[b"2"] * 100]
    for method in ("works", "blocks"):  # nothing comes after these that would wake the worker
        workers.start(make_job(method, give.send_nowait))
    workers.flush()
    assert (await effects.receive()).value == b"1"
