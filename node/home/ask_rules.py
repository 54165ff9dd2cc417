"""Reads and renders ask.toml, the owner's rules for the command `econode ask`.

The rules decide how `ask` buys a result from other nodes and has it checked. The first rule that
fits a request applies.
"""

import json
import tomllib
from collections.abc import Sequence
from pathlib import Path

import msgspec

from node.problem import Problem
from node.text.files import find_typeset, read_text
from protocols.extras.ask.rules import RULES, AskRule

RULES_BYTES_MAX = 16 * 1024
_REMEDY = (
    "correct it (docs/extras/ask.md has the columns), or delete the file to get the built-in rules"
)


def load_rules(path: Path) -> Sequence[AskRule]:
    """The rules in the file, or the built-in rules if the file is missing. Raises Problem."""
    try:
        text = read_text(path, RULES_BYTES_MAX)
    except OSError as error:
        if isinstance(error, FileNotFoundError) and not path.is_symlink():
            return RULES
        raise _make_problem(f"cannot read: {error.strerror}", str(path)) from None
    try:
        document = tomllib.loads(text)
    except (ValueError, RecursionError) as error:
        typographic_char = find_typeset(text)
        detail = f"{error}: it holds {typographic_char}" if typographic_char else str(error)
        raise _make_problem(detail, str(path)) from None
    rows = document.pop("rules", None)
    if document or not isinstance(rows, list) or not rows:
        raise _make_problem("the file must contain only `rules`, a list of rows", str(path))
    rules: dict[str, AskRule] = {}
    for number, row in enumerate(rows, 1):
        where = f"{path}, rule {number}"
        try:
            rule = msgspec.convert(row, AskRule)
        except msgspec.ValidationError as error:
            raise _make_problem(str(error).replace(" - at `$.", " in `"), where) from None
        if rule.name in rules:
            raise _make_problem(f"two rules are called {rule.name!r}", where)
        rules[rule.name] = rule
    return tuple(rules.values())


def render_rules(rules: Sequence[AskRule]) -> list[str]:
    """The lines of a file with these rules."""
    head = "# The first row that fits a request decides. docs/extras/ask.md explains the columns."
    return [head, "rules = [", *map(_render_rule, rules), "]"]


def _render_rule(rule: AskRule) -> str:
    columns = msgspec.to_builtins(rule).items()
    cells = (f"{name} = {json.dumps(value, ensure_ascii=False)}" for name, value in columns)
    return f"  {{ {', '.join(cells)} }},"


def _make_problem(detail: str, where: str) -> Problem:
    detail = f"the rules for `ask` are invalid: {detail}"
    return Problem("invalid-rules", detail, where=where, remedy=_REMEDY, status=409)
