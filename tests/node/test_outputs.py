"""Outputs of runs that end one after the other are stored together."""

import hashlib

import pytest
import trio

from node.agents.outputs import GATHER_SECONDS_MAX, Outputs
from node.replication.async_blob_store import AsyncBlobStore
from node.replication.blob_store import BlobStore, StoreFull


class Rig:
    """`ended`: when each output was kept, or its error. `stored`: what was new in each write."""

    def __init__(self, folder):
        self.store, self.ended, self.stored = BlobStore(folder, bytes_max=10), {}, []
        self.outputs, put_all = Outputs(AsyncBlobStore(self.store)), self.store.put_all

        def note(blobs, **keywords):
            new = [each for each in blobs if not self.store.has(hashlib.sha256(each).digest())]
            self.stored += [new] if new else []
            return put_all(blobs, **keywords)

        self.store.put_all = note
        self.store.sync_time.is_quick = lambda: True  # the clock would jump past a thread

    async def run(self, output, seconds, until=float("inf")):
        with trio.move_on_at(until):
            with self.outputs.expect():
                await trio.sleep(seconds)
            try:
                await self.outputs.keep(output)
                self.ended[output] = trio.current_time()
            except StoreFull as error:
                self.ended[output] = error

    async def run_all(self, *runs):
        async with trio.open_nursery() as nursery:
            for run in runs:
                nursery.start_soon(self.run, *run)


@pytest.fixture
def rig(tmp_path):
    return Rig(tmp_path)


async def test_they_share_a_write_as_soon_as_the_last_run_has_ended(rig, autojump_clock):
    await rig.run_all((b"a", 0.001), (b"b", 0.002), (b"c", 0.003))
    assert rig.stored == [[b"a", b"b", b"c"]]
    assert rig.ended == dict.fromkeys([b"a", b"b", b"c"], pytest.approx(0.003))


async def test_a_long_run_holds_up_the_others_for_a_moment_only(rig, autojump_clock):
    await rig.run_all((b"quick", 0.001), (b"slow", 3_600))
    assert rig.stored == [[b"quick"], [b"slow"]]
    assert rig.ended[b"quick"] == pytest.approx(0.001 + GATHER_SECONDS_MAX)


async def test_the_others_are_stored_when_the_first_is_given_up(rig, autojump_clock):
    await rig.run_all((b"a", 0.001, 0.003), (b"b", 0.002), (b"c", 0.004))
    assert rig.stored == [[b"b"], [b"c"]]


async def test_only_the_one_without_room_is_refused(rig, autojump_clock):
    rig.store.put(b"pinned", pin=True)
    await rig.run_all((b"a", 0.001), (b"too long", 0.002))
    assert isinstance(rig.ended[b"too long"], StoreFull)
    assert rig.store.get(hashlib.sha256(b"a").digest()) == b"a"
