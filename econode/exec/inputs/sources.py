"""Reads the inputs of `econode exec --each`."""

import difflib
import glob
import os
import sys
from collections.abc import Iterable, Mapping, Sequence
from contextlib import nullcontext
from pathlib import Path
from typing import NamedTuple

from econode.exec.inputs.placeholders import NO_COLUMNS, list_braced_words
from econode.exec.inputs.tables import COLUMN_NUMBER, TableRow, fit_locale, parse_table, split_names
from econode.plain_text import to_utf8
from econode.problem import Problem
from econode.project.filtering import RESULTS_FOLDER
from econode.text.wording import Text, flag

LIST_BYTES_MAX = 128 << 20
LIST_LINES_MAX = 1_000_000
_QUOTING_HINT = "put a pattern in quotes, as in " + flag("--each", "*.csv")
_SIMILARITY_MIN = 0.75
"""The `difflib` ratio from which a word in braces counts as a misspelled column name."""


class EachInput(NamedTuple):
    """One input of `--each`: a line, a path, or a row of a table."""

    text: str
    """The value of {}, and the input's name in messages and for --resume."""
    columns: Mapping[str, str]
    """The row's values by "1", "2", ... and by header name. Empty without --columns."""


def read_inputs(source: str, argv: Sequence[str], has_columns: bool = False) -> list[EachInput]:
    """The lines or rows of a file or of standard input (-), or the matches of a pattern.

    Raises Problem.
    """
    if "--" in argv and os.path.isfile(argv[0]) and not os.access(argv[0], os.X_OK):
        remedy = (
            "give " + flag("--columns") + " one CSV or TSV file" if has_columns else _QUOTING_HINT
        )
        raise Problem("invalid-request", "the shell has expanded the pattern", remedy=remedy)
    is_file = source == "-" or (os.path.exists(source) and not os.path.isdir(source))
    if is_file:
        return parse_inputs(_read_bytes(source), source, argv, has_columns)
    if has_columns:
        raise _make_missing_table_problem(source)
    matches = sorted(glob.glob(os.path.expanduser(source), recursive=True))
    paths = (path for path in matches if RESULTS_FOLDER not in Path(path).parts[:-1])
    return require_inputs([f"./{path}" if path.startswith("-") else path for path in paths], source)


def parse_inputs(
    data: bytes, source: str, argv: Sequence[str], has_columns: bool
) -> list[EachInput]:
    """The lines or rows in the content of the file `source`. Raises Problem."""
    if has_columns:
        name = "standard input" if source == "-" else source
        rows = parse_table(data, name, list_braced_words(argv))
        return [EachInput(row.format_line(), row) for row in rows]
    data = to_utf8(data)
    if b"\0" in data:
        detail = f"expected lines of text in {source}, got binary data"
        raise Problem("invalid-request", detail, remedy=_QUOTING_HINT)
    return require_inputs([os.fsdecode(x) for x in data.splitlines() if x.strip()], source)


def require_inputs(texts: Sequence[str], source: str) -> list[EachInput]:
    if not texts:
        detail = f"expected a pattern with matches, or a file of lines, got {source!r}"
        raise Problem("no-input", detail, where=flag("--each"))
    return make_inputs(texts)


def make_inputs(texts: Iterable[str]) -> list[EachInput]:
    return [EachInput(fit_locale(text), NO_COLUMNS) for text in texts]


def list_hints(argv: Sequence[str], inputs: Sequence[EachInput], has_columns: bool) -> list[Text]:
    """Lines that tell the user how the table was read, and which placeholders stay unfilled."""
    if not inputs:
        return []
    words = list_braced_words(argv)
    text, columns = inputs[0]
    if not has_columns:
        fields = split_names(text)
        unfilled = [word for word in words if COLUMN_NUMBER.fullmatch(word) or word in fields]
        return [
            f"{{{word}}} stays as it is; "
            + flag("--columns")
            + " reads the inputs as a table and fills it"
            for word in unfilled
        ]
    header = [key for key in columns if not COLUMN_NUMBER.fullmatch(key)]
    notes: Sequence[str] = []
    if isinstance(columns, TableRow):  # a short first row lacks some names
        header = [key for key in columns.layout.numbers if not COLUMN_NUMBER.fullmatch(key)]
        notes = columns.layout.notes
    unknown = [word for word in words if word not in columns]
    return [
        _describe_header(header, words, text),
        *notes,
        *_list_misspellings(unknown, header or columns.values()),
    ]


def _read_bytes(source: str) -> bytes:
    try:
        with nullcontext(sys.stdin.buffer) if source == "-" else open(source, "rb") as file:
            data = file.read(LIST_BYTES_MAX + 1)
    except OSError as error:
        detail = f"expected a readable file, got {source!r}: {error.strerror}"
        raise Problem(
            "no-input", detail, where=flag("--each"), remedy="check its permissions"
        ) from None
    if len(data) > LIST_BYTES_MAX or max(map(data.count, (b"\n", b"\r"))) > LIST_LINES_MAX:
        detail = (
            f"expected at most {LIST_LINES_MAX:,} lines and {LIST_BYTES_MAX >> 20} MiB"
            f" of inputs, got more in {'standard input' if source == '-' else source}"
        )
        remedy = "split the list, or give each run several inputs"
        raise Problem("too-large", detail, where=flag("--each"), remedy=remedy)
    return data


def _make_missing_table_problem(source: str) -> Problem:
    expected = "expected a CSV or TSV file for " + flag("--columns")
    if any(character in source for character in "*?["):
        remedy = (
            "name one file, or leave out "
            + flag("--columns")
            + " to run the command for each match"
        )
        return Problem("invalid-request", expected + f", got the pattern {source!r}", remedy=remedy)
    found = "is a folder" if os.path.isdir(source) else "does not exist"
    detail = expected + f", got {source!r}, which {found}"
    return Problem(
        "no-input", detail, where=flag("--each"), remedy="name a file, or - to read a pipe"
    )


def _describe_header(header: Sequence[str], words: Sequence[str], first_text: str) -> str:
    """The hint that says whether the first row is a header, and how to get the other reading."""
    if not header:
        return (
            f"the first row was taken as an input, not as a header: {first_text[:80]}; "
            "if it is a header, use one of its fields as {name}, or remove the row"
        )
    taken = f"the first row was taken as a header: {', '.join(header)}"
    if any(word in header for word in words):
        return taken
    return f"{taken}; to run it as an input, add a row of names above it and use one as {{name}}"


def _list_misspellings(words: Sequence[str], names: Iterable[str]) -> list[str]:
    """A hint for each word in braces that names no column, but resembles a name."""
    by_folded = {name.casefold(): name for name in names}
    return [
        f"{{{word}}} names no column and stays as it is; did you mean {{{by_folded[match]}}}?"
        for word in words
        for match in difflib.get_close_matches(word.casefold(), by_folded, 1, _SIMILARITY_MIN)
    ]
