"""Lists, measures and signals a container's processes, through the container's own /proc."""

import os
import re
import signal
import stat
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from typing import NamedTuple

from econode.machine.process_stat import read_proc_file, read_stat
from node.machine.process_accounting import (
    PROCESS_GONE_ERRORS,
    list_open_unlinked,
    parse_mapped_file,
)
from node.sandbox import pidfd
from node.sandbox.containers.segments import Segments

_INIT_PID = 1
_SHARED_MEMORY = (b"/memfd:", b"/dev/zero ", b"[anon_shmem:")
_SEGMENT = re.compile(rb"/SYSV[0-9a-f]{8} \(deleted\)")
"""No file can have had this name, since the root folder is read-only."""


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


def _send_signal(descriptor: int, number: int) -> None:
    with suppress(ProcessLookupError):
        pidfd.send_signal(descriptor, number)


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
        self._segments = Segments(lambda: self.open_of_init("ns/ipc"), cleanup)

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
        snapshot = read_stat(folder)
        state = snapshot.state
        if state == b"Z" and (threads := os.listdir(f"{folder}/task")[1:]):
            folder = f"{folder}/task/{threads[0]}"
            state = read_stat(folder).state
        return Process(
            pid=pid,
            start_ticks=snapshot.start_ticks,
            state=state,
            group=snapshot.group,
            session=snapshot.session,
            threads=snapshot.threads,
            own_ticks=snapshot.own_ticks,
            reaped_ticks=snapshot.reaped_ticks,
            folder=folder,
        )

    def send_signal(self, pid: int, number: int) -> None:
        with suppress(*PROCESS_GONE_ERRORS):
            descriptor = os.open(f"{self._proc}/{pid}", os.O_RDONLY)
            try:
                _send_signal(descriptor, number)
            finally:
                os.close(descriptor)

    def signal_group(self, member: int, number: int) -> None:
        """Signal the process group of a `member`. Raises OSError if that is gone."""
        group = self.read(member).group
        self._signal_each([x.pid for x in self.list_all() if x.group == group], number)

    def signal_session(self, leader: int, number: int) -> None:
        self._signal_each([x.pid for x in self.list_all() if x.session == leader], number)

    def _signal_each(self, pids: list[int], number: int) -> None:
        for pid in pids:
            if pid != _INIT_PID:
                self.send_signal(pid, number)

    def list_names(self, spared_output: str) -> list[str]:
        """The programs that still run, except those whose output is this link of /proc."""
        names = []
        for process in self.list_all():
            if process.pid == _INIT_PID or process.state == b"Z":
                continue
            with suppress(OSError):  # it has closed its output, or hides its descriptors
                if os.readlink(f"{process.folder}/fd/1") == spared_output:
                    continue
            with suppress(*PROCESS_GONE_ERRORS):
                name = read_proc_file(f"{self._proc}/{process.pid}/comm")
                names.append(name.decode(errors="replace").strip())
        return names

    def kill(self) -> None:
        """Kill process 1, upon which the kernel kills all others."""
        _send_signal(self._init_fd, signal.SIGKILL)

    def have_ended(self) -> bool:
        """Whether process 1 has ended, which it does last."""
        try:
            return read_stat(f"/proc/self/fd/{self._init_fd}").has_ended
        except PROCESS_GONE_ERRORS:
            return True

    def lower_session_priority(self, pid: int) -> None:
        """Give a process's session the lowest priority. Each new session begins at normal."""
        path = f"{self._proc}/{pid}/autogroup"
        # Linux permits ten such changes a second, and none for a process that is ending.
        with suppress(*PROCESS_GONE_ERRORS, BlockingIOError, PermissionError):
            if not read_proc_file(path).endswith(b" 19\n"):
                with open(path, "wb", buffering=0) as file:
                    file.write(b"19")

    def measure_shared_memory(self) -> int:
        """The bytes in System V's segments and in /dev/shm, with a kilobyte for each inode.

        Blocks. Raises RunFailed and OSError.
        """
        status = os.statvfs(self._shm_fd)
        inodes = status.f_files - status.f_ffree
        in_files = (status.f_blocks - status.f_bfree) * status.f_frsize + (inodes << 10)
        return in_files + self._segments.measure()

    def add_unlinked_files(self, process: Process, unlinked: UnlinkedFiles) -> None:
        """Add the deleted files and the anonymous shared memory of a process. Raises OSError."""
        shared_device = os.fstat(self._shm_fd).st_dev
        for line in read_proc_file(f"{process.folder}/maps").split(b"\n"):
            if not (line.endswith(b" (deleted)") or b"[anon_shmem:" in line):
                continue
            mapped = parse_mapped_file(line)
            is_measured = mapped.device == shared_device or _SEGMENT.fullmatch(mapped.name)
            if is_measured or mapped.name.startswith(b"/[aio]"):
                continue
            is_in_memory = mapped.name.startswith(_SHARED_MEMORY)
            sizes = unlinked.in_memory if is_in_memory else unlinked.mapped_on_disk
            sizes[mapped.inode] = max(sizes.get(mapped.inode, 0), mapped.end_offset)
        # A native sandbox ignores denied access. Here it is raised, since these files count as
        # memory too, and `ContainerUsage` ends a container that stays unmeasurable.
        for link, status in list_open_unlinked(process.folder, ignored=PROCESS_GONE_ERRORS):
            if not stat.S_ISREG(status.st_mode):
                continue
            with suppress(*PROCESS_GONE_ERRORS):
                if os.readlink(link).startswith("/memfd:"):
                    unlinked.in_memory[status.st_ino] = status.st_blocks * 512
                elif status.st_dev != shared_device:
                    unlinked.open_on_disk[status.st_ino] = status.st_blocks * 512
