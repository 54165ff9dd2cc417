"""Fills an input of `--each` into the command, so that its values arrive unchanged, and as data."""

import os
import re
from collections.abc import Mapping, Sequence
from functools import lru_cache
from types import MappingProxyType
from typing import NamedTuple

from econode.exec.inputs import limits, programs
from econode.exec.inputs.limits import Limit
from econode.exec.inputs.markers import MARKER, make_marker
from econode.exec.inputs.tables import TableRow
from econode.problem import Problem
from econode.text.wording import flag

NO_COLUMNS: Mapping[str, str] = MappingProxyType({})

_BRACED = re.compile(r"(?<!\$)\{([^{}]*)\}")
"""Matches a word in braces, but not the shell's own ${word}."""
_VARIABLES = {
    "": "ECONODE_INPUT",
    ".": "ECONODE_INPUT_ROOT",
    "/": "ECONODE_INPUT_NAME",
    "//": "ECONODE_INPUT_FOLDER",
    "/.": "ECONODE_INPUT_STEM",
    "#": "ECONODE_INPUT_NUMBER",
}


class _Template(NamedTuple):
    """An analysed command. The marker with the number `n` stands for `placeholders[n]`."""

    words: list[str]
    placeholders: list[str]
    references: dict[int, str]
    """As in `shell_quoting.Rewriting`."""
    limits: list[Limit]


def fill_placeholders(
    argv: Sequence[str],
    text: str,
    number: int,
    columns: Mapping[str, str] = NO_COLUMNS,
    entry_point: Sequence[str] = (),
) -> tuple[list[str], dict[str, str]]:
    """The command for one input, and its variables. Without placeholders, the input is appended.

    The seller puts an image's `entry_point` before it.
    Raises Problem if a value could run as code, or change on its way.
    """
    name = os.path.basename(text.rstrip("/"))
    values = {
        **columns,
        "": text,
        ".": os.path.splitext(text)[0],
        "/": name,
        "//": os.path.dirname(text.rstrip("/")) or ".",
        "/.": os.path.splitext(name)[0],
        "#": str(number),
    }
    variables = {**_name_column_variables(columns), **_VARIABLES}
    used = tuple(key for key in list_braced_words(argv) if key in columns)
    lead = programs.find_open_interpreter(entry_point)
    template = _analyse((*lead, *argv), used, has_columns=bool(columns))
    for limit in template.limits:
        key = template.placeholders[limit.number][1:-1]
        if not limit.values.allows(values[key]):
            raise _make_refusal(limit, key, values[key], variables[key], number)

    def fill(marker: re.Match[str]) -> str:
        placeholder = template.placeholders[int(marker[1])]
        reference = template.references.get(int(marker[1]))
        if reference is None:
            return values[placeholder[1:-1]]
        return reference % variables[placeholder[1:-1]] if reference else placeholder

    filled = [MARKER.sub(fill, word) for word in template.words[len(lead) :]]
    return filled, {variables[key]: value for key, value in values.items()}


def list_braced_words(argv: Sequence[str]) -> list[str]:
    """The distinct words in braces that could name a column, in the command's order."""
    words = (word for argument in argv for word in _BRACED.findall(argument))
    return [word for word in dict.fromkeys(words) if word not in _VARIABLES]


@lru_cache(maxsize=1)  # all inputs of a sweep have one command
def _analyse(argv: tuple[str, ...], used: tuple[str, ...], has_columns: bool) -> _Template:
    words, placeholders = _mark(argv, used)
    reading = programs.read_command(words)
    references: dict[int, str] = {}
    found = reading.limits
    for script in {script.position: script for script in reversed(reading.scripts)}.values():
        word = words[script.position]
        whole = MARKER.fullmatch(word)
        if whole and placeholders[int(whole[1])] == "{}" and not has_columns:
            if script.gets_variables:  # each line is itself a command
                references[int(whole[1])] = 'eval "$%s"'
        elif MARKER.search(word):
            from econode.exec.inputs.shell_quoting import rewrite_script  # loads the parser

            rewriting = rewrite_script(word, script.shell, script.gets_variables)
            words[script.position] = rewriting.text
            references |= rewriting.references
            found += rewriting.limits
    references |= {number: "" for number, text in enumerate(placeholders) if MARKER.match(text)}
    binding = [limit for limit in dict.fromkeys(found) if references.get(limit.number) != ""]
    return _Template(words, placeholders, references, binding)


def _mark(argv: Sequence[str], used: Sequence[str]) -> tuple[list[str], list[str]]:
    """The command with markers, and the text of each. Text that resembles a marker gets one too."""
    keys = "|".join(map(re.escape, [*_VARIABLES, *used]))
    placeholder = re.compile(rf"(?<!\$)\{{(?:{keys})\}}")
    words = argv if any(map(placeholder.search, argv)) else [*argv, "{}"]
    texts: list[str] = []

    def mark(match: re.Match[str]) -> str:
        texts.append(match[0])
        return make_marker(len(texts) - 1)

    return [re.sub(f"{placeholder.pattern}|{MARKER.pattern}", mark, x) for x in words], texts


def _name_column_variables(columns: Mapping[str, str]) -> dict[str, str]:
    """The environment variable of each column. A name shares the variable of its number."""
    numbers = columns.layout.numbers if isinstance(columns, TableRow) else {}
    return {key: f"ECONODE_COLUMN_{number}" for key, number in numbers.items()}


def _make_refusal(limit: Limit, key: str, value: str, variable: str, number: int) -> Problem:
    if limit.values is limits.NOTHING:
        detail = f"expected no placeholder {limit.place}, got {{{key}}}, whose value would be code"
    else:
        detail = (
            f"{{{key}}} stands {limit.place}, where a value could change what runs: "
            f"expected {limit.values.description}, got {value[:80]!r} in input {number}"
        )
    remedy = (
        f"in place of {{{key}}}, let the code read the environment variable {variable}, "
        "or give it the value as an argument of its own"
    )
    return Problem("invalid-request", detail, where=flag("--each"), remedy=remedy)
