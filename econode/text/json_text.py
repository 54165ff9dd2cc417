"""Makes text safe to show: finds characters that hide text or change its direction, and escapes
them in JSON."""

import re
import shlex
from collections.abc import Iterable

_HIDDEN = re.compile(
    "[\x7f-\xa0\xad\u034f\u0600-\u0605\u061c\u06dd\u070f\u0890\u0891\u08e2\u115f\u1160\u17b4\u17b5"
    "\u180b-\u180f\u200b-\u200f\u2028-\u202f\u2060-\u206f\u2800\u3164\ud800-\udfff\ufeff\uffa0"
    "\ufff0-\ufffb\U000110bd\U000110cd\U00013430-\U0001343f\U0001bca0-\U0001bca3"
    "\U0001d173-\U0001d17a\U000e0000-\U000e0fff]"
)
_LINE_BREAK = re.compile(r"\r?\n[ \t]*")


def can_be_seen(text: str) -> bool:
    """Whether every character is visible or a plain space.

    Some printable characters are invisible, such as Hangul fillers and the empty braille cell.
    """
    return text.isprintable() and (text.isascii() or not _HIDDEN.search(text))


def escape_json(text: str) -> str:
    """Escape the invisible characters in JSON text.

    They occur only in strings, so no value changes.
    """
    if text.isascii() and "\x7f" not in text:
        return text
    return _HIDDEN.sub(_escape, text)


def escape_json_bytes(data: bytes) -> bytes:
    """Like `escape_json`, for JSON encoded as UTF-8."""
    if data.isascii() and b"\x7f" not in data:
        return data
    return escape_json(data.decode()).encode()


def _escape(match: re.Match[str]) -> str:
    units = match[0].encode("utf-16-be", "surrogatepass")
    return "".join(f"\\u{units[i]:02x}{units[i + 1]:02x}" for i in range(0, len(units), 2))


def make_printable(text: str) -> str:
    """Replace unprintable characters with `?`: names and errors may come from any peer."""
    return "".join(char if can_be_seen(char) else "?" for char in text)


def name_command(words: Iterable[str], chars_max: int) -> str:
    """A command on one line. A line break appears as `\\n`, without the next line's indentation."""
    line = _LINE_BREAK.sub(r"\\n", shlex.join(words))
    return make_printable(line[:chars_max].replace("\t", " "))
