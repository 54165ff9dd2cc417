"""Finds the line of each key in config.toml, in one pass over its statements."""

import tomllib
from collections.abc import Iterator
from typing import Any

Trail = tuple[str | int, ...]
"""The path to a value in the file, such as ("network", "listen", 0)."""


def find_lines(text: str) -> dict[Trail, int]:
    """Map each table and key of a valid TOML text to the line on which it begins.

    Elements of arrays are included only if they are tables, such as [[capability]].
    """
    lines: dict[Trail, int] = {}
    array_lengths: dict[Trail, int] = {}
    table: Trail = ()
    for line, statement, values in _split_statements(text):
        if not statement.lstrip().startswith("["):
            for trail in _walk(values):
                lines.setdefault((*table, *trail), line)
            continue
        header_names = list(_walk(values))[-1]
        table = ()
        for name in header_names:
            table = (*table, name)
            is_last_name = len(header_names) == len(_drop_indexes(table))
            if statement.lstrip().startswith("[[") and is_last_name:  # a new array element
                array_lengths[table] = array_lengths.get(table, 0) + 1
            lines.setdefault(table, line)
            if table in array_lengths:
                table = (*table, array_lengths[table] - 1)
                lines.setdefault(table, line)
    return lines


def find_line(text: str, trail: Trail) -> int | None:
    """The line of the key at `trail`, or else of the nearest enclosing key or table in the text."""
    lines = find_lines(text)
    for end in range(len(trail), 0, -1):
        if trail[:end] in lines:
            return lines[trail[:end]]
    return None


def _split_statements(text: str) -> Iterator[tuple[int, str, dict[str, Any]]]:
    """Yield each TOML statement as (first line, text, parsed value).

    A statement that spans lines can end only on a line with a closing bracket or quotes.
    """
    statement = ""
    first = 1
    for number, line in enumerate(text.split("\n"), 1):
        if not statement:
            if not line or line.startswith("#"):  # most of a config.toml
                continue
            first = number
        statement += f"{line}\n"
        if first < number and not any(mark in line for mark in ("]", "}", '"""', "'''")):
            continue
        try:
            values = tomllib.loads(statement)
        except tomllib.TOMLDecodeError:
            continue
        if values:
            yield first, statement, values
        statement = ""


def _walk(values: dict[str, Any]) -> Iterator[Trail]:
    """The paths to all tables and keys. If there is only one branch, the deepest comes last."""
    for name, value in values.items():
        yield (name,)
        inner = value[0] if isinstance(value, list) and value else value
        if isinstance(inner, dict):
            yield from ((name, *trail) for trail in _walk(inner))


def _drop_indexes(trail: Trail) -> Trail:
    return tuple(name for name in trail if isinstance(name, str))
