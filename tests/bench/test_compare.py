"""Two versions of a small program, each of which knows its own figures."""

import subprocess
from shutil import which

import msgspec
import pytest

from devnet.bench import compare
from devnet.bench.report import Recorder
from node.problem import Problem


def write_program(tree, **figures):
    recorder = Recorder("small", {})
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
    assert {each.name: each.value for each in found.figures} == expected
    assert [former in line for line in told] == [False, True, True, False]
    for commit, bench, kind in (("--list", "small", "commit"), (former, "large", "compare")):
        with pytest.raises(Problem) as raised:
            compare.compare(commit, [bench], 1, told.append)
        assert raised.value.type == f"bench-{kind}"
