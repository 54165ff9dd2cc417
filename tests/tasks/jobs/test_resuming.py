"""The tasks that a resumed job reuses, and the inputs that it pays for again."""

import random
from base64 import b64encode
from collections import Counter
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import msgspec
import pytest

from crdt.tasks import NOT_REPRODUCIBLE, REJECTED
from econode import TaskFailed, work
from econode.formats.pack_format import OUTPUT, encode_results
from econode.schemas.jobs import JobOrder, JobTask
from econode.work import _make_input_digester
from node.problem import Problem
from node.schemas.task_options import TaskOptions
from node.schemas.tasks import TaskBatch
from node.services import once
from node.tasks import submitter
from node.tasks.jobs.service import Jobs
from node.tasks.jobs.store import TaskEntry
from protocols.ledger.operations.operation import Operation
from tests.client.responses import UNASSIGNED
from tests.tasks.forecasts.test_hurrier import Market

RUN = "0" * 32


class Node:
    """An earlier attempt has had all `inputs` copied, in settled tasks of `size` inputs."""

    allows_any_committee = False

    def __init__(self, inputs, size):
        self.inputs, self.fetched = inputs, Counter()
        self.tasks = {str(at): inputs[at : at + size] for at in range(0, len(inputs), size)}

    async def ask_json(self, _, path, params=None, body=None):
        if path == "/v1/jobs":
            return {"id": "job", "tasks": len(self.tasks), "budget": None}
        if path == "/v1/jobs/job/tasks":
            mark = work._make_input_digester("copy", {})
            tasks = [
                {"id": id_, "items": len(x), "marks": b64encode(b"".join(map(mark, x)))}
                for id_, x in self.tasks.items()
            ]
            return {"tasks": tasks, "next": None, "outdated": ()}
        if path == "/v1/ratings":
            return {}
        return {
            "id": path.split("/")[3],
            "state": "settled",
            "verification": "accepted",
            **UNASSIGNED,
        }

    async def send(self, _, path):
        self.fetched[id_ := path.split("/")[3]] += 1
        items = self.tasks[id_]
        packed = encode_results([(OUTPUT, x) for x in items]) if len(items) > 1 else items[0]
        return SimpleNamespace(content=packed, headers={})

    async def resume(self, inputs, accept=None):
        ended = work.work_off(self, "copy", inputs, {}, accept, ahead=None, key="job")
        return {each.input: each.outcome async for each in ended}


@pytest.mark.parametrize("size", [1, 2])
async def test_a_result_that_the_buyer_refuses_stays_refused(size):
    node = Node([b"good", b"bad"], size)
    outcomes = await node.resume(node.inputs, lambda output: output == b"good")
    assert outcomes[b"good"] == b"good"
    assert isinstance(outcomes[b"bad"], TaskFailed)
    assert "changed no payment" in outcomes[b"bad"].detail


@pytest.mark.parametrize("size", [1, 10])
async def test_inputs_in_another_order_fetch_each_result_once(size):
    node = Node([b"%d" % number for number in range(2_000)], size)
    outcomes = await node.resume(random.Random(0).sample(node.inputs, len(node.inputs)))
    assert outcomes == {each: each for each in node.inputs}
    assert set(node.fetched.values()) == {1}


@pytest.mark.parametrize(
    ("state", "reason", "is_copy", "is_of_use"),
    [
        ("failed", REJECTED + "too-long", False, True),
        ("failed", NOT_REPRODUCIBLE, False, True),
        ("failed", "the executor gave no result in time", False, False),
        ("working", "", False, True),
        ("working", "", True, False),
        ("delivered", "", True, True),  # the first task is cancelled for it
    ],
)
async def test_which_tasks_that_cost_something_are_used_again(state, reason, is_copy, is_of_use):
    async def get_task(*_):
        return SimpleNamespace(state=state, reason=reason)

    ledger = SimpleNamespace(get_task=get_task)
    jobs = Jobs(SimpleNamespace(home=SimpleNamespace(path=Path()), ledger=ledger))
    shown = JobTask("ab", 1, "failed" if state == "failed" else "open", 2, None, 0, None, None)
    assert await jobs._is_reusable(TaskEntry(1, shown, b"", b"", 9, is_copy)) == is_of_use


@pytest.mark.parametrize("was_executed", [True, False])
async def test_a_repeated_request_is_admitted_anew_if_its_operation_was_lost(
    was_executed, monkeypatch
):
    async def recall(*_):
        return was_executed or None

    async def submit(*_):
        return once.is_repeated()  # which skips the job's budget

    monkeypatch.setattr(submitter, "Shortlister", Mock())
    tasks = object.__new__(submitter.TaskSubmitter)
    tasks._place, tasks._submit = SimpleNamespace(id=b"main"), submit
    tasks._jobs = Jobs(SimpleNamespace(home=SimpleNamespace(path=Path())))
    tasks._jobs.begin(b"job", None, JobOrder(RUN, "job")).record.is_cancelled = True
    monkeypatch.setattr(once, "recall", recall)
    before = once.ASKED.set(once.RequestTracker(once.Begun(b"main", 1, b""), None))
    try:
        if was_executed:
            assert await tasks.submit(TaskBatch((), run=RUN))
        else:
            with pytest.raises(Problem, match="cancelled"):
                await tasks.submit(TaskBatch((), run=RUN))
            assert not await tasks.submit(TaskBatch(()))
    finally:
        once.ASKED.reset(before)


async def test_a_job_learns_of_an_operation_that_only_the_idempotency_key_had_noted(
    tmp_path, monkeypatch
):
    """The node stopped between the two notes, and then the request came again."""
    market, tasks = Market(), object.__new__(submitter.TaskSubmitter)
    body = market.make_openings(1)[0][1]
    request = SimpleNamespace(operation=Operation(7, body), digest=b"d" * 32, data=b"")

    async def recall(*_, **__):
        return SimpleNamespace(request=request, facts=(), position=1)

    monkeypatch.setattr(submitter, "order", recall)
    monkeypatch.setattr(submitter, "replicate_files", recall)
    monkeypatch.setattr(once, "is_repeated", lambda: True)
    market.get_position, market.place.node.home.path = lambda: 1, tmp_path
    tasks._node, tasks._place = market.place.node, market.place
    tasks._jobs = jobs = Jobs(market.place.node)
    job = jobs.begin(b"job", None, JobOrder(RUN, "job"))
    for _ in range(2):
        await tasks._open_tasks(body.tasks, TaskBatch(()), (), job)
        assert (job.record.tasks, job.reserved_credits > 0) == (1, True)
    await jobs._store.close()


def test_a_default_that_is_written_out_keeps_the_marks():
    defaults = msgspec.to_builtins(TaskOptions()) | {"sealed": False}
    marks = [_make_input_digester("w", x)(b"a") for x in ({}, defaults, {"tolerance": 0})]
    assert marks[0] == marks[1] != marks[2]


def test_a_resumed_job_keeps_its_budget_unless_it_gets_another():
    jobs = Jobs(SimpleNamespace(home=SimpleNamespace(path=Path())))
    budgets = [
        jobs.begin(b"job", None, JobOrder(str(run) * 32, "job", budget=given)).unspent_credits
        for run, given in enumerate([None, 200, None, 900, 0, None])
    ]
    assert budgets == [None, 200, 200, 900, 0, 0]
