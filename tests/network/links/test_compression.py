"""Side streams compress where both ends agree and the line is slow, and measure its speed."""

import random

import pytest
import trio
import zstandard

from econode.formats.compression import compress_if_smaller, expand
from identity.errors import InvalidSchema
from node.network.links import side_streams
from node.network.links.speed import VALID_SECONDS, LinkSpeed
from tests.network.links.linking import address_of, exchange, make, running

TEXT = b"station,celsius\n" * 4_000


@pytest.mark.parametrize(
    ("sender", "receiver", "rate", "compressed"),
    [(["x"], ["x"], 10**6, 8), (["x"], ["x"], 10**9, 4), (["x"], [], 1, 0), ([], ["x"], 1, 0)],
)
async def test_frames_arrive_unchanged(monkeypatch, sender, receiver, rate, compressed):
    sizes = []
    send, receive = trio.open_memory_channel(1)

    async def take(_peer, frame):
        await send.send(frame)
        return 0

    def note_expansion(frame, size_max):
        sizes.append(len(frame))
        return expand(frame, size_max)

    monkeypatch.setattr(side_streams, "measure_rate", lambda _: rate)
    monkeypatch.setattr(side_streams.compression, "expand", note_expansion)
    one = make(1)
    one.compressed = sender
    other = make(2)
    other.compressed = receiver
    streams = one.open_side("x", len(TEXT), take, lambda _: None)
    other.open_side("x", len(TEXT), take, lambda _: None)
    async with running(one, other), trio.open_nursery() as nursery:
        one.set_peers([address_of(other)])
        await exchange(one, other)
        await nursery.start(streams.run)
        for frame in [TEXT] * 8 + [b"short", random.Random(0).randbytes(len(TEXT))]:
            assert streams.send(other.public_key, frame)
            assert await receive.receive() == frame
        assert (one.estimate_speed(other.public_key) > rate) == bool(compressed)
        nursery.cancel_scope.cancel()
    assert len(sizes) == compressed


def test_expansion_is_bounded():
    packed = compress_if_smaller(TEXT)
    oversized = zstandard.compress(TEXT + b"!")
    undeclared = zstandard.ZstdCompressor(write_content_size=False).compress(TEXT)
    understated = packed[:5] + bytes(2) + packed[7:]
    for hostile in (oversized, undeclared, understated, packed * 2, packed[:-1]):
        with pytest.raises(InvalidSchema):
            expand(hostile, len(TEXT))


async def test_a_speed_ignores_the_slow_start_and_an_outlier_and_expires(autojump_clock):
    speed = LinkSpeed()
    for rate in (1, 10, 50, 100, 100, 100, 100, 9_000):
        speed.note(rate, 3, 1)
    assert (speed.estimate_wire_rate(), speed.estimate_data_rate()) == (100, 300)
    await trio.sleep(VALID_SECONDS + 1)
    assert speed.estimate_data_rate() == 0
