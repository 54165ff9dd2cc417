"""The names and parameters that the manual has promised, recorded in `names/`, still work."""

import pickle
import pkgutil
import re
import subprocess
import sys
from itertools import chain
from pathlib import Path
from types import ModuleType

import pytest

from econode.functions.pickling import ValuePacker
from node.extras.actors.programs import ClassProgram
from protocols.extras.actors.records import ActorProgram
from tests.legacy import compare, record

RELEASES = sorted(path.stem for path in record.FOLDER.glob("*.txt"))
STORED_NAMES = {
    "econode.asking.Wishes": "econode.client.asking",
    "econode.counter.Count": "econode.client.counter",
    "econode.election.Leader": "econode.client.election",
    "econode.file_list.NamedFile": "econode.formats.file_list",
    "econode.files.AsyncFiles": "econode.client.files",
    "econode.lease.Lease": "econode.client.lease",
    "econode.offering.Capability": "econode.agents.offering",
    "econode.runs.progress": "econode.agents.runs",
    "econode.script.ScriptResult": "econode.formats.script",
    "econode.subject.Subject": "econode.formats.subject",
}
"""Names that pickles and the sources of stored actors may hold, each with its module of today."""


@pytest.mark.parametrize("release", RELEASES)
def test_every_recorded_name_and_parameter_is_still_there(release):
    assert compare.list_losses(release) == []


def test_every_release_has_a_record():
    changelog = (Path(__file__).parents[2] / "CHANGELOG.md").read_text()
    releases = re.findall(r"^## \[(\d[\w.]*)\]", changelog, re.MULTILINE)
    assert sorted(releases[: releases.index("0.7.0") + 1]) == RELEASES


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


@pytest.mark.parametrize(
    "lookup",
    [
        "pickle.loads(f'c{module}\\n{name}\\n.'.encode())",
        "getattr(getattr(econode, module.removeprefix('econode.')), name)",
    ],
)
def test_a_stored_name_is_found_in_a_program_that_imports_nothing_else(lookup):
    code = (
        "import econode, pickle, sys\n"
        "for stored, today in zip(sys.argv[1::2], sys.argv[2::2]):\n"
        "    module, _, name = stored.rpartition('.')\n"
        f"    print({lookup} is getattr(sys.modules[today], name))"
    )
    command = [sys.executable, "-W", "error", "-c", code, *chain(*STORED_NAMES.items())]
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.stdout == "True\n" * len(STORED_NAMES), done.stderr


def test_a_class_is_found_in_the_package_that_the_reference_gave():
    from econode.pool.pending import AsyncResult
    from econode.pool.pickling import Shared

    from econode.functions import pending, pickling

    assert (AsyncResult, Shared) == (pending.AsyncResult, pickling.Shared)


@pytest.mark.parametrize(
    ("path", "at_sellers"),
    [
        ("econode:progress", "econode.selling.runs"),
        ("econode:Executor", "econode.pool.executor"),
        ("econode:Pool", "econode.pool.process_pool"),
        ("econode.offering:Capability", "econode.offering"),
        ("econode.pool.pending:AsyncResult", "econode.pool.pending"),
        ("econode.pool.pickling:Shared", "econode.pool.pickling"),
    ],
)
def test_a_public_name_travels_as_a_seller_of_0_7_0_knows_it(path, at_sellers):
    value = pkgutil.resolve_name(path)
    data = ValuePacker(None).dump(value)
    assert at_sellers.encode() in data
    assert value.__module__.encode() not in data
    assert pickle.loads(data) is value


def test_a_stored_actor_imports_a_module_by_its_stored_name():
    source = (
        "import econode\nfrom econode.counter import Count\n"
        "class Old(econode.Actor):\n"
        "    async def count(self) -> Count:\n"
        "        return Count(1, 2)\n"
    )
    program = ActorProgram(file="old.py", class_name="", source=source, url="")
    assert ClassProgram(program, b"old").methods == ["count"]


@pytest.mark.parametrize(
    "name", ["econode.blobs", "node.driver", "econode.client.files.lease", "econode.pool.setup"]
)
def test_no_other_former_module_is_found(name):
    with pytest.raises(ModuleNotFoundError):
        __import__(name)
