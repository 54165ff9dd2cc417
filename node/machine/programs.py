"""Checks whether a capability's target (a command or function) exists, without running it.

A capability is a type of task that the node sells. Its target, set in config.toml, is the command,
Python function or URL that does the work.
"""

import ast
import functools
import importlib.machinery
import shutil
import site
import sys
from collections.abc import Iterator
from pathlib import Path

_PROJECT = str(Path(__file__).parents[2])
_DYNAMIC_DEFINERS = frozenset({"*", "__getattr__", "exec", "globals", "locals", "setattr", "vars"})
"""A module that uses any of these may define names that do not appear in its source."""


def find_flaw(target: str | tuple[str, ...], folder: Path) -> str | None:
    """Like `find_fault`, but also check that a Python function's name appears in its module."""
    fault = find_fault(target, folder)
    if fault is not None or isinstance(target, tuple) or "://" in target:
        return fault
    module, _, name = target.partition(":")
    try:
        spec = _find_module(module, folder)
        source = Path(spec.origin or "") if spec is not None else Path()
        if source.suffix != ".py":
            return None
        status = source.stat()
    except OSError:  # unreadable for now: a run will show any error
        return None
    return _find_source_flaw(source, (status.st_mtime_ns, status.st_size), name)


def find_fault(target: str | tuple[str, ...], folder: Path) -> str | None:
    """Why `target` cannot run on this machine, or None. `folder` holds config.toml.

    A URL always passes, since its service may be started later.
    """
    if isinstance(target, str) and "://" in target:
        return None
    if shutil.which(sys.executable) is None:
        return (
            f"this node's Python no longer exists ({sys.executable}): reinstall Econode, and start"
            " it again"
        )
    if isinstance(target, tuple):
        program = resolve_program(target[0], folder) if target else ""
        if shutil.which(program):
            return None
        return f"there is no program {program}"
    module = target.partition(":")[0]
    if _has_module(module, folder):
        return None
    return f"there is no Python module {module}"


def resolve_program(program: str, folder: Path) -> str:
    """Resolve a path with a slash from `folder`, that of config.toml. A bare name is unchanged."""
    return str(folder / program) if "/" in program else program


def _has_module(name: str, folder: Path) -> bool:
    if name.partition(".")[0] in sys.builtin_module_names:
        return True
    try:
        return _find_module(name, folder) is not None
    except OSError:  # unreadable for now: a run will show any error
        return True


def _find_module(name: str, folder: Path) -> importlib.machinery.ModuleSpec | None:
    """Find a module as a worker process would, without importing its parents. Raises OSError."""
    search_paths: list[str] | None = [_PROJECT, str(folder), *sys.path, *site.getsitepackages()]
    qualified_name = ""
    spec = None
    for part in name.split("."):
        qualified_name = f"{qualified_name}.{part}" if qualified_name else part
        if search_paths is None:  # the parent is not a package
            return None
        spec = importlib.machinery.PathFinder.find_spec(qualified_name, search_paths)
        if spec is None:
            return None
        search_paths = spec.submodule_search_locations and list(spec.submodule_search_locations)
    return spec


@functools.lru_cache(maxsize=256)  # called every few seconds; `version` changes with the file
def _find_source_flaw(source: Path, version: tuple[int, int], name: str) -> str | None:
    """Why the module cannot have a function `name`, judging by its source; None if it may."""
    try:
        tree = ast.parse(source.read_bytes())
    except SyntaxError as error:
        return f"{source}, line {error.lineno}: {error.msg}"
    except OSError, ValueError, RecursionError:  # a run will show any error
        return None
    names = set(_list_names(tree))
    if name in names or names & _DYNAMIC_DEFINERS:
        return None
    return f"{source} has no function {name}"


def _list_names(tree: ast.AST) -> Iterator[str]:
    """Names that are defined, imported or used anywhere in a module."""
    for node in ast.walk(tree):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
            yield node.name
        elif isinstance(node, ast.Name):
            yield node.id
        elif isinstance(node, ast.alias):
            yield node.asname or node.name.partition(".")[0]
