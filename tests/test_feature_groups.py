"""The groups of features import one way, and a reader of the core never has to open an extra."""

import ast
from pathlib import Path, PurePosixPath

import pytest

from node.features import FEATURES, GROUPS

ROOT = Path(__file__).resolve().parent.parent
FOLDER = ROOT / "node" / "features"
EXCEPTIONS = {
    "node/commands/ledgers/proof.py": {"graphs"},  # `proof verify` also takes a graph's receipt
    "node/features/tasks/tasks/commands/task.py": {"graphs"},  # `task submit --graph`
    # Parts of `NodeClient` that commands still use; new code uses `client.call`.
    **{f"node/client/{x}.py": {x} for x in ("auctions", "graphs")},
}
"""By file: the extras that it imports all the same. This list may only shrink."""


def list_imported_parts(source):
    """(group, feature, module) of each import from a feature."""
    names = []
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import):
            names += [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            names += [f"{node.module}.{alias.name}" for alias in node.names]
    words = ([*name.split("."), "", ""] for name in names if name.startswith("node.features."))
    return [tuple(each[2:5]) for each in words if each[2] in GROUPS]


def find_imported_extras(source):
    return {feature for group, feature, _ in list_imported_parts(source) if group == "extras"}


def find_later_groups(path, source):
    """The later groups whose logic a file imports. `path` begins with the file's own group."""
    if "commands" in path.with_suffix("").parts:
        return set()
    later = GROUPS[GROUPS.index(path.parts[0]) + 1 :]
    return {
        group
        for group, _, module in list_imported_parts(source)
        if group in later and module not in ("schemas", "routes")
    }


def test_every_folder_is_listed():
    groups = [x.parent for x in FOLDER.glob("*/__init__.py")]
    features = [x.parent for x in FOLDER.glob("*/*/__init__.py")]
    assert sorted(x.name for x in groups) == sorted(GROUPS)
    assert sorted(f"{x.parent.name}.{x.name}" for x in features) == sorted(FEATURES)


def test_the_groups_import_one_way():
    files = [x.relative_to(FOLDER) for group in GROUPS for x in (FOLDER / group).rglob("*.py")]
    found = {str(x): find_later_groups(x, (FOLDER / x).read_text()) for x in files}
    assert {path: groups for path, groups in found.items() if groups} == {}


def test_the_core_imports_no_extra():
    core = (x for x in (ROOT / "node").rglob("*.py") if not x.is_relative_to(FOLDER / "extras"))
    found = {x.relative_to(ROOT).as_posix(): find_imported_extras(x.read_text()) for x in core}
    assert {path: names for path, names in found.items() if names} == EXCEPTIONS


@pytest.mark.parametrize(
    "source",
    [
        "import node.features.extras.polls.service",
        "from node.features.extras import polls",
        "def f():\n    from node.features.extras.polls.service import Polls",
    ],
)
def test_an_import_of_an_extra_is_noticed(source):
    assert find_imported_extras(source) == {"polls"}


@pytest.mark.parametrize(
    ("path", "source", "groups"),
    [
        ("calls/calls/buyer.py", "from node.features.pooling.runs import sale", {"pooling"}),
        ("calls/calls/handlers.py", "import node.features.pooling.runs.sale", {"pooling"}),
        ("calls/calls/buyer.py", "from node.features.pooling.exec import routes", set()),
        ("calls/calls/commands.py", "import node.features.pooling.runs.sale", set()),
        ("pooling/runs/sale.py", "from node.features.calls.calls import buyer", set()),
    ],
)
def test_an_import_of_a_later_group_is_noticed(path, source, groups):
    assert find_later_groups(PurePosixPath(path), source) == groups
