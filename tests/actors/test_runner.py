"""Methods that never end, in real workers."""

import msgspec
import trio

from node.actors import runner
from node.actors.runner import Job, Runner
from node.work.executor import Limits
from protocols.actors.deployment import ActorAddress
from protocols.actors.records import Message, Program, Run
from tests.actors.one_host import OWNER

SOURCE = """\
import asyncio, time, econode
class A(econode.Actor):
    async def waits(self): await asyncio.Event().wait()
    async def blocks(self): time.sleep(1000)
    async def works(self): return 1
"""


async def test_a_method_that_takes_too_long_fails_and_the_next_works(
    tmp_path, nursery, monkeypatch
):
    workers = Runner(nursery, Limits(wall_s=0.3), tmp_path, None)
    programs = {b"1234": msgspec.json.encode(Program(SOURCE, "a.py", "", ""))}
    give, effects = trio.open_memory_channel(1)

    async def run(method, grace_s):
        monkeypatch.setattr(runner, "GRACE_S", grace_s)
        message = Message(b"1", OWNER, method, b"{}")
        job = Run(b"", 1, ActorAddress(OWNER, "a", ""), b"1234", b"", b"{}", message)
        workers.start(Job(job, programs, give.send_nowait))
        return (await effects.receive()).value

    assert b"longer than 0.3 s" in await run("waits", 1_000)
    assert b"longer than 0.3 s" in await run("blocks", 0)
    assert await run("works", 1_000) == b"1"
