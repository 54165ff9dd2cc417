"""Analyses the source of the user's script: which names a spawned process will have, and which
statements change a library's settings.

An Executor needs both. Its local workers may be spawned, and then run the script's top level again.
Sellers never run the script, so a library setting that the script changes is missing there, unless
it travels (is sent) with each call.
"""

import ast
import linecache
import re
import sys
from collections.abc import Collection, Iterator
from functools import lru_cache
from types import BuiltinFunctionType, FunctionType, ModuleType
from typing import NamedTuple

from econode.pool.calls import Source
from econode.pool.capture import sources

_SETTER = re.compile(
    r"^(set|use_|add_|enable|disable|register|install|patch|config)|_limit$"
    r"|^(use|init|rc|update|append|extend|insert|add|remove|clear)$",
    re.I,
)
_HARMLESS = re.compile(r"thread|verbos|logg|seed|warn", re.I)
_KNOWN = frozenset(
    {"csv", "decimal", "locale", "matplotlib", "mpmath", "numpy", "pandas", "polars", "seaborn"}
    | {"sklearn", "xarray", "PIL", "atexit", "dask", "econode", "faulthandler", "gc", "joblib"}
    | {"multiprocessing", "os", "resource", "signal", "sys", "tracemalloc"}
)
"""Libraries whose settings need no warning: they are either sent with each call
(`runtime/library_settings.py`), or do not affect results."""


class Setting(NamedTuple):
    """A statement that changes the state of a library."""

    library: str
    file: str
    line: int
    target: str


def list_unguarded() -> set[str] | None:
    """The names that the script defines outside `if __name__ == "__main__"`.

    A spawned process has these too. Returns None if there is no such guard, since running the
    script again would then repeat its work.
    """
    path = getattr(sys.modules["__main__"], "__file__", None)
    if not path or (tree := _parse("".join(linecache.getlines(path)))) is None:
        return None
    rest = [each for each in tree.body if not _is_guard(each)]
    if len(rest) == len(tree.body) or path.endswith("/__main__.py"):
        return None
    guards = [each for each in tree.body if _is_guard(each)]
    return _list_bound(rest) - _list_bound(guards)


def _is_guard(statement: ast.stmt) -> bool:
    return isinstance(statement, ast.If) and "__name__" in ast.unparse(statement.test)


def _list_bound(statements: list[ast.stmt]) -> set[str]:
    """Return the names of the functions, classes and plain variables that these statements define.
    Nested blocks are ignored, except directly under a `__name__` guard."""
    inner = (x for each in statements if _is_guard(each) for x in ast.iter_child_nodes(each))
    names = set()
    for each in (*statements, *inner):
        if isinstance(each, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
            names.add(each.name)
        elif isinstance(each, ast.Assign):
            names.update(target.id for target in each.targets if isinstance(target, ast.Name))
    return names


def list_settings(travelling: Collection[str], codes: Collection[Source]) -> Iterator[Setting]:
    """The statements that change a library's state in this program, but not on other machines.

    Statements in the `travelling` modules and in the functions `codes` are skipped: sellers run
    them.
    """
    main = sys.modules["__main__"]
    own = [
        x for x in list(vars(main).values()) if type(x) is ModuleType and _is_left(x, travelling)
    ]
    for module in (main, *own):
        for file, text in _read_texts(module):
            for line, names in _list_changes(text):
                is_run = any(each.file == file and line in each.lines for each in codes)
                library = _name_library(vars(module).get(names[0]))
                if library and not is_run and not _HARMLESS.search(".".join(names)):
                    yield Setting(library, file, line, ".".join(names))


def _is_left(module: ModuleType, travelling: Collection[str]) -> bool:
    return module.__name__ not in travelling and sources.is_own(module.__name__)


def _read_texts(module: ModuleType) -> list[tuple[str, str]]:
    """Return pairs of a name and source text: a module's file, or each cell that a notebook has
    run."""
    if path := getattr(module, "__file__", None):
        return [(path, "".join(linecache.getlines(path)))]
    cells = vars(module).get("_ih")
    return [(f"cell {at}", x) for at, x in enumerate(cells)] if type(cells) is list else []


def _name_library(value: object) -> str:
    """Return the name of the library (top-level module) that `value` comes from. Returns an empty
    string for the user's own code, for the libraries in `_KNOWN`, and for plain data."""
    if not isinstance(value, ModuleType | type | FunctionType | BuiltinFunctionType):
        return ""
    module = value.__name__ if isinstance(value, ModuleType) else value.__module__ or ""
    top = module.partition(".")[0]
    return "" if top in ("__main__", *_KNOWN) or sources.is_own(top) else top


@lru_cache(256)
def _list_changes(text: str) -> tuple[tuple[int, list[str]], ...]:
    """The lines that assign to an attribute or an item, or that call a setter for its effect; each
    with the dotted name of its target."""
    found, tree = [], _parse(text)
    for node in ast.walk(tree) if tree else ():
        if isinstance(node, ast.Attribute | ast.Subscript) and isinstance(node.ctx, ast.Store):
            found.append((node.lineno, _spell(node)))
        elif isinstance(node, ast.Expr) and isinstance(node.value, ast.Call):
            names = _spell(node.value.func)
            found += [(node.lineno, names)] if names and _SETTER.search(names[-1]) else []
    return tuple(each for each in found if each[1])


def _spell(node: ast.expr) -> list[str]:
    names = []
    while isinstance(node, ast.Attribute | ast.Subscript | ast.Call):
        names += [node.attr] if isinstance(node, ast.Attribute) else []
        node = node.func if isinstance(node, ast.Call) else node.value
    return [node.id, *reversed(names)] if isinstance(node, ast.Name) else []


def _parse(text: str) -> ast.Module | None:
    try:
        return ast.parse(text)
    except (SyntaxError, ValueError):  # the file has been edited, or the cell has failed
        return None
