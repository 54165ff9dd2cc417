"""Calls a buyer's pickled function. It runs only in the sandbox, or on the buyer's own machine.

`native` is the capability (kind of task) that runs such functions. Its inputs and results each have
two parts: a list of references to files, and a body of bytes (`file_list.py`).

An input's files are the lock (the exact versions of packages), the pickled function, and the files
that the call reads. The input's body is the pickle of the positional and the keyword arguments. The
function finds each file at `locate(file)`, below its working folder.

The result is a list of the files that the function returned. Its body is a value of
`econode.values`: `(RETURNED, value)` or `(RAISED, type, builtin base type, message, traceback)`.

A function that comes from `econode.Executor` is a `Runner`, which has its own format of arguments
(`econode.runtime.job`). A `Runner` may also return `(PICKLED, why the value cannot travel safely,
its pickle or None)`. The buyer may send only the names of its files, without their content. If a
call opens such files, the seller's node returns `(MISSING, paths)` (`folder_listing.py`). With
`SUSPENDED` in its place, the call goes on where it was if it is sent again with those files. The
module needs only the standard library.
"""

import errno
import os
import pickle
import traceback
from abc import ABC, abstractmethod
from collections.abc import Callable
from pathlib import Path, PurePath
from typing import Any

from econode import values
from econode.formats.file_list import FILES_MAX, NamedFile, check_name
from econode.runtime.sandbox import SANDBOX, parse_folder_trailer

CAPABILITY = "native"
ACCEPTED_CAPABILITY = "native-accepted"
"""A variant of `native` whose results no second machine checks, for a buyer with only one
seller."""
TOLERANCE = 1e-9
"""The default relative difference that is allowed between the floats of two runs of a call."""
RETURNED = "returned"
RAISED = "raised"
PICKLED = "pickled"
MISSING = "missing"
SUSPENDED = "suspended"
SHARED_FOLDER = ".shared"
TEXT_CHARS_MAX = 20_000
NO_GPUS = "the sandbox of native functions has no GPUs"
OPEN_FILES = "open files"
THREADS = "threads"
DISK_SPACE = "disk space"
_SHORTAGES = {
    **dict.fromkeys((errno.EMFILE, errno.ENFILE), OPEN_FILES),
    **dict.fromkeys((errno.ENOSPC, errno.EDQUOT, errno.EFBIG), DISK_SPACE),
}


class Shortage(Exception):
    """The machine ran out of the resource that the exception's argument names. Another machine may
    still be able to run the call."""


def raise_if_shortage(error: BaseException) -> None:
    """Raise MemoryError or Shortage if `error` means that the machine ran out of a resource."""
    if isinstance(error, MemoryError | Shortage):
        raise error
    if isinstance(error, OSError) and error.errno == errno.ENOMEM:
        raise MemoryError from error
    if isinstance(error, OSError) and type(error.errno) is int and error.errno in _SHORTAGES:
        raise Shortage(_SHORTAGES[error.errno]) from error
    if type(error) is RuntimeError and _safe_str(error) == "can't start new thread":
        raise Shortage(THREADS) from error


def locate(file: NamedFile) -> Path:
    """Return the path at which a function reads a shared file. It is the same on every machine."""
    return Path(SHARED_FOLDER, file.root.hex()[:32], file.name)


class Runner(ABC):
    """A pickled function that decodes its own arguments, and encodes its own results."""

    @abstractmethod
    def run(self, arguments: bytes) -> tuple[list[bytes], list[Path]]:
        """Run one call. Returns and raises as `Function.call` does."""


class Attachments:
    """Collects the files that must be sent along with a call's result.

    The encoder of the result calls this object with each path that it meets. If the call wrote that
    file in its working folder, the file is added to `files`, and its index is returned.

    `is_written` says whether the call wrote the file at an absolute path. Any other path in the
    result is returned as a plain path, without a file.
    """

    def __init__(self, is_written: Callable[[str], bool] = lambda _: True) -> None:
        self.folder = Path.cwd()
        self._is_written = is_written
        self.files: list[Path] = []
        """The files' paths, relative to the working folder."""
        self.absolute: list[bool] = []
        """For each file, whether the result named it by its absolute path."""

    def __call__(self, path: PurePath) -> int | None:
        resolved = Path(SANDBOX.redirect(os.path.abspath(path)))
        is_new = os.path.isfile(resolved) and self._is_written(str(resolved))
        is_inside = resolved.is_relative_to(self.folder) and SHARED_FOLDER not in resolved.parts
        is_unambiguous = path.is_absolute() or Path.cwd() == self.folder
        if not (is_new and is_inside and is_unambiguous) or len(self.files) == FILES_MAX:
            self.check_unattached(path)
            return None
        check_name(resolved.name)
        self.files.append(resolved.relative_to(self.folder))
        self.absolute.append(path.is_absolute())
        return len(self.files) - 1

    def check_unattached(self, path: PurePath) -> None:
        """Check a path that is returned without its file. Raises Unsendable if the path refers to
        this machine, and so would lead elsewhere on the buyer's machine."""
        is_buyers = SANDBOX.buyers_folder and path.is_relative_to(SANDBOX.buyers_folder)
        is_in_place = str(self.folder) == SANDBOX.buyers_folder
        is_unambiguous = is_in_place or not path.is_relative_to(self.folder)
        if is_buyers and is_unambiguous and SHARED_FOLDER not in path.parts:
            return
        is_machine_specific = path.is_absolute() or SHARED_FOLDER in path.parts
        if (is_machine_specific and os.path.lexists(path)) or path.is_relative_to(self.folder):
            raise values.Unsendable(
                f"the path {str(path)!r} cannot be returned: it is one of the worker's machine;"
                " write files in the working folder, and return their relative paths"
            )

    def clear(self) -> None:
        self.files = []
        self.absolute = []


class Function:
    """A pickled function. Each call gets a copy of its own. Unpickling runs its code."""

    def __init__(self, pickled: bytes) -> None:
        self._pickled = pickled
        self._buyers_folder = parse_folder_trailer(pickled)
        self._runner: Runner | None = None

    def call(self, arguments: bytes) -> tuple[list[bytes], list[Path]]:
        """Call the function in the current working folder.

        Returns the parts of the result's body, since joining them would copy a large value. Also
        returns the files that the result refers to, relative to that folder. An exception of the
        function becomes the result. Only MemoryError and Shortage are raised.
        """
        SANDBOX.buyers_folder = self._buyers_folder
        try:
            function = self._runner or pickle.loads(self._pickled)
            if isinstance(function, Runner):
                self._runner = function
                return function.run(arguments)
            attach = Attachments()
            (positional, keywords) = pickle.loads(arguments)
            body = values.encode((RETURNED, function(*positional, **keywords)), attach)
            return [body], attach.files
        except BaseException as error:  # whatever the buyer's code raises is its result
            return [values.encode(describe_failure(error))], []


def _safe_str(error: BaseException) -> str:
    try:
        return str(error)
    except Exception:  # `__str__` is the buyer's code, too
        return ""


def describe_failure(error: BaseException) -> tuple[Any, ...]:
    """Encode an exception as a `RAISED` result.

    Its message and traceback may hold a machine's paths and addresses, so they are marked as parts
    that checkers do not compare. Raises MemoryError or Shortage instead if the exception means that
    the machine ran out of a resource.
    """
    raise_if_shortage(error)
    kind = type(error)
    frames = error.__traceback__
    lines = traceback.format_exception(kind, error, frames and frames.tb_next)
    texts = _safe_str(error)[:TEXT_CHARS_MAX], "".join(lines)[-TEXT_CHARS_MAX:]
    base = next(ancestor.__name__ for ancestor in kind.__mro__ if ancestor.__module__ == "builtins")
    return RAISED, kind.__name__, base, *map(values.Unchecked, texts)
