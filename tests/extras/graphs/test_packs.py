"""Packs in the walk of a graph: pacing, costs, restarts, and items that get no result."""

from types import SimpleNamespace

import msgspec

from econode.formats.pack_format import LEFT_OUT, OUTPUT, REJECTED
from node.extras.graphs.opener import TaskOpener
from protocols.extras.graphs.graph import count_most, read_graph
from protocols.extras.graphs.receipt import share_cost
from protocols.extras.graphs.walk import FEES, GraphWalk, Opening, StepItem, WalkProgress
from protocols.ledger.operations.operation import Transfer
from tests.ledger.rules.town import Town

COSTS, FEE = {"a": 10}, 1
STEP = {"capability": "c", "text": "t", "each": "line", "most": 6, "retries": 0}
GRAPH = read_graph({"step": {"a": STEP}})


def begin():
    """A walk that has signed for a pack of four items and a single task, and was restarted."""
    walk = GraphWalk(GRAPH, count_most(GRAPH, {}), WalkProgress(1_000))
    walk.set_count("a", 6)
    taken = walk.take(COSTS, FEE, room={"a": 5})
    walk.sign(Opening(b"signed", 0, FEE, tuple(taken), (4, 1)), [b"input"] * 5)
    stored = msgspec.msgpack.encode(walk.progress)
    walk = GraphWalk(
        GRAPH, count_most(GRAPH, {}), msgspec.msgpack.decode(stored, type=WalkProgress)
    )
    walk.resume()
    return walk, walk.progress.openings[0]


def test_a_signed_pack_outlasts_a_restart_and_is_not_taken_again():
    walk, opening = begin()
    assert walk.take(COSTS, FEE) == [("a", 5)]
    walk.open(opening, [b"pack", b"single"])
    items = walk.progress.items["a"][:5]
    assert [(each.task, each.number) for each in items[3:]] == [(b"pack", 3), (b"single", None)]
    assert [each.speaks_for_task for each in items] == [True, False, False, False, True]
    assert walk.list_fellows(("a", 2)) == opening.places[:4]


def test_an_item_that_was_left_out_runs_alone_without_a_retry_or_room():
    walk, opening = begin()
    walk.open(opening, [b"pack", b"single"])
    walk.leave_out(("a", 1), 0)
    assert (walk.state, walk.get(("a", 1)).tries) == ("running", 0)
    assert walk.take(COSTS, FEE, room={"a": 0}) == [("a", 1)]


def test_the_items_of_a_refused_pack_wait_for_tasks_of_their_own():
    walk, opening = begin()
    walk.refuse(opening, "too few verifiers")
    states = [(each.state, each.is_alone) for each in walk.progress.items["a"][:5]]
    assert states == [("waiting", True)] * 4 + [("failed", False)]


def test_notes_from_before_packs_are_read():
    stored = msgspec.msgpack.encode(["open", 1, 5, 0, b"task", 7, b"in", b"", "", False])
    assert msgspec.msgpack.decode(stored, type=StepItem).number is None
    stored = msgspec.msgpack.encode([b"signed", 0, 1, [["a", 0], ["a", 1]]])
    assert msgspec.msgpack.decode(stored, type=Opening).list_tasks() == [(("a", 0),), (("a", 1),)]


def test_the_items_that_ran_share_the_cost():
    assert share_cost(10, [OUTPUT, LEFT_OUT, REJECTED, OUTPUT]) == [3, 0, 3, 4]


async def test_a_graph_leaves_the_fees_for_the_keys_of_encrypted_tasks(monkeypatch):
    town = Town()
    town.submit(sealed=True)
    me, each = town.keys["alice"], COSTS["a"] + FEES * FEE
    away = town.state.stake.get(me, "free") - FEE - 2 * each
    town.run(town.sign("alice", Transfer(town.keys["bob"], away)))
    walk = GraphWalk(GRAPH, count_most(GRAPH, {}), WalkProgress(1_000))
    walk.set_count("a", 2)
    run = SimpleNamespace(walk=walk, paused_until=0, order=SimpleNamespace(works=COSTS))
    run.wait, run.supplies = lambda _: None, {}
    monkeypatch.setattr(TaskOpener, "_estimate", lambda *_: COSTS["a"])
    opener = TaskOpener(SimpleNamespace(key=SimpleNamespace(public=me)), None, lambda: None)
    assert len(opener.take(run, SimpleNamespace(chain=town, name="main"))) < 2
