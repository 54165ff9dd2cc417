"""The Python reference covers the public API, and explains every argument and field."""

import ast
import importlib
import runpy

import econode
from tests.docs.wire import ROOT

page = runpy.run_path(str(ROOT / "docs/python_page.py"))
ENTRIES = [entry for entries in page["list_sections"]().values() for entry in entries]


def list_gaps(entry):
    """Return what the docstring of `entry` leaves out, or explains although it does not exist."""
    text, sections = page["split_docstring"](entry.docstring)
    arguments = page["split_items"](sections.get("Args", ""))
    fields = page["split_items"](sections.get("Attributes", ""))
    gaps = [] if text else ["summary"]
    gaps += [name for name in entry.fields if not fields.get(name)]
    if (function := entry.function) is None:
        return gaps
    gaps += [name for name in entry.arguments if not arguments.get(name)]
    gaps += [f"no argument {name}" for name in arguments if name not in entry.arguments]
    given = function.args
    optional = given.args[len(given.args) - len(given.defaults) :]
    optional += [x for x, value in zip(given.kwonlyargs, given.kw_defaults, strict=True) if value]
    gaps += [f"default of {x.arg}" for x in optional if "Default" not in arguments.get(x.arg, "")]
    is_property = "property" in map(ast.unparse, function.decorator_list)
    returns = not is_property and ast.unparse(function.returns) != "None"
    return gaps + (["result"] if returns and not {"Returns", "Yields"} & sections.keys() else [])


def test_every_public_argument_default_field_and_result_is_explained():
    assert len(ENTRIES) > 80
    assert {entry.title: gaps for entry in ENTRIES if (gaps := list_gaps(entry))} == {}


def test_a_gap_is_noticed():
    source = 'def f(a, *b, c=1) -> int:\n """Do it.\n\n Args:\n     c: A number.\n     d: Gone."""'
    function = ast.parse(source).body[0]
    entry = page["Entry"]("f", "f", "econode", function, ast.get_docstring(function))
    assert list_gaps(entry) == ["a", "*b", "no argument d", "default of c", "result"]


def test_all_exported_names_are_documented_and_all_documented_ones_import():
    paths = {entry.path for entry in ENTRIES if entry.path}
    assert {f"econode.{name}" for name in econode.__all__} <= paths
    for module, name in (path.rsplit(".", 1) for path in paths):
        assert module in page["NOT_IMPORTED"] or hasattr(importlib.import_module(module), name)


def test_the_examples_import_only_documented_names():
    imported = {
        f"{node.module}.{alias.name}"
        for path in ROOT.glob("docs/examples/*.py")
        for node in ast.walk(ast.parse(path.read_bytes()))
        if isinstance(node, ast.ImportFrom) and node.module.startswith("econode")
        for alias in node.names
    }
    assert imported <= {entry.path for entry in ENTRIES}


def test_the_executors_options_are_listed():
    assert "| `local` |" in page["render"]().partition("### Executor\n")[2].partition("####")[0]
