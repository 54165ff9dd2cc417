"""Decodes text files however they were saved: with a byte order mark, in UTF-16 or UTF-32, with CR
LF line endings, or padded with zero bytes."""

import codecs
import json
import re

MARKS = (codecs.BOM_UTF8, codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE, codecs.BOM_UTF32_BE)
"""The byte order marks. That of UTF-32 LE begins with that of UTF-16 LE."""
_TEXT_START = re.compile(r"[\t-\r -~\xa0-\xff]{8}|[\t-\r -~\xa0-\xff]+\n")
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
    encoding = json.detect_encoding(data)
    try:
        # `echo >>FILE` leaves a lone byte behind UTF-16 and UTF-32, which is no character.
        text = codecs.getincrementaldecoder(encoding)().decode(data, encoding.startswith("utf-8"))
    except UnicodeDecodeError as error:
        line = error.object[: error.start].decode(encoding, "replace").count("\n") + 1
        raise NotText("-".join(encoding.upper().split("-")[:2]), line) from None
    return text.rstrip("\0").replace("\r\n", "\n").replace("\r", "\n")


def to_utf8(data: bytes) -> bytes:
    """Convert UTF-16 and UTF-32 to UTF-8, and drop a byte order mark. Never raises.

    Binary data and text in a legacy code page are returned unchanged, and so are line endings.
    """
    encoding = json.detect_encoding(data)
    is_text = data.startswith(MARKS) or _TEXT_START.match(data[:32].decode(encoding, "replace"))
    if encoding.startswith("utf-8") or not is_text:
        return data.removeprefix(codecs.BOM_UTF8)
    return data.decode(encoding, "replace").encode()


def normalise_list(data: bytes) -> bytes:
    """Convert a file of lines to UTF-8 with LF line endings.

    Binary data and text in a legacy code page are returned unchanged.
    """
    try:
        text = decode(data)
    except NotText:
        return data
    is_unmarked_wide = b"\0" in data and not data.startswith(MARKS)
    if _CONTROLS.search(text) or (is_unmarked_wide and "\n" not in text):
        return data
    return text.encode()
