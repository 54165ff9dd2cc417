"""Starts and controls one sandbox, which runs calls of one function of one buyer.

The limits of a sandbox are totals over its processes (`group.py`). Between calls it is a single
stopped process: it uses no CPU, and cannot change a file that the node is reading. Everything that
a sandbox writes is treated as hostile. The node sends several calls in one request over a pipe, and
reads one reply for each (`child.py` has the format).
"""

import json
import os
import signal
import subprocess
from collections.abc import Callable, Mapping, Sequence
from contextlib import nullcontext, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple, cast

import trio

import econode
from econode import values
from econode.formats.file_list import FILES_MAX, InvalidFileList, check_name
from econode.machine.numeric_profile import NUMERIC_PROFILE, POOL_SIZES
from econode.runtime.function_call import DISK_SPACE, MISSING, OPEN_FILES, SHARED_FOLDER, THREADS
from econode.selling.calling import (
    RunFailed,
    fail_at_limit,
    fail_in_output,
    fail_in_time,
    name_limit,
)
from econode.selling.rlimits import name_signal
from node.machine.priority import NORMAL, Priority
from node.machine.turn import OVERRUN, Turn
from node.native import child, confinement, folders
from node.native.access_watch import AccessWatch
from node.native.deleted_files import DeletedFiles
from node.native.group import ProcessGroup
from node.native.tether import Tether
from node.native.workspace import Workspace

ENTRIES_MAX = 50_000
"""The most files and folders of one sandbox, including its buyer's bytecode."""
OPEN_FILES_MAX = 1_024
"""The most open files of a process. This bounds pipe buffers, which no other limit counts."""
DESCRIPTORS_MAX = 8_192
"""The most slots for open files in all child processes together. A process has at least 64."""
THREADS_MAX = 256
"""The most threads in all processes of a sandbox.

The kernel counts threads by user, so one sandbox must not use up those of the others.
"""
SPARE_ADDRESS_BYTES = 4 << 30
"""Address space beyond the memory limit, for libraries, stacks and what allocators reserve."""
_LOOK_S, _MEASURE_S, _PAUSE_S_MAX = 0.1, 1.0, 30.0
_MISSING_S = 5.0
"""How long a call may go on after it has touched one of the buyer's files whose content has not
arrived yet.

Its result will be discarded, but letting it run reveals further missing files.
"""
_LOG_PAUSE_S, _NAP_S_MAX = 0.005, 0.2
_QUANTUM_S = 0.02
"""A series of calls may run for at least this long, even if another buyer is waiting."""
_READ_BYTES, _LARGE_BYTES = 1 << 16, 1 << 20
_NAMES_BYTES_MAX = FILES_MAX * 4_096
_SETTINGS = {
    "USER": "econode",
    "PYTHONUNBUFFERED": "1",
    "JOBLIB_MULTIPROCESSING": "0",
    "GIT_CONFIG_NOSYSTEM": "1",  # git fails if it finds /etc/gitconfig and cannot read it
    # Else each thread reserves 64 MiB of address space, and Arrow a gigabyte at a time.
    "MALLOC_ARENA_MAX": "2",
    "ARROW_DEFAULT_MEMORY_POOL": "system",
}


@dataclass(frozen=True, slots=True)
class Bounds:
    """The limits of a sandbox, named as in [limits] of config.toml.

    The limits on time and output apply to each call, and `file_bytes_max` to all files together.
    """

    wall_s: float
    cpu_s: int
    memory_bytes: int
    output_bytes_max: int
    processes_max: int
    files_max: int
    file_bytes_max: int
    cores: int = 1
    """The thread count given to numeric libraries, through the variables in `POOL_SIZES`."""
    programs: bool = False
    """Whether the function may start processes and programs."""
    priority: Priority = NORMAL


class Reply(NamedTuple):
    """The body of a call's result, and the paths of the files that it returned."""

    body: bytes
    names: list[str]


def make_command(
    rights: Mapping[Path, int], limits: Mapping[str, int], executable: str, **more: Any
) -> list[str]:
    """Build the command line that starts a sandbox.

    It avoids -I, which would ignore PYTHONHASHSEED. -S keeps `.pth` files from running before the
    process is confined.
    """
    config = {
        "folders": {str(path): each for path, each in rights.items()},
        "limits": limits,
        "parent": os.getpid(),
        "tether": (),
        "abi": confinement.read_landlock_abi(),
        **more,
    }
    return [executable, "-S", "-P", child.__file__, json.dumps(config, default=str)]


def parse_head(head: bytes, bounds: Bounds) -> tuple[bool, int, int]:
    """Parse a reply's header: whether it is the last, and the sizes of its file names and body.

    Raises RunFailed.
    """
    status, is_last, names_bytes, body_bytes = child.REPLY.unpack(head)
    if status == child.NO_MEMORY:
        raise fail_at_limit("memory", "the function ran out of memory", "memory_bytes", bounds)
    if status == child.SHORTAGES[OPEN_FILES]:
        most = min(bounds.files_max, OPEN_FILES_MAX)
        what = name_limit("the function opened too many files", "files_max", most)
        raise RunFailed("crashed", what, limit="files_max")
    if status == child.SHORTAGES[THREADS]:
        raise fail_at_limit(
            "crashed", "the function could not start a thread", "processes_max", bounds
        )
    if status == child.SHORTAGES[DISK_SPACE]:
        raise fail_at_limit(
            "crashed", "the function ran out of disk space", "file_bytes_max", bounds
        )
    if status not in (child.RETURNED, child.SPENT) or names_bytes > _NAMES_BYTES_MAX:
        raise _fail_in_protocol()
    if body_bytes > bounds.output_bytes_max:
        raise fail_in_output(body_bytes, bounds.output_bytes_max)
    return is_last, names_bytes, body_bytes


def parse_names(data: bytes) -> list[str]:
    """Parse the paths of the returned files in a reply. Raises RunFailed."""
    try:
        names = data.decode().split("\0") if data else []
        for name in names:
            check_name(name.rpartition("/")[2])
    except (UnicodeError, InvalidFileList):
        raise _fail_in_protocol() from None
    if len(names) > FILES_MAX:
        raise _fail_in_protocol()
    return names


def _make_variables(bounds: Bounds, temporary: Path) -> dict[str, str]:
    """The environment variables with which a sandbox starts."""
    return {
        **NUMERIC_PROFILE,
        **dict.fromkeys(POOL_SIZES, str(bounds.cores)),
        **_SETTINGS,
        "HOME": str(temporary),
        "TMPDIR": str(temporary),
        # With this variable DuckDB keeps to the call's memory limit rather than the machine's, and
        # spills the rest to disk.
        "SLURM_MEM_PER_NODE": str(bounds.memory_bytes >> 20),
    }


def _list_python_folders(executable: str) -> list[Path]:
    """The folders of a Python, of the installation that it links to, and of Econode's code."""
    prefixes = [each.parent.parent for each in (Path(executable), Path(executable).resolve())]
    parts = ("bin", "lib", "lib64", "ssl", "pyvenv.cfg")
    folders = [prefix / part for prefix in prefixes for part in parts]
    return [*folders, Path(econode.__file__).parent, Path(child.__file__).parent]


def _choose_nap(taken_s: float, done: int, left: int, size: int) -> float:
    """How long to sleep while replies collect in their pipe, in seconds.

    Waking for each reply costs more than all other overhead of a short call. The sleep is chosen so
    that, at the rate so far, it ends well before the last call does or the pipe fills. It is never
    longer than the request has taken so far, since the first calls may be the slowest.
    """
    rest_s = min(taken_s * left / done, child.TURN_S - taken_s)
    full_s = taken_s * _READ_BYTES / (size + done * child.REPLY.size)
    return min(0.75 * rest_s, 0.5 * full_s, taken_s, _NAP_S_MAX)


def _fail_in_protocol() -> RunFailed:
    return RunFailed("crashed", "the function disturbed the pipe that carries its results")


class Sandbox:
    """A confined process that runs one function in `folder`, which it creates and owns.

    `executable` is its Python. The caller must `close` it. Raises OSError.

    The process is started from the calling thread, because it is killed when that thread ends.
    """

    def __init__(
        self, folder: Path, packages: Path, bytecode: Path, bounds: Bounds, executable: str
    ) -> None:
        self._folder, self._bounds, self._executable = folder, bounds, executable
        self.files = Workspace(folder, self._check_disk)
        self._work, shared, temporary = self.files.work, self.files.shared, folder / "tmp"
        self._written = (self._work, temporary, bytecode)
        self.function_path = folder / "code" / "function"
        """Where the pickled function must be before the first call."""
        self.is_sound = True
        self.memory_bytes = 0
        """The sandbox's memory use at the last check."""
        self._mapped_bytes, self._is_spent = 0, False
        self._is_being_reaped = False
        """True once a thread waits for the process, whose files in /proc can then vanish."""
        self._unread = bytearray()
        self._failure: RunFailed | None = None
        self._began_s = self._measured_s = trio.current_time()
        self._cpu_s = 0.0
        self._began_cpu_s: float | None = 0.0
        """The CPU time at the start of the current call; None until the next check."""
        self._tether: Tether | None = None
        self._turn: Turn | None = None
        self._is_cut = trio.Event()
        rights = dict.fromkeys((shared, folder / "code"), confinement.READ)
        rights[packages] = confinement.RUN
        rights |= dict.fromkeys((self._work, temporary), confinement.WRITE)
        rights[bytecode] = confinement.WRITE_FLAT
        ours: list[int] = []
        try:
            for path in rights.keys() - {packages}:
                path.mkdir(mode=0o700, parents=True, exist_ok=True)
            (self._work / SHARED_FOLDER).symlink_to(shared)
            self._reserve = folders.Reserve(folder)
            self._tether = Tether(bounds.programs)
            if bounds.programs:
                for name in ("python", "python3"):  # the folder is first on the PATH
                    self.function_path.with_name(name).symlink_to(executable)
            self._process = self._start(rights, ours, packages=packages, bytecode=bytecode)
            self._group = ProcessGroup(self._process.pid, may_grow=bounds.programs)
            self._begin_watching(ours[0])
            installed = (packages, bytecode, *_list_python_folders(executable))
            self._tether.attach(self.pid, AccessWatch(self._work, installed, ours.pop()))
        except OSError:
            if self._tether is not None:
                self._tether.close()
            for each in ours:
                os.close(each)
            folders.remove(folder)
            raise
        self._requests, self._replies, self._output = map(trio.lowlevel.FdStream, ours)

    def _start(self, rights: dict[Path, int], ours: list[int], **more: Path) -> subprocess.Popen:
        bounds, theirs = self._bounds, list[int]()
        tether = self._tether.descriptors if self._tether else ()
        limits = {
            "memory_bytes": bounds.memory_bytes + SPARE_ADDRESS_BYTES,
            "processes_max": bounds.processes_max,
            "files_max": min(bounds.files_max, OPEN_FILES_MAX),
            "file_bytes_max": bounds.file_bytes_max,
        }
        try:
            for our_end in (1, 0, 0, 1):
                ends = os.pipe()
                ours.append(ends[our_end])
                theirs.append(ends[1 - our_end])
            for end in ends:  # the last pipe carries the reports of `AccessWatch`
                os.set_blocking(end, False)
            given: dict[str, Any] = {"requests": theirs[0], "replies": theirs[1], "tether": tether}
            given |= {"function": self.function_path, "priority": bounds.priority, **more}
            given["failures"] = theirs[3]
            return subprocess.Popen(
                make_command(rights, limits, self._executable, **given),
                stdin=subprocess.DEVNULL,
                stdout=theirs[2],
                stderr=theirs[2],
                pass_fds=(*theirs[:2], theirs[3], *tether),
                cwd=self._work,
                env=_make_variables(bounds, self._written[1]),
                start_new_session=True,
            )
        finally:
            for each in theirs:
                os.close(each)

    def _begin_watching(self, requests: int) -> None:
        try:
            self._deleted = DeletedFiles(self._process.pid, self._written, self._reserve)
        except OSError:
            self._process.kill()
            self._process.wait()
            self._group.close()
            raise
        with suppress(BrokenPipeError):  # it has exited: the first call reports why
            os.write(requests, b"\0")

    @property
    def pid(self) -> int:
        return self._process.pid

    def is_alive(self) -> bool:
        """Whether the process still exists. It may have been killed while idle, as when the machine
        ran out of memory.
        """
        flags = os.WEXITED | os.WNOHANG | os.WNOWAIT
        return not self._is_being_reaped and os.waitid(os.P_PID, self._process.pid, flags) is None

    def _signal(self, number: int) -> None:
        """Signal all of the sandbox's processes, unless the first is being reaped: the group's id
        could then be reused.
        """
        if not self._is_being_reaped:
            self._group.send(number)

    def _freeze(self, is_frozen: bool) -> None:
        """Stop or continue all processes. They cannot continue by themselves, since the filter in
        `system_calls.py` refuses each way to cause SIGCONT.
        """
        self._signal(signal.SIGSTOP if is_frozen else signal.SIGCONT)

    def _read_clock_s(self) -> float:
        return trio.current_time() if self._turn is None else self._turn.read_clock_s()

    # --- calls ----------------------------------------------------------------------------------

    async def call(
        self, calls: Sequence[bytes], listen: Callable[[bytes], None], turn: Turn | None = None
    ) -> list[Reply | RunFailed]:
        """Call the function on the arguments in `calls`, in order, and return the outcomes.

        The series may end early, but at least one call is made. Only the last outcome may name
        files or be a failure. `listen` gets standard output and error. `turn` is this buyer's time
        slice: it limits the run time, and ends the series early when another buyer is waiting.
        While it is frozen, all processes are stopped.
        """
        replies: list[Reply] = []
        self._turn, self._is_cut = turn, trio.Event()
        self.is_sound, self._began_s, self._began_cpu_s = False, self._read_clock_s(), self._cpu_s
        if turn is None:
            self._freeze(False)
        is_over = False
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._follow, listen)
            nursery.start_soon(self._watch, self._look, _LOOK_S)
            nursery.start_soon(self._watch, self._measure_if_due, _MEASURE_S)
            try:
                # Control ends before `_pause`, so that a late thaw cannot wake an idle sandbox.
                with nullcontext() if turn is None else turn.control(self._freeze):
                    await self._exchange(calls, replies, nursery)
                is_over = True
                await self._pause()
                await self._measure_if_due(is_due=not self.files.is_tidy())
                await self._look(is_alone=True)
            except RunFailed as failed:
                self._failure = self._failure or failed
            except OSError as error:
                self._failure = RunFailed("crashed", f"the sandbox is lost: {error.strerror}")
            nursery.cancel_scope.cancel()
        with suppress(BlockingIOError):
            listen(os.read(self._output.fileno(), _READ_BYTES))
        outcomes: list[Reply | RunFailed] = [*replies]
        if self._failure is not None:
            await self._end()
            outcomes = [*replies[: len(replies) - is_over], self._failure]
        missed = self._report_missed()  # if any: the process may have cached a missing file's zeros
        self.is_sound = not (missed or self._failure or self._unread or self._is_spent)
        return missed or outcomes

    def _report_missed(self) -> list[Reply | RunFailed]:
        """If the call touched files whose content has not arrived, return one outcome that lists
        them. Otherwise return an empty list.
        """
        try:
            missed = self.files.list_missed()
        except RunFailed as failed:
            return [failed]
        return [Reply(values.encode((MISSING, values.Unchecked(missed))), [])] if missed else []

    async def _exchange(
        self, calls: Sequence[bytes], replies: list[Reply], nursery: trio.Nursery
    ) -> None:
        parts = [part for each in calls for part in (child.COUNT.pack(len(each)), each)]
        with suppress(trio.BrokenResourceError):  # it has exited: reading the reply reports why
            await self._requests.send_all(b"".join([child.COUNT.pack(len(calls)), *parts]))
        if self._turn is not None and len(calls) > 1:
            nursery.start_soon(self._cut_short, self._turn)
        is_last, size, sent_s = False, 0, trio.current_time()
        while not is_last:
            if replies and not self._unread:
                taken_s, done = trio.current_time() - sent_s, len(replies)
                with trio.move_on_after(
                    max(0, _choose_nap(taken_s, done, len(calls) - done, size))
                ):
                    await self._is_cut.wait()
            head = await self._read(child.REPLY.size)
            is_last, names_bytes, body_bytes = parse_head(head, self._bounds)
            size += body_bytes
            self._is_spent |= head.startswith(child.SPENT)
            if not is_last and (
                names_bytes or size > child.TURN_BYTES or len(replies) + 1 == len(calls)
            ):
                raise _fail_in_protocol()
            names = parse_names(await self._read(names_bytes))
            replies.append(Reply(await self._read(body_bytes), names))
            self._began_s, self._began_cpu_s = self._read_clock_s(), None

    async def _cut_short(self, turn: Turn) -> None:
        """Once another buyer waits, have the process begin no further call of this request."""
        await trio.sleep(_QUANTUM_S)
        await turn.must_end.wait()
        self._is_cut.set()
        with suppress(OSError):  # it has exited, or reads no requests; the limits handle that
            os.write(self._requests.fileno(), child.COUNT.pack(0))

    async def _read_large(self, size: int) -> bytes:
        """Like `_read`, but straight into the result, since copying a large one is slow."""
        data, done = memoryview(bytearray(size)), len(self._unread)
        data[:done], self._unread = self._unread, bytearray()
        while done < size:
            await trio.lowlevel.wait_readable(self._replies)
            if not (count := os.readv(self._replies.fileno(), [data[done:]])):
                raise await self._explain_end()
            done += count
        return cast(bytes, data.obj)

    async def _read(self, size: int) -> bytes:
        if size > len(self._unread) + _LARGE_BYTES:
            return await self._read_large(size)
        while len(self._unread) < size:
            await trio.lowlevel.wait_readable(self._replies)
            if not (data := os.read(self._replies.fileno(), _READ_BYTES)):
                raise await self._explain_end()
            self._unread += data
        data = bytes(memoryview(self._unread)[:size])
        del self._unread[:size]
        return data

    async def _follow(self, listen: Callable[[bytes], None]) -> None:
        while data := await self._output.receive_some(_READ_BYTES):
            listen(bytes(data))
            await trio.sleep(_LOG_PAUSE_S)  # heavy output slows the function, not the node

    async def _pause(self) -> None:
        """Stop the process with SIGSTOP, and wait until all its threads have stopped.

        If the call has left other processes behind, the whole sandbox is killed instead: only a
        signal to the whole group is sure to reach all of them.
        """
        self._signal(signal.SIGSTOP)
        flags, wait_s = os.WSTOPPED | os.WEXITED | os.WNOHANG | os.WNOWAIT, 0.0005
        with trio.move_on_after(_PAUSE_S_MAX):
            while True:
                change = os.waitid(os.P_PID, self._process.pid, flags)
                if change is not None and change.si_code != os.CLD_STOPPED:
                    break
                # A thread in vfork cannot stop while its child is stopped.
                if (change is not None or wait_s == _LOOK_S) and self._group.list_others():
                    await self._look()
                    self._is_spent = True
                    await self._end()
                    return
                if change is not None:
                    return
                await trio.sleep(wait_s)
                wait_s = min(2 * wait_s, _LOOK_S)
        raise await self._explain_end()

    async def _end(self) -> int:
        """Kill all processes and wait until they have exited.

        Returns the first process's exit code.
        """
        if not self._is_being_reaped:
            self._signal(signal.SIGKILL)
            self._is_being_reaped = True
            with trio.CancelScope(shield=True):
                await trio.to_thread.run_sync(self._group.await_end)
                await trio.to_thread.run_sync(self._process.wait)
        return self._process.wait()

    async def _explain_end(self) -> RunFailed:
        code = await self._end()
        if code == -signal.SIGXFSZ:
            what = "the function wrote too large a file"
            return fail_at_limit("crashed", what, "file_bytes_max", self._bounds)
        how = f"was killed by {name_signal(-code)}" if code < 0 else f"exited with code {code}"
        return RunFailed("crashed", f"the function's process {how}")

    # --- limits ---------------------------------------------------------------------------------

    async def _watch(self, check: Callable[[], Any], every_s: float) -> None:
        """Run `check` periodically, and kill the sandbox once it fails.

        The sandbox's earlier replies are still read, so that the failure is attributed to the call
        that was running.
        """
        try:
            while True:
                await trio.sleep(every_s)
                await check()
                if self._turn is not None:
                    await self._turn.wait_until_thawed()
        except RunFailed as failed:
            self._failure = self._failure or failed
        except OSError as error:
            detail = f"the function's limits cannot be watched: {error.strerror}"
            self._failure = self._failure or RunFailed("crashed", detail)
        self._signal(signal.SIGKILL)

    async def _look(self, is_alone: bool = False) -> None:
        """Check the limits on time, threads, memory and free disk space. Raises RunFailed."""
        bounds = self._bounds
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
        self._cpu_s = usage.cpu_s
        if self._began_cpu_s is None:
            self._began_cpu_s = self._cpu_s
        if self._cpu_s - self._began_cpu_s > bounds.cpu_s:
            raise fail_at_limit("timeout", "the function used too much CPU time", "cpu_s", bounds)
        if (taken_s := self._read_clock_s() - self._began_s) > bounds.wall_s:
            raise fail_in_time(bounds.wall_s)
        if self._turn is not None and self._turn.is_over and not (is_alone or self._turn.is_frozen):
            raise RunFailed(OVERRUN, "the function has used up its allowance")
        if self.files.list_missed() and taken_s > _MISSING_S:
            raise RunFailed("crashed", "the function has missed files")
        self._check_disk(0)

    async def _check_memory(self, summed_bytes: int) -> None:
        """Raise RunFailed if the sandbox uses too much memory.

        `summed_bytes` counts the pages that forks share several times, so a sum above the limit is
        measured again exactly. That is done twice, since a process that ends during the measurement
        raises the others' shares.
        """
        used, bytes_max = summed_bytes, self._bounds.memory_bytes - self._mapped_bytes
        sizes = [each.page_bytes for each in self._group.members]
        for _ in range(2):
            if len(sizes) > 1 and used > bytes_max >= max(sizes):
                measure = self._group.measure_shared
                used = min(used, await trio.to_thread.run_sync(measure, abandon_on_cancel=True))
        self.memory_bytes = used + self._mapped_bytes
        if used > bytes_max:
            what = f"the function used {self.memory_bytes} bytes of memory"
            raise fail_at_limit("memory", what, "memory_bytes", self._bounds)

    async def _measure_if_due(self, is_due: bool = False) -> None:
        """Check the total size of the sandbox's files, if a check is due. Raises RunFailed."""
        if is_due or trio.current_time() - self._measured_s >= _MEASURE_S:
            self._measured_s = trio.current_time()
            self._check_disk(await trio.to_thread.run_sync(self._measure, abandon_on_cancel=True))

    def _measure(self) -> int:
        try:
            size = folders.measure(self._written, ENTRIES_MAX, self.files.is_given)
        except folders.Unmeasurable as error:
            raise RunFailed("crashed", f"the function made {error}") from None
        if self._is_being_reaped:
            return size
        others = [each.pid for each in self._group.members[1:]]
        deleted, self._mapped_bytes = self._deleted.measure(others)
        return size + deleted

    def _check_disk(self, size: int, more_bytes: int = 0) -> None:
        if size > self._bounds.file_bytes_max:
            what = f"the function's files take {size} bytes"
            raise fail_at_limit("crashed", what, "file_bytes_max", self._bounds)
        if self._reserve.is_touched(more_bytes):
            raise RunFailed("crashed", "the worker's disk is nearly full")

    async def close(self) -> None:
        """Kill the sandbox's processes and remove its folder."""
        with trio.CancelScope(shield=True):
            await self._end()
            for each in (self._requests, self._replies, self._output, self._deleted, self._group):
                each.close()
            if self._tether is not None:
                self._tether.close()
            self.files.close()
            await trio.to_thread.run_sync(folders.remove, self._folder)
