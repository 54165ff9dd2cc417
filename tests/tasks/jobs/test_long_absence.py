"""Programs go on although their tasks ended in a part of the log that their node has skipped."""

import os
import threading
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

import econode
from econode import work
from econode.client.transport import finish
from econode.functions.remote.open_tasks import ExecutorTasks
from econode.functions.scheduling.events import Cause
from econode.outcomes import OpenTask
from econode.tasks.feeder import BatchItem, TaskInputs
from econode.tasks.follower import TaskFollower
from node.home.config import CapabilityConfig
from protocols.genesis import Parameters
from protocols.messages import BATCHES_MAX
from tests.client.responses import UNASSIGNED
from tests.system.conftest import count_offers
from tests.system.network import Network, wait_until
from tests.system.test_recovery import CHECKPOINT_BATCHES, FAR, order

DELIVERED = {"id": "ab", "position": 1, "fact": {"kind": "output_held", "deadline_ms": 1}}
GATED = """\
import pathlib
def echo(data):
    if data == b"slow":
        pathlib.Path({folder!r}, "begun").touch()
        pathlib.Path({folder!r}, "gate").read_bytes()  # a named pipe, which waits for a writer
    return data
"""


class ForgetfulNode:
    """Sends `events`, and then only heartbeats. It has no record of any task."""

    def __init__(self, *events):
        self.events = events

    async def follow(self, *_, heartbeats, **__):
        for event in self.events:
            yield "task", event
        assert heartbeats
        yield "heartbeat", None
        pytest.fail("the program would wait forever")

    async def ask_json(self, *_, **__):
        raise econode.Refused(404, "not-found", "there is no task 'ab'", "", "")

    send = ask_json


@pytest.fixture(autouse=True)
def _poll_soon(monkeypatch):
    monkeypatch.setattr("econode.tasks.follower.GAP_CHECK_S", -1.0)


@pytest.mark.parametrize("events", [(), (DELIVERED,)])
@pytest.mark.parametrize("accept", [None, bool])
def test_a_wait_ends_with_the_nodes_reason(events, accept):
    with pytest.raises(econode.Refused, match="there is no task 'ab'"):
        finish(work.wait_behind(ForgetfulNode(*events), "ab", accept, 0))


class NodeWithTask(ForgetfulNode):
    def __init__(self, state, *events):
        super().__init__(*events)
        self.state = state

    async def ask_json(self, _, path):
        task = {"id": "ab", "state": self.state, "verification": "accepted", **UNASSIGNED}
        return {"position": 9} if path == "/v1/status" else task


def follow_once(node, open_task):
    follower = TaskFollower(node)
    follower.add(open_task, 0)
    try:
        return finish(follower.next())
    finally:
        finish(follower.aclose())


def test_a_delivery_in_the_gap_is_noticed():
    assert follow_once(NodeWithTask("delivered"), OpenTask("ab")).state == "delivered"


def test_a_task_that_the_node_knows_keeps_the_price_of_its_events():
    counted = {"kind": "answers_counted", "seats": [{"paid": 3}, {"paid": 4}], "sure_ppm": 1}
    ended = {"kind": "task_ended", "outcome": "settled"}
    node = NodeWithTask("settled", *({"id": "ab", "fact": fact} for fact in (counted, ended)))
    assert follow_once(node, OpenTask("ab")).price == 7


def test_the_inputs_of_a_missing_pack_are_not_bought_again():
    node = ForgetfulNode()
    ended = follow_once(node, OpenTask("ab", [BatchItem(0, b"a", b""), BatchItem(1, b"b", b"")]))
    outcomes, unfinished = finish(ended.fetch_outcomes(node))
    assert ([done.outcome.code for done in outcomes], unfinished) == (["not-fetched"] * 2, [])


def test_the_executor_runs_the_calls_of_a_missing_task_again():
    intake = MagicMock()
    dispatcher = intake.endings.dispatcher
    dispatcher.changed = threading.Condition()
    call = SimpleNamespace(future=SimpleNamespace(done=lambda: False))
    tasks = ExecutorTasks(ForgetfulNode(), intake, MagicMock())
    tasks.add(TaskInputs([BatchItem(0, call, b"")], task="ab"), MagicMock(), needs_checker=False)
    wait_until(lambda: tasks.watcher.has_updates, "the task's end")
    with pytest.warns(UserWarning, match="may have been paid"):
        finish(tasks.collect())
    (returned,) = dispatcher.tell.call_args.args
    assert (returned.item, returned.cause, len(tasks)) == (call, Cause.LOST, 0)


@pytest.fixture
def network(tmp_path):
    os.mkfifo(tmp_path / "gate")
    made = Network(tmp_path, 4, parameters=Parameters(checkpoint_batches=CHECKPOINT_BATCHES))
    for node in made.nodes[:-1]:
        (node.home.path / "gated.py").write_text(GATED.format(folder=str(tmp_path)))
        echo = CapabilityConfig(
            name="echo", kind="python", target="gated:echo", verification="accepted"
        )
        made.configure(node, {}, [echo])
    try:
        made.start()
        wait_until(lambda: count_offers(made) == 3, "all capabilities offered")
        yield made
    finally:
        made.end()


@pytest.mark.full
@pytest.mark.timeout(300)
def test_a_job_goes_on_after_its_node_has_skipped_the_end_of_a_task(network, tmp_path):
    seller, *_, laptop = network.nodes
    with econode.connect(laptop.home.path) as node:
        inputs = [b"slow", b"before", b"after"]
        job = node.map("echo", inputs, ahead=2, accept_ms=1_000, seconds=120)
        assert next(job).outcome == b"before"
        wait_until((tmp_path / "begun").exists, "the slow task")
        (slow,) = [task for task in node.ask("GET", "/v1/tasks")["tasks"] if not task["ended_ms"]]

        laptop.stop()
        order(network, 1, 0, BATCHES_MAX)  # the node may fetch so many before it takes a snapshot
        (tmp_path / "gate").write_bytes(b"")
        wait_until(lambda: seller.client.task(slow["id"]).state == "settled", "the task's end")
        order(network, 1, 0, FAR + 6 * CHECKPOINT_BATCHES)
        laptop.start()
        network.wait_equal()
        assert "skips ahead to a snapshot" in laptop.read_log()

        outcomes = {done.input: done.outcome for done in job}
    assert outcomes[b"slow"].code == "not-fetched"
    assert outcomes[b"after"] == b"after"
