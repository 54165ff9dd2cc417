"""Transfers wait for unreachable holders and resume, but do not wait for those that withhold."""

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from identity import schema
from node.network.replication import file_transfers
from node.network.replication.file_store import FileStore
from node.network.replication.file_transfers import FileTransfers, FileUnavailable
from node.network.replication.recipients import RecipientBook
from protocols.tasks.files.messages import FileAsk, FileChunk, FileHave, decode_file_message
from tests.tasks.files.test_fetching import CHUNKS, FILE, TREE

PEER = bytes(32)


class Holder:
    """The streams to a peer that has the file, and sends the chunks below `limit`."""

    def __init__(self, nursery):
        self.nursery = nursery
        self.is_up = True
        self.limit = 3
        self.sent = []
        self.slept_ms = 0

    def open_side(self, _feature, _size, on_frame, _on_away):
        self.on_frame = on_frame
        return self

    async def run(self, *, task_status):
        task_status.started()

    def refund_requested_data(self, peer, size):
        pass

    def can_reach(self, peer):
        return self.is_up

    is_responsive = can_reach

    def send(self, peer, frame):
        asked = decode_file_message(frame)
        if self.is_up and isinstance(asked, FileAsk):
            self.reply(FileHave(FILE, len(CHUNKS), False))
        elif self.is_up and asked.index < self.limit:
            self.sent.append(asked.index)
            self.reply(
                FileChunk(FILE, asked.index, CHUNKS[asked.index], TREE.get_path(asked.index))
            )
        return self.is_up

    def reply(self, message):
        self.nursery.start_soon(self.on_frame, PEER, schema.encode(message))


@pytest.fixture
async def holder(tmp_path, nursery, monkeypatch, autojump_clock):
    async def run_here(function, *arguments):  # the clock would jump while a thread works
        return function(*arguments)

    def read_timer_ms():
        return int(1_000 * trio.current_time()) + found.slept_ms

    found = Holder(nursery)
    monkeypatch.setattr(trio.to_thread, "run_sync", run_here)
    monkeypatch.setattr(file_transfers, "read_timer_ms", read_timer_ms)
    store = FileStore(tmp_path / "files", 1 << 30, PEER, lambda _: False, dict)
    transfers = found.transfers = FileTransfers(store, found, lambda: False, RecipientBook())
    found.fetch = lambda away_s: transfers.fetch(FILE, [PEER], PEER, away_s=away_s)
    nursery.start_soon(transfers.run)
    await wait_all_tasks_blocked()
    return found


async def test_a_fetch_resumes_after_an_outage_and_a_sleep(holder, autojump_clock):
    async with trio.open_nursery() as nursery:
        nursery.start_soon(holder.fetch, 600)
        await trio.sleep(1)
        holder.is_up = False
        with pytest.raises(FileUnavailable):  # a task that needs the same file keeps its timeout
            await holder.fetch(0)
        assert holder.transfers.list_awaited() == [PEER]
        holder.slept_ms = 8 * 3_600_000
        await trio.sleep(5)
        holder.is_up, holder.limit = True, len(CHUNKS)
    assert sorted(holder.sent) == list(range(len(CHUNKS)))
    assert (await holder.fetch(0)).read_bytes() == b"".join(CHUNKS)


@pytest.mark.parametrize(
    ("is_up", "away_s", "reason"),
    [(True, 600, "sent nothing"), (False, 20, "unreachable for 20 s"), (False, 0, "none of")],
)
async def test_a_fetch_gives_up(holder, autojump_clock, is_up, away_s, reason):
    holder.is_up = is_up
    with pytest.raises(FileUnavailable, match=reason):
        await holder.fetch(away_s)
