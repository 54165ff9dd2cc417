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

from econode.runtime.function_call import raise_shortage

_STREAMS = ("stdin", "stdout", "stderr")
_STREAM: Any = io.IOBase.__base__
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
        _tell_all("flush", sys.stdout, sys.stderr)
        held = _list_streams()  # else the collector might close a file before its buffer
        _release_globals(path.parent)
        _tell_all("flush", sys.stdout, sys.stderr)
        _close({key: x for key, x in (held | _list_streams()).items() if key not in earlier})
    return code


@contextmanager
def _redirect(paths: tuple[Path, Path, Path]) -> Iterator[None]:
    saved = [(os.dup(number), getattr(sys, name)) for number, name in enumerate(_STREAMS)]
    for number, (name, path) in enumerate(zip(_STREAMS, paths, strict=True)):
        with path.open("ab" if number else "rb") as file:
            os.dup2(file.fileno(), number)
        raw = io.FileIO(number, "w" if number else "r", closefd=False)
        raw.name = f"<{name}>"
        buffer: Any = io.BufferedWriter(raw) if number else io.BufferedReader(raw)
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
            setattr(sys, _STREAMS[number], stream)


def _execute(source: str, name: str, main: ModuleType) -> int:
    linecache.cache[name] = (len(source), None, source.splitlines(keepends=True), name)
    try:
        exec(compile(source.removeprefix("\ufeff"), name, "exec"), vars(main))
    except SystemExit as ended:
        if ended.code is None or isinstance(ended.code, int):
            return (ended.code or 0) & 0xFF
        with suppress(ValueError, AttributeError):  # the script has closed or removed the stream
            sys.stderr.write(f"{ended.code}\n")
        return 1
    except BaseException as error:  # handle it as Python does at the top level
        raise_shortage(error)
        frames = error.__traceback__ = error.__traceback__ and error.__traceback__.tb_next
        try:
            sys.excepthook(type(error), error, frames)
        except SystemExit as ended:
            if isinstance(ended.code, int):
                return ended.code & 0xFF
            return int(ended.code is not None)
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
    spaces = [vars(each) for each in list(sys.modules.values()) if type(each) is ModuleType]
    spaces = [each for each in spaces if str(each.get("__file__")).startswith(f"{folder}/")]
    staying = (ModuleType, type, type(_close), type(len), str, bytes, int, float, Path, _STREAM)
    for takes_all in (False, True):
        for space in spaces:
            for name in list(space):
                kind = type(space.get(name))
                is_due = not issubclass(kind, staying) and (takes_all or hasattr(kind, "__del__"))
                if is_due and name != "__builtins__":
                    space[name] = None
        gc.collect()


def _list_streams() -> dict[int, Any]:
    return {id(each): each for each in gc.get_objects() if issubclass(type(each), _STREAM)}


def _close(streams: dict[int, Any]) -> None:
    """Close the streams, each wrapper before the stream that it writes to. Plain files are only
    flushed, since several may share a descriptor."""
    while streams:
        parts = gc.get_referents(*streams.values())
        parts += gc.get_referents(*(each for each in parts if type(each) is dict))
        inner = set(map(id, parts))
        outer = [streams.pop(x) for x in [x for x in streams if x not in inner] or list(streams)]
        for stream in outer:
            is_plain = type(getattr(stream, "buffer", stream)) in (io.BufferedWriter, io.FileIO)
            _tell_all("flush" if is_plain else "close", stream)


def _tell_all(method: str, *streams: Any) -> None:
    for stream in streams:
        try:
            getattr(stream, method)()
        except Exception as error:  # it is closed or detached, which Python ignores, too
            raise_shortage(error)
