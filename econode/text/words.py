"""Defines what counts as text and where its words end, for the checks that compare two results."""

import codecs
import re

TEXT_BYTES_MAX = 4 << 20
"""The longest text, or line of a text, that is compared word by word."""

SEPARATORS = re.compile(rb"""((?!(?<=-\d\d) \d\d:)[\s,;"'<>=|()\[\]{}]+)""")
"""Matches whitespace and punctuation between words, except the space in "2026-01-31 12:00"."""
DIGIT = re.compile(rb"\d")


def is_text(data: bytes, *, is_whole: bool) -> bool:
    """Whether the data is UTF-8 without NUL. Unless it `is_whole`, its end may be cut off."""
    try:
        return "\0" not in codecs.getincrementaldecoder("utf-8")().decode(data, is_whole)
    except UnicodeError:
        return False
