"""Homes that commit 6d703e8 made finish a real batch while they are still on version 4 of the
rules, and then move to version 5 with tasks under way."""

import contextlib
from concurrent.futures import ThreadPoolExecutor

import pytest

from devnet.bench.jobs.batch import NAMES, Item, map_items, sell_naps
from devnet.bench.jobs.lab import Lab
from devnet.processes import stop_all
from tests.system.network import wait_until
from tests.system.releases import unpack_release

pytestmark = pytest.mark.timeout(600)
OLD_COMMIT = "6d703e8"
OLD_ASK = 11
"""The config.toml of these homes asks 10 credits, and one for each KiB begun."""


@pytest.fixture
def lab(tmp_path):
    program = unpack_release(OLD_COMMIT, tmp_path)
    with contextlib.closing(Lab(tmp_path, NAMES, {"PYTHONPATH": str(program)})) as lab:
        lab.found()
        assert lab.type("buyer", "upgrade", "status")["supported"] == 4
        assert stop_all(list(lab.nodes.values())) == []
        del lab.environment["PYTHONPATH"]
        for name in NAMES:
            lab.start(name)
        for name in NAMES:
            lab.wait_linked(name)
        sell_naps(lab)
        yield lab


def test_old_homes_finish_a_batch_and_switch_with_tasks_under_way(lab):
    batch = [Item(5)] * 9
    before = map_items(lab, "version 4", [Item(1)] * 6, None, OLD_ASK)
    print(before)
    assert (before.faults, lab.type("buyer", "upgrade", "status")["semantics"]) == ((), 4)

    def count(*states):
        with lab.connect() as node:
            return sum(task["state"] in states for task in node.ask("GET", "/v1/tasks")["tasks"])

    with ThreadPoolExecutor(1) as pool:
        during = pool.submit(map_items, lab, "the switch", batch, None, OLD_ASK)
        wait_until(lambda: count("working") and count("verifying"), "tasks under way", 60)
        for name in NAMES[:3]:
            lab.type(name, "upgrade", "consent", "5")
        assert lab.type("buyer", "upgrade", "status")["semantics"] == 5
        assert count("working", "verifying")
        print(during.result())
        assert during.result().faults == ()
    assert map_items(lab, "version 5", [Item(1), Item(None)], None, OLD_ASK).faults == ()
    assert stop_all([*lab.sellers.values()]) == stop_all([*lab.nodes.values()]) == []
    assert all(lab.type(name, "ledger", "verify")["valid"] for name in NAMES)
