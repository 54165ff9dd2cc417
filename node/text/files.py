"""Reads text files that people wrote, and explains likely causes when a file cannot be parsed.

`econode/plain_text.py` does the decoding. Text in a legacy code page cannot be identified, so it is
refused, with the number of the offending line.
"""

import json
import re
from pathlib import Path
from typing import Any

from econode.plain_text import MARKS, NotText, decode
from node.machine.files import read_bounded
from node.problem import Problem

_QUOTES = "\u2018\u2019\u201a\u201c\u201d\u201e\u201f\u00ab\u00bb"
_TYPESET = {"\u00a0": "a no-break space"} | dict.fromkeys(_QUOTES, "a typographic quote")
_REPLACEMENT_CHARACTER = "\ufffd".encode()
LOOKED_AT_BYTES = 4096
_CBOR_ERROR_PREFIX = "cbor: "
"""Marks the message of an error about invalid CBOR (`identity.errors.InvalidCbor`)."""
_LINE_ENDS_MIN = 4
"""A binary file with at least this many line ends, all CR LF, must have been converted as text."""


def read_text(path: Path, size_max: int) -> str:
    """Read a text file, with line ends converted to LF. Raises Problem and OSError."""
    raw_size_max = 4 * size_max + 4  # up to 4 bytes per character, and a byte order mark
    return decode_text(read_bounded(path, raw_size_max), str(path), size_max)


def decode_text(data: bytes, where: str, size_max: int) -> str:
    """Decode `data` as `read_text` decodes a file. `where` names its source in errors."""
    try:
        text = decode(data)
    except NotText as error:
        location = f"{where}, line {error.line}"
        remedy = "save it as UTF-8"
        raise Problem("not-text", str(error), where=location, remedy=remedy) from None
    if len(text.encode(errors="replace")) > size_max:
        raise Problem(
            "too-large", f"the text is too large: more than {size_max} bytes", where=where
        )
    return text


def find_typeset(line: str) -> str:
    """Describe a typographic quote, no-break space or code fence in `line`; empty if none."""
    if line.startswith("```"):
        return "a code fence from a chat or a web page, ```"
    return next((f"{_TYPESET[char]}, {char!r}" for char in line if char in _TYPESET), "")


def explain_json(text: str, message: str) -> str:
    """Add the line number and the likely cause to a JSON parser's error message about `text`."""
    if not text.strip():
        return "the file is empty"
    match = re.search(r"\(byte (\d+)\)", message)
    if match is None:
        return message
    before = text.encode()[: int(match[1])].decode(errors="ignore")
    line_index = before.count("\n")
    line = text.split("\n")[line_index]
    typeset = find_typeset(line)
    cause = f": it holds {typeset}" if typeset else ""
    return f"{message}, line {line_index + 1}{cause}"


def explain_binary(data: bytes, message: str) -> str:
    """Improve the error `message` about the binary file `data`.

    Detects a file that an editor or a shell corrupted by saving it as text: that leaves a byte
    order mark, CR LF line ends or replacement characters.
    """
    line_ends = data.count(b"\n")
    has_only_crlf = line_ends >= _LINE_ENDS_MIN and data.count(b"\r\n") == line_ends
    if data.startswith(MARKS) or has_only_crlf or _REPLACEMENT_CHARACTER in data[:LOOKED_AT_BYTES]:
        return "the file was opened and saved as text, which corrupts it: copy the original file"
    if not data:
        return "the file is empty"
    return explain_change(message) if _CBOR_ERROR_PREFIX in message else message


def explain_change(message: str) -> str:
    """Wrap a parser's error `message` in the advice that the file is the wrong one, or damaged."""
    return f"it is the wrong file, or was changed or truncated in transit ({message})"


def parse_json(text: str) -> Any:
    """Parse JSON. Raises ValueError, also for a duplicate key, on which parsers may disagree."""

    def collect(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        members = dict(pairs)
        if len(members) < len(pairs):
            raise ValueError("a key appears twice in an object")
        return members

    return json.loads(text, object_pairs_hook=collect)
