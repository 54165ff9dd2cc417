"""Bytes of a file as the text that a person saw: editors and shells put a byte order mark in front,
write UTF-16, end lines with CR LF, or leave zero bytes behind. The file itself shows all of that.
"""

import re

MARKS = (
    (b"\xef\xbb\xbf", "utf-8"),
    (b"\xff\xfe\0\0", "utf-32-le"),
    (b"\0\0\xfe\xff", "utf-32-be"),
    (b"\xff\xfe", "utf-16-le"),
    (b"\xfe\xff", "utf-16-be"),
)
_UNMARKED = (
    (re.compile(rb"[^\0]\0\0\0", re.DOTALL), "utf-32-le"),
    (re.compile(rb"\0\0\0[^\0]", re.DOTALL), "utf-32-be"),
    (re.compile(rb"[^\0]\0", re.DOTALL), "utf-16-le"),
    (re.compile(rb"\0[^\0]", re.DOTALL), "utf-16-be"),
)
"""Our texts begin with an ASCII character, so that its zero bytes tell the width of all."""
_CONTROLS = re.compile(r"[\x00-\x08\x0e-\x1f]")


class NotText(ValueError):
    """The bytes are no text in `encoding`, from `line` on."""

    def __init__(self, encoding: str, line: int) -> None:
        super().__init__(
            f"line {line} is not {encoding} text: perhaps it is in an old code page, "
            "or no text at all"
        )
        self.line = line


def decode(data: bytes) -> str:
    """The text, lines ended by LF. Raises NotText."""
    mark, encoding = next((each for each in MARKS if data.startswith(each[0])), (b"", ""))
    if not encoding:
        encoding = next((name for form, name in _UNMARKED if form.match(data)), "utf-8")
    # What a program left behind is less than one character, or zeros that fill up a block.
    width = {"utf-8": 1, "utf-16": 2, "utf-32": 4}[encoding[:6]]
    body = data[len(mark) :]
    try:
        text = body[: len(body) - len(body) % width].decode(encoding)
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start + len(mark)) + 1
        raise NotText(encoding[:6].upper(), line) from None
    return text.rstrip("\0").replace("\r\n", "\n").replace("\r", "\n")


def normalise_list(data: bytes) -> bytes:
    """A list of lines as UTF-8 with LF, however it was saved. Bytes that are no text, or text in an
    old code page, stay as they are."""
    try:
        text = decode(data)
    except NotText:
        return data
    is_unmarked_wide = b"\0" in data and not data.startswith(tuple(mark for mark, _ in MARKS))
    if _CONTROLS.search(text) or (is_unmarked_wide and "\n" not in text):
        return data
    return text.encode()
