"""Parses the CSV or TSV table of `econode exec --each FILE --columns`."""

import codecs
import csv
import io
import json
import os
import re
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from econode.plain_text import to_utf8
from econode.problem import Problem
from econode.text.wording import Text, flag

COLUMN_NUMBER = re.compile(r"[1-9][0-9]{0,8}")

_SAMPLE_CHARACTERS = 1 << 20
"""The length of the file's beginning from which the delimiter is chosen."""
_TITLE_ROWS_MAX = 10
_DELIMITERS = {"\t": "tabs", ",": "commas", ";": "semicolons"}
_WORKBOOK_SUFFIXES = (".xlsx", ".xlsm", ".xlsb", ".xls", ".ods", ".numbers")
_WORKBOOK_SIGNATURES = (b"PK\x03\x04", b"\xd0\xcf\x11\xe0")
_MISSING_VALUES = frozenset(("", "-", "na", "n/a", "#n/a", "nan", "null", "none", "inf"))
_TOTAL_LABELS = frozenset(("total", "totals", "grand total", "sum", "summe", "gesamt"))
_QUOTED = r'"[^"]*(?:""[^"]*)*"'
_QUOTED_FIELD = re.compile(rf"(?<![^\t,;\n]) *{_QUOTED} *(?![^\t,;\n])")
_QUOTED_TSV_FIELD = re.compile(r'(?<![^\t\n])"[^"\n]*(?:""[^"\n]*)*"(?=[\t\n])')
_SEP_LINE = re.compile(r'("?)sep=([^\w\n "])\1[\t,; ]*(?=\n)', re.IGNORECASE)
_SPLITTING_COMMA = re.compile(r"(?<!\d),(?! )|,(?![\d ])")
"""Matches a comma that is neither a decimal comma nor punctuation, as in `Doe, Jo`."""
_NUMERIC = re.compile(r"[-+$€£(]{0,2}[.,]?\d[\d.,:/'\s-]*(?:[eE][-+]?\d+)?[%€)]?")
"""Matches numbers, amounts, dates and times."""
_NEEDS_QUOTES = re.compile(r'[,"]')
_CONTROL = re.compile(r"[\x00-\x1f\x7f-\x9f\u2028\u2029]")
_QUOTE_REMEDY = 'put the whole value in quotes, and write each quote inside it as ""'
_SAVE_REMEDY = 'save the sheet as "CSV UTF-8", and give that file to ' + flag("--each")


class TableLayout(NamedTuple):
    """The properties that all rows of a table share."""

    numbers: Mapping[str, int]
    """The column number of "1", "2", ... and of each header name."""
    notes: Sequence[str]
    """Hints about the choices made in parsing the file."""


class TableRow(Mapping[str, str]):
    """A row's values, by column number and by header name."""

    __slots__ = ("_values", "layout")

    def __init__(self, values: Sequence[str], layout: TableLayout) -> None:
        self._values = values
        self.layout = layout

    def __getitem__(self, key: str) -> str:
        number = self.layout.numbers[key]
        if number > len(self._values):
            raise KeyError(key)
        return self._values[number - 1]

    def __iter__(self) -> Iterator[str]:
        width = len(self._values)
        return (key for key, number in self.layout.numbers.items() if number <= width)

    def __len__(self) -> int:
        return sum(1 for _ in self)

    def __repr__(self) -> str:
        return repr(dict(self))

    def format_line(self) -> str:
        """The row as one line of CSV that depends only on the values, whatever the file's dialect.

        `--resume` compares these lines, so changing the format makes finished rows run again.
        """
        return ",".join(map(_quote, self._values[: _count_filled(self._values)]))


class _Record(NamedTuple):
    line: int
    values: tuple[str, ...]


def parse_table(data: bytes, source: str, keys: Collection[str]) -> list[TableRow]:
    """The data rows of a table. `keys` are the words that the command has in braces.

    Raises Problem, also if a row lacks a column that the command uses.
    """
    notes: list[str] = []
    names = {key for key in keys if not COLUMN_NUMBER.fullmatch(key)}
    text = fit_locale(_decode(data, source, notes))
    if declared := _SEP_LINE.match(text):
        text = text[declared.end() :]  # the line break stays, and with it the line numbers
        delimiter = declared[2]
    else:
        delimiter = _choose_delimiter(text, source, names, notes)
    records = _split(text, delimiter, source)
    if delimiter == "\t":
        _refuse_merged_rows(text, records, source)
    header, records = _take_header(records, names, notes)
    _refuse_other_case(header, records, names, source)
    if not records:
        found = "only a header" if header else "none"
        detail = f"expected rows of values in {source}, got {found}"
        raise Problem("no-input", detail, where=flag("--each"), remedy="add one row for each input")
    if not declared and delimiter not in text:
        _refuse_other_delimiters(text, source, keys)
    last = records[-1]
    if header and last.values[0].lower().rstrip(":") in _TOTAL_LABELS:
        notes.append(f"line {last.line} looks like a total, but is an input; remove it to skip it")
    used = _find_used_columns(header, keys, source)
    width = _check_widths(header, records, used, source, notes)
    numbers = {str(number): number for number in range(1, width + 1)}
    for number, name in enumerate(header, 1):
        if name and not COLUMN_NUMBER.fullmatch(name):
            numbers.setdefault(name, number)
    layout = TableLayout(numbers, notes)
    return [TableRow(record.values[:width], layout) for record in records]


def fit_locale(text: str) -> str:
    """Text that can be a command's argument: if the locale lacks a character, its UTF-8 bytes."""
    try:
        os.fsencode(text)
    except UnicodeEncodeError:
        return os.fsdecode(text.encode(errors="surrogateescape"))
    return text


def split_names(line: str) -> set[str]:
    """The names that a line would give as a header, with any of the usual delimiters."""
    splits = [line.split(delimiter) for delimiter in _DELIMITERS]
    return {_clean_name(field.strip().strip('"')) for fields in splits for field in fields}


def _decode(data: bytes, source: str, notes: list[str]) -> str:
    """The file's text, with every line ended by a line feed."""
    if data.startswith(_WORKBOOK_SIGNATURES) or source.lower().endswith(_WORKBOOK_SUFFIXES):
        raise _invalid(f"expected CSV or TSV in {source}, got a workbook", _SAVE_REMEDY)
    content = to_utf8(data)
    if b"\0" in content:
        raise _invalid(f"expected CSV or TSV in {source}, got binary data", _SAVE_REMEDY)
    content = content.replace(b"\r\n", b"\n").replace(b"\r", b"\n").removesuffix(b"\x1a")
    try:
        text = content.decode()
    except UnicodeDecodeError as error:
        line = content.count(b"\n", 0, error.start) + 1
        found = f"byte {content[error.start]:#x}"
        detail = f"line {line} of {source}: expected UTF-8, UTF-16 or Windows-1252, got {found}"
        text = content.decode("cp1252", "replace")
        if "\ufffd" in text or data.startswith(codecs.BOM_UTF8):
            raise _invalid(detail, _SAVE_REMEDY) from None
        notes.append(
            f"line {line} is not UTF-8, so the file was read as Windows-1252, with {found} as "
            f'{text[error.start]!r}; if that is wrong, save the file as "CSV UTF-8"'
        )
    return text.replace("\n\ufeff", "\n").lstrip("\ufeff") + "\n"  # `cat` leaves inner BOMs


def _choose_delimiter(text: str, source: str, names: set[str], notes: list[str]) -> str:
    """The delimiter that splits the rows most consistently. A single column gets the tab."""
    sample = _QUOTED_FIELD.sub("x", text[:_SAMPLE_CHARACTERS])
    lines = [line for line in sample.split("\n") if line.strip("\t,; ")]
    if not lines:
        return ","
    candidates = [delimiter for delimiter in _DELIMITERS if delimiter in lines[0]]
    first_line = text.lstrip().partition("\n")[0]
    if _clean_name(first_line.strip('"')) in names:
        return "\t"
    is_tsv = source.lower().endswith((".tsv", ".tab"))
    if is_tsv and "\t" in candidates:
        return "\t"
    # A delimiter that the first line lacks can still be right, if that line is a title.
    present = {x: sum(x in line for line in lines) for x in _DELIMITERS}
    candidates = [x for x in _DELIMITERS if x in candidates or 2 * present[x] >= len(lines)]

    def score(delimiter: str) -> tuple[bool, int, int]:
        fields = {_clean_name(field.strip().strip('"')) for field in first_line.split(delimiter)}
        counts = Counter(line.count(delimiter) for line in lines if delimiter in line)
        return bool(fields & names), present[delimiter], max(counts.values())

    scores = {delimiter: score(delimiter) for delimiter in candidates}
    best = [delimiter for delimiter in candidates if scores[delimiter] == max(scores.values())]
    if not best or "\t" in best:
        return "\t"
    is_european = ";" in best and not _SPLITTING_COMMA.search(sample)
    chosen = ";" if is_european else best[0]
    if is_tsv and scores[chosen][2] < max(2, len(lines)):
        return "\t"
    if is_tsv or len(best) > 1:
        other = "," if chosen == ";" else ";"
        change = "put each value in quotes" if is_tsv else f"add the first line sep={other}"
        notes.append(f"the rows were split at {_DELIMITERS[chosen]}; if that is wrong, {change}")
    return chosen


def _split(text: str, delimiter: str, source: str) -> list[_Record]:
    """Split text by the `csv` module, dropping blank rows and spaces outside quotes."""
    if f" {delimiter}" in text or " \n" in text:  # `csv` skips only the leading spaces
        ends = re.escape(delimiter) + r"\n"
        text = re.sub(rf"(?<![^{ends}]) *({_QUOTED})|(?<! ) +(?=[{ends}])", r"\1", text)
    reader = csv.reader(io.StringIO(text), delimiter=delimiter, skipinitialspace=True, strict=True)
    records = []
    line = 1
    try:
        for values in reader:
            if "".join(values).strip():
                records.append(_Record(line, tuple(values)))
            line = reader.line_num + 1
    except csv.Error as error:
        raise _explain(error, f"line {line} of {source}", reader.line_num) from None
    return records


def _refuse_merged_rows(text: str, records: Sequence[_Record], source: str) -> None:
    """Raise Problem if two stray quotes seem to join complete lines of a TSV into one value."""
    if '"' not in text or _QUOTED_TSV_FIELD.search(text):  # the file's writer uses quoting
        return
    merged = [line for line, values in records if any("\n" in x and "\t" in x for x in values)]
    if merged and len({line.count("\t") for line in text.split("\n") if line.strip()}) == 1:
        cause = "expected one row on each line, got quotes that join several rows into one value"
        remedy = f"{_QUOTE_REMEDY}; if the rows are one value, put another value in quotes too"
        raise _invalid(f"line {merged[0]} of {source}: {cause}", remedy)


def _explain(error: csv.Error, where: str, last_line: int) -> Problem:
    """The Problem for an error of the `csv` module in the row that begins at `where`."""
    remedy = _QUOTE_REMEDY
    if "limit" in str(error):
        limit = csv.field_size_limit()
        cause = f"expected at most {limit} characters in a value, got more, or an unclosed quote"
        remedy = "close the quote, or put the long value in a file and list its path"
    elif "end of data" in str(error):
        cause = "expected a closing quote, got the end of the file"
    else:
        cause = f"expected a delimiter after the closing quote on line {last_line}, got more text"
    return _invalid(f"{where}: {cause}", remedy)


def _take_header(
    records: list[_Record], names: set[str], notes: list[str]
) -> tuple[list[str], list[_Record]]:
    """The header's names, which are empty without a header, and the data rows."""
    start = _find_named_header(records, names)
    if start is None and not _looks_like_header(records):
        return [], records
    if start:
        notes.append(f"the title above the header on line {records[start].line} was skipped")
    first, *rest = records[start:]
    header = [_clean_name(value) for value in first.values]
    rows = [record for record in rest if record.values != first.values]
    if len(rows) < len(rest):
        line = next(record.line for record in rest if record.values == first.values)
        notes.append(f"rows that repeat the header were skipped, the first on line {line}")
    return header[: _count_filled(header)], rows


def _find_named_header(records: Sequence[_Record], names: set[str]) -> int | None:
    """The index of the row in which the command names a field.

    Only titles may precede that row: rows with fewer values, or that begin with #.
    """
    title_width = 0
    for index, (_, values) in enumerate(records[: _TITLE_ROWS_MAX + 1]):
        width = 1 if values[0].startswith("#") else sum(map(bool, values))
        if width > title_width and not names.isdisjoint(map(_clean_name, values)):
            return index
        title_width = max(title_width, width)
    return None


def _looks_like_header(records: Sequence[_Record]) -> bool:
    """Whether the first row is all text, unlike the rows below, and heads a numeric column."""
    if len(records) < 2:
        return False
    first = [value.strip() for value in records[0].values]
    if any(map(_NUMERIC.fullmatch, first)):
        return False
    columns: list[set[str]] = [set() for _ in first]
    for record in (x for x in records if x.values != records[0].values):
        for column, value in zip(columns, record.values, strict=False):
            column.add(value)
    has_numeric_column = False
    for name, column in zip(first, columns, strict=True):
        if name.lower() in _MISSING_VALUES:
            continue
        suffix = os.path.splitext(name)[1]
        if name in column or (suffix and any(value.endswith(suffix) for value in column)):
            return False
        values = [value for value in column if value.lower() not in _MISSING_VALUES]
        has_numeric_column |= bool(values) and all(map(_NUMERIC.fullmatch, values))
    return has_numeric_column


def _refuse_other_case(
    header: Sequence[str], records: Sequence[_Record], names: set[str], source: str
) -> None:
    """Raise Problem if a word in braces differs from a column's name only in its capitals."""
    rows = [header, *(x.values for x in records[: 0 if names & {*header} else _TITLE_ROWS_MAX + 1])]
    fields = {_clean_name(field).casefold(): _clean_name(field) for row in rows for field in row}
    for name in sorted(names.difference(header)):
        if (field := fields.get(name.casefold(), name)) != name:
            detail = f"expected a column named {name!r} in {source} for {{{name}}}, got {field!r}"
            remedy = f"write {{{field}}}; if the braces are no placeholder, write {{ {name} }}"
            raise _invalid(detail, remedy)


def _refuse_other_delimiters(text: str, source: str, keys: Collection[str]) -> None:
    """Raise Problem if a single column seems to be several, separated by spaces or bars."""
    sample = _QUOTED_FIELD.sub("x", text[:_SAMPLE_CHARACTERS])
    lines = [line.strip() for line in sample.split("\n") if line.strip()]
    if not lines or _clean_name(lines[0]) in keys:
        return
    for mark, label, remedy in (
        ("|", "bars", "add the first line sep=|"),
        (" ", "spaces", "separate the columns by tabs or commas, or quote a value with spaces"),
    ):
        words = [word.strip() for word in lines[0].split(mark) if word]
        later_numbers = map(str, range(2, len(words) + 1))
        is_used = len(words) > 1 and any(key in keys for key in (*words, *later_numbers))
        if is_used or (mark == " " and all("  " in line for line in lines)):
            expected = f"expected tabs, commas or semicolons between the columns of {source}"
            raise _invalid(f"{expected}, got {label}: {lines[0][:80]!r}", remedy)


def _find_used_columns(header: Sequence[str], keys: Collection[str], source: str) -> dict[int, str]:
    """The command's placeholder for each column number that it uses."""
    used = {}
    for key in sorted(keys):
        numbers = [number for number, name in enumerate(header, 1) if name == key]
        if COLUMN_NUMBER.fullmatch(key):
            numbers = [int(key)]
        if len(numbers) > 1:
            listed = " and ".join(map(str, numbers))
            detail = f"expected one column named {key!r} in {source}, got columns {listed}"
            raise _invalid(detail, f"rename one, or use a number, as in {{{numbers[0]}}}")
        if numbers:
            used[numbers[0]] = f"{{{key}}}"
    return used


def _check_widths(
    header: Sequence[str],
    records: Sequence[_Record],
    used: Mapping[int, str],
    source: str,
    notes: list[str],
) -> int:
    """The number of columns, without unused empty ones at the end. Raises Problem."""
    needed = max(used, default=0)
    widest = max(len(header), max(len(record.values) for record in records))
    if needed > widest:
        detail = f"expected {needed} columns in {source} for {used[needed]}, got {widest}"
        remedy = (
            f"use a column up to {{{widest}}}; "
            f"write a regular expression's count as {{{needed},{needed}}}"
        )
        raise _invalid(detail, remedy)
    width = max(len(header), needed)
    for line, values in records:
        if len(values) < needed:
            cause = f"expected {needed} columns for {used[needed]}, got {len(values)}"
            remedy = "add the value, or a delimiter for an empty value, or remove the line"
            raise _invalid(f"line {line} of {source}: {cause}", remedy)
        filled = _count_filled(values)
        if header and filled > len(header):
            cause = f"expected {len(header)} columns as in the header, got {filled}"
            remedy = "put quotes around a value that contains the delimiter, or name every column"
            raise _invalid(f"line {line} of {source}: {cause}", remedy)
        width = max(width, filled)
    first = records[0]
    uneven = next((x for x in records if len(x.values[:width]) != len(first.values[:width])), None)
    if uneven and not header:
        notes.append(
            f"line {uneven.line} has {len(uneven.values)} columns, but line {first.line} has "
            f"{len(first.values)}; put quotes around a value that contains the delimiter"
        )
    return width


def _count_filled(values: Sequence[str]) -> int:
    """The number of values, without empty ones at the end."""
    count = len(values)
    while count and not values[count - 1]:
        count -= 1
    return count


def _clean_name(field: str) -> str:
    return " ".join(field.split())


def _quote(value: str) -> str:
    """A value as a CSV field. One with control characters is escaped instead, as `$"a\\nb"`."""
    if _CONTROL.search(value):
        return f"${json.dumps(value)}"
    if _NEEDS_QUOTES.search(value):
        return '"' + value.replace('"', '""') + '"'
    return value


def _invalid(detail: str, remedy: Text) -> Problem:
    return Problem("invalid-request", detail, remedy=remedy)
