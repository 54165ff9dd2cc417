"""Lists, measures and signals a container's processes, through the container's own /proc."""

import os
import re
import signal
import stat
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from typing import NamedTuple

from node.native.confinement import call_libc

PROCESS_GONE_ERRORS = (FileNotFoundError, ProcessLookupError)
_PIDFD_SEND_SIGNAL = 424
_SIZES = re.compile(rb"\n(\w+):\s+(\d+) kB")
"""Matches a line such as `RssAnon:  1024 kB`."""
_SHARED_MEMORY = (b"/memfd:", b"/dev/zero ", b"[anon_shmem:")


class Process(NamedTuple):
    """A snapshot of one process. Its ids are those inside the container."""

    pid: int
    start_ticks: int
    state: bytes
    group: int
    session: int
    threads: int
    own_ticks: int
    reaped_ticks: int
    folder: str
    """The folder in /proc of a living thread: an ended one shows neither memory nor files."""


class UnlinkedFiles(NamedTuple):
    """The bytes, by inode, of files that processes hold but that are in no folder."""

    in_memory: dict[int, int]
    open_on_disk: dict[int, int]
    mapped_on_disk: dict[int, int]


def read_file(path: str) -> bytes:
    with open(path, "rb", buffering=0) as file:
        return file.read()


def read_sizes(path: str) -> dict[bytes, int]:
    """The sizes in a file such as /proc/PID/status, in bytes; empty if the process has ended."""
    try:
        return {key: int(value) << 10 for key, value in _SIZES.findall(read_file(path))}
    except PROCESS_GONE_ERRORS:
        return {}


def _read_stat(folder: str) -> list[bytes]:
    """The fields of /proc/PID/stat after the program's name, beginning with the state."""
    return read_file(f"{folder}/stat").rpartition(b")")[2].split()


def _send_signal(descriptor: int, number: int) -> None:
    with suppress(ProcessLookupError):
        call_libc("send a signal", "syscall", _PIDFD_SEND_SIGNAL, descriptor, number, 0, 0)


class Processes:
    """The processes of the container whose process 1 has the id `init_pid` on the host.

    Create this object before the buyer's command starts. Raises OSError.
    """

    def __init__(self, init_pid: int, cleanup: ExitStack) -> None:
        def open_folder(path: str) -> int:
            descriptor = os.open(f"/proc/{init_pid}/{path}", os.O_RDONLY | os.O_DIRECTORY)
            cleanup.callback(os.close, descriptor)
            return descriptor

        self._init_fd = open_folder("")
        self._proc = f"/proc/self/fd/{open_folder('root/proc')}"
        self._shm_fd = open_folder("root/dev/shm")

    def open_of_init(self, path: str) -> int:
        """Open a file below /proc of process 1. It never reaches a later process of that id."""
        return os.open(path, os.O_RDONLY, dir_fd=self._init_fd)

    def list_ids(self) -> set[int]:
        return {int(name) for name in os.listdir(self._proc) if name.isdigit()}

    def list_all(self) -> Iterator[Process]:
        """Yield the processes by rising id, so mostly parents before their children."""
        for pid in sorted(self.list_ids()):
            with suppress(*PROCESS_GONE_ERRORS):
                yield self.read(pid)

    def read(self, pid: int) -> Process:
        folder = f"{self._proc}/{pid}"
        fields = _read_stat(folder)
        state = fields[0]
        if state == b"Z" and (threads := os.listdir(f"{folder}/task")[1:]):
            folder = f"{folder}/task/{threads[0]}"
            state = _read_stat(folder)[0]
        return Process(
            pid=pid,
            start_ticks=int(fields[19]),
            state=state,
            group=int(fields[2]),
            session=int(fields[3]),
            threads=int(fields[17]),
            own_ticks=int(fields[11]) + int(fields[12]),
            reaped_ticks=int(fields[13]) + int(fields[14]),
            folder=folder,
        )

    def send_signal(self, pid: int, number: int) -> None:
        with suppress(*PROCESS_GONE_ERRORS):
            descriptor = os.open(f"{self._proc}/{pid}", os.O_RDONLY)
            try:
                _send_signal(descriptor, number)
            finally:
                os.close(descriptor)

    def kill(self) -> None:
        """Kill process 1, upon which the kernel kills all others."""
        _send_signal(self._init_fd, signal.SIGKILL)

    def have_ended(self) -> bool:
        """Whether process 1 has ended, which it does last."""
        try:
            state = _read_stat(f"/proc/self/fd/{self._init_fd}")[0]
            return state in b"ZX"  # zombie or dead
        except PROCESS_GONE_ERRORS:
            return True

    def lower_session_priority(self, pid: int) -> None:
        """Give a process's session the lowest priority. Each new session begins at normal."""
        path = f"{self._proc}/{pid}/autogroup"
        # Linux permits ten such changes a second, and none for a process that is ending.
        with suppress(*PROCESS_GONE_ERRORS, BlockingIOError, PermissionError):
            if not read_file(path).endswith(b" 19\n"):
                with open(path, "wb", buffering=0) as file:
                    file.write(b"19")

    def measure_dev_shm(self) -> int:
        """The bytes in /dev/shm, with a kilobyte for each inode."""
        status = os.statvfs(self._shm_fd)
        inodes = status.f_files - status.f_ffree
        return (status.f_blocks - status.f_bfree) * status.f_frsize + (inodes << 10)

    def add_unlinked_files(self, process: Process, unlinked: UnlinkedFiles) -> None:
        """Add the deleted files and the anonymous shared memory of a process. Raises OSError."""
        shared_device = os.fstat(self._shm_fd).st_dev
        for line in read_file(f"{process.folder}/maps").split(b"\n"):
            if not (line.endswith(b" (deleted)") or b"[anon_shmem:" in line):
                continue
            span, _, offset, device, inode, name = line.split(maxsplit=5)
            major, minor = (int(part, 16) for part in device.split(b":"))
            is_in_shm = os.makedev(major, minor) == shared_device
            if is_in_shm or name.startswith(b"/[aio]"):
                continue
            low, high = (int(address, 16) for address in span.split(b"-"))
            sizes = (
                unlinked.in_memory if name.startswith(_SHARED_MEMORY) else unlinked.mapped_on_disk
            )
            sizes[int(inode)] = max(sizes.get(int(inode), 0), int(offset, 16) + high - low)
        for number in os.listdir(f"{process.folder}/fd"):
            path = f"{process.folder}/fd/{number}"
            with suppress(*PROCESS_GONE_ERRORS):
                status = os.stat(path)
                if status.st_nlink or not stat.S_ISREG(status.st_mode):
                    continue
                if os.readlink(path).startswith("/memfd:"):
                    unlinked.in_memory[status.st_ino] = status.st_blocks * 512
                elif status.st_dev != shared_device:
                    unlinked.open_on_disk[status.st_ino] = status.st_blocks * 512
