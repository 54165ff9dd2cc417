"""A light node's ledger: entries with spaces between them, a restart, and the retention."""

import sqlite3
from contextlib import closing

import pytest

from devnet.sim.market.crowd import HonestMarket
from node.ledger.audit.prune import prune_excerpts
from node.ledger.excerpts import ExcerptStore
from node.ledger.ledger import Ledger
from tests.extras.light.star import Light, Star


def _list_updates(monkeypatch):
    """The updates of a buyer that runs eight tasks, one after the other, and opens a ninth."""
    updates, take = [], Light.take_updates

    def note(light):
        updates.extend(light.follower.updates)
        take(light)

    monkeypatch.setattr(Light, "take_updates", note)
    crowd = HonestMarket()
    star = Star(crowd.state)
    crowd.on_facts = lambda facts: star.note_batch((), facts)
    star.add(crowd.buyer)
    for _ in range(8):
        crowd.open(1)
        crowd.finish()
        for _ in range(3):
            crowd.run([])
    crowd.open(1)
    return crowd.state.committee, updates


async def test_it_lists_each_entry_once_and_forgets_those_beyond_the_retention(
    tmp_path, monkeypatch
):
    committee, updates = _list_updates(monkeypatch)
    headers = [entry.header for update in updates for entry in update.entries]
    path, cut = tmp_path / "ledger.sqlite3", headers[len(headers) // 2]

    async def list_positions(ledger):
        found = await ledger.read_batches(committee.id, 0, count_max=1_000, bytes_max=1 << 20)
        return [batch.position for batch in found]

    async with Ledger.open(path, committee.network) as ledger:
        store = ExcerptStore(ledger, committee.id)
        assert await store.load() is None
        for update in updates:
            store.put(update, [])
        assert await list_positions(ledger) == [header.position for header in headers]
        before = await ledger.read_tasks(committee.id, count_max=100)
        for until_ms in (headers[1].time_ms, cut.time_ms):
            await prune_excerpts(ledger, committee.id, until_ms)
    async with Ledger.open(path, committee.network) as ledger:
        brief = await ExcerptStore(ledger, committee.id).load()
        assert (brief.position, len(brief.tasks)) == (headers[-1].position, 1)
        later = [header.position for header in headers if header.position > cut.position]
        assert await list_positions(ledger) == later
        assert await ledger.read_gaps(committee.id) == [(1, cut.position)]
        kept = [row for row in before if row.ended_ms is None or row.ended_ms > cut.time_ms]
        assert await ledger.read_tasks(committee.id, count_max=100) == kept
        assert (len(before), len(kept)) == (9, 5)
    with closing(sqlite3.connect(path)) as connection:
        for table in ("batches", "entries", "records"):
            with pytest.raises(sqlite3.IntegrityError, match=f"{table} is append-only"):
                connection.execute(f"DELETE FROM {table}")
