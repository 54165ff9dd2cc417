"""Collects the imports, file accesses and program starts that fail during a call in a sandbox.

A function may catch such an error, and compiled code may ignore it. The call then returns a wrong
result without a sign. So its reply lists the failures, each as a kind and a name, and the buyer
decides whether they would have succeeded on its own machine.

The seller's node watches the system calls of all the sandbox's processes, and reports the failing
ones through a pipe (`node/sandbox/access_watch.py`). A report is a kind, a space, a path and a zero
byte. Paths in or next to the working folder are relative to it.
"""

import os
import shutil
import sys
from types import FrameType

READ, UPDATE, WRITE, START = "read", "update", "write", "start"
"""Failures that name a path or a program. `UPDATE` is a missing file that the call created, but
whose earlier content it would have kept, as by appending."""
TEMPORARY = "temporary"
"""A write into a container's /tmp or /dev/shm. It becomes `WRITE` if the file outlasts the call."""
IMPORT, OPTIONAL = "import", "optional"
"""Failures that name a module. `OPTIONAL` is one that a library tried during its own import."""
NOT_FOUND, OVERFLOW, BLIND = "not-found", "overflow", "blind"
"""Reports without a name: a shell could not start a program, some failures were dropped, or the
node may not inspect the sandbox's processes."""
FAILURES_MAX = 4_096
PATH_BYTES_MAX = 1_024
_PIPE_BYTES = 64 << 10
_PIPE_NEARLY_FULL_BYTES = 40 << 10
"""A pipe with this many bytes may have refused a report, since reports do not span its pages."""

Failure = tuple[str, str]


def encode_report(kind: str, path: str = "") -> bytes:
    return os.fsencode(f"{kind} {path}")[:PATH_BYTES_MAX] + b"\0"


class Failures:
    """The failures in this process. Outside a sandbox there is no pipe, and none are collected."""

    def __init__(self) -> None:
        self.is_complete = False
        """Whether the node reports this process's failing system calls."""
        self._pipe: int | None = None
        self._pid = 0
        self._failures: dict[Failure, None] = {}
        self._imports: dict[Failure, None] = {}
        """The failed imports. They count for all later calls, since libraries remember them."""
        self._ignored_paths: set[str] = set()

    def install(self, pipe: int) -> None:
        self._pipe = pipe
        self._pid = os.getpid()
        self.is_complete = True
        sys.meta_path.append(self)

    def find_spec(self, name: str, *_: object) -> None:
        """As the last import finder, note the modules that no other finder has found."""
        frame = sys._getframe(1)
        if name.partition(".")[0] in sys.stdlib_module_names and _is_in_library_import(frame):
            return  # such as `winreg`, or an accelerator that this build of Python lacks
        if not _is_in_library_import(frame):
            _add(self._imports, IMPORT, name)
        # Some libraries look for dozens of large packages, without importing them.
        elif frame.f_back and frame.f_back.f_code.co_name == "_find_and_load_unlocked":
            _add(self._imports, OPTIONAL, name)

    def add(self, kind: str, name: str) -> None:
        if self._pipe is not None:
            _add(self._failures, kind, name)

    def ignore_path(self, path: str) -> None:
        """Ignore failures at this absolute path, such as a source file that a traceback reads."""
        if self._pipe is not None:
            self._ignored_paths.add(path)

    def begin_call(self) -> None:
        """Forget the failures of earlier calls, except their imports."""
        self.read_reports()
        self._failures.clear()
        self._ignored_paths.clear()

    def clear(self) -> None:
        self.begin_call()
        self._imports.clear()

    def read_reports(self) -> None:
        """Read the node's reports. Forks leave them to the process that writes the reply."""
        if self._pipe is None or os.getpid() != self._pid:
            return
        try:
            data = os.read(self._pipe, _PIPE_BYTES)
        except BlockingIOError:
            return
        except OSError:  # the function has closed the pipe
            data = b""
        if not data:  # without a seccomp listener, the node closes its end
            self.is_complete = False
        if len(data) >= _PIPE_NEARLY_FULL_BYTES:
            self.add(OVERFLOW, "")
        for report in data.split(b"\0")[:-1]:
            kind, _, path = os.fsdecode(report).partition(" ")
            if kind == BLIND:
                self.is_complete = False
            elif kind != START or not shutil.which(path):  # `execvp` tries each folder of the PATH
                self.add(kind, path)

    def list_all(self, folder: str) -> list[Failure]:
        """List the failures of the call that has just ended in the working `folder`."""
        self.read_reports()
        failures = [
            (WRITE if kind == TEMPORARY else kind, name)
            for kind, name in list(self._failures)
            if self._is_relevant(folder, kind, name)
        ]
        # A library may have added a finder after this one, as `six` does.
        imports = [(kind, name) for kind, name in list(self._imports) if name not in sys.modules]
        return imports + failures

    def _is_relevant(self, folder: str, kind: str, name: str) -> bool:
        if kind not in (READ, UPDATE, WRITE, TEMPORARY):
            return True
        path = os.path.normpath(os.path.join(folder, name))
        if kind == TEMPORARY and not os.path.isfile(path):
            return False
        if path.startswith(f"{folder}/"):
            return kind != WRITE or not os.path.lexists(path)  # a later attempt may have succeeded
        return path not in self._ignored_paths


def _add(failures: dict[Failure, None], kind: str, name: str) -> None:
    if len(failures) < FAILURES_MAX:
        failures[kind, name] = None
    elif (kind, name) not in failures:
        failures[OVERFLOW, ""] = None


def _is_in_library_import(frame: FrameType | None) -> bool:
    """Whether the innermost module that is being imported is an installed one, not the buyer's."""
    while frame is not None and frame.f_code.co_name != "<module>":
        frame = frame.f_back
    if frame is None or frame.f_globals.get("__name__") == "__main__":
        return False
    path = frame.f_code.co_filename
    return path.startswith(("<frozen", *filter(None, sys.path)))


FAILURES = Failures()
