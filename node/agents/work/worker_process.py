"""The node's handle on one worker: a supervisor (`econode/agents/worker.py`) and its child."""

import contextlib
import json
import os
import shutil
import socket
import stat
import subprocess
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Self, cast

import trio

from econode.agents import worker
from econode.agents.worker_failures import REPORT_BYTES_MAX, ChildExit, parse_exit_report
from econode.formats.pack_format import encode_items
from identity.errors import EconodeError
from node.machine.gpus import make_gpu_environment
from node.machine.priority import NORMAL, Priority, apply_priority
from node.scripts.prepare import CACHE_VARIABLE, find_cache

SUPERVISOR = Path(worker.__file__)
# How long a supervisor may take to kill what is below it; then it is killed itself, and its child
# with it (PR_SET_PDEATHSIG).
KILL_GRACE_S = 5.0
# The most bytes of a command's standard error that are kept to explain a failure.
STDERR_BYTES_MAX = worker.DETAIL_BYTES_MAX
_READ_BYTES = 1 << 16

Listen = Callable[[bytes], None]
"""Gets the standard error of a run as it is written."""


def _ignore(_: bytes) -> None:
    """For a run whose standard error nobody wants."""


class WorkerEnded(EconodeError):
    """The worker ended, or left the protocol, in the middle of a call."""

    def __init__(self, ended: ChildExit) -> None:
        super().__init__(ended.describe())
        self.ended = ended


class OutputFlood(EconodeError):
    """A command wrote more than it may."""


class WorkerProcess:
    """A running worker. Whoever starts it must `close` it; `close` is safe at any time."""

    def __init__(self, process: trio.Process, control: trio.SocketStream, folder: Path) -> None:
        assert process.stdin is not None
        assert process.stdout is not None
        assert process.stderr is not None
        self._process = process
        self._stdin = process.stdin
        self._stdout = process.stdout
        self._stdin_pipe = cast("trio.lowlevel.FdStream", process.stdin)
        self._stdout_pipe = cast("trio.lowlevel.FdStream", process.stdout)
        self._stderr = cast("trio.lowlevel.FdStream", process.stderr)
        self._unread = bytearray()
        self._control = control
        self.folder = folder
        self.pid = process.pid

    @classmethod
    async def start(
        cls,
        folder: Path,
        limits: dict[str, Any],
        *,
        argv: Sequence[str] | None = None,
        sys_path: Sequence[str] = (),
        bounds_addresses: bool = True,
        priority: Priority = NORMAL,
    ) -> Self:
        """Create `folder`, and start a worker in it: the command `argv`, or else a Python worker.

        `bounds_addresses` makes the memory limit apply to the address space of a Python worker (see
        `econode.agents.rlimits.limit_process`). Raises OSError if no process can be started.
        """
        with trio.CancelScope(shield=True):  # cancelling would orphan a half-started worker
            folder.mkdir(mode=0o700, parents=True)
            node_end, worker_end = socket.socketpair()
            try:
                config = {
                    "control": worker_end.fileno(),
                    "argv": None if argv is None else list(argv),
                    "sys_path": list(sys_path),
                    "limits": limits,
                    "bounds_addresses": bounds_addresses,
                }
                process = await trio.lowlevel.open_process(
                    [sys.executable, "-I", str(SUPERVISOR), json.dumps(config)],
                    stdin=subprocess.PIPE,
                    stdout=subprocess.PIPE,
                    stderr=subprocess.PIPE,
                    pass_fds=(worker_end.fileno(),),
                    cwd=folder,
                    env=environment(folder),
                    start_new_session=True,  # Ctrl-C must reach only the node
                )
                if priority != NORMAL:  # at once: the supervisor's child inherits it
                    await trio.to_thread.run_sync(apply_priority, priority, process.pid)
            except BaseException:  # whatever ends the start, nothing of it stays behind
                node_end.close()
                remove_tree(folder)
                raise
            finally:
                worker_end.close()
        return cls(process, trio.SocketStream(trio.socket.from_stdlib_socket(node_end)), folder)

    async def call(
        self, target: str, data: bytes, output_bytes_max: int, listen: Listen = _ignore
    ) -> tuple[bytes, bytes]:
        """Run the Python function `target` on `data`: the reply's status and payload.

        Raises WorkerEnded when the process dies or answers nonsense. After a cancellation the
        worker must be closed: a reply may still be under way.
        """
        self._forward_stderr(_ignore)  # discard output from between calls: not this buyer's
        reply: tuple[bytes, bytes] | WorkerEnded
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._follow_stderr, listen)
            try:
                reply = await self._exchange(target, data, output_bytes_max)
            except WorkerEnded as error:
                reply = error
            nursery.cancel_scope.cancel()
        self._forward_stderr(listen)
        if isinstance(reply, WorkerEnded):
            raise reply
        return reply

    async def call_several(
        self, target: str, items: Sequence[bytes], output_bytes_max: int, listen: Listen = _ignore
    ) -> list[tuple[bytes, bytes]]:
        """`call` for a prefix of `items`, as many as the worker runs in one request.

        Raises WorkerEnded, also if the request failed as a whole.
        """
        data = worker.COUNT.pack(len(items)) + encode_items(items)
        last_reply_bytes_max = worker.REPLY.size + max(output_bytes_max, worker.DETAIL_BYTES_MAX)
        size_max = worker.BATCH_BYTES + last_reply_bytes_max
        status, payload = await self.call(worker.BATCH_PREFIX + target, data, size_max, listen)
        replies: list[tuple[bytes, bytes]] = []
        end = 0
        while status == worker.STATUS_OUTPUT and end + worker.REPLY.size <= len(payload):
            kind, size = worker.REPLY.unpack_from(payload, end)
            end += worker.REPLY.size + size
            replies.append((kind, payload[end - size : end]))
        if end != len(payload) or not 1 <= len(replies) <= len(items):
            raise WorkerEnded(ChildExit(None))
        return replies

    async def _follow_stderr(self, listen: Listen) -> None:
        while True:
            await trio.lowlevel.wait_readable(self._stderr)
            if not self._forward_stderr(listen):
                return

    def _forward_stderr(self, listen: Listen) -> bool:
        """Pass the available standard error to `listen`. Returns False at the end of the pipe."""
        try:
            data = os.read(self._stderr.fileno(), _READ_BYTES)
        except BlockingIOError:
            return True
        listen(data)
        return bool(data)

    async def _exchange(
        self, target: str, data: bytes, output_bytes_max: int
    ) -> tuple[bytes, bytes]:
        head = worker.encode_request_header(target, len(data))
        try:
            parts = (head + data,) if len(data) < _READ_BYTES else (head, data)
            for part in parts:
                if rest := self.send_now(part):
                    await self.send(rest)
        except trio.BrokenResourceError:
            raise WorkerEnded(await self._read_exit_report()) from None
        status, size = worker.REPLY.unpack(await self._read_exactly(worker.REPLY.size))
        if size > max(output_bytes_max, worker.DETAIL_BYTES_MAX):
            raise WorkerEnded(ChildExit(None))
        return status, await self._read_exactly(size)

    async def command(
        self, data: bytes, output_bytes_max: int, listen: Listen = _ignore
    ) -> tuple[bytes, str, ChildExit]:
        """Feed `data` to the command: its output, the end of its stderr, and how it ended.

        Raises OutputFlood once more than `output_bytes_max` bytes came; then close the worker.
        """
        output = bytearray()
        stderr_tail = bytearray()
        is_flooded = False

        async def feed() -> None:
            # A command need not read its input.
            with contextlib.suppress(trio.BrokenResourceError):
                await self._stdin.send_all(data)
            await self._stdin.aclose()

        async def follow() -> None:
            while chunk := await self._stderr.receive_some(_READ_BYTES):
                listen(chunk)
                stderr_tail.extend(chunk)
                del stderr_tail[:-STDERR_BYTES_MAX]

        async with trio.open_nursery() as nursery:
            nursery.start_soon(feed)
            nursery.start_soon(follow)
            while chunk := await self._stdout.receive_some(_READ_BYTES):
                output.extend(chunk)
                if len(output) > output_bytes_max:
                    is_flooded = True
                    nursery.cancel_scope.cancel()
                    break
        if is_flooded:
            raise OutputFlood(f"more than {output_bytes_max} bytes")
        return bytes(output), stderr_tail.decode(errors="replace"), await self._read_exit_report()

    def send_now(self, data: bytes) -> bytes:
        """Write as much as the pipe takes without waiting. Returns the rest, for `send`."""
        try:
            return data[os.write(self._stdin_pipe.fileno(), data) :]
        except OSError:  # full, or broken: `send` tells which
            return data

    async def send(self, data: bytes) -> None:
        """Write to the stdin of a long-running command. Raises trio.BrokenResourceError."""
        await self._stdin.send_all(data)

    async def receive(self) -> bytes:
        """Read the next output of a long-running command. Raises WorkerEnded."""
        await trio.lowlevel.wait_readable(self._stdout_pipe)
        if data := os.read(self._stdout_pipe.fileno(), _READ_BYTES):
            return data
        raise WorkerEnded(await self._read_exit_report())

    async def _read_exactly(self, size: int) -> bytes:
        """Read exactly `size` bytes of output. Raises WorkerEnded."""
        while len(self._unread) < size:
            self._unread += await self.receive()
        data = bytes(memoryview(self._unread)[:size])
        del self._unread[:size]
        return data

    async def _read_exit_report(self) -> ChildExit:
        """The supervisor's report, once its child has ended."""
        try:
            return parse_exit_report(await self._control.receive_some(REPORT_BYTES_MAX))
        except trio.BrokenResourceError:
            return ChildExit(None)

    async def close(self) -> None:
        """Kill everything of this worker and remove its folder. Shielded, at most some seconds."""
        with trio.CancelScope(shield=True):
            await self._control.aclose()  # this tells the supervisor to kill its children
            for stream in (self._stdin, self._stdout, self._stderr):
                await stream.aclose()
            with trio.move_on_after(KILL_GRACE_S):
                await self._process.wait()
            if self._process.returncode is None:
                self._process.kill()
                await self._process.wait()
            await trio.to_thread.run_sync(remove_tree, self.folder)

    async def empty_folder(self) -> bool:
        """Delete the files that a call left in the folder. Returns False if some remain; the worker
        must then be replaced.
        """
        with trio.CancelScope(shield=True):
            if _list_entries(self.folder):
                await trio.to_thread.run_sync(_delete_contents, self.folder)
        return self.folder.is_dir() and not _list_entries(self.folder)


def environment(folder: Path) -> dict[str, str]:
    """The environment variables for user code. They contain none of the node's secrets, and set the
    same locale and time zone on every machine.
    """
    return {
        "PATH": os.environ.get("PATH", os.defpath),
        **{
            name: os.environ[name] for name in ("SSL_CERT_FILE", "SSL_CERT_DIR") & os.environ.keys()
        },
        "HOME": str(folder),
        "TMPDIR": str(folder),
        "LANG": "C.UTF-8",
        "TZ": "UTC",
        CACHE_VARIABLE: str(find_cache()),
        **make_gpu_environment(),
    }


def remove_tree(folder: Path) -> None:
    """Remove `folder`. Files that cannot be deleted are left for the node's next start."""
    _delete_contents(folder)
    with contextlib.suppress(OSError):
        folder.rmdir()


def _list_entries(folder: Path) -> list[Path]:
    try:
        return list(folder.iterdir())
    except OSError:
        return []


def _delete_contents(folder: Path) -> None:
    for entry in _list_entries(folder):
        try:
            if entry.is_dir() and not entry.is_symlink():
                shutil.rmtree(entry, onerror=_chmod_and_remove)
            else:
                entry.unlink()
        except OSError:
            continue  # the caller looks at what is left


def _chmod_and_remove(remove: Callable[[str], Any], path: str, _: Any) -> None:
    """An error handler for `rmtree`: restore permissions that a run removed, and retry once."""
    parent = os.path.dirname(path)
    for folder in (parent, path):
        if os.path.isdir(folder) and not os.path.islink(folder):
            os.chmod(folder, stat.S_IRWXU)
    if os.path.isdir(path) and not os.path.islink(path):
        shutil.rmtree(path)
    else:
        os.unlink(path)
