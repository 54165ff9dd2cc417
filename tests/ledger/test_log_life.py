"""A node's own log goes on for ever: on disk, after restarts, in exports and at its peers."""

import contextlib

import pytest
import trio

from crdt import replica, upkeep
from crdt.heads import sign_head
from crdt.items import Card, Data, WorkReceipt, encode_item
from crdt.log import append
from node.ledger import ledger as ledgers
from node.ledger.audit.exports import export_logs
from node.ledger.audit.imports import import_archive
from node.ledger.audit.verify import verify_ledger
from node.ledger.ledger import Ledger
from node.network.replication.peer_logs import Logs
from protocols.pbft.committee import Committee
from tests.ledger import test_verify
from tests.ledger.network import MEMBERS

NETWORK = test_verify.NETWORK
KEY = MEMBERS[2]
ALONE = Committee(NETWORK.id, bytes(16), 0, (KEY.public,))
CARD = Card((), ("/ip4/127.0.0.1/tcp/1",), 7, 99)
ENTRIES_MAX = 20


class Wire:
    """A transport that reaches nobody."""

    def __init__(self) -> None:
        self.gossip = []

    def publish(self, topic, data):
        pass

    async def subscribe(self, topic, validate):
        pass

    def send(self, peer, frame):
        pass


@contextlib.asynccontextmanager
async def open_logs(path):
    async with Ledger.open(path, NETWORK.id) as ledger:
        logs = Logs(NETWORK.id, lambda: ALONE, KEY, ledger, Wire(), lambda _: True)
        await logs.load()
        yield logs, ledger


def look(logs):
    values = {place: each.value for place, each in logs.directory.list_data(KEY.public).items()}
    return logs.directory.get_card(KEY.public), values


@pytest.fixture
def tiny(monkeypatch):
    monkeypatch.setattr(upkeep, "ENTRIES_KEPT_MAX", ENTRIES_MAX)
    monkeypatch.setattr(replica, "LOG_ENTRIES_MAX", 3 * ENTRIES_MAX)


async def drop(logs, ledger):
    """Delete what was let go, as the running node does."""
    with trio.move_on_after(0.5):
        await logs._delete_compacted_rows()
    return len(await ledger.read_log(KEY.public, 0, count_max=256))


@pytest.mark.usefixtures("tiny")
async def test_the_own_log_is_written_for_ever_in_bounded_room(tmp_path):
    path, said = tmp_path / "ledger.sqlite3", {}
    await test_verify.write(path)
    for life in range(3):
        async with open_logs(path) as (logs, ledger):
            if life == 0:
                logs.append([CARD])
                logs._write()
            assert look(logs) == (CARD, said)
            for number in range(50 * life, 50 * life + 50):
                said[("n", f"key-{number % 7}")] = b"%d" % number
                logs.append([Data("n", f"key-{number % 7}", b"%d" % number)])
                logs._write()
            await ledger.flush()
            if life != 1:  # a node may end before the rows are gone
                assert await drop(logs, ledger) <= ENTRIES_MAX
            assert look(logs) == (CARD, said)
            assert logs.replica.get_count(KEY.public) > 50 * life + 50
    report = verify_ledger(path, NETWORK.genesis)
    assert report.findings == []
    assert report.log_entries <= ENTRIES_MAX + 4
    return path, said


@pytest.mark.usefixtures("tiny")
async def test_a_shortened_log_is_exported_and_imported(tmp_path):
    path, said = await test_the_own_log_is_written_for_ever_in_bounded_room(tmp_path)
    file, other = tmp_path / "logs.econode", tmp_path / "other.sqlite3"
    export_logs(path, NETWORK.id, file)
    await test_verify.write(other)
    async with open_logs(other) as (logs, _):
        logs.append([Data("n", "key", b"early")])
        logs._write()
    done = await trio.to_thread.run_sync(
        import_archive, file, other, NETWORK.genesis, 1_800_000_000_000
    )
    assert done.entries
    async with open_logs(other) as (logs, _):
        assert look(logs) == (CARD, said)
    assert verify_ledger(other, NETWORK.genesis).findings == []


async def test_a_slow_disk_ends_nothing_and_loses_nothing(tmp_path, monkeypatch):
    """More entries than may wait for the ledger's writer."""
    path = tmp_path / "ledger.sqlite3"
    async with open_logs(path) as (logs, _), trio.open_nursery() as nursery:
        nursery.start_soon(logs._backlog.run)
        nursery.start_soon(logs._write_awaited)
        monkeypatch.setattr(ledgers, "QUEUE_COUNT_MAX", 3)
        for number in range(40):
            logs.append([Data("n", "key", b"%d" % number)])
            logs._write()
        with trio.fail_after(20):
            assert await logs.write(Data("n", "key", b"last")) == 40
        nursery.cancel_scope.cancel()
    async with open_logs(path) as (logs, _):
        assert logs.replica.get_count(KEY.public) == 41
        assert look(logs) == (None, {("n", "key"): b"last"})


async def fill(path, count):
    """A log as earlier releases left it: a card, a value, and receipts to the brim."""
    items = [encode_item(CARD), encode_item(Data("n", "kept", b"value"))]
    async with Ledger.open(path, NETWORK.id) as ledger:
        previous = bytes(32)
        for position in range(count):
            entry = append(KEY.public, position, previous, position, items)
            previous = entry.header.hash()
            ledger.append_log_entry(entry, sign_head(KEY, NETWORK.id, entry.header))
            items = [encode_item(WorkReceipt(bytes(32), position % 256, KEY.public, "poor"))]


@pytest.mark.usefixtures("tiny")
async def test_a_home_whose_log_is_full_is_written_again(tmp_path):
    path = tmp_path / "ledger.sqlite3"
    await fill(path, 3 * ENTRIES_MAX)
    async with open_logs(path) as (logs, ledger):
        assert len(list(logs.replica.iterate(KEY.public))) == 3 * ENTRIES_MAX
        logs.append([Data("n", "new", b"value")])
        logs._write()
        assert look(logs) == (CARD, {("n", "kept"): b"value", ("n", "new"): b"value"})
        assert await drop(logs, ledger) <= ENTRIES_MAX
