"""Reports a sandbox's failing file accesses and program starts to the sandbox itself.

Python cannot see what compiled libraries and child programs open. So the kernel shows the node each
such system call before it runs (seccomp's user notification). If the path is missing or out of
reach, the node writes a report into a pipe, which `econode.runtime.failures` reads.

This is no wall: no right depends on a path that is read here. The paths are hostile. The
node only tests whether they exist, which the sandbox may do too.
"""

import os
import re
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from pathlib import Path

from econode.runtime import failures
from econode.runtime.failures import BLIND, NOT_FOUND, READ, START, UPDATE, WRITE, Failure
from node.native.confinement import PROGRAM_FOLDERS
from node.native.system_calls import WATCHED, Watched

_CURRENT_FOLDER = 0xFFFFFF9C  # AT_FDCWD
_SYSTEM = re.compile(
    r"/(proc|sys|dev|etc|usr(?!/src)|lib(32|64)?|s?bin|run(?!/media)|var/(cache|run))/"
    r"|.*/(site|dist)-packages/"
)
"""Folders in which programs and libraries look for optional files of their own."""
_SYSTEM_WRITES = re.compile(r"/(proc|sys|dev|var/cache/fontconfig)/|.*/__pycache__/")
_SHARED_MEMORY = re.compile(r"/dev/shm/(?!sem\.|__KMP_)")
"""Named shared memory, except what multiprocessing and OpenMP create for themselves."""


class AccessWatch:
    """Watches the sandbox whose working folder is `work`. The caller must `close` it.

    `installed` are the folders of the sandbox's Python and packages. `pipe` is the writing end of
    the pipe for reports, and does not block.
    """

    def __init__(self, work: Path, installed: Iterable[Path], pipe: int) -> None:
        self._work = os.path.realpath(work)
        self._own = _spell_folders([work.parent])
        self._installed = _spell_folders(installed)
        self._pipe = pipe

    def close(self) -> None:
        os.close(self._pipe)

    def inspect(
        self, thread: int, call: str, arguments: Sequence[int], is_waiting: Callable[[], bool]
    ) -> None:
        """Report a system call of `WATCHED` if it will fail for want of the buyer's files.

        `is_waiting` confirms that `thread` is still the caller. If its id had been reused, the
        report would hold another process's memory.
        """
        try:
            found = self._find_failures(thread, WATCHED[call], arguments)
        except PermissionError:
            found = [(BLIND, "")]
        except (OSError, OverflowError):  # a bad address or descriptor, or the caller has ended
            return
        if found and is_waiting():
            for kind, path in found:
                self._report(kind, path)

    def _report(self, kind: str, path: str) -> None:
        with suppress(BlockingIOError, BrokenPipeError):  # the reader notices a full pipe
            os.write(self._pipe, failures.encode_report(kind, path))

    def _find_failures(self, thread: int, call: Watched, arguments: Sequence[int]) -> list[Failure]:
        if not call.paths:
            return [(NOT_FOUND, "")]
        found = []
        for index, kind in call.paths.items():
            given = _read_text(thread, arguments[index])
            folder = arguments[index - 1] & 0xFFFFFFFF if call.is_at else _CURRENT_FOLDER
            path = _resolve(thread, folder, given)
            if not path.startswith("/"):  # the descriptor is no folder
                continue
            if call.is_open:
                kind = _name_access(arguments[index + 1])
            if call.is_refused:
                found.append((kind, path.removeprefix(f"{self._work}/")))
            elif given and (failure := self._judge(kind, path, given)):
                found.append(failure)
        return found

    def _judge(self, kind: str, path: str, given: str) -> Failure | None:
        is_installed = f"{path}/".startswith(self._installed)
        is_own = f"{path}/".startswith(self._own)
        is_inside = f"{path}/".startswith(f"{self._work}/")
        is_beside = given.startswith("..") and not is_inside
        name = os.path.relpath(path, self._work) if is_inside or is_beside else path
        if kind == START:
            if is_inside:
                return START, f"./{name}"
            is_on_path = is_own or is_installed or os.path.dirname(path) in PROGRAM_FOLDERS
            if is_on_path and os.path.exists(path):
                return None
            return START, os.path.basename(path) if is_on_path and not is_beside else name
        if is_own and not is_beside:
            if kind != READ and not os.path.isdir(os.path.dirname(path)):
                return WRITE, name
            return None if kind == WRITE or os.path.lexists(path) else (kind, name)
        ignored = _SYSTEM if kind == READ else _SYSTEM_WRITES
        is_system = ignored.match(f"{path}/") and not _SHARED_MEMORY.match(path)
        is_above = self._work.startswith(os.path.join(path, ""))  # as `mkdir -p` visits them
        if not is_beside and (is_installed or is_system or is_above):
            return None
        return READ if kind == READ else WRITE, name


def _spell_folders(folders: Iterable[Path]) -> tuple[str, ...]:
    """Return the prefixes of paths within these folders, with and without their links resolved."""
    return tuple({f"{path}/" for folder in folders for path in (folder, folder.resolve())})


def _name_access(flags: int) -> str:
    if flags & os.O_TMPFILE == os.O_TMPFILE or flags & (os.O_TRUNC | os.O_EXCL):
        return WRITE
    return UPDATE if flags & os.O_CREAT else READ


def _read_text(thread: int, address: int) -> str:
    memory = os.open(f"/proc/{thread}/mem", os.O_RDONLY)
    try:
        data = os.pread(memory, failures.PATH_BYTES_MAX, address)
    finally:
        os.close(memory)
    return os.fsdecode(data.partition(b"\0")[0])


def _resolve(thread: int, folder: int, path: str) -> str:
    """Make a path absolute. It may be relative to the thread's descriptor `folder`."""
    if not path.startswith("/"):
        link = "cwd" if folder == _CURRENT_FOLDER else f"fd/{folder}"
        path = os.path.join(os.readlink(f"/proc/{thread}/{link}"), path)
    return os.path.normpath(path)
