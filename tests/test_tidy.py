"""The repository keeps its own rules, and each rule refuses what it is there to refuse."""

import re
import subprocess
import sys
import tomllib
from pathlib import Path, PurePosixPath

import pytest
from packaging.requirements import Requirement

from tests import tidy_rules as rules

ROOT = Path(__file__).resolve().parent.parent
RULE_FILES = {"tests/tidy_rules.py", "tests/test_tidy.py"}  # they spell out what they forbid
# Listed by hand, so that a virtual environment of any name is left out.
PYTHON_FILES = sorted(
    path.relative_to(ROOT)
    for folder in (*rules.LAYERS, "tests")
    for path in (ROOT / folder).rglob("*.py")
)
INDEX_FILES = sorted(
    path.relative_to(ROOT)
    for pattern in (
        *("pyproject.toml", "Makefile", ".ci/*", "requirements/*"),
        *("**/Dockerfile*", "**/*.yml", "**/*.yaml", "**/*.sh"),
    )
    for path in ROOT.glob(pattern)
    if path.is_file() and {".venv", ".python"}.isdisjoint(path.parts)
)


def _read(path: Path) -> str:
    return (ROOT / path).read_text(encoding="utf-8")


@pytest.mark.timeout(900)  # it parses the whole tree, which takes minutes on a busy machine
def test_every_python_file_keeps_the_rules():
    found = []
    for path in PYTHON_FILES:
        text = _read(path)
        for rule in rules.PYTHON_RULES:
            if rule is not rules.check_unfinished or str(path) not in RULE_FILES:
                found += rule(PurePosixPath(path), text)
    assert found == []


def test_no_index_or_host_is_named():
    assert PurePosixPath("requirements/requirements.lock") in map(PurePosixPath, INDEX_FILES)
    found = [line for path in INDEX_FILES for line in rules.check_no_index(path, _read(path))]
    assert found == []


BAD = [
    (rules.check_ways, "node/x.py", "is_spot = bool(terms.checks)"),
    (rules.check_ways, "node/x.py", 'if row.verification != "votes": pass'),
    (rules.check_ways, "protocols/x.py", "isinstance(task.checking, Exact)"),
    (rules.check_ways, "devnet/sim/market/referee/x.py", "task.checking.reruns"),
    (rules.check_hidden_types, "node/x.py", "class A:\n    def list(self) -> list[int]: pass"),
    (rules.check_arrows, "identity/x.py", "from crdt import log"),
    (rules.check_arrows, "protocols/pbft/x.py", "def f():\n    import node.host"),
    (rules.check_arrows, "node/x.py", "from devnet.cli import app"),
    (rules.check_arrows, "econode/x.py", "def f():\n    from node.problem import Problem"),
    (rules.check_rooms, "node/ledger/x.py", "from node.api import server"),
    (rules.check_rooms, "node/problem.py", "def f():\n    from node.cli import run"),
    (
        rules.check_rooms,
        "node/place.py",
        "if TYPE_CHECKING:\n    from node.node import RunningNode",
    ),
    (rules.check_rooms, "node/unlisted/x.py", ""),
    (rules.check_rooms, "node/extras/unlisted/__init__.py", ""),
    (rules.check_rooms, "node/exec/folders/x.py", "from node.exec.seller import storage"),
    (rules.check_rooms, "node/sandbox/x.py", "from node.native import child"),
    (rules.check_rooms, "node/extras/unlisted/service.py", ""),
    (rules.check_rooms, "node/ledger/x.py", "from node.extras.cells import service"),
    (
        rules.check_rooms,
        "node/tasks/x.py",
        "from node.extras.graphs import walker",
    ),
    (
        rules.check_rooms,
        "node/tasks/routes.py",
        "from node.tasks import specs",
    ),
    (rules.check_econode_order, "econode/formats/x.py", "from econode.exec import launch"),
    (rules.check_econode_order, "econode/client/caller.py", "def f():\n    import econode.work"),
    (rules.check_econode_order, "econode/unlisted.py", ""),
    (rules.check_stages, "econode/exec/place/x.py", "from econode.exec.run import orders"),
    (
        rules.check_stages,
        "econode/exec/deliver/x.py",
        "def f():\n    import econode.exec.sweeps.logs",
    ),
    (rules.check_stages, "econode/exec/run/x.py", "from econode.exec.checks import vote"),
    (rules.check_stages, "econode/exec/deliver/x.py", "from econode.exec.chains import chain"),
    (rules.check_stages, "econode/exec/run/x.py", "from econode.exec.job import JobStatus"),
    (rules.check_stages, "econode/exec/pack/x.py", "from econode.exec import preparation"),
    (rules.check_stages, "econode/exec/pack/x.py", "from econode.exec.place import placer"),
    (
        rules.check_stages,
        "econode/exec/run/x.py",
        "from econode.exec.pack.packer import ProjectPacker",
    ),
    (rules.check_stages, "econode/exec/checks/x.py", "from econode.exec.sweeps import sweep"),
    (rules.check_own_fields, "econode/exec/x.py", "def f(link):\n    link.job = 1"),
    (rules.check_flags, "econode/exec/x.py", 'x = "lower --time"'),
    (rules.check_flags, "econode/exec/folders/x.py", 'x = flag("--typo")'),
    (rules.check_relative_imports, "node/x.py", "from . import host"),
    (rules.check_purity, "crdt/x.py", "import time"),
    (rules.check_purity, "protocols/x.py", "from os import path"),
    (rules.check_purity, "protocols/x.py", "import trio.lowlevel"),
    (rules.check_purity, "identity/keys.py", "import os\nos.getcwd()"),
    (rules.check_purity, "identity/keys.py", "from os import environ"),
    (rules.check_purity, "identity/cbor.py", "import os\nos.urandom(1)"),
    (rules.check_broad_except, "node/x.py", "try:\n    f()\nexcept Exception:\n    g()"),
    (rules.check_broad_except, "node/x.py", "try:\n    f()\nexcept:\n    raise"),
    (rules.check_broad_except, "a.py", "try:\n    f()\nexcept (OSError, BaseException):\n    g()"),
    (rules.check_broad_except, "a.py", "try:\n    f()\nexcept Exception:\n    g('# no')"),
    (rules.check_broad_except, "a.py", "with contextlib.suppress(Exception):\n    f()"),
    (rules.check_unfinished, "node/x.py", "# TODO: later"),
    (rules.check_unfinished, "node/x.py", "raise NotImplementedError"),
    (rules.check_sleeps, "tests/x.py", "time.sleep(delay)"),
    (rules.check_sleeps, "tests/x.py", "async def f():\n    await trio.sleep(0.5)"),
    (rules.check_sleeps, "tests/x.py", "async def test_x(fixture):\n    await trio.sleep(LEASE_S)"),
    (
        rules.check_sleeps,
        "tests/x.py",
        "async def fixture(autojump_clock):\n    await trio.sleep(1)",
    ),
    (rules.check_print, "node/network/links/host.py", "print('x')"),
    (rules.check_docstring, "node/x.py", "x = 1"),
    (rules.check_integers, "protocols/ledger/x.py", "x = 0.5"),
    (rules.check_integers, "crdt/x.py", "x = 1 / 2"),
    (rules.check_integers, "crdt/x.py", "x /= 2"),
    (rules.check_integers, "protocols/ledger/x.py", "x = float(1)"),
    (rules.check_no_index, "requirements/x.lock", "--index-url https://127.0.0.1/simple"),
    (rules.check_no_index, "Makefile", "curl https://packages.example.org/simple"),
]
GOOD = [
    (rules.check_arrows, "devnet/x.py", "from node import host\nimport identity"),
    (rules.check_rooms, "node/api/x.py", "from node.ledger.ledger import Ledger"),
    (
        rules.check_rooms,
        "node/extras/graphs/x.py",
        "from node.tasks import specs",
    ),
    (rules.check_purity, "identity/keys.py", "import os\nos.urandom(32)"),
    (rules.check_purity, "node/network/links/transport.py", "import trio, time, os"),
    (rules.check_broad_except, "a.py", "try:\n    f()\nexcept Exception:  # why\n    g()"),
    (rules.check_broad_except, "a.py", "try:\n    f()\nexcept Exception:\n    # why\n    g()"),
    (rules.check_broad_except, "a.py", "try:\n    f()\nexcept OSError:\n    g()"),
    (rules.check_broad_except, "a.py", "try:\n    f()\nexcept sqlite3.Error:\n    g()"),
    (rules.check_sleeps, "tests/x.py", "while not done():\n    time.sleep(0.01)"),
    (rules.check_sleeps, "tests/x.py", "async def f():\n    await trio.sleep(0)"),
    (
        rules.check_sleeps,
        "tests/x.py",
        "async def test_x(autojump_clock):\n    await trio.sleep(1)",
    ),
    (rules.check_sleeps, "tests/x.py", "def slow():\n    time.sleep(1)  # simulated work"),
    (rules.check_sleeps, "node/x.py", "async def f():\n    await trio.sleep(0.5)"),
    (rules.check_print, "node/cli.py", "print('x')"),
    (rules.check_print, "devnet/live.py", "print('x')"),
    (rules.check_docstring, "node/__init__.py", ""),
    (rules.check_integers, "protocols/ledger/x.py", "x = 7 // 2"),
    (rules.check_integers, "node/x.py", "x = 0.5"),
    (rules.check_no_index, "Makefile", "curl http://127.0.0.1:80/ # a pip index-url"),
]


@pytest.mark.parametrize(("rule", "path", "text"), BAD)
def test_a_rule_refuses(rule, path, text):
    assert len(rule(PurePosixPath(path), text)) == 1


@pytest.mark.parametrize(("rule", "path", "text"), GOOD)
def test_a_rule_allows(rule, path, text):
    assert rule(PurePosixPath(path), text) == []


def test_every_rule_is_shown_to_refuse_something():
    assert {*rules.PYTHON_RULES, rules.check_no_index} == {rule for rule, _, _ in BAD}


@pytest.mark.parametrize("module", ["identity", "crdt", "protocols"])
def test_pure_code_loads_no_io_library(module):
    """Not by a detour either: the simulator runs these without trio, libp2p and SQLite."""
    files = [path for path in PYTHON_FILES if path.parts[0] == module]
    names = [".".join(path.with_suffix("").parts) for path in files]
    code = (
        "import importlib, sys\n"
        f"for name in {names!r}: importlib.import_module(name.removesuffix('.__init__'))\n"
        "print(*{'trio', 'libp2p', 'sqlite3', 'aiosqlite', 'asyncio'} & set(sys.modules))"
    )
    run = subprocess.run(
        [sys.executable, "-c", code], cwd=ROOT, capture_output=True, text=True, check=True
    )
    assert run.stdout.split() == []


def _pyproject() -> dict:
    return tomllib.loads(_read(Path("pyproject.toml")))


def test_every_top_level_package_is_a_layer_and_in_the_wheel():
    included = _pyproject()["tool"]["setuptools"]["packages"]["find"]["include"]
    assert sorted(included) == sorted(f"{layer}*" for layer in rules.LAYERS)
    strays = {
        path.parts[0]
        for path in (found.relative_to(ROOT) for found in ROOT.glob("*/__init__.py"))
        if path.parts[0] not in (*rules.LAYERS, "tests")
    }
    assert strays == set()


def test_every_folder_with_python_is_a_package():
    folders = {path.parent for path in PYTHON_FILES if path.parts[0] != "tests"}
    assert {folder for folder in folders if not (ROOT / folder / "__init__.py").exists()} == set()


def _pins(name: str) -> set[str]:
    """The `name==version` lines of an input file, as they are written."""
    lines = _read(Path("requirements") / name).splitlines()
    return {line for line in lines if "==" in line and not line.startswith(("#", " ", "-"))}


def _locked(name: str) -> dict[str, str]:
    """Normalised name -> version, of a lock."""
    found = re.findall(r"^([a-z0-9-]+)==([^\s;]+)", _read(Path("requirements") / name), re.M)
    return dict(found)


def test_the_build_is_pinned_as_in_the_input_file():
    assert _pins("build.in") == set(_pyproject()["build-system"]["requires"])


@pytest.mark.parametrize("extra", [None, "market", "mcp", "a2a", "otel", "dask", "native"])
def test_locked_versions_lie_within_the_ranges(extra):
    project = _pyproject()["project"]
    ranges = project["optional-dependencies"][extra] if extra else project["dependencies"]
    name = f"requirements-{extra}" if extra else "requirements"
    wanted = {each.name: each for each in map(Requirement, ranges)}
    pinned = {each.name: each for each in map(Requirement, _pins(f"{name}.in"))}
    assert {name: each.extras for name, each in wanted.items()} == {
        name: each.extras for name, each in pinned.items() if name != "libp2p"
    }
    locked = _locked(f"{name}.lock")
    assert [x for x, each in wanted.items() if locked[x.lower()] not in each.specifier] == []


@pytest.mark.parametrize("name", ["requirements", "requirements-dev", "build", "lock-tool"])
def test_locks_hold_the_pins_with_hashes(name):
    locked = _locked(f"{name}.lock")
    for pin in _pins(f"{name}.in"):
        package, version = re.fullmatch(r"([\w-]+)(?:\[\w+\])?==(\S+)(?: ; .*)?", pin).groups()
        assert locked[package.lower()] == version
    entries = re.split(r"^(?=[a-z0-9-]+==)", _read(Path(f"requirements/{name}.lock")), flags=re.M)
    assert [e.splitlines()[0] for e in entries[1:] if "--hash=sha256:" not in e] == []
    assert len(entries) - 1 == len(locked) >= 1


def test_overrides_are_in_the_lock():
    locked = _locked("requirements.lock")
    for pin in _pins("overrides.in"):
        package, _, version = pin.split()[0].partition("==")
        dropped = pin.endswith('python_version < "3"')
        assert locked.get(package) == (None if dropped else version)


def test_development_tools_share_the_locked_versions():
    run, dev = _locked("requirements.lock"), _locked("requirements-dev.lock")
    assert {name: dev[name] for name in run.keys() & dev.keys()} == {
        name: run[name] for name in run.keys() & dev.keys()
    }
