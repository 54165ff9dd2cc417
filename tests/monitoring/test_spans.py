"""What becomes of a task as spans: those of several nodes fit together, also after a restart."""

import contextlib
from types import SimpleNamespace

import pytest
import trio

from crdt.tasks import fold_task, get_task
from identity.keys import compute_peer_id
from node.monitoring.spans import LAG_MS_MAX, NS_PER_MS, TaskSpans
from protocols.agents.due_work import list_work
from protocols.agents.findings import RunFailure
from tests.ledger.rules.world import START_MS, World


class Watched(World):
    """A world that alice's node watches."""

    def __init__(self):
        super().__init__(semantics=2)
        self.spans, self.duties, self.watcher = [], {}, None
        self.run(*self.offer(*self.members))
        self.start()

    def start(self):
        """As a node does that has forgotten everything but its ledger."""
        place = SimpleNamespace(id=b"c", name="main", chain=SimpleNamespace(state=self.state))
        ledger = SimpleNamespace(read_tasks_open=self.read_tasks_open)
        key = SimpleNamespace(public=self.keys["alice"])
        node = SimpleNamespace(places={b"c": place}, key=key, ledger=ledger)
        self.place, self.watcher = place, TaskSpans(node, self.spans.append)
        with contextlib.suppress(StopIteration):
            self.watcher.load().send(None)

    async def read_tasks_open(self, _):
        rows = {}
        for fact in self.log:
            if id_ := get_task(fact):
                rows[id_] = fold_task(rows.get(id_), fact, self.time_ms)
        return [row for row in rows.values() if row.ended_ms is None]

    def run(self, *operations, wait_ms=0):
        facts = super().run(*operations, wait_ms=wait_ms)
        for name, key in self.keys.items():
            for duty in list_work(self.state, key, {}):
                self.duties.setdefault(name, duty)
        if self.watcher:
            executed = SimpleNamespace(committee=b"c", time_ms=self.time_ms, facts=facts)
            self.watcher.on_executed(executed)
        return facts

    def end_task(self, says):
        """Its spans, once it has ended: the whole task's, and those of its states."""
        while next(self.state.tasks(), None) is not None:
            self.play(says)
            due_ms = self.state.next_deadline_ms()
            if due_ms is not None:
                self.run(wait_ms=max(0, due_ms - self.time_ms))
        *states, whole = self.spans
        return whole, states

    def say(self, word):
        return dict.fromkeys(self.members, word)


def test_the_states_of_a_task_follow_one_another_within_it():
    world = Watched()
    world.run(world.open("alice"))
    whole, states = world.end_task(world.say("right"))
    assert (whole.name, whole.parent, whole.failure) == ("task stats", None, None)
    assert whole.began_ns == (START_MS + LAG_MS_MAX) * NS_PER_MS
    assert [span.name for span in states] == ["bidding", "working", "verifying"]
    assert {span.parent for span in states} == {whole.id}
    assert len({span.id for span in (whole, *states)}) == 4
    moments = [span.began_ns for span in states] + [whole.ended_ns]
    assert moments == [whole.began_ns, *(span.ended_ns for span in states)]
    executor = whole.attributes["econode.executor"]
    assert [span.attributes.get("econode.executor") for span in states] == [
        None,
        executor,
        executor,
    ]
    assert whole.attributes["econode.price"] > 0


def test_others_tasks_are_told_by_others():
    world = Watched()
    world.run(world.open("m1"))
    world.play(world.say("right"))
    assert world.spans == []


def test_what_failed_says_why():
    world = Watched()
    world.run(world.open("alice"))
    whole, states = world.end_task(world.say("fail"))
    reason = "the executor's capability failed: crashed"
    assert whole.failure == reason
    assert {(span.name, span.failure) for span in states} >= {("working", reason)}
    assert {span.failure for span in states if span.name == "opened"} <= {None}


def test_after_a_restart_only_what_was_seen_is_told():
    world = Watched()
    world.run(world.open("alice"))
    world.start()
    whole, states = world.end_task(world.say("right"))
    assert [span.name for span in states] == ["working", "verifying"]
    assert whole.began_ns == START_MS * NS_PER_MS


def test_a_state_that_was_fetched_hides_what_led_to_it():
    world = Watched()
    world.run(world.open("alice"))
    world.watcher.on_transferred(SimpleNamespace(committee=b"c"))
    _, states = world.end_task(world.say("right"))
    assert [span.name for span in states] == ["working", "verifying"]


@pytest.mark.parametrize(("result", "failure"), [(b"", None), (RunFailure("memory"), "memory")])
async def test_what_each_node_runs_is_a_part_of_the_state_that_the_requester_tells(result, failure):
    world = Watched()
    world.run(world.open("alice"))
    whole, states = world.end_task(world.say("right"))
    parents = {span.name: span.id for span in states}
    assert len(world.duties) > 1
    for name, duty in world.duties.items():
        world.watcher.tell_run(world.place, duty, trio.current_time() - 2, result)
        run = world.spans[-1]
        is_executor = compute_peer_id(world.keys[name]) == whole.attributes["econode.executor"]
        assert run.parent == parents["working" if is_executor else "verifying"]
        assert (run.name, run.task, run.failure) == ("run stats", whole.task, failure)
        assert 2e9 <= run.ended_ns - run.began_ns < 60e9
