"""Messages that mention options of `econode exec`, which each interface spells in its own way.

A `Message` keeps such an option as a value. Build one with `+` or `join`: an f-string would fix the
command line's spelling.
"""

import shlex
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import NamedTuple


class Flag(NamedTuple):
    """An option, by its name on the command line, with any `values` that a message suggests."""

    name: str
    values: tuple[str | int, ...] = ()

    def __str__(self) -> str:
        typed = (f"{self.name} {shlex.quote(str(value))}" for value in self.values)
        return " ".join(typed) or self.name


@dataclass(frozen=True)
class Message:
    """Its `str` is the text for the command line."""

    parts: tuple[str | Flag, ...]

    def __add__(self, other: "Text") -> "Message":
        return join("", (self, other))

    def __radd__(self, other: str) -> "Message":
        return join("", (other, self))

    def __bool__(self) -> bool:
        return bool(self.parts)

    def __str__(self) -> str:
        return render(self, str)


Text = str | Message


def flag(name: str, *values: str | int) -> Message:
    return Message((Flag(name, values),))


def join(separator: str, texts: Iterable[Text]) -> Message:
    """Like `str.join`, but without the empty texts."""
    parts: list[str | Flag] = []
    for text in (each for each in texts if each):
        if parts and separator:
            parts.append(separator)
        parts += text.parts if isinstance(text, Message) else [text]
    return Message(tuple(parts))


def render(text: Text, spell: Callable[[Flag], str]) -> str:
    parts = text.parts if isinstance(text, Message) else [text]
    return "".join(spell(part) if isinstance(part, Flag) else part for part in parts)
