"""Notes which programs and libraries a container uses, so that two runs can be compared fairly.

The kernel shows the node each process as it exits or becomes another program. The node then reads
which files that process has mapped as code. A process that a signal kills is missed, and so are the
modules that an interpreter only reads. No right depends on what is seen here.
"""

import hashlib
import os
import re
from collections.abc import Callable, Sequence
from functools import lru_cache
from pathlib import Path

from econode.exec.folders.chunking import Stamp, make_stamp
from econode.exec.formats.container_paths import is_system_path, is_within
from node.sandbox import folders
from node.sandbox.containers.spec import SYSTEM_PATH, Mount

CALLS = ("execve:59:221", "exit_group:231:94")
_CODE_MAPPING = re.compile(rb"^\S+ ..x. \S+ \S+ \S+ +(/.*)$", re.MULTILINE)
"""Captures the path in a line of /proc/PID/maps: `7f00-7f10 r-xp 0 08:01 42 /usr/bin/awk`."""
_ARGUMENT_BYTES_MAX = 4_096
_PATHS_MAX = 10_000


class ProgramWatch:
    """The `SystemCallWatch` of one container, whose packages are in the `environment`'s mounts.

    Code from the project is left out, since all runs got the same.
    """

    def __init__(self, environment: Sequence[Mount]) -> None:
        self._environment = sorted(environment, key=lambda mount: -len(mount.target))
        self._paths: set[str] = set()
        self._is_complete = True
        self.own_pids: tuple[int, ...] = ()
        """Those of bubblewrap itself. Nothing counts until they are set."""

    def inspect(
        self, thread: int, call: str, arguments: Sequence[int], is_waiting: Callable[[], bool]
    ) -> bool:
        if not self.own_pids or thread in self.own_pids:
            return False
        try:
            paths = _list_code(thread)
        except OSError:
            self._is_complete &= not is_waiting()  # a process that has just died is no gap
            return False
        if is_waiting():  # else the id may be another process's by now
            self._paths.update(filter(self._locate, paths))
        if len(self._paths) > _PATHS_MAX:
            self._paths.clear()
            self._is_complete = False
        return False

    def close(self) -> None:
        """Nothing is held open."""

    def compute_digest(self) -> bytes:
        """One digest of the content of all that was used; empty if that is unknown. Blocks."""
        paths = self._paths.copy()
        try:
            digests = {_digest_file(*file) for file in filter(None, map(self._locate, paths))}
        except OSError:
            return b""
        if not (digests and self._is_complete):
            return b""
        return hashlib.sha256(b"".join(sorted(digests))).digest()

    def _locate(self, path: str) -> tuple[Path, str] | None:
        """A folder of the host, and the file's path below it. None unless it is the seller's."""
        for source, target in self._environment:
            if path != target and is_within(path, target):
                return source, path.removeprefix(f"{target}/")
        return (Path("/"), path[1:]) if is_system_path(path) else None


def _list_code(pid: int) -> list[str]:
    """The container's paths of a process's code, with the script if it runs one of the system."""
    paths = list(map(os.fsdecode, _CODE_MAPPING.findall(Path(f"/proc/{pid}/maps").read_bytes())))
    with open(f"/proc/{pid}/cmdline", "rb") as file:
        words = file.read(_ARGUMENT_BYTES_MAX).split(b"\0")
    for word in map(os.fsdecode, words[1:3]):  # as in `perl -w /usr/bin/NAME`
        if os.path.dirname(word) in SYSTEM_PATH.split(":") and os.path.isfile(word):
            paths.append(os.path.realpath(word))
    return paths


def _digest_file(folder: Path, path: str) -> bytes:
    return _digest_version(folder, path, make_stamp(os.lstat(folder / path)))


@lru_cache(_PATHS_MAX)
def _digest_version(folder: Path, path: str, stamp: Stamp) -> bytes:
    with open(folders.open_regular(folder, path.split("/")), "rb") as file:
        return hashlib.file_digest(file, "sha256").digest()
