"""Turns the outcome of a call into its future's value or exception. The bytes may be a stranger's:
nothing in them is run, and their text stays text."""

import builtins
import linecache
import re
from collections.abc import Collection
from typing import Any

from econode import values
from econode.errors import FunctionFailed
from econode.function_call import RAISED, RETURNED, TEXT_CHARS_MAX
from econode.pool.calls import Call, Outcome, Source

_FRAME = re.compile(r'^  File "(.*)", line ([0-9]{1,9}), in (.*)\n(?!    )', re.M)
"""A frame of a traceback that lacks its line of code."""
_WRAPPER = re.compile(r'^  File "[^"]*", line [0-9]+, in call\n', re.M)
"""The first frame, which is that of `travelling.prepare`."""
_HINTS = {
    FileNotFoundError: "A function runs in an empty folder. Give it a file by pool.share(path).",
    ImportError: "Name a package in Executor(packages=[...]). Import a module of your own at the"
    " top of the file, not inside the function.",
}


class RemoteTraceback(Exception):
    """The traceback of an exception that a function raised in another process."""


class _Text(str):
    """KeyError shows the `repr` of its argument, and the message has its quotes already."""

    __slots__ = ()

    def __repr__(self) -> str:
        return str(self)


def read_result(call: Call, outcome: Outcome) -> tuple[Any, BaseException | None]:
    """Return the call's value and None, or None and its exception."""
    try:
        result = values.decode(outcome.body, outcome.files)
    except ImportError as error:
        return None, error
    except values.InvalidValue as error:
        return None, _refuse(outcome, str(error))
    if type(result) is tuple and result and type(result[0]) is str:
        if result[0] == RETURNED and len(result) == 2:
            return result[1], None
        if result[0] == RAISED and [type(each) for each in result] == [str] * 5:
            name, base, message, lines = (_clean(each[:TEXT_CHARS_MAX]) for each in result[1:])
            return None, _rebuild(name, base, message, lines, call.program.sources, outcome.task)
    return None, _refuse(outcome, "expected a returned value or an exception")


def _refuse(outcome: Outcome, why: str) -> FunctionFailed:
    return FunctionFailed(f"the result of task {outcome.task} cannot be read: {_clean(why)}")


def _rebuild(
    name: str, base: str, message: str, lines: str, sources: Collection[Source], task: str
) -> Exception:
    kind = vars(builtins).get(base)
    error: Exception = FunctionFailed(f"{name}: {message}")
    if isinstance(kind, type) and issubclass(kind, Exception):
        # Some types, such as UnicodeDecodeError, take more than a message; their bases do not.
        for each in kind.__mro__[: kind.__mro__.index(Exception) + (name == "Exception")]:
            try:
                error = each(_Text(message if name == each.__name__ else f"{name}: {message}"))
                break
            except TypeError:
                continue

    def add_source(frame: re.Match[str]) -> str:
        number, function = int(frame[2]), frame[3]
        files = {each.file for each in sources if each.name == function and number in each.lines}
        if len(files) != 1:
            return frame[0]
        line = linecache.getline(file := files.pop(), number).strip()
        return f'  File "{file}", line {number}, in {function}\n' + (line and f"    {line}\n")

    for hinted, hint in _HINTS.items():
        if isinstance(error, hinted):
            error.add_note(hint)
    lines = _WRAPPER.sub("", lines, 1)
    place = f"in task {task[:16]}{task[64:]}" if task else "on this machine"
    error.__cause__ = RemoteTraceback(f"{place}\n{_FRAME.sub(add_source, lines).rstrip()}")
    return error


def _clean(text: str) -> str:
    return "".join(each if each.isprintable() or each in "\n\t" else "?" for each in text)
