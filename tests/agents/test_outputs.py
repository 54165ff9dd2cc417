"""Outputs of runs that end one after the other are stored together."""

import hashlib

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from node.agents.outputs import GATHER_SECONDS_MAX, Outputs
from node.network.replication.async_blob_store import AsyncBlobStore
from node.network.replication.blob_store import BlobStore, StoreFull


class Rig:
    """`kept`: the outputs, or their errors. `stored`: what was new in each write."""

    def __init__(self, folder, nursery):
        self.store, self.kept, self.stored = BlobStore(folder, bytes_max=10), {}, []
        self.outputs, put_all = Outputs(AsyncBlobStore(self.store)), self.store.put_all
        self.nursery, self.ends, self.scopes = nursery, {}, {}

        def note(blobs, **keywords):
            new = [each for each in blobs if not self.store.has(hashlib.sha256(each).digest())]
            self.stored += [new] if new else []
            return put_all(blobs, **keywords)

        self.store.put_all = note
        self.store.sync_time.is_quick = lambda: True  # nothing waits for a thread

    async def begin(self, *outputs):
        for output in outputs:
            self.ends[output], self.scopes[output] = trio.Event(), trio.CancelScope()
            self.nursery.start_soon(self._run, output)
        await wait_all_tasks_blocked()

    async def end(self, *outputs):
        for output in outputs:
            self.ends[output].set()
            await wait_all_tasks_blocked()

    async def _run(self, output):
        with self.scopes[output]:
            with self.outputs.expect():
                await self.ends[output].wait()
            try:
                self.kept[output] = await self.outputs.keep(output)
            except StoreFull as error:
                self.kept[output] = error


@pytest.fixture
async def rig(tmp_path, nursery):
    return Rig(tmp_path, nursery)


async def test_they_share_a_write_as_soon_as_the_last_run_has_ended(rig, mock_clock):
    await rig.begin(b"a", b"b", b"c")
    await rig.end(b"a", b"b")
    assert (rig.stored, rig.kept) == ([], {})
    await rig.end(b"c")
    assert (rig.stored, set(rig.kept)) == ([[b"a", b"b", b"c"]], {b"a", b"b", b"c"})


async def test_a_long_run_holds_up_the_others_for_a_moment_only(rig, mock_clock):
    await rig.begin(b"quick", b"slow")
    await rig.end(b"quick")
    mock_clock.jump(GATHER_SECONDS_MAX)
    await wait_all_tasks_blocked()
    assert rig.kept == {b"quick": None}
    await rig.end(b"slow")
    assert rig.stored == [[b"quick"], [b"slow"]]


async def test_the_others_are_stored_when_the_first_is_given_up(rig, mock_clock):
    await rig.begin(b"a", b"b", b"c")
    await rig.end(b"a", b"b")
    rig.scopes[b"a"].cancel()
    await wait_all_tasks_blocked()
    assert (rig.stored, rig.kept) == ([[b"b"]], {b"b": None})


async def test_only_the_one_without_room_is_refused(rig, mock_clock):
    rig.store.put(b"pinned", pin=True)
    await rig.begin(b"a", b"too long")
    await rig.end(b"a", b"too long")
    assert isinstance(rig.kept[b"too long"], StoreFull)
    assert rig.store.get(hashlib.sha256(b"a").digest()) == b"a"
