"""Makes another machine's output safe to show on a terminal."""

import codecs
import re

_CONTROL_SEQUENCE = re.compile(
    r"\x1b\[[0-?]{0,64}[ -/]{0,4}[@-~]"  # CSI: colours and cursor movement
    r"|\x1b[\]PX^_][^\x07\x1b\n]{0,512}(?:\x07|\x1b\\)"  # control strings, such as a window title
    r"|\x1b[()][ -~]"  # choice of a character set
    r"|[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f]"  # control characters but tab, LF and CR
)
_UNFINISHED_CHARS_MAX = 70
_UNFINISHED = re.compile(r"\x1b(?:\[[0-?]{0,64})?\Z")
_ALLOWED = re.compile(r"\x1b\[[0-9;:]*m|\x1b\[[0-9]{0,3}[CDGK]|\x08")
"""Colours, and movement within the line."""
_NEWLINE_OR_CURSOR_UP = re.compile(r"\n|\x1b\[([0-9]{0,3})A")


class TerminalFilter:
    """Keeps text, colours, and what progress bars need. The cursor cannot move above the first line
    that came through. With `is_plain`, only text is kept."""

    def __init__(self, is_plain: bool = False) -> None:
        self._decoder = codecs.getincrementaldecoder("utf-8")("replace")
        self._is_plain = is_plain
        self._unfinished_sequence = ""
        self._cursor_line = 0

    def feed(self, data: bytes) -> str:
        text = self._unfinished_sequence + self._decoder.decode(data)
        unfinished = _UNFINISHED.search(text, max(0, len(text) - _UNFINISHED_CHARS_MAX))
        end = unfinished.start() if unfinished else len(text)
        self._unfinished_sequence = text[end:]
        return _NEWLINE_OR_CURSOR_UP.sub(
            self._limit_movement, _CONTROL_SEQUENCE.sub(self._filter_sequence, text[:end])
        )

    def _filter_sequence(self, match: re.Match[str]) -> str:
        is_allowed = _ALLOWED.fullmatch(match[0]) or _NEWLINE_OR_CURSOR_UP.fullmatch(match[0])
        return match[0] if is_allowed and not self._is_plain else ""

    def _limit_movement(self, match: re.Match[str]) -> str:
        if match[0] == "\n":
            self._cursor_line += 1
            return "\n"
        lines = min(self._cursor_line, int(match[1] or 1))
        self._cursor_line -= lines
        return f"\x1b[{lines}A" if lines else ""
