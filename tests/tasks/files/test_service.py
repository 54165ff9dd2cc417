"""A node's files as tasks see them, without peers."""

from contextlib import aclosing
from types import SimpleNamespace as Fake

import pytest
import trio
from trio.testing import MockClock

from crdt.facts.tasks import FileRef
from identity import schema
from identity.keys import PrivateKey
from node.network.replication.file_store import FileDraft, read_chunk
from node.network.replication.recipients import RecipientBook
from node.network.replication.seals import Seals
from node.problem import Problem
from node.services.files import EXPIRE_SECONDS, Files
from node.tasks.files.service import FileService, replicate_files
from protocols.tasks.files.fetching import HOLDERS_MAX
from protocols.tasks.files.messages import FileAsk, FileHold, decode_file_message
from protocols.tasks.files.tree import RANKED_MAX, rank_holders
from tests.waiting import until

FILE = FileRef(bytes(32), 3)


class Streams:
    """Notes who is asked for a file. Nobody answers."""

    def __init__(self):
        self.asked, self.wanted = {}, 0

    def refund_requested_data(self, peer, size):
        self.wanted += size

    async def run(self, *, task_status):
        task_status.started()
        await trio.sleep_forever()

    def can_reach(self, peer):
        return True

    def send(self, peer, frame):
        if isinstance(decode_file_message(frame), FileAsk):
            self.asked[peer] = None
        return True


def make_place(members):
    committee = Fake(members=members, is_member=members.__contains__)
    return Fake(committee=committee, chain=Fake(state=Fake(books=Fake(tasks={}))))


@pytest.fixture
async def parts(tmp_path, nursery):
    key, streams = PrivateKey.generate(), Streams()
    node = Fake(key=key, home=Fake(path=tmp_path), places={0: make_place([key.public])})
    node.config, node.seals = (
        Fake(
            storage=Fake(file_store_bytes_max=1 << 20, file_retention_hours=1),
            network=Fake(swap_chunks=True),
        ),
        Seals(key),
    )
    node.transport = Fake(open_side=lambda *_: streams, is_member=lambda _: False)
    node.dial, node.services = lambda *_: None, {RecipientBook: RecipientBook()}
    files, running = Files(node), trio.CancelScope()

    async def run():
        with running:
            await files.run()

    nursery.start_soon(run)
    await until(lambda: files.transfers._nursery)
    return Fake(files=files, node=node, streams=streams, running=running)


@pytest.fixture
def clock():
    return MockClock(rate=1)


async def upload(data):
    yield data


async def test_an_upload_takes_no_more_room_than_it_announced(parts):
    async with aclosing(upload(b"more")) as pieces:
        with pytest.raises(OSError, match="more than the 3 bytes"):
            await parts.files.put(pieces, 3, False)
    assert not parts.files.store.entries


async def test_a_stopped_node_keeps_no_decrypted_copy(parts):
    files = parts.files
    file = await files.put(upload(b"secret"), 6, True)
    key = parts.node.seals.derive_file_key(files.read_head(file))
    copy = await files.open_sealed(file, key, b"task")
    assert copy.read_bytes() == b"secret"
    parts.running.cancel()
    await until(lambda: parts.running.cancelled_caught)
    assert not copy.exists()
    assert files.store.find(file)


async def test_the_first_holders_of_each_committee_are_asked(parts, nursery):
    large = [bytes([n]) * 32 for n in range(200)]
    last = next(key for key in large if key not in rank_holders(FILE.root, large))
    places = [make_place([key for key in large if key != last]), make_place([last])]
    nursery.start_soon(parts.files.fetch, FILE, places, [], b"")
    await until(lambda: parts.streams.asked)
    assert (len(parts.streams.asked), last in parts.streams.asked) == (RANKED_MAX + 1, True)


async def test_strangers_who_ask_to_hold_a_file_leave_room_for_its_holders(parts, nursery):
    for number in range(HOLDERS_MAX):
        await parts.files.transfers._take(bytes([number]) * 32, schema.encode(FileHold(FILE)))
        await until(lambda: parts.streams.asked)
    nursery.start_soon(parts.files.fetch, FILE, [], [b"buyer"], b"")
    await until(lambda: b"buyer" in parts.streams.asked)


async def test_a_full_disk_ends_an_upload_with_its_error(parts, monkeypatch):
    def refuse(*_):
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(FileDraft, "write", refuse)
    with pytest.raises(OSError, match="No space"):
        await parts.files.put(upload(b"abc"), 3, False)
    assert not parts.files.store.entries


async def test_a_running_node_frees_old_files(clock, parts):
    old, new = [await parts.files.put(upload(data), 3, False) for data in (b"old", b"new")]
    parts.files.store.entries[old].date_s -= 3_601
    clock.jump(EXPIRE_SECONDS)
    await until(lambda: list(parts.files.store.entries) == [new])


async def test_the_file_of_an_open_task_is_not_removed(parts):
    parts.node.services = {Files: parts.files}
    service, file = FileService(parts.node), await parts.files.put(upload(b"abc"), 3, False)
    tasks = parts.node.places[0].chain.state.books.tasks
    tasks[b"task"] = Fake(terms=Fake(files=(file,)), requester=b"buyer")
    with pytest.raises(Problem, match="an open task"):
        service.remove(file)
    assert service.list_files(1, None).files[0].expires_ms is None
    tasks.clear()
    assert service.list_files(1, None).files[0].expires_ms
    assert [service.remove(file).freed_bytes for _ in range(2)] == [3, 0]
    assert not parts.files.store.locate(file).exists()


async def test_without_a_connected_member_the_remedy_is_to_start_one(parts):
    place = make_place([bytes(32)])
    place.id, place.committee.f, place.node, place.services = (
        b"",
        0,
        parts.node,
        {Files: parts.files},
    )
    parts.node.transport.links, parts.streams.send = list, lambda *_: False
    with pytest.raises(Problem) as caught:
        await replicate_files(place, [Fake(terms=Fake(files=[FILE]))])
    assert "econode up" in caught.value.remedy


@pytest.mark.parametrize("is_needed", [True, False])
async def test_only_new_chunks_that_the_node_itself_needs_are_read_faster(
    parts, nursery, is_needed
):
    async def fetch():
        await transfers.fetch(file, [peer], peer, is_patient=is_needed)

    store, transfers, peer = parts.files.store, parts.files.transfers, bytes(32)
    async with aclosing(upload(b"abc")) as pieces:
        file = await parts.files.put(pieces, 3, False)
    frame = schema.encode(read_chunk(store.locate(file), file, 0))
    store.remove(file)
    nursery.start_soon(fetch)
    await until(lambda: parts.streams.asked)
    for _ in range(2):
        await transfers._take(peer, frame)
    await until(lambda: store.find(file))
    assert parts.streams.wanted == 3 * is_needed
