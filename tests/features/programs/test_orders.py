"""A seller refuses an order whose width would not match what it can use."""

from types import SimpleNamespace

import pytest

from node.containers.spec import Grants
from node.features.programs.ware import CommandSales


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
