"""The driver's order of effects, whichever task handles a frame."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from node.network.links.transport import Inbound
from node.network.links.turns import PeerTurns
from node.pbft.driver import Driver
from node.pbft.serving import Serving
from node.pbft.vote_log import VoteLogError
from protocols.messages import Batches, CommittedBatch, Submit
from protocols.pbft.catch_up import FETCH_TIMEOUT_MS
from protocols.router import encode_frame
from protocols.step import Persist, Send, ServeBatches, Step

PEER, COMMITTEE = b"p" * 32, b"c" * 16


class Rig:
    """All that a driver touches. Each frame leads to a row, and to an answer."""

    def __init__(self, is_quick):
        self.effects, self.seats, self.error = [], {}, None
        self.is_quick, self.is_synced = lambda: is_quick, trio.Event()
        self.is_member, self.sharing, self.at_once = lambda _: True, None, nullcontext
        self.is_stranger = lambda _: False
        self.inbound = PeerTurns(self.is_member, 100, 1 << 20)
        self.driver = Driver(self, self, SimpleNamespace(), self)

    def arrive(self, name):
        frame = encode_frame(Submit(committee=COMMITTEE, operations=(name,)))
        self.inbound.put_quietly(PEER, Inbound(PEER, frame), len(frame))
        self.on_frames()

    def handle(self, peer, message, now_ms):
        row = Persist(COMMITTEE, "accepted", 0, 1, message.operations[0], 0)
        return Step(persist=[row], sends=[Send(peer, message)])

    def on_timer(self, now_ms):
        return Step()

    def append_now(self, rows):
        if self.error:
            raise self.error
        self.effects.append([row.data for row in rows])

    async def append(self, rows):
        await self.is_synced.wait()
        self.append_now(rows)

    def send(self, peer, frame):
        self.effects.append(frame[frame.index(b"#") :][:2])

    def repeat(self, peer, frame):
        self.effects.append("repeat")


async def test_the_links_are_told_what_is_a_repeat():
    rig, message = Rig(is_quick=True), Submit(committee=COMMITTEE, operations=(b"#1",))
    rig.driver.send(Send(b"peer", message))
    rig.driver.send(Send(b"peer", message, is_repeat=True))
    assert rig.effects == [b"#1", "repeat"]


async def test_with_a_quick_disk_the_reader_syncs_and_answers(nursery):
    rig = Rig(is_quick=True)
    nursery.start_soon(rig.driver.run)
    await wait_all_tasks_blocked()
    rig.arrive(b"#1")
    rig.arrive(b"#2")
    assert rig.effects == [[b"#1"], b"#1", [b"#2"], b"#2"]


async def test_nothing_passes_a_step_that_waits_for_a_slow_disk(nursery):
    rig = Rig(is_quick=False)
    nursery.start_soon(rig.driver.run)
    await wait_all_tasks_blocked()
    rig.arrive(b"#1")
    rig.arrive(b"#2")
    await wait_all_tasks_blocked()
    rig.is_quick = lambda: True
    rig.arrive(b"#3")
    assert rig.effects == []
    rig.is_synced.set()
    await wait_all_tasks_blocked()
    assert rig.effects == [[b"#1"], b"#1", [b"#2", b"#3"], b"#2", b"#3"]


async def test_a_failed_sync_ends_the_driver_and_not_the_reader(nursery):
    rig, has_ended = Rig(is_quick=True), trio.Event()

    async def run():
        with pytest.RaisesGroup(VoteLogError):
            await rig.driver.run()
        has_ended.set()

    nursery.start_soon(run)
    await wait_all_tasks_blocked()
    rig.error = VoteLogError("full")
    rig.arrive(b"#1")
    rig.error = None
    rig.arrive(b"#2")
    await has_ended.wait()
    rig.arrive(b"#3")
    assert rig.effects == []


async def test_a_peer_that_catches_up_delays_no_follower(nursery, autojump_clock, monkeypatch):
    last, answered = 10_000, {}

    async def answer(_, serve):
        batch = CommittedBatch(serve.start, 0, (), (), b"")
        return [Batches(committee=COMMITTEE, batches=(batch,) * min(1_000, last + 1 - serve.start))]

    rig = Rig(is_quick=True)
    rig.is_member = lambda _: False
    core = SimpleNamespace(executed=last)
    rig.seats = {COMMITTEE: SimpleNamespace(core=core, set_clock_offset=lambda _: None)}
    monkeypatch.setattr(Serving, "answer", answer)
    driver = Driver(rig, rig, SimpleNamespace(flush=trio.lowlevel.checkpoint), rig)
    driver.send = lambda send: answered.update({send.to: trio.current_time() * 1_000})
    nursery.start_soon(driver.run)
    began_ms = trio.current_time() * 1_000
    for peer, start in ((b"newcomer", 1), (b"other", 1), (b"follower", last)):
        step = Step(serve=[ServeBatches(COMMITTEE, peer, start)])
        driver.post(lambda _, step=step: step)
        await wait_all_tasks_blocked()
    await trio.sleep(10)
    assert answered[b"other"] - began_ms > FETCH_TIMEOUT_MS * 0.9
    assert answered[b"follower"] - began_ms < 1
