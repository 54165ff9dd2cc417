"""The jobs of a fake node, whose tasks end at once."""

import hashlib

from econode.schemas.jobs import JobPage, JobShown, JobTask, JobTasks
from node.problem import not_found


class FakeJobs:
    def __init__(self):
        self._ids, self._tasks = {}, {}

    def record(self, batch, ids):
        for each, id_ in zip(batch.tasks, ids, strict=True):
            task = JobTask(id_, 1, "settled", 1, None, 0, 0, 0, each.marks or b"")
            self._tasks.get(self._ids.get(batch.run), []).append(task)

    def _describe(self, id_):
        if id_ not in self._tasks:
            raise not_found("job", id_)
        counts = None, 0, 0, len(self._tasks[id_]), 0, None
        return JobShown(id_, "job", "map", "done", *counts, 0, 0, 0, 0, None, "", "")

    async def open(self, order, sweep_key):
        id_ = self._ids[order.run] = hashlib.sha256((order.key or order.run).encode()).hexdigest()
        self._tasks.setdefault(id_, [])
        return self._describe(id_)

    def report(self, told):
        return self._describe(self._ids.get(told.run, ""))

    async def list_jobs(self, *_):
        return JobPage(tuple(map(self._describe, self._tasks)))

    async def show(self, id_):
        return self._describe(id_)

    cancel = show

    async def list_tasks(self, id_, *_):
        return JobTasks(tuple(self._tasks[self._describe(id_).id]))
