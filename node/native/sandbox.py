"""Sends calls to a process that runs one function of one buyer, however it is confined.

Between calls the process is stopped. Everything that it writes is treated as hostile. The node
sends several calls in one request over a pipe, and reads one reply for each (`child.py` has the
format). `process.py` confines the process by Landlock; the feature `exec` uses a container.
"""

import io
import json
import os
import signal
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from contextlib import ExitStack, nullcontext, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

import trio

from econode import values
from econode.agents.calling import (
    RunFailed,
    append_limit,
    make_limit_failure,
    make_output_failure,
    make_timeout_failure,
)
from econode.agents.rlimits import name_signal
from econode.formats.file_list import FILES_MAX, InvalidFileList, check_name, encode_with_files
from econode.machine.numeric_profile import NUMERIC_PROFILE, POOL_SIZES
from econode.runtime.function_call import (
    DISK_SPACE,
    MISSING,
    OPEN_FILES,
    SUSPENDED,
    THREADS,
)
from node.machine.priority import NORMAL, Priority
from node.machine.turn import OVERRUN, PackTurns
from node.native import child
from node.native.workspace import SandboxFolders
from node.sandbox import folders

OPEN_FILES_MAX = 1_024
"""The most open files of a process. This bounds pipe buffers, which no other limit counts."""
CHECK_INTERVAL_S = 0.1
_MISSING_FILE_GRACE_S = 5.0
"""How long a call may go on after it has touched one of the buyer's files whose content has not
arrived yet.

Its result will be discarded, but letting it run reveals further missing files.
"""
_LOG_PAUSE_S = 0.005
_SLEEP_S_MAX = 0.2
_TOUCHED_QUERIES_MAX = 8
_QUANTUM_S = 0.02
"""A series of calls may run for at least this long, even if another buyer is waiting."""
_READ_BYTES = 1 << 16
_LARGE_BYTES = 1 << 20
_NO_FILES = encode_with_files([], b"")
_READ_END = 0
_WRITE_END = 1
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


class SandboxReply(NamedTuple):
    """A call's result, whose list of files is still empty, and the paths of the returned files."""

    result: bytes
    names: list[str]


class Pipes(NamedTuple):
    """The process's ends of its pipes. `reports` is the write end of the pipe `failures`, on which
    `AccessWatch` reports failed accesses to files."""

    requests: int
    replies: int
    output: int
    failures: int
    reports: int


def parse_reply_header(header: bytes, bounds: Bounds) -> tuple[bool, int, int]:
    """Parse a reply's header: whether it is the last, and the sizes of its file names and body.

    Raises RunFailed.
    """
    status, is_last, names_bytes, body_bytes = child.REPLY.unpack(header)
    if status == child.NO_MEMORY:
        raise make_limit_failure("memory", "the function ran out of memory", "memory_bytes", bounds)
    if status == child.SHORTAGES[OPEN_FILES]:
        files_max = min(bounds.files_max, OPEN_FILES_MAX)
        cause = append_limit("the function opened too many files", "files_max", files_max)
        raise RunFailed("crashed", cause, limit="files_max")
    if status == child.SHORTAGES[THREADS]:
        raise make_limit_failure(
            "crashed", "the function could not start a thread", "processes_max", bounds
        )
    if status == child.SHORTAGES[DISK_SPACE]:
        raise make_limit_failure(
            "crashed", "the function ran out of disk space", "file_bytes_max", bounds
        )
    if status not in (child.RETURNED, child.SPENT) or names_bytes > _NAMES_BYTES_MAX:
        raise _make_protocol_error()
    if body_bytes > bounds.output_bytes_max:
        raise make_output_failure(body_bytes, bounds.output_bytes_max)
    return is_last, names_bytes, body_bytes


def parse_names(data: bytes) -> list[str]:
    """Parse the paths of the returned files in a reply. Raises RunFailed."""
    try:
        names = data.decode().split("\0") if data else []
        for name in names:
            check_name(name.rpartition("/")[2])
    except UnicodeError, InvalidFileList:
        raise _make_protocol_error() from None
    if len(names) > FILES_MAX:
        raise _make_protocol_error()
    return names


def make_variables(bounds: Bounds, temporary: Path) -> dict[str, str]:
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


def _choose_sleep_s(elapsed_s: float, calls_done: int, calls_left: int, reply_bytes: int) -> float:
    """How long to sleep while replies collect in their pipe, in seconds.

    Waking for each reply costs more than all other overhead of a short call. The sleep is chosen so
    that, at the rate so far, it ends well before the last call does or the pipe fills. It is never
    longer than the request has taken so far, since the first calls may be the slowest.
    """
    remaining_s = min(elapsed_s * calls_left / calls_done, child.TURN_S - elapsed_s)
    until_full_s = elapsed_s * _READ_BYTES / (reply_bytes + calls_done * child.REPLY.size)
    return min(0.75 * remaining_s, 0.5 * until_full_s, elapsed_s, _SLEEP_S_MAX)


def _make_protocol_error() -> RunFailed:
    return RunFailed("crashed", "the function disturbed the pipe that carries its results")


def _report_files(kind: str, names: list[str]) -> list[SandboxReply | RunFailed]:
    return [SandboxReply(_NO_FILES + values.encode((kind, values.Unchecked(names))), [])]


class Sandbox(ABC):
    """A confined process whose files are in `folder`, which it creates and owns. Raises OSError.

    The caller must `start` it, and `close` it in any case.
    """

    pid: int

    def __init__(self, folder: Path, bounds: Bounds, shared_inside: str | None = None) -> None:
        self._folder = folder
        self._bounds = bounds
        self.function_path = folder / "code" / "function"
        """Where the pickled function must be before the first call."""
        folder.mkdir(mode=0o700, parents=True)
        self.function_path.parent.mkdir()
        self._reserve = folders.Reserve(folder)
        self.files = SandboxFolders(folder, self._check_disk, shared_inside)
        self.is_reusable = True
        self.suspended_call: bytes | None = None
        """The arguments of a call that waits for a file. Only that call may come next."""
        self.memory_bytes = 0
        """The sandbox's memory use at the last check."""
        self._cleanup = ExitStack()
        self._is_spent = False
        self._unread = bytearray()
        self._failure: RunFailed | None = None
        self.elapsed_s = 0.0
        """The run time of the suspended call."""
        self._began_s = self._cpu_s = 0.0
        self._began_cpu_s: float | None = 0.0
        """The CPU time at the start of the current call; None until the next check."""
        self._turn: PackTurns | None = None
        self._preempted = trio.Event()

    @abstractmethod
    async def start(self, packages: Path, bytecode: Path, executable: str) -> None:
        """Start the Python `executable`. Raises OSError or RunFailed."""

    async def is_outdated(self) -> bool:
        """Whether a new sandbox could see other files than this one."""
        return False

    @abstractmethod
    def is_alive(self) -> bool:
        """Whether the process still exists. It may have been killed while idle."""

    @abstractmethod
    def _freeze(self, is_frozen: bool) -> None:
        """Stop or continue all processes."""

    @abstractmethod
    def _start_watching(self, nursery: trio.Nursery) -> None:
        """Begin to enforce the limits of a call."""

    @abstractmethod
    async def _finish_request(self) -> None:
        """Stop the processes after the last reply, and check the limits. Raises RunFailed."""

    @abstractmethod
    def _kill(self) -> None:
        """Kill all processes, without waiting."""

    @abstractmethod
    async def _end(self) -> int:
        """Kill all processes, wait for them, and return the first one's code as `Popen` does."""

    def _open_pipes(self, child_ends: ExitStack) -> Pipes:
        """Make the pipes to the process. `child_ends` closes the ends that are returned."""

        def open_pipe(our_end: int) -> tuple[trio.lowlevel.FdStream, int]:
            ends = os.pipe()
            child_ends.callback(os.close, ends[1 - our_end])
            ours = trio.lowlevel.FdStream(ends[our_end])
            self._cleanup.callback(ours.close)
            return ours, ends[1 - our_end]

        self._requests, requests = open_pipe(_WRITE_END)
        self._replies, replies = open_pipe(_READ_END)
        self._output, output = open_pipe(_READ_END)
        failures = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
        for end in failures:
            child_ends.callback(os.close, end)
        return Pipes(requests, replies, output, *failures)

    def _read_clock_s(self) -> float:
        if self._turn is None:
            return trio.current_time()
        return self._turn.read_clock_s()

    # --- calls ----------------------------------------------------------------------------------

    async def call(
        self,
        calls: Sequence[bytes],
        on_output: Callable[[bytes], None],
        turn: PackTurns | None = None,
    ) -> list[SandboxReply | RunFailed]:
        """Call the function on the arguments in `calls`, in order, and return the outcomes.

        The series may end early, but at least one call is made. Only the last outcome may name
        files or be a failure. `on_output` gets standard output and error. `turn` is this buyer's
        time slice: it limits the run time, and ends the series early when another buyer is waiting.
        While `turn` is frozen, the sandbox's processes are stopped.
        """
        replies: list[SandboxReply] = []
        self._begin_request(turn)
        has_all_replies = False
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._forward_output, on_output)
            self._start_watching(nursery)
            try:
                # Control ends before the stop, so that a late thaw cannot wake an idle sandbox.
                with nullcontext() if turn is None else turn.control(self._freeze):
                    await self._exchange(calls, replies, nursery)
                if self.suspended_call is None:
                    has_all_replies = True
                    await self._finish_request()
                else:
                    self._freeze(True)
                    self.elapsed_s = self._read_clock_s() - self._began_s
            except RunFailed as failure:
                self._failure = self._failure or failure
            except OSError as error:
                self._failure = RunFailed("crashed", f"the sandbox is lost: {error.strerror}")
            nursery.cancel_scope.cancel()
        with suppress(BlockingIOError):
            on_output(os.read(self._output.fileno(), _READ_BYTES))
        outcomes: list[SandboxReply | RunFailed] = [*replies]
        if self._failure is not None:
            await self._end()
            # A failure after the last reply is charged to the last call.
            successes = replies[:-1] if has_all_replies else replies
            outcomes = [*successes, self._failure]
        return self._conclude(outcomes)

    def _begin_request(self, turn: PackTurns | None) -> None:
        self._turn = turn
        self._preempted = trio.Event()
        self.is_reusable = False
        self._began_s = self._read_clock_s()
        if self.suspended_call is None:
            self._began_cpu_s = self._cpu_s
        else:
            self._began_s -= self.elapsed_s
        if turn is None:
            self._freeze(False)

    def _conclude(self, outcomes: list[SandboxReply | RunFailed]) -> list[SandboxReply | RunFailed]:
        """Decide whether the sandbox can be reused, and return the outcomes. If the call needed
        files that have not arrived, return a list of those files instead."""
        try:
            if missed := self.files.list_missed():  # the process may have cached their zeros
                return _report_files(MISSING, missed)
        except RunFailed as failure:
            return [failure]
        awaited = self.files.gate.awaited_file
        if self.suspended_call is not None and self._failure is None:
            self.is_reusable = True
            return _report_files(SUSPENDED, [awaited])
        self.is_reusable = not (awaited or self._failure or self._unread or self._is_spent)
        return outcomes

    async def _exchange(
        self, calls: Sequence[bytes], replies: list[SandboxReply], nursery: trio.Nursery
    ) -> None:
        if self.suspended_call is None:
            parts = [
                part
                for arguments in calls
                for part in (child.COUNT.pack(len(arguments)), arguments)
            ]
            layout_flag = child.HAS_LAYOUT if self.files.has_layout else 0
            request = child.COUNT.pack(len(calls) | layout_flag)
            await self._send(b"".join([request, *parts]))
        self.suspended_call = None
        if self._turn is not None and len(calls) > 1:
            nursery.start_soon(self._preempt_when_asked, self._turn)
        is_last = False
        size = 0
        sent_s = trio.current_time()
        while not is_last:
            if replies and not self._unread:
                elapsed_s = trio.current_time() - sent_s
                done = len(replies)
                sleep_s = _choose_sleep_s(elapsed_s, done, len(calls) - done, size)
                with trio.move_on_after(max(0, sleep_s)):
                    await self._preempted.wait()
            if (header := await self._read_header()) is None:
                self.suspended_call = calls[0]
                return
            is_last, names_bytes, body_bytes = parse_reply_header(header, self._bounds)
            size += body_bytes
            self._is_spent |= header.startswith(child.SPENT)
            must_be_last = names_bytes or size > child.TURN_BYTES or len(replies) + 1 == len(calls)
            if must_be_last and not is_last:
                raise _make_protocol_error()
            names = parse_names(await self._read(names_bytes))
            replies.append(SandboxReply(await self._read_result(body_bytes), names))
            self._began_s = self._read_clock_s()
            self._began_cpu_s = None

    async def _send(self, data: bytes) -> None:
        with suppress(trio.BrokenResourceError):  # it has exited: reading the reply reports why
            await self._requests.send_all(data)

    async def _read_header(self) -> bytes | None:
        """Read the header of the next reply. Returns None once the call waits for a file."""
        if not self.files.has_layout:
            return await self._read(child.REPLY.size)
        for _ in range(_TOUCHED_QUERIES_MAX):
            with self.files.gate.cancel_when_blocked() as waiting:
                header = await self._read(child.REPLY.size)
            if waiting.cancelled_caught:
                return None
            if not header.startswith(child.ASKS_TOUCHED):
                return header
            touched = json.dumps(self.files.list_touched()).encode()
            await self._send(child.COUNT.pack(len(touched)) + touched)
        raise _make_protocol_error()

    async def _preempt_when_asked(self, turn: PackTurns) -> None:
        """Once another buyer waits, have the process begin no further call of this request."""
        await trio.sleep(_QUANTUM_S)
        await turn.must_end.wait()
        self._preempted.set()
        with suppress(OSError):  # it has exited, or reads no requests; the limits handle that
            os.write(self._requests.fileno(), child.COUNT.pack(0))

    async def _read_result(self, body_bytes: int) -> bytes:
        """Read a reply's body, and return it behind an empty list of files."""
        if body_bytes <= len(self._unread) + _LARGE_BYTES:
            return _NO_FILES + await self._read(body_bytes)
        result = io.BytesIO()  # unlike a bytearray, it becomes bytes without a copy
        result.write(_NO_FILES)
        bytes_left = body_bytes - result.write(self._unread)
        self._unread.clear()
        while bytes_left:
            bytes_left -= result.write(await self._receive(min(bytes_left, _READ_BYTES)))
        return result.getvalue()

    async def _receive(self, bytes_max: int) -> bytes:
        await trio.lowlevel.wait_readable(self._replies)
        if not (data := os.read(self._replies.fileno(), bytes_max)):
            raise await self._explain_exit()
        return data

    async def _read(self, size: int) -> bytes:
        while len(self._unread) < size:
            self._unread += await self._receive(_READ_BYTES)
        data = bytes(memoryview(self._unread)[:size])
        del self._unread[:size]
        return data

    async def _forward_output(self, on_output: Callable[[bytes], None]) -> None:
        while data := await self._output.receive_some(_READ_BYTES):
            on_output(bytes(data))
            await trio.sleep(_LOG_PAUSE_S)  # heavy output slows the function, not the node

    async def _explain_exit(self) -> RunFailed:
        code = await self._end()
        if code == -signal.SIGXFSZ:
            cause = "the function wrote too large a file"
            return make_limit_failure("crashed", cause, "file_bytes_max", self._bounds)
        ending = f"was killed by {name_signal(-code)}" if code < 0 else f"exited with code {code}"
        return RunFailed("crashed", f"the function's process {ending}")

    # --- limits ---------------------------------------------------------------------------------

    async def _enforce_periodically(self, check: Callable[[], Any], every_s: float) -> None:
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
        except RunFailed as failure:
            self._failure = self._failure or failure
        except OSError as error:
            detail = f"the function's limits cannot be watched: {error.strerror}"
            self._failure = self._failure or RunFailed("crashed", detail)
        self._kill()

    def _check_time(self, cpu_s: float, has_replied: bool) -> None:
        """Raise RunFailed if the current call must end. `cpu_s` counts from the sandbox's start."""
        bounds = self._bounds
        turn = self._turn
        self._cpu_s = cpu_s
        if self._began_cpu_s is None:
            self._began_cpu_s = cpu_s
        if cpu_s - self._began_cpu_s > bounds.cpu_s:
            raise make_limit_failure(
                "timeout", "the function used too much CPU time", "cpu_s", bounds
            )
        if (elapsed_s := self._read_clock_s() - self._began_s) > bounds.wall_s:
            raise make_timeout_failure(bounds.wall_s)
        if turn is not None and turn.is_over and not (has_replied or turn.is_frozen):
            raise RunFailed(OVERRUN, "the function has used up its allowance")
        if self.files.list_missed() and elapsed_s > _MISSING_FILE_GRACE_S:
            raise RunFailed("crashed", "the function has missed files")

    def _check_disk(self, size: int, more_bytes: int = 0) -> None:
        if size > self._bounds.file_bytes_max:
            cause = f"the function's files take {size} bytes"
            raise make_limit_failure("crashed", cause, "file_bytes_max", self._bounds)
        if self._reserve.is_touched(more_bytes):
            raise RunFailed("crashed", "the worker's disk is nearly full")

    async def close(self) -> None:
        """Kill the sandbox's processes and remove its folder."""
        with trio.CancelScope(shield=True):
            await self._end()
            self._cleanup.close()
            self.files.close()
            await trio.to_thread.run_sync(folders.remove, self._folder)
