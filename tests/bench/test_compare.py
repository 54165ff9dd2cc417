"""Benchmarks with two sides: two versions of a small program, and Econode beside PySyncObj."""

import subprocess
from shutil import which

import msgspec
import pytest

from devnet.bench import compare, peers
from devnet.bench.report import FigureRecorder
from node.problem import Problem


def write_program(tree, **figures):
    recorder = FigureRecorder("small", {})
    for name, value in figures.items():
        recorder.add(name, "units", [value])
    report = msgspec.json.encode(recorder.finish()).decode()
    (tree / "node").mkdir(exist_ok=True)
    (tree / "node" / "__init__.py").touch()
    (tree / "node" / "cli.py").write_text(f"import sys; print({report!r} * ('small' in sys.argv))")


@pytest.mark.skipif(not which("git"), reason="no git")
def test_each_side_runs_its_own_code_in_turn(tmp_path, monkeypatch):
    write_program(tmp_path, rate=4, faults=0)
    for words in (["init"], ["add", "."], ["write-tree"]):
        former = subprocess.check_output(["git", *words], cwd=tmp_path, text=True).strip()
    write_program(tmp_path, rate=10, faults=1, newer=1)
    monkeypatch.setattr(compare, "TREE", tmp_path)
    told = []
    found = compare.compare(former, ["small"], 2, told.append)
    expected = {"rate": 10, "rate_other": 4, "rate_ratio": 2.5, "faults": 1, "faults_other": 0}
    assert {each.name: each.value for each in found.figures} == expected | {"newer": 1}
    assert [former in line for line in told] == [False, True, True, False]
    for commit, bench, kind in (("--list", "small", "commit"), (former, "large", "compare")):
        with pytest.raises(Problem) as raised:
            compare.compare(commit, [bench], 1, told.append)
        assert raised.value.type == f"bench-{kind}"


@pytest.mark.full
def test_both_peers_carry_each_load(tmp_path):
    found = peers.measure_peers(4, 0.5, 1, tmp_path, print)
    assert "crash faults only" in found.settings["other"]
    for phase in peers.PHASES:
        ours, theirs = (found.get(f"{phase}_throughput{side}") for side in ("", "_other"))
        assert min(ours, theirs) > 0
        assert found.get(f"{phase}_throughput_ratio") == pytest.approx(ours / theirs, rel=0.01)
    assert not list(tmp_path.iterdir())


@pytest.mark.full
def test_tasks_run_beside_dask_and_ray_is_skipped_unless_named(tmp_path):
    found = peers.measure_peers(4, 0.1, 1, tmp_path, print, ["tasks"])
    assert (found.settings["ray"], found.settings["dask"]) == ("skipped: no --ray", "measured")
    ratio = found.get("empty_items") / found.get("empty_tasks_dask")
    assert found.get("empty_items_over_tasks_of_dask") == pytest.approx(ratio, rel=0.01)
    assert found.get("empty_tasks") > 0
    assert 0 < found.get("work_share_all_checked") <= 51  # each item runs twice
    assert 0 < found.get("work_share_dask") <= 101
