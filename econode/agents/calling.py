"""Decides whether the failure of a run is the fault of the task's input or of this machine.

The node's workers, `econode serve` and `econode.capability` all use this module, so a function
rejects an input with the same code however it is offered. The module needs only the standard
library.
"""

import errno
import os
import re
from collections.abc import Callable, Iterator

from econode.errors import Error, InputRejected

DETAIL_CHARS_MAX = 1_000
MESSAGE_CHARS_MAX = 500
CODE_CHARS_MAX = 64
CAUSES_MAX = 32
"""The most exceptions that are examined in one exception chain or group."""
REJECTING_STATUSES = (400, 413, 415, 422)
BAD_INPUT = "BadInput"
"""The rejection code of `econode.BadInput`, which is believed without asking a second seller."""
_SHELL_CODES = frozenset((126, 127, *range(129, 160)))
"""A shell's exit codes for a program that could not start or was killed by a signal."""

_LIMIT_OF_ERRNO = {
    errno.ENOMEM: "memory_bytes",
    errno.EFBIG: "file_bytes_max",
    errno.EMFILE: "files_max",
    errno.EAGAIN: "processes_max",
}
_MACHINE_ERRNOS = frozenset(
    (
        errno.ENOSPC,
        errno.EDQUOT,
        errno.ENFILE,
        errno.EIO,
        errno.EROFS,
        errno.ESTALE,
        errno.ENETDOWN,
        errno.ENETUNREACH,
        errno.EHOSTDOWN,
        errno.EHOSTUNREACH,
        errno.ECONNREFUSED,
        errno.ECONNRESET,
        errno.ETIMEDOUT,
        errno.EACCES,
    )
)
_MACHINE_CLASS = re.compile(
    r"\w*(MemoryError|Connect(ion\w*)?Error|Timeout\w*)|BrokenPipeError|ImportError"
    r"|ModuleNotFoundError|KeyboardInterrupt|BrokenProcessPool|gaierror|SSLError"
    r"|RunInterrupted|TooSlowError"
)
"""Names of exception classes that point to the machine rather than the input. Names are matched
because libraries define their own classes, such as httpx.ConnectError."""
_NO_MEMORY = re.compile(
    r"MemoryError|[Oo]ut of memory|memory exhausted|bad_alloc|memory allocation of \d+ bytes failed"
)
_NO_NATIVE_THREAD = re.compile("failed to create new OS thread|unable to create native thread")
"""Messages of native runtimes that cannot start a thread. A stack trace follows them, so all lines
of standard error are searched."""
_NO_THREAD = "can't start new thread"
_NO_LIBRARY = "cannot open shared object file"

Run = Callable[[bytes], bytes]
"""A function that computes a task's result from its input. It may raise any exception."""


class RunFailed(Exception):
    """Raised when the program that runs a task ends without a result.

    Args:
        reason: The kind of failure: crashed, timeout, memory, output or unreachable.
        detail: A description of the failure.
        is_passing: Whether the failure is transient, so that the same input may work later.
        rejection: If the input is at fault, the code that every honest machine reports for it.
        limit: If the run hit a limit, that limit's key in the [limits] configuration.
    """

    def __init__(
        self,
        reason: str,
        detail: str,
        is_passing: bool = False,
        rejection: str | None = None,
        limit: str | None = None,
    ) -> None:
        # Pickling restores an exception from these arguments.
        super().__init__(reason, detail, is_passing, rejection, limit)
        self.reason = reason
        self.detail = detail
        self.is_passing = is_passing
        self.rejection = rejection
        self.limit = limit

    def __str__(self) -> str:
        return self.detail


def append_limit(message: str, limit: str, value: float) -> str:
    """Append the name and the value of an exceeded limit to the failure message `message`."""
    return f"{message} (limit {limit} = {int(value) if value == int(value) else value})"


def make_limit_failure(reason: str, message: str, limit: str, limits: object) -> RunFailed:
    """Make the exception for a run that exceeded the limit named `limit`. If `limits` has no number
    under that name, the machine's own limit was hit, and the message names none."""
    if not isinstance(value := getattr(limits, limit, None), int | float):
        return RunFailed(reason, message)
    return RunFailed(reason, append_limit(message, limit, value), limit=limit)


def make_timeout_failure(seconds_max: float) -> RunFailed:
    """Make the exception that reports that a task's program exceeded its time limit."""
    return RunFailed(
        "timeout", append_limit("the program ran too long", "wall_s", seconds_max), limit="wall_s"
    )


def make_output_failure(size: int | None, bytes_max: int) -> RunFailed:
    """Make the exception that reports that a task's result is too large. `size` is None if the
    result was not read in full."""
    message = "the result is too large" + ("" if size is None else f": {size} bytes")
    detail = append_limit(message, "output_bytes_max", bytes_max)
    return RunFailed("output", detail, limit="output_bytes_max")


def attempt(run: Run, data: bytes) -> bytes | RunFailed:
    """Call `run`, the function that runs a task, on the task's input. Returns the result, or a
    `RunFailed` that describes any exception that the function raised."""
    try:
        return run(data)
    except RunFailed as failed:
        return failed
    except MemoryError:
        return RunFailed("memory", "out of memory", limit="memory_bytes")
    except BaseException as error:  # the user's code may raise anything, SystemExit too
        if BAD_INPUT in _list_class_names(_unwrap_group(error)):
            return RunFailed("crashed", describe(error), rejection=BAD_INPUT)
        causes = list(_list_causes(error))
        limit = next(filter(None, map(_find_limit, causes)), None)
        if limit or any(map(_is_machine_fault, causes)):
            return RunFailed("crashed", describe(error), limit=limit)
        return RunFailed(
            "crashed", describe(error), rejection=make_rejection_code(type(error).__name__)
        )


def describe(error: BaseException) -> str:
    """Format an exception as its type, its message and the innermost line of the user's code."""
    error, location = _unwrap_group(error), ""
    trace = error.__traceback__
    while trace is not None:
        file = trace.tb_frame.f_code.co_filename
        if not file.startswith(os.path.dirname(os.path.dirname(__file__)) + os.sep):
            location = f" ({os.path.basename(file)}:{trace.tb_lineno})"
        trace = trace.tb_next
    return f"{type(error).__name__}: {_read_message(error)}{location}"


def _unwrap_group(error: BaseException) -> BaseException:
    """The exception that a task group has wrapped, if it holds only one."""
    while isinstance(error, BaseExceptionGroup) and len(error.exceptions) == 1:
        error = error.exceptions[0]
    return error


def _list_class_names(error: BaseException) -> list[str]:
    return [kind.__name__ for kind in type(error).__mro__]


def make_rejection_code(text: str) -> str:
    """Turn a text into a short code that tells the buyer why a task's input was rejected: 1 to 64
    printable ASCII characters."""
    return re.sub(r"[^ -~]", "_", text[:CODE_CHARS_MAX]).strip() or "_"


def classify_exit(code: int | None, errors: str = "") -> tuple[str | None, str | None]:
    """Decide from the exit code of a task's program whether the program rejected its input or
    exceeded a resource limit.

    `errors` is the end of the process's standard error. Returns (rejection code, name of the
    limit); both are None if a signal or a fault of the machine ended the program.
    """
    if code is None or code <= 0 or code in _SHELL_CODES:
        return None, None
    return classify_message(f"exit {code}", errors)


def classify_message(code: str, errors: str) -> tuple[str | None, str | None]:
    """Decide from a failed program's error output whether it rejected its input or exceeded a
    resource limit. Returns (rejection code, name of the limit).

    The result is a rejection with the given `code`, unless the output (`errors`) ends with a known
    message about an exceeded limit or a fault of the machine.
    """
    line = errors.rstrip().rpartition("\n")[2].strip()
    name = line.partition(":")[0].rpartition(".")[2]
    for number, limit in _LIMIT_OF_ERRNO.items():
        if _mentions_errno(line, number):
            return None, limit
    if _NO_MEMORY.search(errors):
        return None, "memory_bytes"
    if line.endswith(_NO_THREAD) or _NO_NATIVE_THREAD.search(errors):
        return None, "processes_max"
    if _MACHINE_CLASS.fullmatch(name) or any(
        _mentions_errno(line, number) for number in _MACHINE_ERRNOS
    ):
        return None, None
    return code, None


def _mentions_errno(line: str, number: int) -> bool:
    description = os.strerror(number)
    return line.endswith(f": {description}") or f": [Errno {number}] {description}" in line


def _read_message(error: BaseException) -> str:
    try:
        return str(error)[:MESSAGE_CHARS_MAX]
    except Exception:  # a user's __str__ may raise anything
        return "(its message cannot be shown)"


def _list_causes(error: BaseException) -> Iterator[BaseException]:
    """Yield an exception and its causes, because libraries wrap the system's errors in their
    own."""
    waiting = [error]
    for _ in range(CAUSES_MAX):
        if not waiting:
            return
        cause = waiting.pop()
        yield cause
        waiting += filter(None, [cause.__cause__ or cause.__context__])
        if isinstance(cause, BaseExceptionGroup):
            waiting += cause.exceptions[:CAUSES_MAX]


def _find_limit(error: BaseException) -> str | None:
    if isinstance(error, MemoryError):
        return "memory_bytes"
    if isinstance(error, RuntimeError) and _read_message(error) == _NO_THREAD:
        return "processes_max"
    if isinstance(error, OSError):
        return _LIMIT_OF_ERRNO.get(error.errno or 0)
    return None


def _is_outage_status(error: BaseException) -> bool:
    """Whether an HTTP client's exception says that a service is overloaded, broken, or closed to
    this seller. OpenAI's, Anthropic's, httpx and requests all carry the response."""
    try:
        status = getattr(getattr(error, "response", None), "status_code", None)
    except Exception:  # a user's property may raise anything
        return False
    return isinstance(status, int) and (status in (401, 402, 408, 429) or 500 <= status < 600)


def _is_machine_fault(error: BaseException) -> bool:
    names = _list_class_names(error)
    if any(map(_MACHINE_CLASS.fullmatch, names)):
        return True
    if _is_outage_status(error):
        return True
    if isinstance(error, Error) and not isinstance(error, InputRejected):
        return True  # the function could not hire another agent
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
