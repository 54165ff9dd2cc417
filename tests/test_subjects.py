"""The source keeps to the map in ARCHITECTURE.md, and the subjects' features import one way."""

import ast
import re
from collections import Counter
from pathlib import Path, PurePosixPath

import pytest

from node.feature_list import FEATURES

ROOT = Path(__file__).resolve().parent.parent
MAP = (ROOT / "ARCHITECTURE.md").read_text()
LAYERS = ("econode", "protocols", "node")
SUBJECTS = tuple(re.findall(r"^\| \*\*(\w+)\*\*", MAP, re.MULTILINE))
"""The logic of a feature may import the features of the subjects before its own. Schemas and routes
are only declarations, which any feature may import; and a command may combine any features."""
EXCEPTIONS = {
    "node/ledger/commands/proof.py": {"graphs"},  # `proof verify` also takes a graph's receipt
    "node/tasks/commands/task.py": {"graphs"},  # `task submit --graph`
    # Parts of `NodeClient` that commands still use; new code uses `client.call`.
    **{f"node/client/{x}.py": {x} for x in ("auctions", "graphs")},
}
"""By file: the extras that it imports all the same. This list may only shrink."""
NO_FEATURES = ("exec.folders", "exec.system", "exec.environments")
"""Folders inside a feature that rank below all features."""


def list_folders(layer):
    """The folders that hold source, as opposed to those with only stale byte code."""
    files = (file for suffix in ("py", "html") for file in (ROOT / layer).rglob(f"*.{suffix}"))
    return {file.parent.relative_to(ROOT) for file in files} - {Path(layer)}


def find_faults(folders, text):
    """What is wrong with one layer's folders, by the map's `text`."""
    counts = Counter(folder.name for folder in folders)
    faults = [f"several folders are called {x}" for x in SUBJECTS if counts[x] > 1]
    for folder in folders:
        if folder.name == folder.parent.name:
            faults.append(f"{folder} repeats its parent's name")
        is_named = folder.name in SUBJECTS or f"`{folder}/" in text
        if len(folder.parts) == 2 and not is_named:
            faults.append(f"the map lacks {folder}/")
    return faults


def list_named_paths(text):
    """The paths that the map names. In a subject's row they begin in the column's layer."""
    for line in text.splitlines():
        subject, _, rest = line.removeprefix("| **").partition("**")
        if subject not in SUBJECTS:
            yield from re.findall(r"`((?:econode|identity|crdt|protocols|node)/[\w/.]*)`", line)
            continue
        for layer, cell in zip(LAYERS, rest.split("|")[1:4], strict=True):
            yield from (f"{layer}/{subject}/{x}" for x in re.findall(r"`(\w+(?:/|\.py))`", cell))


def find_feature(module):
    """The feature that holds a module of `node`, with the module's first name inside it."""
    words = [*module.split(".")[1:], "", ""]
    for count in (2, 1):
        if (name := ".".join(words[:count])) in NO_FEATURES:
            break
        if name in FEATURES:
            return name, words[count]
    return None


def list_imported_parts(source):
    """(feature, module) of each import from a feature."""
    names = []
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import):
            names += [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            names += [f"{node.module}.{alias.name}" for alias in node.names]
    return [found for name in names if name.startswith("node.") and (found := find_feature(name))]


def find_imported_extras(source):
    features = (feature.partition(".") for feature, _ in list_imported_parts(source))
    return {name for subject, _, name in features if subject == "extras"}


def find_later_subjects(path, source):
    """The later subjects whose features' logic a file of a feature imports."""
    module = path.with_suffix("").parts
    if "commands" in module or not find_feature(".".join(module)):
        return set()
    parts = list_imported_parts(source)
    imported = {feature.split(".")[0] for feature, x in parts if x not in ("schemas", "routes")}
    return imported.intersection(SUBJECTS[SUBJECTS.index(module[1]) + 1 :])


def read_sources():
    paths = (path.relative_to(ROOT) for path in (ROOT / "node").rglob("*.py"))
    return {path: (ROOT / path).read_text() for path in paths}


@pytest.mark.parametrize("layer", LAYERS)
def test_a_layer_keeps_to_the_map(layer):
    assert find_faults(list_folders(layer), MAP) == []


def test_the_files_of_the_map_are_there():
    paths = list(list_named_paths(MAP))
    assert "node/exec/seller/" in paths
    assert [path for path in paths if not (ROOT / path).exists()] == []


@pytest.mark.parametrize(
    ("folders", "fault"),
    [
        ("node/calls node/models/calls", "several folders are called calls"),
        ("node/api/x/x", "node/api/x/x repeats its parent's name"),
        ("node/pooling", "the map lacks node/pooling/"),
    ],
)
def test_a_stray_folder_is_noticed(folders, fault):
    assert find_faults(list(map(PurePosixPath, folders.split())), MAP) == [fault]


def test_every_feature_is_listed():
    folders = [x.parent.relative_to(ROOT / "node") for x in (ROOT / "node").glob("*/**/feature.py")]
    assert {".".join(folder.parts) for folder in folders} <= set(FEATURES)
    assert {feature.split(".")[0] for feature in FEATURES} <= set(SUBJECTS)


def test_the_subjects_import_one_way():
    found = {str(path): find_later_subjects(path, text) for path, text in read_sources().items()}
    assert {path: subjects for path, subjects in found.items() if subjects} == {}


def test_the_core_imports_no_extra():
    core = {path: text for path, text in read_sources().items() if path.parts[1] != "extras"}
    found = {str(path): find_imported_extras(text) for path, text in core.items()}
    assert {path: names for path, names in found.items() if names} == EXCEPTIONS


@pytest.mark.parametrize(
    "source",
    [
        "import node.extras.polls.service",
        "from node.extras import polls",
        "def f():\n    from node.extras.polls.service import PollService",
    ],
)
def test_an_import_of_an_extra_is_noticed(source):
    assert find_imported_extras(source) == {"polls"}


@pytest.mark.parametrize(
    ("path", "source", "subjects"),
    [
        ("node/calls/buyer.py", "from node.exec.queue import sale", {"exec"}),
        ("node/calls/handlers.py", "import node.exec.queue.sale", {"exec"}),
        ("node/calls/buyer.py", "from node.exec import routes", set()),
        ("node/calls/buyer.py", "from node.exec.folders import checkout", set()),
        ("node/calls/commands.py", "import node.exec.queue.sale", set()),
        ("node/exec/queue/sale.py", "from node.calls import buyer", set()),
    ],
)
def test_an_import_of_a_later_subject_is_noticed(path, source, subjects):
    assert find_later_subjects(PurePosixPath(path), source) == subjects
