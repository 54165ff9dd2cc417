"""Texts as people and their programs save them, which `econode/plain_text.py` reads; and what to
say of those that are none. An old code page, which no file shows, is refused with its line."""

import json
import re
from pathlib import Path
from typing import Any

from econode.plain_text import MARKS, NotText, decode
from node.machine.files import read_bounded
from node.problem import Problem

_QUOTES = "\u2018\u2019\u201a\u201c\u201d\u201e\u201f\u00ab\u00bb"
_TYPESET = {"\u00a0": "a no-break space"} | dict.fromkeys(_QUOTES, "a typographic quote")
_DAMAGED = "\ufffd".encode()
LOOKED_AT_BYTES = 4096
_NO_ENCODING = "cbor: "
"""What errors say of bytes that are no encoding of anything (`identity.errors.InvalidCbor`)."""
_ENDS_MIN = 4
"""So many line ends, all of them CR LF, are no chance."""


def read_text(path: Path, size_max: int) -> str:
    """The file's text, lines ended by LF. Raises Problem, and OSError."""
    return decode_text(read_bounded(path, 4 * size_max + 4), str(path), size_max)


def decode_text(data: bytes, where: str, size_max: int) -> str:
    """The text in `data`, as `read_text`."""
    try:
        text = decode(data)
    except NotText as error:
        place, remedy = f"{where}, line {error.line}", "save it as UTF-8"
        raise Problem("not-text", str(error), where=place, remedy=remedy) from None
    if len(text.encode(errors="replace")) > size_max:
        raise Problem(
            "too-large", f"the text is too large: more than {size_max} bytes", where=where
        )
    return text


def find_typeset(line: str) -> str:
    """What a word processor, a chat or a web page put where plain text belongs, or nothing."""
    if line.startswith("```"):
        return "a code fence from a chat or a web page, ```"
    return next((f"{_TYPESET[each]}, {each!r}" for each in line if each in _TYPESET), "")


def explain_json(text: str, message: str) -> str:
    """A JSON parser's message with the line, and the likely cause, of what it stumbled over."""
    if not text.strip():
        return "the file is empty"
    found = re.search(r"\(byte (\d+)\)", message)
    if found is None:
        return message
    before = text.encode()[: int(found[1])].decode(errors="ignore")
    line = text.split("\n")[before.count("\n")]
    typeset = find_typeset(line)
    return f"{message}, line {before.count(chr(10)) + 1}" + (
        f": it holds {typeset}" * bool(typeset)
    )


def explain_binary(data: bytes, message: str) -> str:
    """`message` about a file that should be no text, or that an editor or a shell took it for one:
    they leave a mark, or a sign for what they could not read, and the rest is lost."""
    marked = any(data.startswith(mark) for mark, _ in MARKS)
    ends = data.count(b"\n")
    has_new_ends = ends >= _ENDS_MIN and data.count(b"\r\n") == ends
    if marked or has_new_ends or _DAMAGED in data[:LOOKED_AT_BYTES]:
        return "the file was opened and saved as text, which corrupts it: copy the original file"
    if not data:
        return "the file is empty"
    return explain_change(message) if _NO_ENCODING in message else message


def explain_change(message: str) -> str:
    """`message` about bytes that have not the form of the file they should be."""
    return f"it is the wrong file, or was changed or truncated in transit ({message})"


def parse_json(text: str) -> Any:
    """The value of a JSON text. Raises ValueError, also where a name stands twice in an object:
    two readers could see two things in it."""

    def collect(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        found = dict(pairs)
        if len(found) < len(pairs):
            raise ValueError("a key appears twice in an object")
        return found

    return json.loads(text, object_pairs_hook=collect)
