"""Homes of earlier releases finish a real batch under their own rules, and then move to the newest
version with tasks under way."""

import contextlib
from concurrent.futures import ThreadPoolExecutor

import pytest

from devnet.bench.jobs.batch import NAMES, SleepingInput, map_items, sell_naps
from devnet.bench.jobs.lab import LOOPBACK, Lab
from devnet.processes import stop_all
from protocols.ledger.semantics import SUPPORTED
from tests.system.network import wait_until
from tests.system.releases import unpack_release

pytestmark = pytest.mark.timeout(600)
VERSIONS = {"a0f79c0": 1, "6d703e8": 4, "4485652": 5, "f276da20": 6, "b6d4dc9e": 7}
OLD_ASK = 11
"""The config.toml of these homes asks 10 credits, and one for each KiB begun."""


@pytest.fixture
def lab(tmp_path, commit):
    program = unpack_release(commit, tmp_path)
    with contextlib.closing(Lab(tmp_path, NAMES, {"PYTHONPATH": str(program)})) as lab:
        if commit == "a0f79c0":  # it has no multicast
            lab.environment = {"PYTHONPATH": str(program)}
        lab.found()
        assert lab.type("buyer", "upgrade", "status")["supported"] == VERSIONS[commit]
        assert stop_all(list(lab.nodes.values())) == []
        lab.environment = dict(LOOPBACK)
        for name in NAMES:
            lab.start(name)
        for name in NAMES:
            lab.wait_linked(name)
        sell_naps(lab)
        yield lab


@pytest.mark.parametrize(
    "commit",
    [
        *(pytest.param(x, marks=pytest.mark.full) for x in list(VERSIONS)[:-1]),
        "b6d4dc9e",
    ],
)
def test_old_homes_finish_a_batch_and_switch_with_tasks_under_way(lab, commit):
    batch = [SleepingInput(5)] * 9
    before = map_items(lab, "before", [SleepingInput(1)] * 6, None, OLD_ASK)
    print(before)
    assert (before.faults, lab.type("buyer", "upgrade", "status")["semantics"]) == (
        (),
        VERSIONS[commit],
    )

    def count(*states):
        with lab.connect() as node:
            return sum(task["state"] in states for task in node.ask("GET", "/v1/tasks")["tasks"])

    with ThreadPoolExecutor(1) as pool:
        during = pool.submit(map_items, lab, "the switch", batch, None, OLD_ASK)
        wait_until(lambda: count("working") and count("verifying"), "tasks under way", 60)
        for name in NAMES[:3]:
            lab.type(name, "upgrade", "consent", str(SUPPORTED))
        assert lab.type("buyer", "upgrade", "status")["semantics"] == SUPPORTED
        assert count("working", "verifying")
        print(during.result())
        assert during.result().faults == ()
    assert (
        map_items(lab, "after", [SleepingInput(1), SleepingInput(None)], None, OLD_ASK).faults == ()
    )
    assert stop_all([*lab.sellers.values()]) == stop_all([*lab.nodes.values()]) == []
    assert all(lab.type(name, "ledger", "verify")["valid"] for name in NAMES)
