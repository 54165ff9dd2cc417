"""No modules import each other in a circle at run time.

Imports inside functions count. Imports under `if TYPE_CHECKING:` do not: they never run.
"""

import ast
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.tidy_rules import LAYERS

ROOT = Path(__file__).resolve().parent.parent


def list_imports(node: ast.AST) -> Iterator[tuple[str, ...]]:
    """For each import that can run, the modules that it may mean, the most specific first."""
    if isinstance(node, ast.Import):
        yield from ((alias.name,) for alias in node.names)
    elif isinstance(node, ast.ImportFrom):
        yield from ((f"{node.module}.{alias.name}", node.module) for alias in node.names)
    elif isinstance(node, ast.If) and ast.unparse(node.test).split(".")[-1] == "TYPE_CHECKING":
        for child in node.orelse:
            yield from list_imports(child)
    else:
        for child in ast.iter_child_nodes(node):
            if not isinstance(child, ast.expr):
                yield from list_imports(child)


def make_graph(sources: dict[str, str]) -> dict[str, set[str]]:
    """The modules that each module names in its imports."""
    graph = {module: set() for module in sources}
    for module, source in sources.items():
        for candidates in list_imports(ast.parse(source)):
            graph[module].update([each for each in candidates if each in sources][:1])
    return graph


def find_circles(sources: dict[str, str]) -> list[list[str]]:
    """The groups of modules in which each loads all others, directly or not."""
    graph, reached = make_graph(sources), {}
    for module in graph:
        reached[module], frontier = set(), graph[module]
        while frontier:
            reached[module] |= frontier
            frontier = set().union(*(graph[each] for each in frontier)) - reached[module]
    groups = {frozenset(x for x in reached[module] if module in reached[x]) for module in graph}
    return sorted(sorted(group) for group in groups if group)


def test_the_packages_have_no_import_circle():
    sources = {
        ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__"): (
            path.read_text(encoding="utf-8")
        )
        for path in [*ROOT.glob("*.py"), *(x for y in LAYERS for x in (ROOT / y).rglob("*.py"))]
    }
    assert {*LAYERS, "econode_command"} <= set(sources)
    assert find_circles(sources) == []


@pytest.mark.parametrize(
    "source",
    [
        "import p.a",
        "from p import a",
        "from p.a import name",
        "def f():\n    from p.a import name",
        "class C:\n    async def f(self):\n        with g():\n            import p.a",
        "try:\n    pass\nexcept ImportError:\n    import p.a",
        "if not TYPE_CHECKING:\n    import p.a",
        "if TYPE_CHECKING:\n    pass\nelse:\n    import p.a",
    ],
)
def test_a_circle_is_found(source):
    sources = {"p": "", "p.a": "import p.b", "p.b": "import p.c", "p.c": source, "p.d": source}
    assert find_circles(sources) == [["p.a", "p.b", "p.c"]]


def test_a_circle_through_a_package_is_found():
    assert find_circles({"p": "import p.a", "p.a": "from p import name"}) == [["p", "p.a"]]


@pytest.mark.parametrize(
    "source",
    ["if TYPE_CHECKING:\n    import p.a", "if typing.TYPE_CHECKING:\n    import p.a", "import p.c"],
)
def test_annotations_and_a_package_that_exports_its_modules_make_no_circle(source):
    assert find_circles({"p": "import p.a", "p.a": "import p.b", "p.b": source, "p.c": ""}) == []
