"""Lays out tables. On a terminal each row takes one line; a pipe never loses any text."""

import os
import sys
from collections.abc import Sequence
from typing import Any

from econode.text.json_text import make_printable

_GAP = "  "
_PIPE_COLUMNS = 200
_READABLE_WIDTH = 20
"""Optional columns are left out before any text is cut below this width."""
_WIDTH_MIN = 13
"""No column is cut below this width, so that a short id stays whole."""


def is_on_screen() -> bool:
    """Whether a person reads standard output, in a window of limited width."""
    return "COLUMNS" in os.environ or sys.stdout.isatty()


def get_columns() -> int:
    """Columns of the terminal; wide when the output goes to a file or a program."""
    import shutil

    return shutil.get_terminal_size().columns if is_on_screen() else _PIPE_COLUMNS


class TextTable:
    """The texts of a table, by column. The first of each column is its title."""

    def __init__(self, head: Sequence[str], rows: Sequence[Sequence[Any]]) -> None:
        self._columns = [
            [
                title,
                *("" if row[index] is None else make_printable(str(row[index])) for row in rows),
            ]
            for index, title in enumerate(head)
        ]

    def fits(self, columns: int) -> bool:
        return _measure_line(list(map(_measure_column, self._columns))) <= columns

    def render(self) -> list[str]:
        return _align(self._columns, list(map(_measure_column, self._columns)))

    def render_within(self, columns: int, optional: Sequence[str]) -> list[str]:
        """Make the table fit, and say in a last line what that has cost.

        Empty columns go first, and then the `optional` ones in their order. Next the widest texts
        are cut. If that is not enough, columns go from the right.
        """
        shown = [column for column in self._columns if any(column[1:])] or self._columns[:]
        dropped = []
        for title in optional:
            if _measure_line(_limit_widths(shown, _READABLE_WIDTH)) > columns:
                dropped += [column[0] for column in shown if column[0] == title]
                shown = [column for column in shown if column[0] != title]
        while len(shown) > 1 and _measure_line(_limit_widths(shown, _WIDTH_MIN)) > columns:
            dropped.append(shown.pop()[0])
        widths = _limit_widths(shown, columns)
        least = _limit_widths(shown, _WIDTH_MIN)
        while _measure_line(widths) > columns and widths != least:
            cuttable = (index for index, width in enumerate(widths) if width > least[index])
            widths[max(cuttable, key=widths.__getitem__)] -= 1
        lines = _align(shown, widths)
        if dropped:
            lines.append(_cut(f"(a wider terminal or --json adds: {', '.join(dropped)})", columns))
        elif widths != list(map(_measure_column, shown)):
            lines.append(_cut("(a wider terminal or --json shows the whole texts)", columns))
        return lines


def _limit_widths(columns: list[list[str]], limit: int) -> list[int]:
    """The widths if texts are cut at `limit`. Titles and numbers are never cut."""
    widths = []
    for column in columns:
        width = _measure_column(column)
        widths.append(width if _is_numeric(column) else min(width, max(limit, len(column[0]))))
    return widths


def _align(columns: list[list[str]], widths: list[int]) -> list[str]:
    padded = []
    for column, width in zip(columns, widths, strict=True):
        is_numeric = _is_numeric(column)
        cells = (_cut(cell, width) for cell in column)
        pads = ((cell, " " * (width - _measure(cell))) for cell in cells)
        padded.append([pad + cell if is_numeric else cell + pad for cell, pad in pads])
    return [_GAP.join(row).rstrip() for row in zip(*padded, strict=True)]


def _cut(text: str, width: int) -> str:
    if _measure(text) <= width:
        return text
    text = text[: width - 1]
    while text and _measure(text) >= width:
        text = text[:-1]
    return f"{text}…"


def _measure(text: str) -> int:
    """The cells of a terminal that a text fills: two for a wide character, none for an accent."""
    if text.isascii():
        return len(text)
    from rich.cells import cell_len  # slow to import

    return cell_len(text)


def _measure_column(column: list[str]) -> int:
    return max(map(_measure, column))


def _measure_line(widths: list[int]) -> int:
    return sum(widths) + len(_GAP) * (len(widths) - 1)


def _is_numeric(column: list[str]) -> bool:
    cells = column[1:]
    return bool(cells) and all(x.lstrip("-").replace(".", "", 1).isdigit() for x in cells if x)
