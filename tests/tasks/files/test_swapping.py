"""Sellers swap the chunks of their buyer's file: real transfers and stores, simulated uplinks."""

import random
from math import inf

import pytest
import trio
from msgspec.structs import replace
from trio.testing import wait_all_tasks_blocked

from identity import schema
from node.network.replication import file_transfers
from node.network.replication.file_store import FileDraft, FileStore
from node.network.replication.file_transfers import FileTransfers
from node.network.replication.recipients import RecipientBook
from protocols.tasks.files.messages import FileChunk, FileHave, SwapGroup, decode_file_message
from protocols.tasks.files.tree import CHUNK_BYTES
from tests.calls.world import pass_time

CHUNKS = 60
DATA = random.Random(0).randbytes(CHUNKS * CHUNK_BYTES)
RATE = 2_500_000
BUYER, *SELLERS = KEYS = [bytes([n]) * 32 for n in range(4)]


class Host:
    """A node's streams. `tamper` changes or drops its messages to sellers."""

    def __init__(self, hosts, key, folder):
        self.hosts = hosts
        self.key = key
        self.rate = RATE
        self.is_relayed = False
        self.tamper = lambda message: message
        self.heard = set()
        self.store = FileStore(folder / key.hex(), 1 << 30, key, lambda _: True, dict)
        self.transfers = FileTransfers(self.store, self, lambda: False, RecipientBook())
        self.queue, self._queued = trio.open_memory_channel(inf)

    def open_side(self, _feature, _size, on_frame, _on_away):
        self.on_frame = on_frame
        return self

    def can_reach(self, *_, **__):
        return True

    is_member = refund_requested_data = can_reach

    def is_direct(self, peer):
        return not (self.is_relayed or self.hosts[peer].is_relayed)

    def send(self, peer, frame):
        if isinstance(frame, bytes):
            self.nursery.start_soon(self._deliver, peer, frame)
        else:
            self.queue.send_nowait((peer, frame))
        return True

    async def run(self, *, task_status):
        async with trio.open_nursery() as self.nursery:
            task_status.started()
            async for peer, make in self._queued:
                frame = await make()
                await pass_time(len(frame) / self.rate)
                self.send(peer, frame)

    async def _deliver(self, peer, frame):
        await pass_time(0.02)
        message = decode_file_message(frame)
        if peer == BUYER or (message := self.tamper(message)):
            self.hosts[peer].heard.add(self.key)
            await self.hosts[peer].on_frame(self.key, schema.encode(message))


@pytest.fixture
async def hosts(tmp_path, nursery, monkeypatch, autojump_clock):
    async def run_here(function, *arguments):  # the clock would jump while a thread works
        return function(*arguments)

    monkeypatch.setattr(trio.to_thread, "run_sync", run_here)
    monkeypatch.setattr(file_transfers, "read_timer_ms", lambda: int(1_000 * trio.current_time()))
    found = {}
    for key in KEYS:
        found[key] = Host(found, key, tmp_path)
        nursery.start_soon(found[key].transfers.run)
    await wait_all_tasks_blocked()
    return found


async def spread(hosts, named=SELLERS):
    """Returns the buyer's upload and the simulated time, as multiples of those of one copy."""
    buyer = hosts[BUYER]
    with buyer.store.draft(len(DATA), BUYER) as name:
        draft = FileDraft(buyer.store.locate(name))
        draft.write([DATA])
        buyer.store.adopt(name, file := draft.finish())
    for seller in named:
        buyer.transfers.recipients.add(file, seller)

    async def fetch(host):
        path = await host.transfers.fetch(file, [BUYER], BUYER, is_from_buyer=True)
        assert path.read_bytes() == DATA

    async with trio.open_nursery() as nursery:
        for seller in SELLERS:
            nursery.start_soon(fetch, hosts[seller])
    for host in hosts.values():
        host.store.remove(file)
    return buyer.transfers.sent_bytes / len(DATA), trio.current_time() * RATE / len(DATA)


async def test_the_buyer_sends_a_file_about_once(hosts, autojump_clock):
    copies, time = await spread(hosts)
    assert copies < 1.3
    assert time < 1.5


@pytest.mark.parametrize("why", ["unnamed", "unwilling", "relayed"])
async def test_an_outsider_deals_only_with_the_buyer(hosts, autojump_clock, why):
    outsider = hosts[SELLERS[0]]
    outsider.transfers._swaps = why != "unwilling"
    outsider.is_relayed = why == "relayed"
    copies, _ = await spread(hosts, SELLERS[why == "unnamed" :])
    assert outsider.heard == {BUYER}
    assert outsider.key not in hosts[SELLERS[1]].heard
    assert copies < 2.6


@pytest.mark.parametrize("fault", ["slow", "silent", "withholds", "promises", "forges"])
async def test_a_bad_co_seller_is_no_worse_than_no_swapping(hosts, autojump_clock, fault):
    def tamper(message):
        if isinstance(message, FileChunk):
            return replace(message, data=bytes(CHUNK_BYTES)) if fault == "forges" else None
        if isinstance(message, FileHave) and fault != "silent":
            state = b"\1" if fault == "promises" else b"\2"
            return FileHave(message.file, 0, True, SwapGroup(0, (b"x" * 32,)), state * CHUNKS)
        return None

    if fault == "slow":
        hosts[SELLERS[0]].rate = RATE / 100
    else:
        hosts[SELLERS[0]].tamper = tamper
    _, time = await spread(hosts)
    assert time < 3.5
    assert hosts[SELLERS[1]].transfers.list_co_sellers() == [SELLERS[0], SELLERS[2]]
