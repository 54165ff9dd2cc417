"""The file does what the simulator's store does, in a crash, too."""

import sqlite3
from contextlib import closing
from random import Random

import pytest

from devnet.sim.actors.store import MemoryStore
from node.extras.actors.store import _TABLES, ActorStore
from node.machine.database import open_private
from protocols.extras.actors.messages import GroupRow
from protocols.extras.actors.step import PaxosState


def look(store, group, moment):
    rows = (list(store.scan(group, moment)), store.get(group, b"1"))
    return rows, store.list_due(group, moment, 3)


@pytest.mark.parametrize("looks_every", [1, 23])  # looking empties the journal
@pytest.mark.parametrize("room", [600, 1 << 16])
def test_the_file_and_the_model_agree(tmp_path, monkeypatch, looks_every, room):
    monkeypatch.setattr("node.extras.actors.store.RECENT_BYTES_MAX", room)
    path, draw = tmp_path / "actors.sqlite3", Random(1)
    real, model = ActorStore(path), MemoryStore()
    assert (real.list_standings(), path.exists()) == ({}, False)
    for index in range(1, 400):
        group, dice = draw.choice((b"g", b"h")), draw.randrange(20)
        times = [draw.choice((0, index)) for _ in "12"]
        row = GroupRow(b"%d" % draw.randrange(9), b"%d" % index, *times, index)
        for store in (real, model):
            store.put(group, [row])
            store.save(group, PaxosState(b"o", "n", 0, index))
            if index % looks_every == 0:
                store.forget(group, index - 10)
            if dice == 0:
                store.delete(group)
            if dice < 5:
                store.sync()
        if dice > 17:
            real.close()
            real = ActorStore(path)
            model.crash()
            assert real.list_standings() == model.list_standings()
        assert real.get(group, b"2") == model.get(group, b"2")
        if index % looks_every == 0:
            assert look(real, group, index - 5) == look(model, group, index - 5)
    real.close()


def test_a_file_of_format_1_goes_on_as_format_2(tmp_path):
    path = tmp_path / "actors.sqlite3"
    with closing(open_private(path, _TABLES, 1, "newer")) as db:
        db.execute("INSERT INTO rows VALUES (?, ?, ?, 0, 0, 1)", (b"g", b"1", b"old"))
    with closing(ActorStore(path)) as store:
        store.put(b"g", [GroupRow(b"2", b"new", 0, 0, 2)])
        store.sync()
    with closing(sqlite3.connect(path)) as db:  # a release that would miss the journal refuses it
        assert db.execute("PRAGMA user_version").fetchone() == (2,)
    with closing(ActorStore(path)) as store:
        assert [row.value for row in store.scan(b"g", 0)] == [b"old", b"new"]
