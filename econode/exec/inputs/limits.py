"""The values that may stand in each kind of code, as allow lists."""

import re
from typing import NamedTuple

from econode.exec.inputs.markers import list_markers

_LETTERS = r"\w\u0300-\u036f\udc80-\udcff"
"""Letters and digits, with combining accents and the bytes that the locale cannot decode."""
_NUMBER = r"[-+]?(?:[0-9]+\.?[0-9]*|\.[0-9]+)(?:[eE][-+]?[0-9]+)?"
_SHELL_WORDS = (
    "if|then|else|elif|fi|case|esac|for|select|while|until|do|done|function|coproc|eval|trap|alias"
    "|let|declare|typeset|local|export|readonly|read|unset|mapfile|readarray|exec|command|builtin"
)


class Values(NamedTuple):
    """A set of values: a regular expression that each matches in full, and its description."""

    pattern: str
    description: str

    def allows(self, value: str) -> bool:
        return re.fullmatch(self.pattern, value, re.DOTALL) is not None

    def without(self, words: list[str]) -> "Values":
        if not words:
            return self
        pattern = rf"(?!(?:{'|'.join(map(re.escape, words))})\Z)(?:{self.pattern})"
        return Values(pattern, f"{self.description} other than {', '.join(words)}")


NOTHING = Values("(?!)", "no placeholder")
DIGITS = Values("[-+]?[0-9]+|0[xX][0-9a-fA-F]+", "a whole number")
INTEGER = Values(
    "[-+]?(?:0*[0-7]|[1-9][0-9]*)|0[xX][0-9a-fA-F]+", "a whole number without leading zeros"
)
ATOM = Values(rf"{_NUMBER}|[{_LETTERS}][{_LETTERS}.]*", "a number or a name")
PLAIN = Values(
    rf"{_NUMBER}|(?!(?:{_SHELL_WORDS})\Z)[{_LETTERS}./][{_LETTERS}./+:-]*",
    "a number or a simple file name",
)
QUOTED = Values(rf"[{_LETTERS}./+:=,-]*", "a number or a simple file name")
SLASHLESS = Values(rf"[{_LETTERS}.+:-]+", "a number or a simple name without a slash")
PHRASE = Values(rf"[{_LETTERS} ./+:=,-]*", "numbers or simple words")
INERT = Values(r"[^$`\[]*", "a value without $, ` and [")
FORMAT = Values(r"(?!-[-v])[^%\\]*", "a value without % and \\ that is no option")
OPERAND = Values(rf"{_NUMBER}|(?![-|]).*(?<!\|)", "a value that is no option or pipe")


class Limit(NamedTuple):
    """The values that the placeholder with the marker `number` may have, and the cause."""

    number: int
    values: Values
    place: str
    """Where the placeholder stands, as in "in the code of perl"."""


def limit_all(text: str, values: Values, place: str) -> list[Limit]:
    """One limit for each marker in `text`."""
    return [Limit(number, values, place) for number in list_markers(text)]
