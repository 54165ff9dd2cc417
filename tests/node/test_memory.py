"""Memory that was freed does not stay with the node."""

import platform

import pytest
import trio

from node.machine.memory import RELEASE_EVERY_S, keep_releasing, read_rss_bytes


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="only glibc is asked to release")
async def test_what_lies_freed_between_used_blocks_goes_back(autojump_clock):
    blocks = [b"%d" % (number % 10) * 50_000 for number in range(1_000)]
    del blocks[::2]
    before = read_rss_bytes()
    with trio.move_on_after(1.5 * RELEASE_EVERY_S):
        await keep_releasing()
    assert before - read_rss_bytes() > 15_000_000
