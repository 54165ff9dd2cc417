"""Decodes text files however they were saved: with a byte order mark, in UTF-16 or UTF-32, with CR
LF line endings, or padded with zero bytes."""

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
"""Patterns that detect UTF-16 and UTF-32 without a byte order mark, from the zero bytes of the
first character, which is assumed to be ASCII."""
_CONTROLS = re.compile(r"[\x00-\x08\x0e-\x1f]")


class NotText(ValueError):
    """A file's bytes are not valid text. The error is a `ValueError`.

    Args:
        encoding: The encoding that was tried, such as `"UTF-8"`.
        line: The number of the first invalid line, counted from 1. Also an attribute.
    """

    def __init__(self, encoding: str, line: int) -> None:
        super().__init__(
            f"line {line} is not {encoding} text: perhaps it is in an old code page, "
            "or the file is binary"
        )
        self.line = line


def decode(data: bytes) -> str:
    """Decode the content of a text file in UTF-8, UTF-16 or UTF-32, with or without a byte order
    mark.

    Args:
        data: The file's bytes.

    Returns:
        The text, with LF line endings and without trailing zero bytes.

    Raises:
        NotText: The bytes are not valid in the detected encoding.
    """
    mark, encoding = _detect_encoding(data)
    family = encoding.removesuffix("-le").removesuffix("-be")
    # Ignore trailing bytes that are too few for a character, and zeros that pad the file.
    width = {"utf-8": 1, "utf-16": 2, "utf-32": 4}[family]
    body = data[len(mark) :]
    try:
        text = body[: len(body) - len(body) % width].decode(encoding)
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start + len(mark)) + 1
        raise NotText(family.upper(), line) from None
    return text.rstrip("\0").replace("\r\n", "\n").replace("\r", "\n")


def _detect_encoding(data: bytes) -> tuple[bytes, str]:
    """Return a file's byte order mark, which may be empty, and its encoding."""
    for mark, encoding in MARKS:
        if data.startswith(mark):
            return mark, encoding
    return b"", next((name for pattern, name in _UNMARKED if pattern.match(data)), "utf-8")


def normalise_list(data: bytes) -> bytes:
    """Convert a file of lines to UTF-8 with LF line endings.

    Binary data and text in a legacy code page are returned unchanged.
    """
    try:
        text = decode(data)
    except NotText:
        return data
    is_unmarked_wide = b"\0" in data and not data.startswith(tuple(mark for mark, _ in MARKS))
    if _CONTROLS.search(text) or (is_unmarked_wide and "\n" not in text):
        return data
    return text.encode()
