"""The Python inside of the sandbox: runs one script that came with a task.

`make guest` imports this file and keeps a snapshot of the memory, from which each run begins.
"""

import atexit
import errno
import gc
import importlib
import io
import itertools
import linecache
import os
import sys
import types
from typing import Any, NoReturn

import library
import wit_world

NAME, FOLDER = "script.py", "/work"
LOADED = (
    "ast",
    "collections",
    "datetime",
    "encodings.utf_8_sig",
    "functools",
    "json",
    "math",
    "pathlib",
    "random",
    "re",
    "traceback",
    "typing",
    "_colorize",
)
"""Imported before the snapshot, because most scripts or their errors need them."""
STARTED = frozenset({"encodings", "linecache", *sys.builtin_module_names})
"""With the frozen modules, what a script's own module of the same name cannot hide."""
INCOMPLETE = ("hashlib", "os", "select", "shutil", "signal", "socket", "time")
NO_NETWORK = "the sandbox has no network"
ALONE = "The sandbox has one process with one thread."
MEMORY = "The sandbox has 256 MiB of memory."
FLUSH_FAILED = 120


def refuse_network(*_: object, **__: object) -> NoReturn:
    raise OSError(errno.ENOTSUP, NO_NETWORK)


def prepare() -> None:
    """Runs once, before the snapshot."""
    library.install()
    for name in LOADED:
        importlib.import_module(name)
    mend_process(*(importlib.import_module(name) for name in ("os", "posix", "time")))
    mend_sockets(importlib.import_module("_socket"))
    mend_locales(importlib.import_module("_locale"))
    library.ADJUSTED["asyncio.selector_events"] = mend_loop
    sys.dont_write_bytecode = True
    sys.path.insert(0, FOLDER)
    os.environ.clear()
    gc.collect()
    gc.freeze()


def mend_process(system: Any, posix: Any, clocks: Any) -> None:
    # The C library would count the processor's time from a moment of the build.
    clocks.process_time, clocks.process_time_ns = clocks.monotonic, clocks.monotonic_ns
    for module in (system, posix):
        module.times = lambda: os.times_result((now := clocks.monotonic(), 0.0, 0.0, 0.0, now))
        module._exit = lambda status: wit_world.end(status & 0xFF)


def mend_sockets(sockets: Any) -> None:
    refusing = type("socket", (sockets.socket,), {"__init__": refuse_network, "__slots__": ()})
    sockets.socket = sockets.SocketType = refusing
    sockets.getaddrinfo = sockets.gethostbyname = sockets.socketpair = refuse_network
    sockets.gethostname = lambda: "sandbox"


def mend_locales(locales: Any) -> None:
    """The C library accepts any locale's name, and then formats as in English."""
    choose = locales.setlocale

    def setlocale(category: int, locale: str | None = None) -> str:
        names = {part.rpartition("=")[2].partition(".")[0] for part in (locale or "").split(";")}
        if names - {"", "C", "POSIX"}:
            raise locales.Error("unsupported locale setting: the sandbox has the C locale alone")
        return choose(category, locale)

    locales.setlocale = setlocale


def mend_loop(events: Any) -> None:
    """asyncio keeps a socket by which other threads wake its loop. There are neither."""
    for name in ("_make_self_pipe", "_close_self_pipe", "_write_to_self"):
        setattr(events.BaseSelectorEventLoop, name, lambda _: None)


def open_streams() -> None:
    """As Python opens them for pipes."""
    for number, (name, mode, errors) in enumerate(
        (("stdin", "r", "strict"), ("stdout", "w", "strict"), ("stderr", "w", "backslashreplace"))
    ):
        stream: Any = open(number, mode, -1, "utf-8", errors, "\n", closefd=False)  # noqa: SIM115
        stream.reconfigure(line_buffering=name == "stderr")
        stream.buffer.raw.name = f"<{name}>"
        setattr(sys, name, stream)
        setattr(sys, f"__{name}__", stream)


def forget_hidden() -> None:
    """Lets a module that came with the script hide one that is loaded already."""
    for name in ("guest", "library"):
        OURS.append(sys.modules.pop(name))
    given = {
        name.removesuffix(".py")
        for name in os.listdir()
        if name.endswith(".py") or (name in sys.modules and os.path.exists(f"{name}/__init__.py"))
    }
    for name in (given & sys.modules.keys()) - STARTED:
        if getattr(sys.modules[name].__spec__, "origin", None) != "frozen":
            for loaded in [each for each in sys.modules if each.partition(".")[0] == name]:
                OURS.append(sys.modules.pop(loaded))


def run_script(source: str) -> int:
    """Its exit code; what it says of errors looks as if Python had been started with it."""
    main = sys.modules["__main__"] = types.ModuleType("__main__")
    vars(main).update(__file__=f"{FOLDER}/{NAME}", __builtins__=sys.modules["builtins"])
    lines = io.StringIO(source, newline=None).readlines()
    for name in (NAME, f"{FOLDER}/{NAME}"):
        linecache.cache[name] = (len(source), None, lines, name)
    try:
        exec(compile(source, NAME, "exec", dont_inherit=True), vars(main))
    except SystemExit as end:
        if end.code is None or isinstance(end.code, int):
            return (end.code or 0) & 0xFF
        say(end.code)
        return 1
    except BaseException as error:  # a script may raise anything
        trace = leave_out_ours(error.__traceback__)
        sys.excepthook(type(error), error.with_traceback(trace), trace)
        if note := explain(error):
            say(note)
        return 130 if isinstance(error, KeyboardInterrupt) else 1
    return 0


def say(text: object) -> None:
    if sys.stderr is not None:
        sys.stderr.write(f"{text}\n")


def explain(error: BaseException) -> str:
    """What the sandbox lacks, where that is the likely cause of an error that ended the script."""
    text = str(error) if type(error).__module__ == "builtins" else ""
    if isinstance(error, ModuleNotFoundError):
        name = (error.name or "").partition(".")[0]
        if name == "_multiprocessing":
            return ALONE
        if name in sys.stdlib_module_names:
            return f"The sandbox's standard library lacks {error.name}."
        return "The sandbox has the standard library alone. Send other modules along as files."
    if isinstance(error, AttributeError) and isinstance(error.obj, types.ModuleType):
        name = error.obj.__name__
        return f"The sandbox has no {name}.{error.name}." if name in INCOMPLETE else ""
    if any(words in text for words in ("start new thread", "support processes", "multiprocessing")):
        return ALONE
    if isinstance(error, RecursionError) and text.startswith("Stack overflow"):
        return "The sandbox's stack has 1 MiB: some 2,000 calls through functools.cache."
    if isinstance(error, OverflowError) and ("C ssize_t" in text or "index-sized" in text):
        return "The sandbox's Python has 32 bits: lengths and indices end at 2**31 - 1."
    if isinstance(error, OSError) and error.errno in (errno.ENOSPC, errno.EDQUOT):
        return "The sandbox's disk has 32 MiB, 4,096 names and 1,024 open files."
    if isinstance(error, OSError) and error.strerror == os.strerror(errno.ENOTSUP):
        return "The sandbox has no links, and cannot duplicate a file descriptor."
    return MEMORY if isinstance(error, MemoryError) else ""


def leave_out_ours(trace: types.TracebackType | None) -> types.TracebackType | None:
    """The part of a traceback that is not about the guest's own files."""
    kept: list[types.TracebackType] = []
    while trace is not None:
        if trace.tb_frame.f_code.co_filename not in (__file__, library.__file__):
            kept.append(trace)
        trace = trace.tb_next
    for step, after in itertools.zip_longest(kept, kept[1:]):
        step.tb_next = after
    return kept[0] if kept else None


def list_streams() -> list[Any]:
    """The script's file objects, each before those that it may write into."""
    kinds: list[Any] = [io.IOBase.__base__]
    found = set()
    while kinds:
        found.add(kind := kinds.pop())
        kinds += type.__subclasses__(kind)
    layers = (io.TextIOBase, io.BufferedWriter | io.BufferedRandom, io.RawIOBase)

    def rank(stream: object) -> int:
        return next((2 * n for n, kind in enumerate(layers) if isinstance(stream, kind)), 1)

    found -= {io.StringIO, io.BytesIO}
    return sorted((each for each in gc.get_referrers(*found) if type(each) in found), key=rank)


def finish(known: set[str]) -> bool:
    """What Python does at its exit: threads' and `atexit` functions, destructors, and writing out
    the files that are still open. Whether all of them could be written."""
    if "threading" in sys.modules:
        sys.modules["threading"]._shutdown()
    atexit._run_exitfuncs()
    streams = list_streams()  # held, or the collector would close a file before its buffer
    is_whole = close([getattr(sys, name, None) for name in ("stdout", "stderr")], "flush")
    sys.stdout, sys.stderr = sys.__stdout__, sys.__stderr__
    files = {
        name: getattr(sys.modules[name], "__file__", "") for name in sys.modules.keys() - known
    }
    own = {name: file for name, file in files.items() if str(file).startswith(FOLDER)}
    for name in own:
        del sys.modules[name]
    gc.collect()
    is_whole &= close([each for each in streams if isinstance(each, io.TextIOBase)], "flush")
    is_whole &= close([each for each in streams if type(each).__module__ in own], "close")
    for holder in gc.get_referrers(*own.values()):  # the globals that something still refers to
        if type(holder) is dict and "__builtins__" in holder:
            clear_globals(holder)
    return close(streams, "close") & is_whole


def clear_globals(names: dict[str, object]) -> None:
    """The last defined first, so that a destructor finds the modules and functions that it uses."""
    for name in reversed(list(names)):
        if name != "__builtins__":
            names[name] = None


def close(streams: list[Any], how: str) -> bool:
    is_whole = True
    for stream in streams:
        try:
            if stream is not None and not getattr(stream, "closed", False):
                getattr(stream, how)()
        except ValueError, AttributeError:  # detached, or never opened
            continue
        except Exception as error:  # a script's own class may raise anything
            os.write(2, f"{getattr(stream, 'name', 'a file')} is not whole: {error!r}\n".encode())
            is_whole = False
    return is_whole


class WitWorld(wit_world.WitWorld):
    def run(self, source: str) -> None:
        code = 1
        try:
            os.chdir(FOLDER)
            open_streams()
            forget_hidden()
            known = sys.modules.keys() - {"__main__"}
            try:
                code = run_script(source.removeprefix("\ufeff"))
            finally:
                ended, code = code, code or FLUSH_FAILED
                code = ended if finish(known) else code
        finally:  # whatever a script has broken, the run has a result
            wit_world.end(code)


OURS: list[object] = []
"""Modules that scripts do not see, and that must stay alive."""
prepare()
