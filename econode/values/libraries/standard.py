"""Encodes and safely rebuilds standard exceptions, in-memory files and IP addresses.

They may be part of a function's result from an untrusted machine, so they are not unpickled, but
rebuilt from validated parts.
"""

import builtins
from typing import Any

from econode.values.libraries.kind import LibraryKind, qualify_names, require, set_attributes
from econode.values.tree import expect

_UNICODE_ERRORS = (UnicodeDecodeError, UnicodeEncodeError, UnicodeTranslateError)


def _is_plain_exception(cls: type) -> bool:
    """Whether arguments and `__dict__` are an exception's whole state, and printing it is safe.

    To print a SyntaxError, Python reads the file that the error names.
    """
    if not issubclass(cls, Exception) or issubclass(cls, SyntaxError) or hasattr(cls, "__del__"):
        return False
    return not any(vars(base).get("__slots__") for base in cls.__mro__)


def _find_builtin_base(cls: type) -> Any:
    return next(base for base in cls.__mro__ if base.__module__ == "builtins")


def _split_exception(error: Any) -> tuple[Any, ...]:
    """Split an exception into parts. As in a pickle, its traceback and cause are dropped."""
    arguments = _find_builtin_base(type(error)).__reduce__(error)[1]
    attributes = dict(vars(error))
    notes = attributes.pop("__notes__", [])
    module = (error.name, error.path) if isinstance(error, ImportError) else None
    return arguments, attributes, tuple(notes), module


def _build_exception(
    cls: type, arguments: Any, attributes: Any, notes: Any, module: tuple[Any, Any] | None
) -> Any:
    base = _find_builtin_base(cls)
    expect(arguments, tuple)
    if issubclass(cls, BaseExceptionGroup):
        expect(arguments[1], list, tuple)  # a huge range could fill the memory
    error = base.__new__(cls, *arguments)
    base.__init__(error, *arguments)
    require(type(error) is cls, f"an errno that fits {cls.__name__}")
    if isinstance(error, _UNICODE_ERRORS):  # `str` reads the byte at `start` without a check
        require(0 <= error.start <= len(error.object), "a position within the text")
    if module is not None:
        expect(error, ImportError)
        error.name, error.path = (expect(value, str, type(None)) for value in expect(module, tuple))
    for note in expect(notes, tuple):
        error.add_note(note)
    return set_attributes(error, attributes)


def _split_stream(stream: Any) -> tuple[Any, ...]:
    *state, attributes = stream.__getstate__()
    return *state, dict(attributes or {})


def _build_stream(cls: type, content: str | bytes, *rest: Any) -> Any:
    *options, position, attributes = rest
    # With a position far beyond the end, the next write would fill the memory with zeros.
    require(expect(position, int) <= len(expect(content, str, bytes)), "a position within the file")
    stream = cls()
    stream.__setstate__((content, *options, position, None))
    return set_attributes(stream, attributes)


_BUILTIN_EXCEPTIONS = " ".join(
    name
    for name, cls in vars(builtins).items()
    if isinstance(cls, type) and cls.__module__ == "builtins" and _is_plain_exception(cls)
)
_EXCEPTIONS = {
    "builtins": _BUILTIN_EXCEPTIONS,
    "concurrent.futures": "CancelledError",
    "decimal": "DivisionByZero InvalidOperation Overflow",
    "json": "JSONDecodeError",
    "numpy.linalg": "LinAlgError",
    "sklearn.exceptions": "ConvergenceWarning FitFailedWarning NotFittedError",
    "statistics": "StatisticsError",
    "subprocess": "CalledProcessError TimeoutExpired",
}
_WRITTEN_AS_TEXT = {
    "ipaddress": "IPv4Address IPv4Interface IPv4Network IPv6Address IPv6Interface IPv6Network",
    "pathlib": "PureWindowsPath",
}

KINDS = {
    "exception": LibraryKind(
        qualify_names(_EXCEPTIONS), _split_exception, _build_exception, _is_plain_exception
    ),
    "stream": LibraryKind(qualify_names({"io": "BytesIO StringIO"}), _split_stream, _build_stream),
    "address": LibraryKind(
        qualify_names(_WRITTEN_AS_TEXT),
        lambda value: (str(value),),
        lambda cls, text: cls(expect(text, str)),
        is_mutable=False,
    ),
}
CONSTANTS = qualify_names({"builtins": "bool complex float int object str"})
