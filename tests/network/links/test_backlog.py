"""Long repeats wait until a line has delivered what it holds."""

import trio

from node.network.links.backlog import LONG_BYTES, FrameBacklog
from tests.network.links.linking import address_of, exchange, make, running
from tests.waiting import until

LONG = bytes(LONG_BYTES)


class Line:
    def __init__(self):
        self.pings, self.answered_at = [], 0.0

    def ping(self, now):
        self.pings.append(now)

    def rtt(self):
        return self.answered_at - self.pings[-1]


async def test_a_slow_line_rests_three_times_as_long_as_it_was_full(mock_clock):
    line = Line()
    backlog = FrameBacklog(line)
    backlog.note(LONG_BYTES - 1)
    assert backlog.is_gone()
    backlog.note(LONG_BYTES)
    found = []
    for second in range(10):
        if second == 2:
            line.answered_at = trio.current_time()
        found.append(backlog.is_gone())
        mock_clock.jump(1)
    assert found == [False] * 8 + [True] * 2
    assert len(line.pings) == 1


async def test_a_line_that_is_always_busy_still_repeats(mock_clock):
    line = Line()
    backlog, found = FrameBacklog(line), []
    for _ in range(4):
        backlog.note(LONG_BYTES)
        found.append(backlog.is_gone())
        line.answered_at = trio.current_time() + 0.01
        mock_clock.jump(0.3)
    assert found == [False, True, False, True]


async def test_a_link_repeats_a_long_frame_only_when_the_last_has_arrived():
    one, other = make(1), make(2)
    async with running(one, other):
        one.set_peers([address_of(other)])
        await exchange(one, other)
        peer = other.public_key
        with one.at_once():  # one answer of several frames goes as a whole
            assert one.repeat(peer, LONG + b"1")
            assert one.repeat(peer, LONG + b"2")
        assert not one.repeat(peer, LONG + b"x")
        assert one.repeat(peer, b"3")
        assert one.send(peer, LONG + b"4")
        await until(lambda: one.repeat(peer, LONG + b"5"))
        with trio.fail_after(15):
            assert [(await other.inbound.receive()).frame[-1] for _ in range(5)] == [*b"12345"]
