"""The sandbox that Landlock and seccomp confine, for sellers and buyers without containers.

Its limits are totals over its processes (`group.py`). Between calls it is a single stopped process.
"""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import trio

import econode
from econode.agents.calling import (
    RunFailed,
    make_limit_failure,
)
from node.native import child
from node.native.deleted_files import DeletedFiles
from node.native.sandbox import (
    CHECK_INTERVAL_S,
    OPEN_FILES_MAX,
    Bounds,
    Pipes,
    Sandbox,
    make_variables,
)
from node.sandbox import confinement, folders
from node.sandbox.access_watch import AccessWatch
from node.sandbox.group import ProcessGroup
from node.sandbox.tether import Tether

ENTRIES_MAX = 50_000
"""The most files and folders of one sandbox, including its buyer's bytecode."""
DESCRIPTORS_MAX = 8_192
"""The most slots for open files in all child processes together. A process has at least 64."""
THREADS_MAX = 256
"""The most threads in all processes of a sandbox.

The kernel counts threads by user, so one sandbox must not use up those of the others.
"""
SPARE_ADDRESS_BYTES = 4 << 30
"""Address space beyond the memory limit, for libraries, stacks and what allocators reserve."""
_FILE_CHECK_INTERVAL_S = 1.0
_PAUSE_S_MAX = 30.0


def make_command(
    rights: Mapping[Path, int], limits: Mapping[str, int], executable: str, **extra_config: Any
) -> list[str]:
    """Build the command line that starts a sandbox.

    It avoids -I, which would ignore PYTHONHASHSEED. -S keeps `.pth` files from running before the
    process is confined.
    """
    config = {
        "folders": {str(path): access for path, access in rights.items()},
        "limits": limits,
        "parent": os.getpid(),
        "tether": (),
        "abi": confinement.read_landlock_abi(),
        **extra_config,
    }
    return [executable, "-S", "-P", child.__file__, json.dumps(config, default=str)]


def _list_python_folders(executable: str) -> list[Path]:
    """The folders of a Python, of the installation that it links to, and of Econode's code."""
    prefixes = [program.parent.parent for program in (Path(executable), Path(executable).resolve())]
    prefixes.append(Path(sys.base_prefix))  # it may be a link, which Python does not resolve
    parts = ("bin", "lib", "lib64", "ssl", "pyvenv.cfg")
    folders = [prefix / part for prefix in prefixes for part in parts]
    return [*folders, *(Path(str(x.__file__)).parent for x in (econode, child, confinement))]


class LandlockSandbox(Sandbox):
    """Start it from the event loop's thread, because it is killed when that thread ends."""

    def __init__(self, folder: Path, bounds: Bounds) -> None:
        super().__init__(folder, bounds)
        self._has_started = False
        self._mapped_bytes = 0
        self._is_being_reaped = False
        """True once a thread waits for the process, whose files in /proc can then vanish."""
        self._files_measured_at = trio.current_time()

    async def start(self, packages: Path, bytecode: Path, executable: str) -> None:
        work = self.files.work
        self._scratch = (self._folder / "tmp", bytecode)
        for path in self._scratch:
            path.mkdir(mode=0o700, exist_ok=True)
        tether = self._cleanup.enter_context(Tether(self._bounds.programs))
        if self._bounds.programs:
            for name in ("python", "python3"):  # the folder is first on the PATH
                self.function_path.with_name(name).symlink_to(executable)
        with ExitStack() as child_ends:
            pipes = self._open_pipes(child_ends)
            self._process = self._spawn(executable, packages, pipes, tether.descriptors)
            self.pid = self._process.pid
            self._group = ProcessGroup(self.pid, may_grow=self._bounds.programs)
            self._cleanup.callback(self._group.close)
            self._has_started = True
            self._deleted = DeletedFiles(self.pid, (work, *self._scratch), self._reserve)
            self._cleanup.callback(self._deleted.close)
            installed = (packages, bytecode, *_list_python_folders(executable))
            watch = AccessWatch(work, installed, os.dup(pipes.reports), self.files.gate.admit)
            tether.attach(self.pid, watch)
            os.write(self._requests.fileno(), b"\0")

    def _spawn(
        self, executable: str, packages: Path, pipes: Pipes, tether: Sequence[int]
    ) -> subprocess.Popen:
        bounds = self._bounds
        temporary, bytecode = self._scratch
        rights = dict.fromkeys((self.files.shared, self.function_path.parent), confinement.READ)
        rights[packages] = confinement.RUN
        rights |= dict.fromkeys((self.files.work, temporary), confinement.WRITE)
        rights[bytecode] = confinement.WRITE_FLAT
        limits = {
            "memory_bytes": bounds.memory_bytes + SPARE_ADDRESS_BYTES,
            "processes_max": bounds.processes_max,
            "files_max": min(bounds.files_max, OPEN_FILES_MAX),
            "file_bytes_max": bounds.file_bytes_max,
        }
        command = make_command(
            rights,
            limits,
            executable,
            requests=pipes.requests,
            replies=pipes.replies,
            failures=pipes.failures,
            tether=tether,
            function=self.function_path,
            priority=bounds.priority,
            packages=packages,
            bytecode=bytecode,
        )
        return subprocess.Popen(
            command,
            stdin=subprocess.DEVNULL,
            stdout=pipes.output,
            stderr=pipes.output,
            pass_fds=(pipes.requests, pipes.replies, pipes.failures, *tether),
            cwd=self.files.work,
            env=make_variables(bounds, temporary),
            start_new_session=True,
        )

    def is_alive(self) -> bool:
        flags = os.WEXITED | os.WNOHANG | os.WNOWAIT
        return not self._is_being_reaped and os.waitid(os.P_PID, self._process.pid, flags) is None

    def _signal(self, number: int) -> None:
        """Signal all of the sandbox's processes, unless the first is being reaped: the group's id
        could then be reused.
        """
        if not self._is_being_reaped:
            self._group.send_signal(number)

    def _freeze(self, is_frozen: bool) -> None:
        """Stop or continue all processes. They cannot continue by themselves, since the filter in
        `system_calls.py` refuses each way to cause SIGCONT.
        """
        self._signal(signal.SIGSTOP if is_frozen else signal.SIGCONT)

    def _kill(self) -> None:
        self._signal(signal.SIGKILL)

    def _start_watching(self, nursery: trio.Nursery) -> None:
        nursery.start_soon(self._enforce_periodically, self._look, CHECK_INTERVAL_S)
        nursery.start_soon(
            self._enforce_periodically, self._check_files_if_due, _FILE_CHECK_INTERVAL_S
        )

    async def _finish_request(self) -> None:
        await self._pause()
        await self._check_files_if_due(is_due=not self.files.is_tidy())
        await self._look(is_alone=True)

    async def _pause(self) -> None:
        """Stop the process with SIGSTOP, and wait until all its threads have stopped.

        If the call has left other processes behind, the whole sandbox is killed instead: only a
        signal to the whole group is sure to reach all of them.
        """
        self._signal(signal.SIGSTOP)
        flags = os.WSTOPPED | os.WEXITED | os.WNOHANG | os.WNOWAIT
        wait_s = 0.0005
        with trio.move_on_after(_PAUSE_S_MAX):
            while True:
                change = os.waitid(os.P_PID, self._process.pid, flags)
                if change is not None and change.si_code != os.CLD_STOPPED:
                    break
                # A thread in vfork cannot stop while its child is stopped.
                may_be_stuck = wait_s == CHECK_INTERVAL_S
                if (change is not None or may_be_stuck) and self._group.list_others():
                    await self._look()
                    self._is_spent = True
                    await self._end()
                    return
                if change is not None:
                    return
                await trio.sleep(wait_s)
                wait_s = min(2 * wait_s, CHECK_INTERVAL_S)
        raise await self._explain_exit()

    async def _end(self) -> int:
        if not self._has_started:
            return 0
        if not self._is_being_reaped:
            self._signal(signal.SIGKILL)
            self._is_being_reaped = True
            with trio.CancelScope(shield=True):
                await trio.to_thread.run_sync(self._group.await_end)
                await trio.to_thread.run_sync(self._process.wait)
        return self._process.wait()

    # --- limits ---------------------------------------------------------------------------------

    async def _look(self, is_alone: bool = False) -> None:
        """Check the limits on time, threads, memory and free disk space. Raises RunFailed."""
        if self._is_being_reaped:
            return
        if (usage := self._group.poll(is_alone)) is None:
            self._signal(signal.SIGKILL)  # its children would keep the pipe of replies open
            return
        if usage.threads > THREADS_MAX:
            detail = f"expected at most {THREADS_MAX} threads and processes, got {usage.threads}"
            raise RunFailed("crashed", detail)
        if usage.descriptors > DESCRIPTORS_MAX:
            detail = f"expected at most {DESCRIPTORS_MAX} slots for open files in its children"
            raise RunFailed("crashed", f"{detail}, got {usage.descriptors}")
        await self._check_memory(usage.memory_bytes)
        self._check_time(usage.cpu_s, has_replied=is_alone)
        self._check_disk(0)

    async def _check_memory(self, summed_bytes: int) -> None:
        """Raise RunFailed if the sandbox uses too much memory.

        `summed_bytes` counts the pages that forks share several times, so a sum above the limit is
        measured again exactly. That is done twice, since a process that ends during the measurement
        raises the others' shares.
        """
        used = summed_bytes
        bytes_max = self._bounds.memory_bytes - self._mapped_bytes
        sizes = [member.page_bytes for member in self._group.members]
        for _ in range(2):
            may_be_overcounted = len(sizes) > 1 and max(sizes) <= bytes_max
            if may_be_overcounted and used > bytes_max:
                measure = self._group.measure_shared
                used = min(used, await trio.to_thread.run_sync(measure, abandon_on_cancel=True))
        self.memory_bytes = used + self._mapped_bytes
        if used > bytes_max:
            cause = f"the function used {self.memory_bytes} bytes of memory"
            raise make_limit_failure("memory", cause, "memory_bytes", self._bounds)

    async def _check_files_if_due(self, is_due: bool = False) -> None:
        """Check the total size of the sandbox's files, if a check is due. Raises RunFailed."""
        if is_due or trio.current_time() - self._files_measured_at >= _FILE_CHECK_INTERVAL_S:
            self._files_measured_at = trio.current_time()
            self._check_disk(
                await trio.to_thread.run_sync(self._measure_files, abandon_on_cancel=True)
            )

    def _measure_files(self) -> int:
        try:
            size = self.files.measure(self._scratch, ENTRIES_MAX)
        except folders.Unmeasurable as error:
            raise RunFailed("crashed", f"the function made {error}") from None
        if self._is_being_reaped:
            return size
        others = [member.pid for member in self._group.members[1:]]
        deleted, self._mapped_bytes = self._deleted.measure(others)
        return size + deleted
