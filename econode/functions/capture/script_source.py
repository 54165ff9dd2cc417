"""Finds the names that a spawned worker has, since it runs the script's top level again."""

import ast
import linecache
import sys


def list_unguarded() -> set[str] | None:
    """The names that the script defines outside `if __name__ == "__main__"`.

    A spawned process has these too. Returns None if there is no such guard, since running the
    script again would then repeat its work.
    """
    path = getattr(sys.modules["__main__"], "__file__", None)
    if not path or (tree := _parse("".join(linecache.getlines(path)))) is None:
        return None
    unguarded = [statement for statement in tree.body if not _is_guard(statement)]
    if len(unguarded) == len(tree.body) or path.endswith("/__main__.py"):
        return None
    guards = [statement for statement in tree.body if _is_guard(statement)]
    return _list_bound(unguarded) - _list_bound(guards)


def _is_guard(statement: ast.stmt) -> bool:
    return isinstance(statement, ast.If) and "__name__" in ast.unparse(statement.test)


def _list_bound(statements: list[ast.stmt]) -> set[str]:
    """Return the names of the functions, classes and plain variables that these statements define.
    Nested blocks are ignored, except directly under a `__name__` guard."""
    inner = (
        child
        for statement in statements
        if _is_guard(statement)
        for child in ast.iter_child_nodes(statement)
    )
    names = set()
    for statement in (*statements, *inner):
        if isinstance(statement, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
            names.add(statement.name)
        elif isinstance(statement, ast.Assign):
            names.update(target.id for target in statement.targets if isinstance(target, ast.Name))
    return names


def _parse(text: str) -> ast.Module | None:
    try:
        return ast.parse(text)
    except (SyntaxError, ValueError):  # the file has been edited
        return None
