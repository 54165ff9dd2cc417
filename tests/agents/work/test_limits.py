"""New homes use the machine, and so do old ones whose owner chose nothing else."""

import pytest

from econode.machine import machine_size as size
from node.agents.work.admission import read_resources
from node.agents.work.limits import count_workers, read_limits, read_method_limits
from node.home.config import Config
from node.home.config_file import load_config, render_config
from node.machine.memory import read_available_bytes

OLD = """\
[agent]
# Capabilities that run at once, each in a process of its own. One keeps the machine usable; raise
# it towards the number of cores.
workers = 1

# What one run of a capability may use. A run that needs more fails; this node stays up.
[limits]
# Seconds by the clock: ends a run that sleeps. A task's lease makes longer runs worthless: the
# network's work_phase_ms (15 s unless its genesis says otherwise) where its requester chose none.
wall_s = 15.0
# CPU seconds: ends an endless loop.
cpu_s = 15
# Memory of each process of a run: several fit beside the node on a small machine.
memory_bytes = 536870912
# Larger inputs are refused. 64 MiB is a blob.
input_bytes_max = 67108864
# Bytes of a result: ends a flood before it fills the memory of the node.
output_bytes_max = 1048576
# Processes of a run above what the user runs already: ends a fork bomb.
processes_max = 512
# Files open at once.
files_max = 256
# Size of each file a run writes, in bytes.
file_bytes_max = 67108864
"""
"""As `econode init` wrote it before limits followed the machine."""


@pytest.fixture
def load(tmp_path):
    def load(text):
        (tmp_path / "config.toml").write_text(text)
        return load_config(tmp_path / "config.toml", {})

    return load


def test_a_new_home_fits_real_work(load):
    config = load(render_config())
    limits = read_limits(config)
    assert count_workers(config) == size.count_cores()
    assert limits.cpu_s > 256 * limits.wall_s >= 256 * 86_400
    assert limits.memory_bytes >= size.read_memory_bytes() // 2
    assert limits.input_bytes_max == limits.output_bytes_max == 64 << 20
    assert read_method_limits(config).wall_s == 15


@pytest.mark.parametrize("end", ["\n", "\r\n"])
def test_an_untouched_old_home_gets_the_new_defaults(load, end):
    assert load(OLD.replace("\n", end)) == Config()


def test_what_an_owner_set_stays(load):
    config = load(
        OLD.replace("wall_s = 15.0", "wall_s = 40").replace("cpu_s = 15", "cpu_s = 15 # !")
    )
    assert (read_limits(config).wall_s, read_method_limits(config).wall_s) == (40, 40)
    assert (config.limits.cpu_s, config.limits.output_bytes_max) == (15, 64 << 20)
    text = render_config({("agent", "workers"): 1, ("limits", "files_max"): 256})
    for config in (load(text), load("[agent]\nworkers = 1\n[limits]\nfiles_max = 256\n")):
        assert (count_workers(config), config.limits.files_max) == (1, 256)


def test_a_containers_quota_counts(tmp_path, monkeypatch):
    (tmp_path / "a" / "b").mkdir(parents=True)
    (tmp_path / "membership").write_text("0::/a/b\n")
    (tmp_path / "a" / "b" / "cpu.max").write_text("max 100000\n")
    (tmp_path / "a" / "b" / "memory.max").write_text("max\n")
    (tmp_path / "a" / "cpu.max").write_text("250000 100000\n")
    (tmp_path / "memory.max").write_text("1048576\n")
    monkeypatch.setattr(size, "CGROUPS", tmp_path)
    monkeypatch.setattr(size, "MEMBERSHIP", tmp_path / "membership")
    monkeypatch.setattr(size.os, "sched_getaffinity", lambda _: range(64))
    assert (size.count_cores(), size.read_memory_bytes()) == (3, 1 << 20)


@pytest.mark.parametrize("tree", ["cpu", "cpu,cpuacct"])
@pytest.mark.parametrize("own", ["/", "/free", "/docker/of:the-host"])
def test_a_quota_of_the_first_version_of_control_groups_counts(tmp_path, monkeypatch, tree, own):
    for name, text in {
        "membership": f"5:cpuset:/other\n4:memory:{own}\n1:cpu,cpuacct:{own}\n0::/",
        **{f"{tree}/{group}/cpu.cfs_period_us": 100_000 for group in (".", "free", "other")},
        f"{tree}/cpu.cfs_quota_us": 250_000,
        f"{tree}/free/cpu.cfs_quota_us": -1,
        f"{tree}/other/cpu.cfs_quota_us": 1_000,
        "memory/memory.limit_in_bytes": 1 << 20,
        "memory/free/memory.limit_in_bytes": (1 << 63) - 4_096,
    }.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{text}\n")
    monkeypatch.setattr(size, "CGROUPS", tmp_path)
    monkeypatch.setattr(size, "MEMBERSHIP", tmp_path / "membership")
    monkeypatch.setattr(size.os, "sched_getaffinity", lambda _: range(64))
    assert (size.count_cores(), size.read_memory_bytes()) == (3, 1 << 20)


MIB = 1 << 20
GROUPS = {
    "0::/a": {
        "a/memory.max": 600 * MIB,
        "a/memory.current": 500 * MIB,
        "a/memory.stat": f"anon 1\nactive_file {10 * MIB}\ninactive_file {40 * MIB}",
        "a/memory.events": "oom 5\noom_kill 2",
    },
    "4:memory:/on/the/host": {
        "memory/memory.limit_in_bytes": 600 * MIB,
        "memory/memory.usage_in_bytes": 500 * MIB,
        "memory/memory.stat": f"inactive_file 1\ntotal_inactive_file {50 * MIB}",
        "memory/memory.oom_control": "under_oom 0\noom_kill 2",
    },
}


@pytest.mark.parametrize("membership", GROUPS)
def test_a_container_offers_its_memory_less_the_nodes(tmp_path, monkeypatch, membership):
    for name, text in (GROUPS[membership] | {"membership": membership}).items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(f"{text}\n")
    monkeypatch.setattr(size, "CGROUPS", tmp_path)
    monkeypatch.setattr(size, "MEMBERSHIP", tmp_path / "membership")
    resources = read_resources(Config())
    assert (resources.memory_bytes, resources.memory_total_bytes) == (400 * MIB, 400 * MIB)
    assert (read_available_bytes(), size.count_memory_kills()) == (150 * MIB, 2)
