"""Memory that was freed does not stay with the node."""

import platform
import subprocess
import sys

import pytest
import trio

from node.machine.memory import RELEASE_EVERY_S, keep_releasing, read_rss_bytes

pytestmark = pytest.mark.skipif(
    platform.libc_ver()[0] != "glibc", reason="only glibc is asked to release"
)

THREADS = """
import threading, trio, trio.testing
from node.machine import memory

def work():
    buffer = b"x" * size
    all_hold_one.wait()

async def release():
    with trio.move_on_after(1.5 * memory.RELEASE_EVERY_S):
        await memory.keep_releasing()

memory.share_one_heap()
size, all_hold_one, before = 10_000_000, threading.Barrier(6), memory.read_rss_bytes()
bytearray(size + 100_000)  # once it is freed, glibc takes buffers of this size from the heaps
threads = [threading.Thread(target=work) for _ in range(all_hold_one.parties)]
for thread in threads:
    thread.start()
for thread in threads:
    thread.join()
trio.run(release, clock=trio.testing.MockClock(autojump_threshold=0))
print(memory.read_rss_bytes() - before)
"""


async def test_what_lies_freed_between_used_blocks_goes_back(autojump_clock):
    blocks = [b"%d" % (number % 10) * 50_000 for number in range(1_000)]
    del blocks[::2]
    before = read_rss_bytes()
    with trio.move_on_after(1.5 * RELEASE_EVERY_S):
        await keep_releasing()
    assert before - read_rss_bytes() > 15_000_000


def test_what_threads_freed_goes_back():
    assert int(subprocess.check_output([sys.executable, "-c", THREADS])) < 10_000_000
