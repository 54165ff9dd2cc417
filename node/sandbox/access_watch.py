"""Reports a sandbox's failing file accesses and program starts to the sandbox itself.

Python cannot see what compiled libraries and child programs open. So the kernel shows the node each
such system call before it runs (seccomp's user notification). If the path is missing or out of
reach, the node writes a report into a pipe, which `econode.runtime.failures` reads.

This watcher is no security boundary: no right depends on a path that is read here. Paths are
hostile. The node only tests whether they exist in the sandbox's view, which the sandbox may do too.
"""

import os
import re
import struct
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from pathlib import Path

from econode.runtime import failures
from econode.runtime.failures import (
    BLIND,
    NOT_FOUND,
    READ,
    START,
    TEMPORARY,
    UPDATE,
    WRITE,
    Failure,
)
from node.sandbox.confinement import PROGRAM_FOLDERS, call_libc
from node.sandbox.system_calls import WATCHED, Watched

_CURRENT_FOLDER = 0xFFFFFF9C  # AT_FDCWD
_SYSTEM_READS = re.compile(
    r"/(proc|sys|dev|etc|usr(?!/src)|lib(32|64)?|s?bin|run(?!/media)|var/(cache|run))/"
    r"|.*/(site|dist)-packages/"
)
"""Folders in which programs and libraries look for optional files of their own."""
_SYSTEM_WRITES = re.compile(r"/(proc|sys|dev|var/cache/fontconfig)/|.*/__pycache__/")
_SHARED_MEMORY = re.compile(r"/dev/shm/(?!sem\.|__KMP_)")
"""Named shared memory, except what multiprocessing and OpenMP create for themselves."""
_TEMPORARY_FOLDERS = ("/tmp/", "/var/tmp/", "/dev/shm/")
_OPENAT2 = 437
_RESOLVE_IN_ROOT = 0x10

Admit = Callable[[str, bool], None]
"""Called before an access in the working folder, with its path and whether it empties the file."""


class AccessWatch:
    """Watches the sandbox whose working folder is `work`. The caller must `close` it.

    `installed` are the folders of the sandbox's Python and packages. `pipe` is the writing end of
    the pipe for reports, and does not block.
    """

    _program_folders: tuple[str, ...] = PROGRAM_FOLDERS

    def __init__(
        self, work: Path, installed: Iterable[Path], pipe: int, admit: Admit = lambda *_: None
    ) -> None:
        self._admit = admit
        self._work = os.path.realpath(work)
        self._own_prefixes = _list_prefixes([work.parent])
        self._installed_prefixes = _list_prefixes(installed)
        self._pipe = pipe

    def close(self) -> None:
        os.close(self._pipe)

    def inspect(
        self, thread: int, call: str, arguments: Sequence[int], is_waiting: Callable[[], bool]
    ) -> bool:
        """Report a system call of `WATCHED` if it will fail for want of the buyer's files.

        `is_waiting` confirms that `thread` is still the caller. If its id had been reused, the
        report would hold another process's memory. Returns whether the call is to be refused.
        """
        try:
            failing = self._find_failures(thread, WATCHED[call], arguments)
        except PermissionError:
            failing = [(BLIND, "")]
        except OSError, OverflowError:  # a bad address or descriptor, or the caller has ended
            failing = []
        if failing and is_waiting():
            for kind, path in failing:
                self._report(kind, path)
        return WATCHED[call].is_refused and self._refuses_link(failing)

    def _refuses_link(self, failing: list[Failure]) -> bool:
        return True

    def _exists(self, thread: int, path: str) -> bool:
        return os.path.lexists(path)

    def _report(self, kind: str, path: str) -> None:
        with suppress(BlockingIOError, BrokenPipeError):  # the reader notices a full pipe
            os.write(self._pipe, failures.encode_report(kind, path))

    def _find_failures(self, thread: int, call: Watched, arguments: Sequence[int]) -> list[Failure]:
        if not call.paths:
            return [(NOT_FOUND, "")]
        failing = []
        for index, kind in call.paths.items():
            raw_path = _read_path_argument(thread, arguments[index])
            dir_fd = arguments[index - 1] & 0xFFFFFFFF if call.is_at else _CURRENT_FOLDER
            path = _resolve(thread, dir_fd, raw_path)
            if not path.startswith("/"):  # the descriptor is no folder
                continue
            overwrites = False
            if call.is_open:
                flags = arguments[index + 1]
                kind = _classify_open(flags)
                overwrites = flags & (os.O_TRUNC | os.O_EXCL | os.O_PATH) == os.O_TRUNC
            name = path.removeprefix(f"{self._work}/")
            is_in_work_folder = name != path
            if is_in_work_folder:
                self._admit(name, overwrites)
            if call.is_refused and self._refuses_link([(kind, name)]):
                failing.append((kind, name))
            elif raw_path:
                failing += self._judge_access(thread, kind, path, raw_path)
        return failing

    def _judge_access(self, thread: int, kind: str, path: str, raw_path: str) -> list[Failure]:
        """The failures to report for an access to `path`, which the caller wrote as `raw_path`."""
        is_installed = f"{path}/".startswith(self._installed_prefixes)
        is_in_work_folder = f"{path}/".startswith(f"{self._work}/")
        is_own = is_in_work_folder or f"{path}/".startswith(self._own_prefixes)
        leaves_work_folder = raw_path.startswith("..") and not is_in_work_folder
        name = (
            os.path.relpath(path, self._work) if is_in_work_folder or leaves_work_folder else path
        )
        if kind == START:
            is_on_path = is_own or is_installed or os.path.dirname(path) in self._program_folders
            if self._can_start(thread, path, is_on_path and not is_in_work_folder):
                return []
            if is_in_work_folder:
                return [(START, f"./{name}")]
            if is_on_path and not leaves_work_folder:
                return [(START, os.path.basename(path))]
            return [(START, name)]
        if is_own and not leaves_work_folder:
            return self._judge_writable(thread, kind, path, name)
        ignored = _SYSTEM_READS if kind == READ else _SYSTEM_WRITES
        is_system = ignored.match(f"{path}/") and not _SHARED_MEMORY.match(path)
        is_ancestor = self._work.startswith(os.path.join(path, ""))  # as `mkdir -p` visits them
        if not leaves_work_folder and (is_installed or is_system or is_ancestor):
            return []
        return self._judge_outside(thread, kind, path, name)

    def _can_start(self, thread: int, path: str, is_on_path: bool) -> bool:
        return is_on_path and os.path.exists(path)

    def _judge_writable(self, thread: int, kind: str, path: str, name: str) -> list[Failure]:
        if kind != READ and not self._exists(thread, os.path.join(os.path.dirname(path), "")):
            return [(WRITE, name)]
        if kind == WRITE or self._exists(thread, path):
            return []
        return [(kind, name)]

    def _judge_outside(self, thread: int, kind: str, path: str, name: str) -> list[Failure]:
        return [(READ if kind == READ else WRITE, name)]


class ContainerWatch(AccessWatch):
    """Watches a container. All paths are those inside it, where `home` is its temporary folder."""

    _program_folders = ("/usr/local/sbin", "/usr/local/bin", *PROGRAM_FOLDERS)

    def __init__(
        self, work: str, home: str, installed: Iterable[str], pipe: int, admit: Admit
    ) -> None:
        self._admit = admit
        self._work = work
        self._own_prefixes = (f"{home}/",)
        self._installed_prefixes = tuple(f"{path}/" for path in installed)
        self._pipe = pipe

    def _refuses_link(self, failing: list[Failure]) -> bool:
        """Whether the link would be in the working folder, where links are refused.

        They could not be sent to the buyer, and would hide the use of placeholder files.
        """
        return any(kind == WRITE and not name.startswith("/") for kind, name in failing)

    def _exists(self, thread: int, path: str) -> bool:
        root = os.open(f"/proc/{thread}/root", os.O_PATH)
        open_how = struct.pack("3Q", os.O_PATH | os.O_CLOEXEC, 0, _RESOLVE_IN_ROOT)
        arguments = root, os.fsencode(path), open_how, len(open_how)
        try:
            os.close(call_libc("look for a path", "syscall", _OPENAT2, *arguments))
        except OSError:
            return False
        finally:
            os.close(root)
        return True

    def _can_start(self, thread: int, path: str, is_on_path: bool) -> bool:
        return path.startswith(("/proc/", "/dev/fd/")) or self._exists(thread, path)

    def _judge_outside(self, thread: int, kind: str, path: str, name: str) -> list[Failure]:
        if kind == READ:
            return [] if self._exists(thread, path) else [(READ, name)]
        if f"{path}/".startswith(_TEMPORARY_FOLDERS):
            return [*self._judge_writable(thread, kind, path, name), (TEMPORARY, name)]
        return [(WRITE, name)]


def _list_prefixes(folders: Iterable[Path]) -> tuple[str, ...]:
    """Return the prefixes of paths within these folders, with and without their links resolved."""
    return tuple({f"{path}/" for folder in folders for path in (folder, folder.resolve())})


def _classify_open(flags: int) -> str:
    if flags & os.O_TMPFILE == os.O_TMPFILE or flags & (os.O_TRUNC | os.O_EXCL):
        return WRITE
    return UPDATE if flags & os.O_CREAT else READ


def _read_path_argument(thread: int, address: int) -> str:
    memory = os.open(f"/proc/{thread}/mem", os.O_RDONLY)
    try:
        data = os.pread(memory, failures.PATH_BYTES_MAX, address)
    finally:
        os.close(memory)
    return os.fsdecode(data.partition(b"\0")[0])


def _resolve(thread: int, dir_fd: int, path: str) -> str:
    """Make a path absolute. It may be relative to the thread's descriptor `dir_fd`."""
    if not path.startswith("/"):
        link = "cwd" if dir_fd == _CURRENT_FOLDER else f"fd/{dir_fd}"
        path = os.path.join(os.readlink(f"/proc/{thread}/{link}"), path)
    return os.path.normpath(path)
