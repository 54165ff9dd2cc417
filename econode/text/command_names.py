"""Shows a command on one line, as the name of its job and in a seller's queue."""

import re
import shlex
from collections.abc import Iterable

from econode.text.json_text import make_printable

_LINE_BREAK = re.compile(r"\r?\n[ \t]*")


def name_command(words: Iterable[str], chars_max: int) -> str:
    """A line break appears as `\\n`, without the next line's indentation."""
    line = _LINE_BREAK.sub(r"\\n", shlex.join(words))
    return make_printable(line[:chars_max].replace("\t", " "))
