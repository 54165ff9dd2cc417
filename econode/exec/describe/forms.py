"""The forms in which interfaces take the value of an option, and the code that reads each."""

import os
import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Annotated, Any, NamedTuple

import msgspec
from msgspec import Meta

from econode.text.quantities import DAY_MS, Unclear, read_duration, read_size

_JOB_PATTERN = "^[0-9a-f]{4,64}$"
_MEMORY_BYTES_MIN = 16 << 20
Word = Annotated[str, Meta(pattern=r"^[^\x00]*$", max_length=100_000)]
VariableName = Annotated[str, Meta(pattern=r"^[^\x00=]+$", max_length=1_000)]


class PortPair(NamedTuple):
    local: int
    remote: int


class Form(msgspec.Struct, frozen=True, eq=False):
    """A `type` within `bounds`, which have the names that msgspec and pydantic share.

    `read` turns a given value into that of the option's field, or raises ValueError. `suggest`
    turns the words that a message suggests into a value of the `type`. `help` continues the
    option's.
    """

    type: Any
    bounds: Mapping[str, Any] = {}
    read: Callable[[Any], Any] = lambda value: value
    suggest: Callable[[Sequence[Any]], object] = lambda words: words[0]
    help: str = ""

    def annotate(self, **further: Any) -> Any:
        """The type for msgspec, with the bounds."""
        facts = {**self.bounds, **further}
        return Annotated[self.type, Meta(**facts)] if facts else self.type


def count(least: int, most: int, help_: str = "") -> Form:
    return Form(int, {"ge": least, "le": most}, help=help_)


def read_memory(text: str) -> int:
    """The bytes of a size such as 8GiB. Raises ValueError."""
    try:
        size = read_size(text)
    except Unclear as error:
        raise ValueError(str(error)) from None
    if size < _MEMORY_BYTES_MIN:
        raise ValueError(f"expected at least 16MiB, with a unit, got {text!r}")
    return size


def _read_seconds(text: str) -> int:
    try:
        return read_duration(text, 1_000, 365 * DAY_MS) // 1_000
    except Unclear as error:
        raise ValueError(str(error)) from None


def _read_bid(text: str) -> int:
    """The percentage that a multiple of the rate stands for."""
    from econode.exec.formats.queue_messages import BID_MAX, NO_BID, RESERVE  # slow to import

    with suppress(ValueError):
        bid = NO_BID * float(text.removesuffix("x"))
        if RESERVE <= bid <= BID_MAX:
            return round(bid)
    expected = f"a multiple from {RESERVE / NO_BID:g} to {BID_MAX / NO_BID:g}"
    raise ValueError(f"expected {expected}, got {text!r}")


def _read_ports(texts: Sequence[str]) -> tuple[PortPair, ...]:
    pairs = []
    for text in texts:
        match = re.fullmatch(r"(?:([0-9]{1,5}):)?([0-9]{1,5})", text)
        pair = PortPair(int(match[1] or match[2]), int(match[2])) if match else None
        if pair is None or not all(0 < port < 65_536 for port in pair):
            raise ValueError(f"expected PORT or HERE:THERE, each from 1 to 65535, got {text!r}")
        pairs.append(pair)
    return tuple(dict.fromkeys(pairs))


def _read_assignments(texts: Sequence[str]) -> dict[str, str]:
    variables = {}
    for text in texts:
        name, has_value, value = text.partition("=")
        if not name or not (has_value or name in os.environ):
            expected = "NAME=VALUE or the name of an exported variable"
            raise ValueError(f"expected {expected}, got {text!r}")
        variables[name] = value if has_value else os.environ[name]
    return variables


def _read_names(texts: Sequence[str]) -> tuple[str, ...]:
    for text in texts:
        if not text or "=" in text:
            raise ValueError(f"expected the name of a variable, got {text!r}")
    return tuple(texts)


def _suggest_variables(words: Sequence[str]) -> dict[str, str]:
    return {word.partition("=")[0]: "VALUE" for word in words}


def _read_inputs(value: str | Sequence[str]) -> str | tuple[str, ...]:
    inputs = [value] if isinstance(value, str) else value
    if not (inputs and all(inputs)) or "\0" in "".join(inputs):
        expected = "a pattern, a file or a list of inputs, none empty or with a null character"
        raise ValueError(f"expected {expected}, got {value!r:.200}")
    os.fsencode("".join(inputs))  # raises for half a surrogate pair
    return value if isinstance(value, str) else tuple(value)


def _read_jobs(value: str | Sequence[str]) -> tuple[str, ...]:
    prefixes = [value] if isinstance(value, str) else value
    for prefix in prefixes:
        if not re.fullmatch(_JOB_PATTERN, prefix):
            raise ValueError(
                f"expected a job's id, or a prefix of 4 digits or more, got {prefix!r:.80}"
            )
    return tuple(dict.fromkeys(prefixes))


def _read_redo_or_keep(text: str) -> str:
    if text not in ("redo", "keep"):
        raise ValueError(f"expected redo or keep, got {text!r}")
    return text


SWITCH = Form(bool)
TEXT = Form(str)
NAME = Form(str, {"min_length": 1})
REDO_OR_KEEP = Form(str, read=_read_redo_or_keep, help="Give redo or keep.")
TEXTS = Form(Sequence[str], read=tuple, suggest=list)
JOB = Form(str, {"pattern": _JOB_PATTERN, "max_length": 64}, read=_read_jobs)
JOBS = Form(str | Sequence[str], read=_read_jobs, help="A list names several.")
TYPED_JOBS = Form(
    Sequence[str], read=lambda ids: tuple(dict.fromkeys(ids)), help="Repeat it for several."
)
SIZE = Form(str, read=read_memory, help="For example, 8GiB.")
BYTES = count(_MEMORY_BYTES_MIN, 1 << 50, "In bytes.")
DURATION = Form(str, read=_read_seconds)
SECONDS = count(1, 31_536_000, "In seconds.")
MULTIPLE = Form(str, read=_read_bid)
PORTS = Form(Sequence[str], read=_read_ports)
ASSIGNMENTS = Form(Sequence[str], read=_read_assignments)
VARIABLE_NAMES = Form(Sequence[str], read=_read_names)
_ANSWERS = "Without it, a command is refused if its code names a variable that is set here."
VARIABLES = Form(Mapping[str, str], read=dict, suggest=_suggest_variables, help=_ANSWERS)
INPUTS = Form(str | Sequence[str], read=_read_inputs, help="A list gives the inputs themselves.")

# The node reads these from any caller, so their parts have bounds too.
BOUNDED_VARIABLES = Form(dict[VariableName, Word], suggest=_suggest_variables)
BOUNDED_TEXTS = Form(
    tuple[Annotated[str, Meta(max_length=200)], ...], {"max_length": 100}, suggest=list
)
