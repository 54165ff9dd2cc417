"""An unused connection is pinged seldom, and a dead peer is still found as soon as it matters.

Two real muxers run on a simulated clock, joined in memory.
"""

from types import SimpleNamespace

import pytest
import trio
from libp2p.peer.id import ID
from trio.testing import memory_stream_pair

from node.ledger.recovery.waiting import WAIT_MS_MIN
from node.network.links import yamux
from node.network.links.activity import IDLE_AFTER_SECONDS
from node.network.links.link import RETRY_SECONDS_MAX
from node.network.links.rate import RateLimiter


class Line:
    """One end of a wire with a short delay. `writes` has the time of each write."""

    def __init__(self, stream, is_initiator):
        self.stream = stream
        self.is_initiator = is_initiator
        self.is_dead = False
        self.writes = []

    async def read(self, pace=None):
        data = await self.stream.receive_some()
        await trio.sleep(0.02)  # simulated work
        return data

    def write_now(self, data):
        self.writes.append(trio.current_time())
        return memoryview(b"" if self.is_dead else data)

    async def write_rest(self, rest):
        await self.stream.send_all(rest)


@pytest.fixture(params=["members", "accounts"])
async def pair(request, nursery, monkeypatch):
    """A connection that has come to rest, with a stream from the side that dialled."""
    monkeypatch.setattr(yamux, "open_wire", lambda line: line)
    monkeypatch.setattr(yamux, "find_relay", lambda _: "")
    monkeypatch.setattr(yamux, "cut", lambda line: line.stream.receive_stream.close())
    lines = list(map(Line, memory_stream_pair(), (True, False), strict=False))
    ours, theirs = (yamux.BoundedYamux(line, ID(b"peer")) for line in lines)
    for muxer in (ours, theirs):
        if request.param == "accounts":
            muxer.find_pace = lambda: RateLimiter(1)
        nursery.start_soon(muxer.start)
    stream = await ours.open_stream()
    while trio.current_time() < IDLE_AFTER_SECONDS + 5.5:
        await trio.sleep(0.5)
    return SimpleNamespace(ours=ours, theirs=theirs, lines=lines, stream=stream)


async def time_end(pair, muxer):
    """Cut the cable, and return the seconds until `muxer` gives up."""
    began = trio.current_time()
    for line in pair.lines:
        line.is_dead = True
    with trio.fail_after(60):
        await muxer.event_closed.wait()
    assert "silent" in muxer.ended_because
    return trio.current_time() - began


async def test_pings_are_few_but_keep_routers_open_and_find_a_restored_founder(
    autojump_clock, pair
):
    for line in pair.lines:
        line.writes.clear()
    for _ in range(600):
        await trio.sleep(1)
        assert max(x.measure_silence() for x in (pair.ours, pair.theirs)) < 4
    for line in pair.lines:
        assert 35 <= len(line.writes) <= 45
        gap_s = max(b - a for a, b in zip(line.writes, line.writes[1:], strict=False))
        assert gap_s + RETRY_SECONDS_MAX < WAIT_MS_MIN / 1000


async def test_routine_messages_do_not_end_the_rest(autojump_clock, pair):
    for _ in range(30):
        await pair.stream.write(b"status")
        await trio.sleep(10)
        assert pair.ours.activity.is_idle(trio.current_time())


@pytest.mark.parametrize(("side", "seconds"), [("ours", 21), ("theirs", 35)])
async def test_a_peer_that_dies_at_rest_is_found(autojump_clock, pair, side, seconds):
    assert await time_end(pair, getattr(pair, side)) <= seconds


async def test_one_write_finds_a_dead_peer_as_fast_as_ever(autojump_clock, pair):
    await pair.stream.write(b"work")
    assert 3 < await time_end(pair, pair.ours) <= yamux.SILENCE_SECONDS_MAX + 1


async def test_a_peer_that_dies_while_it_sends_is_found_as_fast_as_ever(autojump_clock, pair):
    stream = await pair.theirs.open_stream()
    for _ in range(10):
        await stream.write(b"result")
    await trio.sleep(10)
    assert await time_end(pair, pair.ours) <= yamux.SILENCE_SECONDS_MAX + 1


async def test_a_second_connection_ends_a_resting_one_only_if_that_is_dead(autojump_clock, pair):
    pair.theirs.end_if_silent()
    await trio.sleep(10)
    assert not pair.theirs.is_closed
    pair.theirs.end_if_silent()
    assert await time_end(pair, pair.theirs) <= 4


@pytest.mark.parametrize("side", ["ours", "theirs"])
async def test_a_peer_that_never_rests_keeps_its_connection(autojump_clock, pair, side):
    """Earlier releases are such peers."""
    getattr(pair, side).activity.is_idle = lambda _: False
    await trio.sleep(300)
    assert not pair.ours.is_closed
    assert not pair.theirs.is_closed
