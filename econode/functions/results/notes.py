"""Reads the notes that come with a call's result, and replays its output in the buyer's program.

Notes say what the call printed, read and wrote. No checker compares them, and they may come from an
untrusted seller, so they are validated and never executed.

A call is one run of an Executor's function, on a seller or on the buyer's own machine. A checker is
a node that runs the call again to verify its value.
"""

import logging
import re
import sys
import warnings
from contextlib import suppress
from itertools import islice
from typing import Any, NamedTuple

from econode.formats.file_list import FILES_MAX
from econode.formats.folder_listing import ENTRIES_MAX
from econode.functions.progress import erase_bars
from econode.runtime.failures import FAILURES_MAX, PATH_BYTES_MAX, Failure
from econode.runtime.output import FIELD_CHARS, OUTPUT_BYTES_MAX, UNSENT_LOG_FIELDS, Event
from econode.runtime.surroundings import NOTES_MAX
from econode.runtime.working_folder import LEFT_FILES_MAX

_ANSI_COLOUR_CODES = re.compile("\x1b\\[[0-9;]*m")
_EVENT_OVERHEAD_BYTES = 16
_EVENT_SHAPES = {
    "stdout": [str, bytes],
    "stderr": [str, bytes],
    "warning": [str, str, str, str, str, int],
    "log": [str, str, str, int, dict],
}


class CallNotes(NamedTuple):
    """The notes on one call.

    `drew` is True if the call used its random seed, and `unloaded` if it failed before the function
    began. `read` lists what the call used of its machine, such as files and environment variables,
    as pairs of a kind and a name (`runtime/surroundings.py`). `left` has the files that the call
    wrote and did not return.
    """

    output: tuple[Event, ...] = ()
    read: tuple[tuple[str, str], ...] = ()
    left: tuple[tuple[str, bytes | None], ...] = ()
    error: tuple[str, bytes] = ("", b"")
    drew: bool = False
    unloaded: bool = False
    raised: bytes = b""
    """The pickle of the call's exception, which is read only if this machine ran the call."""
    attached: tuple[tuple[str, bool], ...] = ()
    """For each file that the result names: its relative path, and whether the function returned it
    as an absolute path."""
    touched: tuple[str, ...] = ()
    """The files of `Executor(files=...)` that the call has read."""
    wrote: tuple[str, ...] = ()
    """For a call on this machine: the files that it wrote and did not return."""
    wrote_unseen: bool = False
    """For a call on this machine: whether compiled code or programs may have written files."""
    removed: tuple[str, ...] = ()
    """The offered files and folders that the call deleted in a sandbox."""
    failures: tuple[Failure, ...] = ()
    """The imports, file accesses and program starts that failed in a sandbox."""
    watched: bool = False
    """Whether the seller could see all failures."""


def parse_notes(raw: Any = None) -> CallNotes:
    """Parse untrusted notes, dropping the parts that are malformed or exceed their limits."""

    def get(key: str, kind: type) -> Any:
        if type(raw) is dict and type(raw.get(key)) is kind:
            return raw[key]
        return kind()

    output = []
    bytes_left = 2 * OUTPUT_BYTES_MAX
    for event in get("output", list):
        shape = _list_item_types(event)
        if shape[:1] == [str] and shape == _EVENT_SHAPES.get(event[0]):
            bytes_left -= len(event[1]) + _EVENT_OVERHEAD_BYTES
            if bytes_left < 0:
                break
            output.append(event)
    files = islice(get("left", dict).items(), LEFT_FILES_MAX + 1)
    return CallNotes(
        output=tuple(output),
        read=_filter_by_shape(get("read", list)[: 2 * NOTES_MAX], [str, str]),
        left=_filter_by_shape(list(files), [str, bytes], [str, type(None)]),
        error=get("error", tuple)
        if _list_item_types(get("error", tuple)) == [str, bytes]
        else ("", b""),
        drew=get("drew", bool),
        unloaded=get("unloaded", bool),
        raised=get("raised", bytes),
        attached=_filter_by_shape(get("attached", list)[:FILES_MAX], [str, bool]),
        touched=_filter_strings(get("touched", list)),
        wrote=_filter_strings(get("wrote", list)),
        wrote_unseen=get("wrote_unseen", bool),
        removed=_filter_strings(get("removed", list)[:ENTRIES_MAX]),
        failures=tuple(filter(_is_failure, get("failures", list)[: 2 * (FAILURES_MAX + 1)])),
        watched=get("watched", bool),
    )


def _filter_by_shape(items: list[Any], *shapes: list[type]) -> tuple[Any, ...]:
    return tuple(item for item in items if _list_item_types(item) in shapes)


def _filter_strings(items: list[Any]) -> tuple[str, ...]:
    return tuple(item for item in items if type(item) is str)


def _is_failure(parts: Any) -> bool:
    return (
        _list_item_types(parts) == [str, str]
        and len(parts[1]) <= PATH_BYTES_MAX
        and "\0" not in parts[1]
    )


def _list_item_types(parts: Any) -> list[type]:
    return [*map(type, parts)] if type(parts) is tuple else []


def replace_unprintable(text: str) -> str:
    return "".join(char if char.isprintable() or char in "\n\t\xa0" else "?" for char in text)


def find_class(module: str, name: str, base: type) -> Any:
    """A subclass of `base` in a module that is imported already, or None."""
    kind = getattr(sys.modules.get(module), "__dict__", {}).get(name)
    is_usable = isinstance(kind, type) and issubclass(kind, base) and not hasattr(kind, "__del__")
    return kind if is_usable else None


def _log(text: str, name: str, level: int, fields: dict[Any, Any]) -> None:
    logger = logging.getLogger(name if name in logging.root.manager.loggerDict else None)
    if logger.isEnabledFor(level := min(max(level, 0), 100)):
        record = logging.LogRecord(
            replace_unprintable(name[:FIELD_CHARS]), level, "", 0, text, None, None
        )
        for key, value in islice(fields.items(), NOTES_MAX):
            if (
                key.isidentifier()
                and key not in UNSENT_LOG_FIELDS
                and type(value) in (str, int, float)
            ):
                vars(record)[key] = (
                    replace_unprintable(value[:FIELD_CHARS]) if type(value) is str else value
                )
        logger.handle(record)


def _write(stream: Any, text: str) -> None:
    with suppress(OSError, ValueError, AttributeError):  # a closed terminal must not end the job
        encoding = getattr(stream, "encoding", None) or "utf-8"
        stream.write(text.encode(encoding, "replace").decode(encoding))
        stream.flush()


class OutputReplayer:
    """Repeats calls' prints, warnings and log records in this program."""

    def __init__(self) -> None:
        self._warning_registry: dict[Any, Any] = {}

    def replay(self, event: Event) -> None:
        kind, text, *details = event
        text = text.decode(errors="replace") if isinstance(text, bytes) else text
        text = replace_unprintable(
            _ANSI_COLOUR_CODES.sub("", text).replace("\r\n", "\n").replace("\r", "\n")
        )
        erase_bars()
        try:
            if kind == "log":
                _log(text, *details)
            elif kind == "warning":
                self._warn(text, *details)
            else:
                _write(getattr(sys, kind), text)
        except Exception:  # the program's filters and handlers may raise anything
            _write(sys.stderr, f"{text}\n")

    def _warn(self, text: str, module: str, name: str, file: str, line: int) -> None:
        """Issue a call's warning.

        Its file name is untrusted, and is put in angle brackets so that Python does not print a
        line of that file.
        """
        category = find_class(module, name, Warning)
        if category is None or category.__str__ is not Warning.__str__:
            category = UserWarning
            text = f"{replace_unprintable(name[:80])}: {text}"
        location = f"<{replace_unprintable(file[-200:])}>"
        warnings.warn_explicit(
            category.__new__(category, text),
            category,
            location,
            line % 10**9,
            "__main__",
            self._warning_registry,
        )
