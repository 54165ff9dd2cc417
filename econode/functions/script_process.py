"""Runs a script in the current process as `python` would, including the clean-up at exit.

A seller's sandbox runs a buyer's script this way. The process must survive the script to report the
result, so Python's shutdown is imitated: globals are finalized, and streams are closed.

The module needs only the standard library.
"""

import atexit
import gc
import io
import linecache
import logging
import os
import sys
import threading
import traceback
import warnings
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from types import ModuleType
from typing import Any

from econode.runtime.function_call import raise_if_shortage

_STREAM_NAMES = ("stdin", "stdout", "stderr")
_STREAM_BASE: Any = io.IOBase.__base__
"""The concrete base class of all streams. The abstract `io.IOBase` is not used, because a subclass
test against it would run code of the tested classes."""


def run_main(source: str, path: Path, streams: tuple[Path, Path, Path]) -> int:
    """Run a script with the files `streams` as its stdin, stdout and stderr, and then imitate
    Python's shutdown. `source` is the script's text, and `path` its file.

    Returns the exit code. Raises only MemoryError or Shortage, if the machine ran out of a
    resource.
    """
    earlier = _list_streams()
    warnings.showwarning = vars(warnings)["_showwarning_orig"]
    logging.root.handlers = []
    logging.root.setLevel(logging.WARNING)
    main = sys.modules["__main__"] = ModuleType("__main__")
    vars(main).update(__file__=str(path), __builtins__=sys.modules["builtins"], __cached__=None)
    sys.path.insert(0, str(path.parent))
    with _redirect(streams):
        code = _execute(source, str(path), main)
        vars(threading)["_shutdown"]()  # tells the sandbox that the process cannot be reused
        atexit._run_exitfuncs()
        threading.excepthook = lambda _: None  # Python would stop daemon threads here
        _call_on_streams("flush", sys.stdout, sys.stderr)
        kept_alive = _list_streams()  # else the collector might close a file before its buffer
        _release_globals(path.parent)
        _call_on_streams("flush", sys.stdout, sys.stderr)
        _close(
            {
                key: stream
                for key, stream in (kept_alive | _list_streams()).items()
                if key not in earlier
            }
        )
    return code


@contextmanager
def _redirect(paths: tuple[Path, Path, Path]) -> Iterator[None]:
    saved = [(os.dup(number), getattr(sys, name)) for number, name in enumerate(_STREAM_NAMES)]
    for number, (name, path) in enumerate(zip(_STREAM_NAMES, paths, strict=True)):
        is_output = name != "stdin"
        with path.open("ab" if is_output else "rb") as file:
            os.dup2(file.fileno(), number)
        raw = io.FileIO(number, "w" if is_output else "r", closefd=False)
        raw.name = f"<{name}>"
        buffer: Any = io.BufferedWriter(raw) if is_output else io.BufferedReader(raw)
        errors = "backslashreplace" if name == "stderr" else "surrogateescape"
        stream = io.TextIOWrapper(buffer, "utf-8", errors, "\n", line_buffering=name == "stderr")
        vars(stream)["mode"] = raw.mode[0]
        vars(sys).update({name: stream, f"__{name}__": stream})
    try:
        yield
    finally:
        for number, (descriptor, stream) in enumerate(saved):
            os.dup2(descriptor, number)
            os.close(descriptor)
            setattr(sys, _STREAM_NAMES[number], stream)


def _execute(source: str, name: str, main: ModuleType) -> int:
    linecache.cache[name] = (len(source), None, source.splitlines(keepends=True), name)
    try:
        exec(compile(source.removeprefix("\ufeff"), name, "exec"), vars(main))
    except SystemExit as exit_request:
        if exit_request.code is None or isinstance(exit_request.code, int):
            return (exit_request.code or 0) & 0xFF
        with suppress(ValueError, AttributeError):  # the script has closed or removed the stream
            sys.stderr.write(f"{exit_request.code}\n")
        return 1
    except BaseException as error:  # handle it as Python does at the top level
        raise_if_shortage(error)
        # Drop this function's frame from the traceback.
        frames = error.__traceback__ = error.__traceback__ and error.__traceback__.tb_next
        try:
            sys.excepthook(type(error), error, frames)
        except SystemExit as exit_request:
            if isinstance(exit_request.code, int):
                return exit_request.code & 0xFF
            return int(exit_request.code is not None)
        except Exception:  # the hook is the script's code, too
            traceback.print_exc()
        return 130 if isinstance(error, KeyboardInterrupt) else 1
    return 0


def _release_globals(folder: Path) -> None:
    """Finalize the globals of the modules in `folder`.

    Globals whose objects have a `__del__` are released first, and the others after them. Modules,
    classes, functions, streams and simple values are kept, since finalizers are likely to need
    them.
    """
    namespaces = [
        vars(module) for module in list(sys.modules.values()) if type(module) is ModuleType
    ]
    namespaces = [
        namespace
        for namespace in namespaces
        if str(namespace.get("__file__")).startswith(f"{folder}/")
    ]
    preserved_types = (
        ModuleType,
        type,
        type(_close),  # functions
        type(len),  # built-in functions
        str,
        bytes,
        int,
        float,
        Path,
        _STREAM_BASE,
    )
    for is_final_pass in (False, True):
        for variables in namespaces:
            for name in list(variables):
                kind = type(variables.get(name))
                should_release = not issubclass(kind, preserved_types) and (
                    is_final_pass or hasattr(kind, "__del__")
                )
                if should_release and name != "__builtins__":
                    variables[name] = None
        gc.collect()


def _list_streams() -> dict[int, Any]:
    return {id(obj): obj for obj in gc.get_objects() if issubclass(type(obj), _STREAM_BASE)}


def _close(streams: dict[int, Any]) -> None:
    """Close the streams, each wrapper before the stream that it writes to. Plain files are only
    flushed, since several may share a descriptor."""
    while streams:
        parts = gc.get_referents(*streams.values())
        parts += gc.get_referents(*(part for part in parts if type(part) is dict))
        wrapped_ids = set(map(id, parts))
        outer_ids = [key for key in streams if key not in wrapped_ids] or list(streams)
        outer = [streams.pop(key) for key in outer_ids]
        for stream in outer:
            is_plain = type(getattr(stream, "buffer", stream)) in (io.BufferedWriter, io.FileIO)
            _call_on_streams("flush" if is_plain else "close", stream)


def _call_on_streams(method: str, *streams: Any) -> None:
    for stream in streams:
        try:
            getattr(stream, method)()
        except Exception as error:  # it is closed or detached, which Python ignores, too
            raise_if_shortage(error)
