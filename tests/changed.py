"""Prints the test files near the changes since a commit, for `make test-changed`.

Every node imports nearly all the source, so following imports to their end would select every test
of real nodes. The search stops at the nearest tests instead. CI still runs all.
"""

import subprocess
import sys
from pathlib import Path, PurePosixPath

from tests.test_import_circles import make_graph

ROOT = Path(__file__).resolve().parent.parent
ALWAYS = "tests/test_product.py"
TEST_FOLDERS = {
    "docs": "docs",
    "econode/functions": "functions/executor",
    "econode/project": "exec",
    "node/dashboard": "browser",
    "node/native": "functions/native",
    "README.md": "docs",
}
"""Folders in tests/ that reach some source through processes, and so do not import it. The tests of
a folder of `node/` have that folder's path."""


def select_tests(changed, sources):
    """The test files for the `changed` paths. `sources` has the text of each Python file."""
    paths = {_name_module(path): path for path in sources}
    importers = {path: set() for path in sources}
    for module, imported in make_graph({x: sources[paths[x]] for x in paths}).items():
        for other in imported:
            importers[paths[other]].add(paths[module])
    tests = set(filter(_is_test, sources))
    selected = set()
    for path in changed:
        if path in sources:
            selected |= _find_nearest(path, importers, tests)
            continue
        mention = _name_module(path) if path.endswith(".py") else PurePosixPath(path).name
        selected |= {test for test in tests if mention in sources[test]}
        selected |= _list_folder(path, tests)
    return selected


def _find_nearest(path, importers, tests):
    """Follow importers until some test is found. All users of a changed test helper count."""
    found = set()
    seen = set()
    frontier = {path}
    while frontier and (not found or path.startswith("tests/")):
        seen |= frontier
        found |= frontier & tests
        found = found.union(*(_list_folder(each, tests) for each in frontier))
        frontier = set().union(*(importers[each] for each in frontier)) - seen
        found |= frontier & tests
    return found


def _list_folder(name, tests):
    path = PurePosixPath(name)
    folders = [f"tests/{x}/" for source, x in TEST_FOLDERS.items() if path.is_relative_to(source)]
    if path.parts[0] == "node":
        mirrors = (f"tests/{folder}/" for folder in path.relative_to("node").parents[:-1])
        folders += [x for x in mirrors if any(test.startswith(x) for test in tests)][:1]
    if path.parts[0] == "tests" and (path.name == "conftest.py" or path.suffix != ".py"):
        folders.append(f"{path.parent}/")
    return {test for test in tests if test.startswith(tuple(folders))}


def _is_test(path):
    return path.startswith("tests/") and PurePosixPath(path).match("test_*.py")


def _name_module(path):
    return path.removesuffix(".py").removesuffix("/__init__").replace("/", ".")


def _list_by_git(verb, *words):
    done = subprocess.run(["git", verb, "-z", *words], cwd=ROOT, stdout=subprocess.PIPE, text=True)
    if done.returncode:
        sys.exit("make test-changed needs a git clone, and a commit as SINCE")
    return done.stdout.split("\0")[:-1]


def main(since):
    new = _list_by_git("ls-files", "--others", "--exclude-standard")
    changed = _list_by_git("diff", "--name-only", "--no-renames", since, "--") + new
    modules = [path for path in _list_by_git("ls-files") + new if path.endswith(".py")]
    sources = {path: (ROOT / path).read_text() for path in modules if (ROOT / path).exists()}
    selected = {ALWAYS, *select_tests(changed, sources)}
    print(f"changed since {since}: {len(changed)}; test files: {len(selected)}", file=sys.stderr)
    print(*sorted(selected))


if __name__ == "__main__":
    main(sys.argv[1])
