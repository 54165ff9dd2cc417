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


_SCREEN_SEQUENCE = re.compile(
    r"\x1b\[[0-?]{0,64}[ -/]{0,4}[@-~]"
    r"|\x1b[\]PX^_][^\x07\x1b\n]{0,512}(?:\x07|\x1b\\)"
    r"|\x1b[ -/]?[0-~]"
    r"|[\x00-\x06\x0e-\x1f\x7f-\x9f]"
)
_SCREEN_UNFINISHED = re.compile(
    r"\x1b(?:\[[0-?]{0,64}[ -/]{0,4}|[ -/]|[\]PX^_][^\x07\x1b\n]{0,512}\x1b?)?\Z"
)
_SCREEN_UNFINISHED_CHARS_MAX = 520
_DRAWING = re.compile(
    r"\x1b\[[0-9;:]*m"  # colours
    r"|\x1b\[[0-9]{0,4}(?:;[0-9]{0,4})?[@A-IK-MPSTXZ`abdefr]"  # moving, erasing and scrolling
    r"|\x1b\[[012]?J|\x1b\[[su]|\x1b\[4[hl]|\x1b\[[0-6] q"  # 3J would erase the user's history
    r"|\x1b[78=>DEM]|\x1b\([0B]"
)
_MODE_CHANGE = re.compile(r"\x1b\[\?([0-9;]+)([hl])")
_OTHER_SCREEN = "1049"
_MODES = ("1", "7", "12", "25", "2004", _OTHER_SCREEN)
"""Arrow keys, wrapping, the cursor's blinking and visibility, and the marking of pasted text."""
_RESET = "\x1b[0m\x1b(B\x1b>\x1b[4l\x1b[0 q\x1b[?1l\x1b[?7h\x1b[?25h\x1b[?2004l\x1b7\x1b[r\x1b8"


class ScreenFilter:
    """Keeps what full-screen programs draw with. It drops all that makes a terminal answer, since
    an answer is input, and all that reaches the clipboard, the title or the keys' meaning."""

    FULL_RESET = f"{_RESET}\x1b[?{_OTHER_SCREEN}l"

    def __init__(self) -> None:
        self._decoder = codecs.getincrementaldecoder("utf-8")("replace")
        self._unfinished_sequence = ""
        self._has_other_screen = False

    def feed(self, data: bytes) -> str:
        text = self._unfinished_sequence + self._decoder.decode(data)
        start = max(0, len(text) - _SCREEN_UNFINISHED_CHARS_MAX)
        unfinished = _SCREEN_UNFINISHED.search(text, start)
        end = unfinished.start() if unfinished else len(text)
        self._unfinished_sequence = text[end:]
        return _SCREEN_SEQUENCE.sub(self._filter_sequence, text[:end])

    def render_reset(self) -> str:
        """The sequences that undo whatever has come through."""
        return f"\x1b[?{_OTHER_SCREEN}l{_RESET}" if self._has_other_screen else _RESET

    def _filter_sequence(self, match: re.Match[str]) -> str:
        if (change := _MODE_CHANGE.fullmatch(match[0])) is None:
            return match[0] if _DRAWING.fullmatch(match[0]) else ""
        modes = [mode for mode in change[1].split(";") if mode in _MODES]
        if _OTHER_SCREEN in modes:
            self._has_other_screen = change[2] == "h"
        return "".join(f"\x1b[?{mode}{change[2]}" for mode in modes)
