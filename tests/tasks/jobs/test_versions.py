"""A job runs one version of a capability, whatever its name comes to stand for."""

from types import SimpleNamespace

import msgspec
import pytest

from econode.schemas.jobs import JobOrder, JobTask
from node.problem import Problem
from node.schemas.tasks import TaskBatch, TaskRequest
from node.tasks import versions
from node.tasks.capability_names import ChosenCapability
from node.tasks.jobs.meanings import CapabilityLookup
from node.tasks.jobs.service import Jobs
from node.tasks.jobs.store import JobRecord, TaskEntry
from protocols.ledger.operations.operation import Operation
from tests.tasks.forecasts.test_hurrier import Market

OLD, NEW = b"1" * 32, b"2" * 32


class Buyer:
    """A node with one job. `offered` are the ids that are called `score`, the commonest first."""

    def __init__(self, folder):
        self.offered, self.rows, self.attempts = [OLD], {}, 0
        market = Market()
        self.place, self.node = market.place, market.place.node
        self.body, market.get_position = market.make_openings(1)[0][1], lambda: 1
        self.place.refresh_market = self.place.flush = self._pass
        self.node.home.path, self.node.places = folder, {self.place.id: self.place}
        self.node.ledger = SimpleNamespace(get_task=self._get_task)
        self.node.services = {CapabilityLookup: versions.make_lookup(self.node)}
        self.jobs = Jobs(self.node)

    async def _pass(self):
        pass

    async def _get_task(self, _, task):
        return SimpleNamespace(state="settled", capability=self.rows[task.hex()])

    def choose(self, _, name, __):
        for id_ in self.offered:
            if name in ("score", id_.hex()):
                return ChosenCapability(id_, "exact")
        raise Problem("unknown-capability", name)

    async def resume(self):
        """Restart the node, and begin an attempt. Returns the versions that are used again, and
        those that are outdated."""
        await self.jobs._store.flush()
        await self.jobs._store.close()
        self.jobs, self.attempts = Jobs(self.node), self.attempts + 1
        await self.jobs.load()
        shown = await self.jobs.open(JobOrder(run := f"{self.attempts:032}", "job", key="june"))
        self.job = self.jobs.get_run(run)
        page = await self.jobs.list_tasks(shown.id, 100, None, True)
        return [[self.rows[task.id] for task in part] for part in (page.tasks, page.outdated)]

    async def run(self, name="score", *, is_named=True):
        """Settle one task. Returns its version."""
        wanted = TaskBatch((TaskRequest(name, "0" * 64),))
        names = versions.list_capability_names(self.place.id, wanted)
        (task,) = versions.pin_versions(self.place, self.job, wanted, names).tasks
        id_ = self.choose(None, task.capability, None).id
        self.jobs.check_meanings(self.job, [(names[0], id_)])
        spec = msgspec.structs.replace(self.body.tasks[0], capability=id_)
        operation = Operation(len(self.rows), msgspec.structs.replace(self.body, tasks=(spec,)))
        ordered = SimpleNamespace(
            request=SimpleNamespace(operation=operation, digest=b"", data=b""), position=0
        )
        await self.jobs.settling.record(self.job, self.place, [], ordered, names=names * is_named)
        (entry,) = self.job.open.values()
        entry.capability, self.rows[entry.shown.id] = id_ * is_named, id_
        entry.shown = msgspec.structs.replace(entry.shown, state="settled")
        self.job.record.undecided.clear()
        self.jobs.settling._untrack(self.job, entry, entry)
        return id_


@pytest.fixture
async def buyer(tmp_path, monkeypatch):
    buyer = Buyer(tmp_path)
    monkeypatch.setattr(versions, "choose_for", buyer.choose)
    await buyer.resume()
    yield buyer
    await buyer.jobs._store.close()


async def test_a_resumed_job_uses_only_results_of_the_present_version(buyer):
    await buyer.run()
    assert await buyer.resume() == [[OLD], []]
    buyer.offered = [NEW]
    assert await buyer.resume() == [[], [OLD]]
    assert await buyer.run() == NEW
    assert await buyer.resume() == [[NEW], [OLD]]
    buyer.offered = []
    assert await buyer.resume() == [[NEW], [OLD]]


async def test_a_running_job_keeps_its_version_or_stops(buyer):
    await buyer.run()
    buyer.offered = [NEW, OLD]
    assert await buyer.run() == OLD
    buyer.offered = [NEW]
    for _ in range(2):
        with pytest.raises(Problem) as refused:
            await buyer.run()
        assert refused.value.type == "capability-changed"
    assert await buyer.resume() == [[], [OLD, OLD]]
    assert await buyer.run() == NEW


async def test_another_name_of_the_old_version_does_not_keep_its_results_current(buyer):
    await buyer.run()
    await buyer.run(OLD.hex())
    buyer.offered = [NEW, OLD]
    assert await buyer.resume() == [[OLD], [OLD]]


@pytest.mark.parametrize("present", [OLD, NEW])
async def test_a_job_of_a_release_that_recorded_no_names_is_not_mixed(buyer, present):
    await buyer.run(is_named=False)
    buyer.offered = [present]
    assert await buyer.resume() == [[OLD], []]
    if present == NEW:
        with pytest.raises(Problem, match="now stands for"):
            await buyer.run()
        assert await buyer.resume() == [[], [OLD]]
    assert await buyer.run() == present
    assert await buyer.resume() == ([[OLD, OLD], []] if present == OLD else [[NEW], [OLD]])


def test_records_without_the_fields_for_versions_open():
    order, task = JobOrder("0" * 32, "job"), JobTask("ab", 1, "open", 0, None, 0, None, None)
    record = {"id": b"j", "number": 1, "grant": None, "order": order, "report": {"run": order.run}}
    entry = {"number": 1, "shown": task, "committee": b"", "request": b"", "most": 9}
    stored = msgspec.msgpack.encode(
        [record | {"created_ms": 1, "changed_ms": 2}, entry | {"is_copy": False}]
    )
    read = msgspec.msgpack.decode(stored, type=tuple[JobRecord, TaskEntry])
    assert (read[0].meanings, read[1].named, read[1].most) == ({}, "", 9)
