"""A part of the node that fails ends no other part, unless the node cannot do without it."""

import pytest
import trio

from node.ledger.rows import LedgerError, LedgerFull
from node.ledger.troubles import Troubles
from tests.system.network import Network, wait_until


@pytest.mark.parametrize("error", [KeyError("gone"), LedgerFull("gone")])
async def test_a_part_that_fails_is_an_alarm_and_begins_again(autojump_clock, error):
    troubles, starts = Troubles(), []

    async def flaky():
        starts.append(trio.current_time())
        if len(starts) < 3:
            async with trio.open_nursery():
                raise error

    async with troubles.open_supervised_nursery() as parts:
        parts.start_soon(flaky)
    assert starts == [0, 1, 3]
    (alarm,) = troubles.list_alarms()
    assert "flaky failed" in alarm


@pytest.mark.parametrize(
    ("start", "error"), [("start_soon", LedgerError), ("start_vital", KeyError)]
)
async def test_a_failed_ledger_or_a_vital_part_ends_all(start, error):
    async def fail():
        raise error("gone")

    with pytest.RaisesGroup(error, flatten_subgroups=True):
        async with Troubles().open_supervised_nursery() as parts:
            getattr(parts, start)(fail)


@pytest.mark.networks
def test_a_member_goes_on_without_its_features(tmp_path):
    (tmp_path / "sitecustomize.py").write_text(
        "from node.extras.auctions.collector import GoodsCollector\n"
        "from node.extras.graphs.walker import Walker\n"
        "from node.extras.hooks.book import HookBook\n"
        "async def fail(*_): raise KeyError('seeded')\n"
        "GoodsCollector.run = Walker.run = HookBook.run = fail\n"
    )
    (node,) = Network(tmp_path, 1).nodes
    node.environment["PYTHONPATH"] = f"{tmp_path}:{node.root}"
    try:
        node.start_alone()
        wait_until(lambda: node.read_log().count("part_failed") >= 3, "three failures")
        assert any("seeded" in alarm for alarm in node.client.status().alarms)
        assert node.client.bond(1).position
    finally:
        node.end()
