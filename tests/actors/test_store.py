"""The file does what the simulator's store does, in a crash, too."""

from random import Random

from devnet.sim.actors.store import MemoryStore
from node.actors.store import ActorStore
from protocols.actors.messages import GroupRow
from protocols.actors.step import Standing


def look(store, group, moment):
    rows = (list(store.scan(group, moment)), store.get(group, b"1"))
    return rows, store.list_due(group, moment, 3)


def test_the_file_and_the_model_agree(tmp_path):
    path, draw = tmp_path / "actors.sqlite3", Random(1)
    real, model = ActorStore(path), MemoryStore()
    assert (real.list_standings(), path.exists()) == ({}, False)
    for index in range(1, 400):
        group, dice = draw.choice((b"g", b"h")), draw.randrange(20)
        times = [draw.choice((0, index)) for _ in "12"]
        row = GroupRow(b"%d" % draw.randrange(9), b"%d" % index, *times, index)
        for store in (real, model):
            store.put(group, [row])
            store.save(group, Standing(b"o", "n", 0, index))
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
        assert look(real, group, index - 5) == look(model, group, index - 5)
    real.close()
