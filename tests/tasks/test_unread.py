"""A paid result that nobody has read outlasts its holders and the ledger's history."""

import hashlib
import sqlite3
from collections import defaultdict
from contextlib import closing
from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock

import pytest
import trio

import econode
from crdt.tasks import TaskRow
from node.network.replication.blobs import BlobUnavailable
from node.tasks import unread
from node.tasks.jobs.service import Jobs
from node.tasks.unread_store import FILE
from tests.exec.test_collecting import DAY_MS, pass_seconds, until
from tests.system.network import wait_until

COMMITTEE, TASK, JOB, DATA = bytes(16), b"\x3f" * 32, b"j" * 32, b"the result"
NOW_MS = 1_800_000_000_000
ROW = TaskRow(
    *(TASK, b"me", b"echo", "settled", 0, 9, b"seller", 5, "verified"),
    *(hashlib.sha256(DATA).digest(), NOW_MS, NOW_MS, b"input", 5, NOW_MS, b"", b"", len(DATA)),
    *("", "exact", 0, b"", None),
)


@pytest.fixture
def node(tmp_path, monkeypatch):
    """Its one task has ended. The store of unread results is real."""
    node = MagicMock(services=defaultdict(MagicMock), now_ms=NOW_MS)
    monkeypatch.setattr(unread, "read_clock_ms", lambda: node.now_ms)
    monkeypatch.setattr(unread, "_RESERVE_BYTES", 0)
    node.home.path = tmp_path
    node.job = MagicMock(record=SimpleNamespace(id=JOB, order=SimpleNamespace(kind="submit")))
    settling = SimpleNamespace(tasks={TASK.hex(): (node.job, None)})
    node.services[Jobs] = SimpleNamespace(keepers=[], settling=settling)
    node.ledger.get_task = AsyncMock(return_value=ROW)
    node.blobs.fetch_with_untrusted_size = AsyncMock(return_value=DATA)
    node.blobs.store.store.has.return_value = False
    return node


def keeps_job(node):
    return node.services[Jobs].keepers[-1](node.job)


async def test_a_result_stays_until_a_week_after_it_is_read(node, mock_clock):
    async with trio.open_nursery() as nursery:
        nursery.start_soon((results := unread.UnreadResults(node)).run)
        results.note_opened(COMMITTEE, TASK)
        await until(lambda: keeps_job(node))
        nursery.cancel_scope.cancel()
    node.blobs.fetch_with_untrusted_size.side_effect = BlobUnavailable("they have deleted it")
    node.now_ms += 300 * DAY_MS
    await (results := unread.UnreadResults(node)).load()
    assert (keeps_job(node), await results.find_rows(COMMITTEE, "3f3")) == (True, [ROW])
    async with trio.open_nursery() as nursery:
        nursery.start_soon(results.run)
        results.note_read(COMMITTEE, TASK)
        await pass_seconds(20)
        assert (keeps_job(node), await results.read(COMMITTEE, ROW)) == (False, DATA)
        node.now_ms += 8 * DAY_MS
        while await results.find_rows(COMMITTEE, "3f3"):
            trio.lowlevel.current_clock().jump(60)
        nursery.cancel_scope.cancel()


async def test_a_result_that_is_read_at_once_is_not_copied(node, nursery, mock_clock):
    nursery.start_soon((results := unread.UnreadResults(node)).run)
    results.note_opened(COMMITTEE, TASK)
    await pass_seconds(12)
    results.note_read(COMMITTEE, TASK)
    await pass_seconds(60)
    assert node.blobs.fetch_with_untrusted_size.call_count == 0


async def test_status_names_a_result_without_room_until_it_is_read(
    node, nursery, monkeypatch, mock_clock
):
    monkeypatch.setattr(unread, "UNREAD_BYTES_MAX", 5)
    nursery.start_soon((results := unread.UnreadResults(node)).run)
    results.note_opened(COMMITTEE, TASK)
    await until(lambda: list(results.list_warnings()))
    assert next(results.list_warnings()).endswith(f"econode task result {TASK.hex()[:16]}")
    results.note_read(COMMITTEE, TASK)
    assert list(results.list_warnings()) == []


@pytest.mark.full
def test_a_real_node_prints_a_result_that_all_others_have_forgotten(own_network):
    buyer = own_network.nodes[0]

    def list_kept():
        with closing(sqlite3.connect(f"file:{buyer.home.path / FILE}?mode=ro", uri=True)) as db:
            return [task.hex() for (task,) in db.execute("SELECT task FROM results")]

    with econode.connect(buyer.home.path) as client:
        assert client.run("word-count", b"read at once") == b"3"
        assert len(list(client.map("word-count", [b"a " * n for n in range(1, 40)]))) == 39
    (path := buyer.home.path.parent / "input.txt").write_text("one two three four five " * 99)
    words = "task", "submit", "--capability", "word-count", "--input", str(path), "--json"
    (task,) = buyer.econode(*words).document["tasks"]
    task = task if isinstance(task, str) else task["id"]
    wait_until(lambda: (buyer.home.path / FILE).exists() and task in list_kept(), "a copy", 120)
    assert list_kept() == [task]
    output = buyer.client.task(task).output
    buyer.stop()
    for each in own_network.nodes:
        (each.home.blobs_path / output[:2] / output).unlink(missing_ok=True)
    with closing(sqlite3.connect(buyer.home.ledger_path)) as ledger, ledger:
        ledger.execute("DELETE FROM tasks")
    buyer.start()
    own_network.wait_equal()
    printed = buyer.econode("task", "result", task[:8])
    assert printed.out.strip() == "495", printed.err
