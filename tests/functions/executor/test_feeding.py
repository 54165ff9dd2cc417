"""A feeder loses no input while its node is away."""

import ast
from contextlib import suppress

import pytest

from econode.client.transport import finish
from econode.errors import NotRunning
from econode.tasks.scheduler import SchedulingOptions, TaskAllowance, TaskScheduler
from econode.work import make_feeder
from tests.client.responses import OPENED
from tests.system.network import ROOT


class Returning:
    """A node that misses the first request."""

    is_back = False

    async def ask_json(self, *_, **__):
        if not self.is_back:
            self.is_back = True
            raise NotRunning("not-running", "the node has gone")
        return {"digest": "00", "tasks": ["ab"], "position": 1, **OPENED}


@pytest.mark.parametrize("inputs", [[b"a"], [object(), b"a", b"b"]])
def test_each_input_gets_a_task_or_its_fault_after_a_failed_upload(inputs):
    feeder, parcels = make_feeder(Returning(), "echo", inputs, {}, None), []
    while feeder.has_more:
        with suppress(NotRunning):
            parcels += finish(feeder.advance(TaskAllowance(1, 3)))
    assert [item.given for each in parcels for item in each.inputs] == inputs


def test_only_the_tasks_package_writes_a_schedulers_fields():
    fields, written = set(vars(TaskScheduler(SchedulingOptions()))), []
    for path in (*ROOT.glob("econode/**/*.py"), *ROOT.glob("node/**/*.py")):
        if path.parent != ROOT / "econode/tasks" and "scheduler" in (text := path.read_text()):
            written += [
                f"{path}:{each.lineno}"
                for each in ast.walk(ast.parse(text))
                if isinstance(each, ast.Attribute) and isinstance(each.ctx, ast.Store)
                if each.attr in fields and ast.unparse(each.value).endswith("scheduler")
            ]
    assert written == []
