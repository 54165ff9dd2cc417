"""Turns the outcome of a call into its future's value or exception.

The bytes may come from an untrusted seller, so they are decoded as data and never executed. Only
results of this machine and of trusted sellers are unpickled.

A call is one run of a function that was submitted to an Executor. Its outcome is the encoded value
or exception, with the files that the call returned.
"""

import builtins
import io
import linecache
import pickle
import re
import sys
from collections.abc import Collection
from contextlib import suppress
from typing import Any, NamedTuple

from econode import values
from econode.errors import FunctionFailed
from econode.functions.calls import OWN, FunctionCall, FunctionOutcome, FunctionSource
from econode.functions.results.notes import CallNotes, find_class, parse_notes, replace_unprintable
from econode.runtime.function_call import (
    MISSING,
    PICKLED,
    RAISED,
    RETURNED,
    SUSPENDED,
    TEXT_CHARS_MAX,
)
from econode.values.tree import expect

_FRAME = re.compile(r'^  File "(.*)", line ([0-9]{1,9}), in (.*)\n(?!    )', re.M)
"""Matches a frame of a traceback that lacks its line of source code."""
_HINTS = {
    FileNotFoundError: 'A partner has only the files that Executor(files=".") offers.',
    PermissionError: "A sandbox has no network, no process pools, and only offered files.",
    ImportError: "Name a package in Executor(packages=[...]).",
}


class RemoteTraceback(Exception):
    """The traceback of an exception that a function raised in another process."""


class _UnquotedText(str):
    """A string whose `repr` adds no quotes, since KeyError's message is quoted already."""

    __slots__ = ()

    def __repr__(self) -> str:
        return str(self)


class DecodedReply(NamedTuple):
    """A call's decoded value or exception. `unsendable` is set if the value has no safe encoding
    and so needs a pickle; it holds the reason."""

    value: Any
    error: BaseException | None
    notes: CallNotes = CallNotes()
    unsendable: str | None = None
    raised: str = ""
    """The name of the class of the exception that the function raised."""
    is_unreadable: bool = False
    missing: tuple[str, ...] | None = None
    """The offered files that the call opened on a seller before their content was sent."""
    is_imitated: bool = False
    """Whether `error` is a substitute, because the original class or attributes were lost."""

    def describe_error(self) -> str:
        """The exception's class and message."""
        name = self.raised or type(self.error).__name__
        return replace_unprintable(f"{name}: {str(self.error).removeprefix(f'{name}: ')}"[:200])


def decode_result(
    call: FunctionCall, outcome: FunctionOutcome, *, is_trusted: bool = False
) -> DecodedReply:
    """Decode an outcome. Only an outcome that `is_trusted` is ever unpickled."""
    reply = _decode_body(call, outcome, is_trusted)
    if len(reply.notes.attached) == len(outcome.files):
        return reply
    attached = tuple((path.name, False) for path in outcome.files)  # the reply lacks their paths
    return reply._replace(notes=reply.notes._replace(attached=attached))


def _decode_body(call: FunctionCall, outcome: FunctionOutcome, is_trusted: bool) -> DecodedReply:
    try:
        result = values.decode(outcome.body, outcome.files, call.classes)
    except ImportError as error:
        return DecodedReply(None, error)
    except values.InvalidValue as error:
        return _make_unreadable_reply(outcome, str(error))
    match result if type(result) is tuple else ():
        case (str(kind), value, *raw_notes) if kind == RETURNED:
            return DecodedReply(value, None, parse_notes(*raw_notes[:1]))
        case (str(kind), list(names)) if kind in (MISSING, SUSPENDED):
            failed = FunctionFailed(f"{call.program.name} did not get all the files that it reads")
            return DecodedReply(
                None, failed, missing=tuple(file for file in names if type(file) is str)
            )
        case (str(kind), str(reason), pickled, raw_notes) if kind == PICKLED:
            reason = replace_unprintable(reason[:1_000])
            notes = parse_notes(raw_notes)
            if is_trusted and type(pickled) is bytes:
                return DecodedReply(_unpickle(call, outcome, pickled), None, notes, reason)
            remedy = "or let this machine run such calls, or name partners in `trust`"
            return DecodedReply(None, TypeError(f"{reason}; {remedy}"), notes, reason)
        case (str(kind), str(), str(), str(), str(), *raw_notes) if kind == RAISED:
            name, base, message, traceback_text = (
                replace_unprintable(text[:TEXT_CHARS_MAX]) for text in result[1:5]
            )
            notes = parse_notes(*raw_notes[:1])
            raised: BaseException | None = _restore_exception(call, name, message, *notes.error)
            if is_trusted and outcome.checks == OWN and notes.raised:
                with suppress(Exception):  # many exceptions' constructors do not fit their pickles
                    unpickled = _unpickle(call, outcome, notes.raised)
                    is_intact = isinstance(unpickled, BaseException) and (
                        raised is None or str(unpickled) == message
                    )
                    raised = unpickled if is_intact else raised
            is_imitated = raised is None
            raised = _make_substitute_exception(name, base, message) if raised is None else raised
            raised = _attach_traceback(raised, traceback_text, call.program.sources, outcome)
            return DecodedReply(None, raised, notes, raised=name, is_imitated=is_imitated)
    return _make_unreadable_reply(outcome, "expected a returned value or an exception")


def _unpickle(call: FunctionCall, outcome: FunctionOutcome, data: bytes) -> Any:
    class Unpickler(pickle.Unpickler):
        def persistent_load(self, pid: Any) -> Any:
            if isinstance(pid, tuple):
                return getattr(sys.modules["__main__"], pid[0])
            return outcome.files[pid] if isinstance(pid, int) else call.classes[pid]

    return Unpickler(io.BytesIO(data)).load()


def _describe_origin(outcome: FunctionOutcome) -> str:
    if task := outcome.task:
        # Shorten the id's 64 hex digits, and keep any suffix.
        return f"in task {task[:16]}{task[64:]}"
    if outcome.executor:
        return f"on worker {outcome.executor}"
    return "on this machine"


def _make_unreadable_reply(outcome: FunctionOutcome, reason: str) -> DecodedReply:
    error = FunctionFailed(
        f"the result {_describe_origin(outcome)} cannot be read: {replace_unprintable(reason)}"
    )
    return DecodedReply(None, error, is_unreadable=True)


def _restore_exception(
    call: FunctionCall, name: str, message: str, full_name: str, content: bytes
) -> Exception | None:
    """Rebuild an exception in its original class, without running its constructor. Returns None if
    the class is unknown here, or the rebuilt exception has another message."""
    module, _, qualname = full_name.partition(":")
    kind: Any = call.classes.get(full_name) or find_class(module, qualname, Exception)
    if kind is None or not issubclass(kind, Exception) or kind.__name__ != name:
        return None
    base = next(ancestor for ancestor in kind.__mro__ if ancestor.__module__ == "builtins")
    with suppress(Exception):  # parts that do not fit the class; its `__str__` may raise anything
        state: Any = (
            values.decode(content, (), call.classes) if content else ((_UnquotedText(message),), {})
        )
        args = expect(state[0], tuple)  # a tuple only: a huge range could fill the memory
        error: Exception = base.__new__(kind, *args)
        base.__init__(error, *args)
        attributes = state[1]
        vars(error).update(
            {key: value for key, value in attributes.items() if not hasattr(base, key)}
        )
        if isinstance(error, ImportError) and type(attributes.get("name")) is str:
            error.name = replace_unprintable(attributes["name"])
        for note in vars(error).pop("__notes__", ()):
            error.add_note(replace_unprintable(note))
        # Never rebuild a SyntaxError: Python would print its untrusted text, and read the local
        # file that it names.
        if str(error) == message and not isinstance(error, SyntaxError):
            return error
    return None


def _make_substitute_exception(name: str, base: str, message: str) -> Exception:
    kind = vars(builtins).get(base)
    error: Exception = FunctionFailed(f"{name}: {message}")
    if isinstance(kind, type) and issubclass(kind, Exception):
        # Some types, such as UnicodeDecodeError, take more than a message; their bases do not.
        candidates = kind.__mro__[: kind.__mro__.index(Exception)]
        if name == "Exception":
            candidates += (Exception,)
        for candidate in candidates:
            try:
                error = candidate(
                    _UnquotedText(message if name == candidate.__name__ else f"{name}: {message}")
                )
                break
            except TypeError:
                continue
    return error


def _attach_traceback(
    error: BaseException,
    traceback_text: str,
    sources: Collection[FunctionSource],
    outcome: FunctionOutcome,
) -> BaseException:
    def add_source(frame: re.Match[str]) -> str:
        number = int(frame[2])
        function = frame[3]
        files = {
            source.file for source in sources if source.name == function and number in source.lines
        }
        if len(files) != 1:
            return frame[0]
        file = files.pop()
        line = linecache.getline(file, number).strip()
        heading = f'  File "{file}", line {number}, in {function}\n'
        return f"{heading}    {line}\n" if line else heading

    for error_class, hint in _HINTS.items():
        if outcome.executor and isinstance(error, error_class):
            error.add_note(hint)
    origin = _describe_origin(outcome)
    BaseException.__setattr__(
        error,
        "__cause__",
        RemoteTraceback(f"{origin}\n{_FRAME.sub(add_source, traceback_text).rstrip()}"),
    )
    return error
