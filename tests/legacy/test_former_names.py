"""The names and parameters of earlier releases, recorded in `names/`, still work."""

import dataclasses
import importlib.util
import re
import subprocess
import sys
from pathlib import Path
from types import ModuleType

import pytest

from econode.legacy.moved import MODULES, NAMES
from tests.legacy import compare, record
from tests.legacy.left import LEFT

COMMITS = sorted(path.stem for path in record.FOLDER.glob("*.txt"))
FORMER = {module for commit in COMMITS for module in record.read(commit)}


def take(module, name):
    """As `from module import name` does."""
    found = importlib.import_module(module)
    return getattr(found, name)


@pytest.mark.parametrize("commit", COMMITS)
def test_every_recorded_name_and_parameter_is_still_there(commit):
    losses = {each for package in record.PACKAGES for each in compare.list_losses(commit, package)}
    left = [each for explained in LEFT.get(commit, {}).values() for each in explained]
    assert sorted(losses) == sorted(left), "restore the name, or enter it in econode/legacy/"


def test_every_release_has_a_record():
    changelog = (Path(__file__).parents[2] / "CHANGELOG.md").read_text()
    releases = set(re.findall(r"^## \[(\d[\w.]*)\]", changelog, re.MULTILINE))
    assert releases - set(COMMITS) == {"0.1.0"}  # recorded by its commit


def test_a_name_is_recorded_only_in_the_module_that_the_reference_gives(tmp_path):
    (tmp_path / "econode").mkdir()
    sources = {
        "__init__": "__all__ = ['Pool']",
        "responses": "",
        "graphs": "class Job:\n    id: str\n    def wait(self): ...\n    def renew(self): ...",
        "runtime": "class Job: ...\nclass Pool:\n    def __init__(self, size): ...",
    }
    for name, source in sources.items():
        (tmp_path / "econode" / f"{name}.py").write_text(source)
    shown = [
        ("econode.graphs.Job", "econode.graphs", "Job", False),
        ("", "econode.graphs", "Job.wait", True),
        ("econode.Pool", "econode.runtime", "Pool", True),
    ]
    keys = ("path", "defined_in", "title", "is_called")
    assert record.list_public(tmp_path, [dict(zip(keys, x, strict=True)) for x in shown]) == {
        "econode": ["Pool", ".__init__(size)"],
        "econode.responses": [],
        "econode.graphs": ["Job", ".wait()", ".id:"],
    }


@pytest.mark.parametrize(
    ("today", "losses"),
    [
        ("def f(a, b=0, c=0): ...", []),
        ("", ["f"]),
        ("def f(a, c=0): ...", ["f(b)"]),
        ("def f(a, b): ...", ["f requires b"]),
        ("def f(a, c=0, b=0): ...", ["f(b) moved"]),
        ("def f(a, b=0, *, c): ...", ["f requires c"]),
        ("def f(a, b=0): ...\ndel K, C.m", ["K", "C.m"]),
        ("def f(a, b=0): ...\nC.m = lambda self, y: 0", ["C.m(x)", "C.m requires y"]),
    ],
)
def test_a_loss_is_noticed(today, losses):
    kept = "K = 1\nclass C:\n    def m(self, x): ...\n"
    module = ModuleType("sample")
    exec(kept + today, vars(module))
    entries = record.list_entries(kept + "def f(a, b=0): ...")
    assert list(compare.compare_module(module, entries)) == losses


def test_a_former_name_gives_the_same_thing_and_names_the_new_one():
    from node.ledger.ledger import Ledger

    with pytest.warns(
        DeprecationWarning, match=r"node\.ledger\.Ledger is now node\.ledger\.ledger\.Ledger"
    ):
        assert take("node.ledger", "Ledger") is Ledger


def test_the_warning_points_to_who_imports(tmp_path):
    script = tmp_path / "old.py"
    script.write_text("from node.driver import Driver, read_timer_ms\nprint(read_timer_ms() > 0)\n")
    done = subprocess.run(
        [sys.executable, "-W", "default", str(script)],
        capture_output=True,
        text=True,
        cwd=Path(__file__).parents[2],
        env={"PYTHONPATH": str(Path(__file__).parents[2])},
    )
    assert done.stdout == "True\n", done.stderr
    assert "old.py:1: DeprecationWarning: node.driver is now node.consensus.driver" in done.stderr


def test_the_files_of_a_folder_that_was_a_module_load_in_any_order():
    code = "from node.links import libp2p_shims; import node.links.host"
    done = subprocess.run([sys.executable, "-W", "error", "-c", code], capture_output=True)
    assert done.returncode == 0, done.stderr.decode()


def test_nothing_unknown_is_found():
    with pytest.raises(ModuleNotFoundError):
        importlib.import_module("node.never_there")
    with pytest.raises(AttributeError):
        take("node.ledger", "never_there")


def test_the_tables_name_what_was_there():
    assert all(importlib.util.find_spec(now) for now in MODULES.values())
    assert {name.rpartition(".")[0] for name in NAMES} - FORMER == set()


@pytest.mark.parametrize(
    ("module", "name"), [("identity.envelope", "Statement"), ("node.links.transport", "Inbound")]
)
def test_what_programs_take_apart_is_still_a_dataclass(module, name):
    assert dataclasses.is_dataclass(take(module, name))
