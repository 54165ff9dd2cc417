"""A stream takes repeated and reordered requests, and a screen lets no query through."""

import random
import re
import socket

import pytest
import trio
from hypothesis import given
from hypothesis import strategies as st

from econode.exec.formats.streams import SEGMENT_BYTES_MAX, WINDOW, Write
from econode.text.terminal import ScreenFilter
from identity.errors import InvalidSchema
from node.exec.queue.stream_ends import StreamEnd


@pytest.mark.parametrize("seed", range(3))
async def test_each_byte_arrives_once_and_in_order(seed, autojump_clock):
    chance = random.Random(seed)
    writer, reader = (StreamEnd(each.detach()) for each in socket.socketpair())
    parts = [chance.randbytes(chance.randint(1, SEGMENT_BYTES_MAX)) for _ in range(WINDOW)]
    writes = [Write(bytes(16), 1, at, x, at == WINDOW - 1) for at, x in enumerate(parts)] * 2
    chance.shuffle(writes)
    taken, segments = [], []

    async def write(request):
        taken.append(await writer.write(request))

    async with trio.open_nursery() as nursery:  # nobody reads, so these time out in mid-segment
        for request in writes:
            nursery.start_soon(write, request)
    assert not all(taken)
    async with trio.open_nursery() as nursery:
        for request in writes:
            nursery.start_soon(write, request)
        while not (segments and segments[-1].is_last):
            segments.append(await reader.read(len(segments)))
            assert await reader.read(len(segments) - 1) == segments[-1]
    assert b"".join(segment.data for segment in segments) == b"".join(parts)
    with pytest.raises(InvalidSchema):
        await reader.read(len(segments) + WINDOW)
    writer.close()
    reader.close()


PIECES = [b"\x1b", b"\x1b[", b"\x1b]52;c;", b"\x1bP", b"\x1b\\", b"\xc2\x9b", b"?1004", b"?25"]


@given(st.lists(st.sampled_from(PIECES + [bytes([x]) for x in b"\0\5\7\n[6;>$nctpqhmZH"])))
def test_no_cut_or_nested_sequence_becomes_a_query(pieces):
    screen = ScreenFilter()
    for text in ("".join(map(screen.feed, pieces)), ScreenFilter().feed(b"".join(pieces))):
        harmless = r"\x1b\[[6;]*[mHZ]|\x1b\[\?25h|\x1b>"
        assert not re.search("[\x05\x1b\x80-\x9f]", re.sub(harmless, "", text))


def test_a_full_screen_program_draws_however_its_output_is_cut():
    screen, drawing = ScreenFilter(), "\x1b[?1049h\x1b[2J\x1b[3;4H\x1b(0q\x1b(B\x1b[1;31mü\x1bM"
    data = f"\x1b]0;title\x07{drawing}\x1b[>c".encode()
    assert "".join(screen.feed(bytes([byte])) for byte in data) == drawing
