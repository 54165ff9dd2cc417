"""Calls a seller's function, and decides whether a failure is the input's fault or the machine's.

The node's workers, `econode serve` and `econode.capability` all use this module, so a function
rejects an input with the same code however it is offered. It needs only the standard library.
"""

import errno
import inspect
import os
import re
from collections.abc import Callable, Iterator
from typing import Any

DETAIL_CHARS_MAX = 1_000
MESSAGE_CHARS_MAX = 500
CODE_CHARS_MAX = 64
CAUSES_MAX = 32
"""Exceptions of a chain or group that are examined."""
REJECTING_STATUSES = (400, 413, 415, 422)
_SHELL_CODES = frozenset((126, 127, *range(129, 160)))
"""A shell's exit codes for a program that cannot be started, or that a signal ended."""

_LIMIT_OF_ERRNO = {
    errno.ENOMEM: "memory_bytes",
    errno.EFBIG: "file_bytes_max",
    errno.EMFILE: "files_max",
    errno.EAGAIN: "processes_max",
}
_MACHINE_ERRNOS = frozenset(
    (
        *(errno.ENOSPC, errno.EDQUOT, errno.ENFILE, errno.EIO, errno.EROFS, errno.ESTALE),
        *(errno.ENETDOWN, errno.ENETUNREACH, errno.EHOSTDOWN, errno.EHOSTUNREACH),
        *(errno.ECONNREFUSED, errno.ECONNRESET, errno.ETIMEDOUT, errno.EACCES),
    )
)
_MACHINE_CLASS = re.compile(
    r"\w*(MemoryError|Connect(ion\w*)?Error|Timeout\w*)|BrokenPipeError|ImportError"
    r"|ModuleNotFoundError|KeyboardInterrupt|BrokenProcessPool|gaierror|SSLError"
)
"""By name, because libraries have their own: httpx.ConnectError, torch.OutOfMemoryError."""
_NO_MEMORY = re.compile(
    r"MemoryError|[Oo]ut of memory|memory exhausted|bad_alloc|memory allocation of \d+ bytes failed"
)
_NO_NATIVE_THREAD = re.compile("failed to create new OS thread|unable to create native thread")
"""The JVM, Go, Node.js, C++ and Rust print a stack after these, so every line is searched."""
_NO_THREAD = "can't start new thread"
_NO_LIBRARY = "cannot open shared object file"

Run = Callable[[bytes], bytes]
"""Makes a result of an input. Raises RunFailed, or anything else."""


class RunFailed(Exception):
    """A run without a result.

    `reason`: crashed, timeout, memory, output or unreachable. `is_passing`: the same input may work
    a moment later. `rejection`: the input is at fault, and every honest machine gives this code.
    `limit`: the key of [limits] that the run hit.
    """

    def __init__(
        self,
        reason: str,
        detail: str,
        is_passing: bool = False,
        rejection: str | None = None,
        limit: str | None = None,
    ) -> None:
        super().__init__(reason, detail, is_passing, rejection, limit)  # all of it, to be pickled
        self.reason, self.detail, self.is_passing = reason, detail, is_passing
        self.rejection, self.limit = rejection, limit

    def __str__(self) -> str:
        return self.detail


def name_limit(what: str, limit: str, value: float) -> str:
    """A failure's text with the limit that caused it."""
    return f"{what} (limit {limit} = {int(value) if value == int(value) else value})"


def fail_in_time(seconds_max: float) -> RunFailed:
    return RunFailed(
        "timeout", name_limit("it ran too long", "wall_s", seconds_max), limit="wall_s"
    )


def fail_in_output(size: int | None, bytes_max: int) -> RunFailed:
    """`size` is None where the output was not read to its end."""
    what = "its result is too large" + ("" if size is None else f": {size} bytes")
    detail = name_limit(what, "output_bytes_max", bytes_max)
    return RunFailed("output", detail, limit="output_bytes_max")


def takes_text(function: Callable[..., Any]) -> bool:
    """Whether the function says that its argument is a `str`; else it gets bytes."""
    try:
        parameters = inspect.signature(function).parameters.values()
    except (ValueError, TypeError):  # written in C
        return False
    return next((each.annotation in (str, "str", "'str'") for each in parameters), False)


def call(function: Callable[..., Any], data: bytes) -> bytes:
    """The result of a plain function on an input. Raises RunFailed, or what the function raises."""
    given: bytes | str = data
    if takes_text(function):
        try:
            given = data.decode()
        except UnicodeDecodeError:
            detail = "the input is not UTF-8 text"
            raise RunFailed("crashed", detail, rejection="UnicodeDecodeError") from None
    output = function(given)
    if isinstance(output, str):
        return output.encode()
    if isinstance(output, bytes | bytearray | memoryview):
        return bytes(output)
    raise RunFailed("crashed", f"it returned {type(output).__name__}, not bytes or str")


def attempt(run: Run, data: bytes) -> bytes | RunFailed:
    """The result of a run, whatever it raises."""
    try:
        return run(data)
    except RunFailed as failed:
        return failed
    except MemoryError:
        return RunFailed("memory", "out of memory", limit="memory_bytes")
    except BaseException as error:  # the user's code may raise anything, SystemExit too
        causes = list(_list_causes(error))
        limit = next(filter(None, map(_find_limit, causes)), None)
        if limit or any(map(_is_machine_trouble, causes)):
            return RunFailed("crashed", describe(error), limit=limit)
        return RunFailed("crashed", describe(error), rejection=make_code(type(error).__name__))


def describe(error: BaseException) -> str:
    """Type, message and the innermost line of the user's code."""
    where, trace = "", error.__traceback__
    while trace is not None:
        file = trace.tb_frame.f_code.co_filename
        if os.path.dirname(file) != os.path.dirname(__file__):
            where = f" ({os.path.basename(file)}:{trace.tb_lineno})"
        trace = trace.tb_next
    return f"{type(error).__name__}: {_read_message(error)}{where}"


def make_code(text: str) -> str:
    """A rejection's code: 1 to 64 printable ASCII characters."""
    return re.sub(r"[^ -~]", "_", text[:CODE_CHARS_MAX]).strip() or "_"


def classify_exit(code: int | None, errors: str = "") -> tuple[str | None, str | None]:
    """The rejection, or else the limit, that a process's exit code stands for; neither for a signal
    or for trouble of the machine. `errors` is the end of its standard error."""
    if code is None or code <= 0 or code in _SHELL_CODES:
        return None, None
    return classify_message(f"exit {code}", errors)


def classify_message(code: str, errors: str) -> tuple[str | None, str | None]:
    """`code` as a rejection, unless the last line of `errors` is the system's or Python's wording
    for a limit or for trouble of the machine. Returns the rejection and the limit."""
    line = errors.rstrip().rpartition("\n")[2].strip()
    name = line.partition(":")[0].rpartition(".")[2]
    for number, limit in _LIMIT_OF_ERRNO.items():
        if _tells_of(line, number):
            return None, limit
    if _NO_MEMORY.search(errors):
        return None, "memory_bytes"
    if line.endswith(_NO_THREAD) or _NO_NATIVE_THREAD.search(errors):
        return None, "processes_max"
    if _MACHINE_CLASS.fullmatch(name) or any(_tells_of(line, each) for each in _MACHINE_ERRNOS):
        return None, None
    return code, None


def _tells_of(line: str, number: int) -> bool:
    words = os.strerror(number)
    return line.endswith(f": {words}") or f": [Errno {number}] {words}" in line


def _read_message(error: BaseException) -> str:
    try:
        return str(error)[:MESSAGE_CHARS_MAX]
    except Exception:  # a user's __str__ may raise anything
        return "(its message cannot be shown)"


def _list_causes(error: BaseException) -> Iterator[BaseException]:
    """The exception and those behind it: libraries wrap the system's errors in their own."""
    waiting = [error]
    for _ in range(CAUSES_MAX):
        if not waiting:
            return
        each = waiting.pop()
        yield each
        waiting += filter(None, [each.__cause__ or each.__context__])
        if isinstance(each, BaseExceptionGroup):
            waiting += each.exceptions[:CAUSES_MAX]


def _find_limit(error: BaseException) -> str | None:
    if isinstance(error, MemoryError):
        return "memory_bytes"
    if isinstance(error, RuntimeError) and _read_message(error) == _NO_THREAD:
        return "processes_max"
    return _LIMIT_OF_ERRNO.get(error.errno or 0) if isinstance(error, OSError) else None


def _is_machine_trouble(error: BaseException) -> bool:
    names = [kind.__name__ for kind in type(error).__mro__]
    if any(map(_MACHINE_CLASS.fullmatch, names)):
        return True
    if "CalledProcessError" in names:
        code = getattr(error, "returncode", None)
        return not isinstance(code, int) or classify_exit(code)[0] is None
    if not isinstance(error, OSError):
        return False
    trace = error.__traceback__
    while trace is not None and trace.tb_next is not None:
        trace = trace.tb_next
    is_start = trace is not None and trace.tb_frame.f_code.co_name == "_execute_child"
    return is_start or error.errno in _MACHINE_ERRNOS or _NO_LIBRARY in _read_message(error)
