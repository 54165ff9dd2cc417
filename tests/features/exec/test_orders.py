"""A seller refuses an order whose width would not match its use, and reserves its GPUs."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from crdt.facts.resources import Amounts, Resources
from node.containers.spec import Grants
from node.features.pooling.exec.running import CommandRunner
from node.features.pooling.exec.ware import CommandSales
from node.work.admission import Admission
from protocols.runs.queue import Claim


@pytest.mark.parametrize(
    ("width", "borrows", "is_array", "is_taken"),
    [(4, 1, 0, True), (1, 0, 0, True), (1, 1, 0, False), (1, 0, 1, True), (999, 0, 0, False)],
)
def test_the_width(width, borrows, is_array, is_taken):
    sales = CommandSales.__new__(CommandSales)
    sales._node = SimpleNamespace(lost_machines=(), executor=SimpleNamespace(could_fit=bool))
    sales._rights = SimpleNamespace(read_grants=lambda _: Grants())
    sales._sales = SimpleNamespace(count_cores=lambda: 4)
    record = SimpleNamespace(width=width, borrows=borrows, is_array=is_array, needs=(0, 1, 0))
    refusal = sales._find_refusal(b"buyer", SimpleNamespace(gpus=0, path=b"/home/a"), record)
    assert (refusal == "") == is_taken
    sale = SimpleNamespace(record=record, tally=lambda: SimpleNamespace(waiting=0, started=1))
    assert sales._would_exceed_width(sale, 99) == (width < 4)


@pytest.mark.parametrize(
    ("asked", "working", "is_shared", "devices"),
    [
        (1, "01", False, ["0", "1"]),
        (None, "01", False, ["01"]),
        (0, "01", False, ["", "", ""]),
        (None, "01", True, ["01"] * 3),
        (1, "1", False, ["1"]),
    ],
)
async def test_the_gpus_of_three_equal_commands(asked, working, is_shared, devices):
    grants, resources = Grants(gpus=frozenset(working)), Resources(cores=4, gpus=2)
    sales, runner = (kind.__new__(kind) for kind in (CommandSales, CommandRunner))
    sharing, admission = SimpleNamespace(gpus_shared=is_shared), Admission(resources)
    sales._offers = runner._offers = SimpleNamespace(resources=resources, sharing=sharing)
    sales._rights = SimpleNamespace(read_grants=lambda _: grants)
    runner._executor = SimpleNamespace(admission=admission)
    order = SimpleNamespace(gpus=asked, is_one_of_many=False)
    needs = Amounts(0, 1, sales._count_gpus(b"buyer", order))
    admission.join({Claim(b"buyer", needs): lambda: None for _ in range(3)})
    attempts = [Mock(claim=claim) for claim in admission.queue.started]
    runner._grants = dict.fromkeys(attempts, grants)
    assert ["".join(runner._choose_gpus(attempt, order)) for attempt in attempts] == devices
