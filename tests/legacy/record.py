"""Records the public Python names of a release, and reads such records.

    python -m tests.legacy.record COMMIT

writes `tests/legacy/names/VERSION.txt`, with the names that the commit's Python reference shows.
Each line is a module followed by its names:

    NAME               a constant or a class
    name(a,b=,*,c=)    a function; `=` marks a default, `/` and `*` are as in Python
    .name(a)           a method of the class before it, without `self` or `cls`
    .name              a property or a class attribute
    .name:  .name:=    a declared field, without and with a default
    .name~             an attribute that `__init__` assigns
"""

import ast
import json
import subprocess
import sys
import tempfile
import tomllib
from collections import defaultdict
from collections.abc import Iterator
from itertools import chain
from pathlib import Path

from devnet.bench.compare import unpack

FOLDER = Path(__file__).with_name("names")
WHOLLY_PUBLIC = {"econode": "econode/__init__.py", "econode.responses": "econode/responses.py"}
ASK_THE_REFERENCE = """
import json, python_page
entries = [each for section in python_page.list_sections().values() for each in section]
print(json.dumps([
    {"path": x.path, "defined_in": x.module, "title": x.title, "is_called": bool(x.function)}
    for x in entries
]))
"""
"""Runs in a copy of the commit, whose own generator of the reference knows what was public."""
FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)


def read(release: str) -> dict[str, list[str]]:
    """The recorded entries of a release, by module."""
    lines = (FOLDER / f"{release}.txt").read_text().splitlines()
    return {module: entries for module, *entries in map(str.split, lines)}


def list_entries(source: str) -> list[str]:
    """The entries for the public names that a module's source defines or exports."""
    entries, exported = [], []
    for node in ast.parse(source).body:
        if isinstance(node, FUNCTIONS) and node.name[0] != "_":
            entries.append(node.name + _spell_parameters(node, skipped=0))
        elif isinstance(node, ast.ClassDef) and node.name[0] != "_":
            entries += [node.name, *dict.fromkeys(_list_members(node))]
        elif isinstance(node, ast.ImportFrom):
            entries += [each.name for each in node.names if each.asname == each.name]
        elif "__all__" in map(ast.unparse, _list_targets(node)):
            exported = [each.value for each in ast.walk(node) if isinstance(each, ast.Constant)]
        else:
            entries += [each.id for each in _list_targets(node) if _is_public(each)]
    defined = {each.partition("(")[0] for each in entries}
    return entries + [name for name in exported if name not in defined]


def _list_members(owner: ast.ClassDef) -> Iterator[str]:
    for node in owner.body:
        if isinstance(node, FUNCTIONS) and (node.name[0] != "_" or node.name == "__init__"):
            marks = " ".join(map(ast.unparse, node.decorator_list))
            if "property" in marks or ".setter" in marks:
                yield f".{node.name}"
            else:
                yield f".{node.name}{_spell_parameters(node, 'staticmethod' not in marks)}"
            if node.name == "__init__":
                yield from _list_attributes(node)
        for target in filter(_is_public, _list_targets(node)):
            if isinstance(node, ast.AnnAssign) and "ClassVar" not in ast.unparse(node.annotation):
                yield f".{target.id}:{'=' if _has_default(node) else ''}"
            else:
                yield f".{target.id}"


def _has_default(field: ast.AnnAssign) -> bool:
    value = field.value
    if isinstance(value, ast.Call) and ast.unparse(value.func).lower().endswith("field"):
        return bool(value.args) or any(
            each.arg in ("default", "default_factory", "init") for each in value.keywords
        )
    return value is not None


def _list_attributes(init: ast.AST) -> Iterator[str]:
    for node in ast.walk(init):
        stored = isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store)
        if stored and ast.unparse(node.value) == "self" and node.attr[0] != "_":
            yield f".{node.attr}~"


def _list_targets(node: ast.stmt) -> list[ast.expr]:
    if isinstance(node, ast.AnnAssign):
        return [node.target]
    targets = node.targets if isinstance(node, ast.Assign) else []
    return [each for target in targets for each in getattr(target, "elts", [target])]


def _is_public(target: ast.expr) -> bool:
    return isinstance(target, ast.Name) and target.id[0] != "_"


def _spell_parameters(function: ast.FunctionDef | ast.AsyncFunctionDef, skipped: int) -> str:
    given = function.args
    ordered = [*given.posonlyargs, *given.args]
    required = len(ordered) - len(given.defaults)
    words = [each.arg + "=" * (index >= required) for index, each in enumerate(ordered)]
    if len(given.posonlyargs) > skipped:
        words.insert(len(given.posonlyargs), "/")
    if given.vararg or given.kwonlyargs:
        words.append("*" + (given.vararg.arg if given.vararg else ""))
    for each, default in zip(given.kwonlyargs, given.kw_defaults, strict=True):
        words.append(each.arg + "=" * (default is not None))
    if given.kwarg:
        words.append("**" + given.kwarg.arg)
    return f"({','.join(words[skipped:])})"


def group_entries(entries: list[str]) -> dict[str, list[str]]:
    """Each name's own entry, followed by those of its members."""
    groups: dict[str, list[str]] = {}
    for entry in entries:
        if entry[0] != ".":
            group = groups[entry.partition("(")[0]] = []
        group.append(entry)
    return groups


def list_public(root: Path, shown: list[dict]) -> dict[str, list[str]]:
    """The entries of the public names, by the module from which the reference says to import them.

    A class of the same name in another module stays private, and so does a method that the
    reference leaves out.
    """
    public = defaultdict(dict)
    for module, file in WHOLLY_PUBLIC.items():
        public[module] = group_entries(list_entries((root / file).read_text()))
    # The reference shows the methods of `AsyncNode` once, under `Node`.
    titles = {each["title"] for each in shown}
    titles |= {f"Async{each}" for each in titles if each.startswith("Node.")}
    for each in shown:
        if not each["path"]:  # a method, which is recorded with its class
            continue
        module, _, name = each["path"].rpartition(".")
        file = root / each["defined_in"].replace(".", "/")
        file = file / "__init__.py" if file.is_dir() else file.with_suffix(".py")
        own, *members = group_entries(list_entries(file.read_text()))[name]
        if each["is_called"]:
            titles.add(f"{name}.__init__")
        methods = (x for x in members if name + x.partition("(")[0] in titles)
        fields = (x for x in members if x.endswith((":", ":=", "~")))
        public[module][name] = [own, *methods, *fields]
    return {module: [*chain(*groups.values())] for module, groups in public.items()}


def record(commit: str) -> None:
    """Write the record of a release. Only this function needs the repository's history."""
    with tempfile.TemporaryDirectory() as folder:
        unpack(commit, root := Path(folder))
        shown = subprocess.run(
            [sys.executable, "-c", ASK_THE_REFERENCE],
            cwd=root,
            env={"PYTHONPATH": str(root / "docs")},
            stdout=subprocess.PIPE,
            check=True,
        ).stdout
        public = list_public(root, json.loads(shown))
        version = tomllib.loads((root / "pyproject.toml").read_text())["project"]["version"]
    lines = (" ".join([module, *entries]) + "\n" for module, entries in sorted(public.items()))
    (FOLDER / f"{version}.txt").write_text("".join(lines))


if __name__ == "__main__":
    record(sys.argv[1])
