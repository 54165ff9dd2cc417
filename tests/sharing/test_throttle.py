"""Guests leave the cores that the owner's programs use."""

import os
import subprocess

import pytest

from node.agents.work import throttle
from node.agents.work.throttle import Affinity, Throttle
from node.machine import owner_load
from node.machine.owner_load import CpuTimes, list_owners_cpus


@pytest.mark.parametrize(
    ("normal", "nice", "node_s", "guests_s", "expected"),
    [
        pytest.param([0.1, 0.1], [0.9, 0.9], 0, 1.8, [], id="background noise"),
        pytest.param([0, 0.5], [1, 0.5], 0, 1.5, [1], id="one contested core"),
        pytest.param([0.5, 1], [0.5, 0], 0, 0.5, [1, 0], id="the owner needs more"),
        pytest.param([0.9, 0.9], [0.1, 0.1], 0, 2, [], id="system calls of guests"),
        pytest.param([0.6, 0], [0.4, 1], 0.6, 1.4, [], id="the node itself"),
        pytest.param([0, 0], [1, 1], 0, 0, [], id="an installation of packages"),
        pytest.param([0, 0, 1], [1, 1, 0], 0, 2, [], id="a core that the node may not use"),
    ],
)
def test_only_the_owners_programs_claim_cores(normal, nice, node_s, guests_s, expected):
    zero = dict.fromkeys(range(len(normal)), 0.0)
    after = CpuTimes(1, dict(enumerate(normal)), dict(enumerate(nice)), node_s, guests_s)
    assert list_owners_cpus(CpuTimes(0, zero, zero, 0, 0), after, [0, 1]) == expected


def test_the_kernels_counts_are_read(tmp_path, monkeypatch):
    monkeypatch.setattr(owner_load, "STAT", tmp_path / "stat")
    owner_load.STAT.write_text("cpu  9 9 9 9\ncpu3 100 200 400 800 0\nintr 1\n")
    times = owner_load.read_cpu_times(0)
    assert (times.normal_s, times.nice_s) == ({3: 5}, {3: 2})


@pytest.fixture
def make_throttle(monkeypatch):
    def make(cpus, owners_cpus, shared=None):
        monkeypatch.setattr(throttle, "list_owners_cpus", lambda *_: owners_cpus)
        made = Throttle(cpus, shared or cpus)
        made.measure_if_due(0)
        made.measure_if_due(0)
        return made

    monkeypatch.setattr(throttle, "read_cpu_times", lambda _: CpuTimes(-1, {}, {}, 0, 0))
    return make


def test_a_big_machine_keeps_working_beside_its_owner(make_throttle):
    big = make_throttle(range(32), [5])
    assert not big.is_machine_full
    assert big.assign_cpus([frozenset(range(32))]) == [set(range(32)) - {5}]
    assert big.assign_cpus([frozenset({4, 5})]) == [{0, 4}]
    full = make_throttle(range(2), [1, 0])
    assert (full.is_machine_full, full.assign_cpus([frozenset({0, 1})])) == (True, [{0}])


def test_moved_runs_spread_over_the_free_cores(make_throttle):
    usual = [frozenset({cpu}) for cpu in (4, 5, 6, 0)]
    assert make_throttle(range(8), [4, 5, 6]).assign_cpus(usual) == [{1}, {2}, {3}, {0}]


def test_the_only_shared_core_is_exchanged_for_one_other(make_throttle):
    narrowed = make_throttle(range(16), [15], shared=[15])
    assert not narrowed.is_machine_full
    assert narrowed.assign_cpus([frozenset({15})] * 2) == [{0}, {0}]


def test_a_process_leaves_its_cores_and_returns():
    cpus = os.sched_getaffinity(0)
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process:
        affinity = Affinity(lambda: [process.pid])
        for cpu in cpus:
            assert affinity.read_usual_cpus() == cpus
            affinity.move_to(frozenset({cpu}))
            assert os.sched_getaffinity(process.pid) == {cpu}
        affinity.restore()
        assert os.sched_getaffinity(process.pid) == cpus
