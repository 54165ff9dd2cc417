"""The processes that run an offered function or command: a supervisor, and its child with the
user's code.

Started as `python worker.py CONFIG`, by the node (`node/agents/work/worker_process.py`) and by
`Workers`. It imports only the standard library and small modules of `econode`, so it starts
quickly.

The supervisor is single-threaded and forks once. Its child runs in a new session, with resource
limits. The child either executes the user's command, with the task's input on stdin and its result
on stdout, or serves Python calls over those two pipes, one at a time.

The supervisor waits until its child exits or `control` closes, a socket whose other end only the
node holds. When the node closes that socket, or dies in any way, all the supervisor's descendants
are killed. The supervisor adopts orphans (PR_SET_CHILD_SUBREAPER), so a daemon that changed its
session is found too. PR_SET_PDEATHSIG alone would not do: it follows the *thread* that forked, and
trio starts processes in a thread that ends; nor would it reach grandchildren.

CONFIG is a JSON object with: control (a file descriptor), argv (the command, or null to serve
Python), sys_path, limits (memory_bytes, cpu_s, files_max, file_bytes_max, processes_max,
output_bytes_max, input_bytes_max), bounds_addresses (a Python worker's memory_bytes counts reserved
address space, too), and attended (the arguments of `_serve_for_pool`, for `Workers`). When the
child has ended, the supervisor writes one JSON line to `control`: {"code": exit code, negative for
a signal, "strays": processes that outlived it, "exceeded_memory": see `memory_watch.py`}.

A request for a Python call is a u16 length, the target ("module:function"), a u64 length, and the
input. A reply is a u8 status, a u32 length, and either the output (status `o`) or the failure's
text in UTF-8. With status `r` or `l` that text begins with four lines, which hold the fields
`reason`, `is_passing`, `rejection` and `limit` of a `RunFailed`.

If the target begins with `*`, the input holds several inputs: a u32 count, and the inputs in the
format of `pack_format.py`. The output is then one reply for each input that was started within
`BATCH_SECONDS`. No input is started after a failure of the machine.
"""

import contextlib
import ctypes
import functools
import importlib
import json
import os
import resource
import select
import signal
import struct
import sys
import threading
import time
from collections.abc import Callable
from typing import Any, NoReturn

if __name__ == "__main__":  # Python's -I may leave the project off the path
    sys.path.append(os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__)))))

from econode.agents import rlimits
from econode.agents.memory_watch import POLL_SECONDS, MemoryWatch
from econode.agents.runs import Control
from econode.formats.pack_format import decode_items
from econode.machine.process_stat import list_pids_with_parents

STATUS_OUTPUT = b"o"  # the call returned bytes
STATUS_RAISED = b"x"  # the call failed, but the process can be reused
STATUS_REJECTED = b"r"  # the call raised; the reply says whether the input is at fault
STATUS_UNREACHABLE = b"u"  # no such module or function
STATUS_MEMORY = b"m"  # after this status and the next three, the process must be replaced
STATUS_LIMIT = b"l"
STATUS_FLOOD = b"f"
STATUS_STRAYS = b"s"
# sent before the reply; see `_serve_for_pool`
STATUS_BEGUN = b"b"
STATUS_PIECE = b"p"
STATUS_PROGRESS = b"%"
REUSABLE_STATUSES = (STATUS_OUTPUT, STATUS_RAISED, STATUS_REJECTED, STATUS_UNREACHABLE)

REQUEST_TARGET = struct.Struct(">H")
REQUEST_INPUT = struct.Struct(">Q")
REPLY = struct.Struct(">cI")
_REPLY_BYTES_MAX = (1 << 32) - 1

BATCH_PREFIX = "*"
COUNT = struct.Struct(">I")
BATCH_SECONDS = 0.5
BATCH_BYTES = 1 << 20
"""A request with several inputs starts no further input once it has run for `BATCH_SECONDS`, or has
produced `BATCH_BYTES` of output."""

DETAIL_BYTES_MAX = 1024
PROGRESS_NAME = "progress"
CPU_SIGNAL = signal.SIGXCPU
# How long the child's helper processes may outlive it before they count as strays. A helper that
# exits together with its parent may be some milliseconds late.
STRAY_GRACE_S = 0.25
_STRAY_STEP_S = 0.005
_EXEC_FAILED = 127
_PR_SET_PDEATHSIG = 1
_PR_SET_CHILD_SUBREAPER = 36


def _prctl(option: int, value: int) -> None:
    """Call prctl(2) on Linux. Elsewhere it does nothing, and only the process group is killed."""
    if sys.platform == "linux":
        ctypes.CDLL(None, use_errno=True).prctl(option, value, 0, 0, 0)


# --- the supervisor -------------------------------------------------------------------------


def supervise(config: dict[str, Any]) -> None:
    """Fork the child, and wait until it exits or the node closes `control`. Then kill all remaining
    descendants, and report the child's exit code to the node."""
    control = config["control"]
    _prctl(_PR_SET_CHILD_SUBREAPER, 1)
    supervisor = os.getpid()
    watch = None
    if "memory_bytes" in config["limits"] and not rlimits.CAN_LIMIT_MEMORY:
        watch = MemoryWatch(config["limits"]["memory_bytes"])
    child = os.fork()
    if child == 0:
        os.close(control)
        _become_child(config, supervisor)
    null = os.open(os.devnull, os.O_RDWR)
    # Only the child may hold the pipes, so that EOF means it has ended.
    for descriptor in (0, 1, 2):
        os.dup2(null, descriptor)
    status = _wait(child, control, watch)
    strays = 0
    if status is not None:
        strays = stray_count(STRAY_GRACE_S)
    _kill_all(child)
    if status is not None:
        report = {"code": os.waitstatus_to_exitcode(status), "strays": strays}
        report["exceeded_memory"] = watch is not None and watch.has_killed
        with contextlib.suppress(OSError):  # the node has gone
            os.write(control, json.dumps(report).encode() + b"\n")


def _wait(child: int, control: int, watch: MemoryWatch | None) -> int | None:
    """The child's wait status, or None when the node closed `control` first."""
    wake_read, wake_write = os.pipe()
    os.set_blocking(wake_write, False)
    signal.set_wakeup_fd(wake_write)
    signal.signal(signal.SIGCHLD, lambda *_: None)
    timeout_s = None if watch is None else POLL_SECONDS
    while True:
        pid, status = os.waitpid(-1, os.WNOHANG)
        if pid == child:
            return status
        ready, _, _ = select.select([control, wake_read], [], [], 0 if pid else timeout_s)
        if control in ready:
            return None
        if ready:
            os.read(wake_read, 4096)
        if watch is not None:
            watch.poll(child)


def stray_count(grace_s: float) -> int:
    """Count the direct or adopted children that still live after `grace_s`, and reap dead ones."""
    deadline_s = time.monotonic() + grace_s
    while True:
        try:
            pid, _ = os.waitpid(-1, os.WNOHANG)
        except ChildProcessError:
            return 0
        if pid == 0:
            if time.monotonic() >= deadline_s:
                return max(1, len(_children()))
            time.sleep(_STRAY_STEP_S)


def _kill_all(child: int) -> None:
    """Kill the child's process group, and then all orphans that the supervisor adopts.

    Killing a group is atomic, so no process escapes by forking. After that, each round kills all
    direct children, and the next round finds the orphans that they leave behind.
    """
    # The group may be empty by now, or may not exist yet if the child has not called setsid.
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.killpg(child, signal.SIGKILL)
    while True:
        for pid in _children():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        try:
            os.waitpid(-1, 0)
        except ChildProcessError:
            return


def _children() -> list[int]:
    """The process ids of this process's children (Linux; empty where /proc is absent)."""
    own_pid = os.getpid()
    try:
        return [pid for pid, parent in list_pids_with_parents() if parent == own_pid]
    except OSError:
        return []


# --- the child ------------------------------------------------------------------------------


def _become_child(config: dict[str, Any], supervisor: int) -> NoReturn:
    """Start a session, apply the limits, and run the command or serve Python. Never returns."""
    try:
        os.setsid()
        _prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)
        if os.getppid() != supervisor:
            os._exit(1)
        limits = config["limits"]
        rlimits.lower_limit(resource.RLIMIT_CORE, 0)
        # If the machine's memory runs out, make the kernel kill this run rather than the node.
        with contextlib.suppress(OSError), open("/proc/self/oom_score_adj", "w") as file:
            file.write("1000")
        if "attended" in config:
            sys.path[:] = config["sys_path"]
            rlimits.limit_process(limits)
            _serve_for_pool(limits, **config["attended"])
            sys.exit()  # a normal exit runs the function's `atexit` and flushes its files
        argv = config["argv"]
        if argv is None:
            # Put the user's folders last in sys.path, so that a user's file cannot hide a
            # dependency of the same name.
            sys.path.extend(path for path in config["sys_path"] if path not in sys.path)
            _prctl(_PR_SET_CHILD_SUBREAPER, 1)
            rlimits.limit_process(limits, config["bounds_addresses"])
            serve(limits)
            os._exit(0)
        rlimits.limit_process(limits)
        rlimits.limit_cpu(limits["cpu_s"])
        # Python ignores these signals; the command must not inherit that.
        for ignored in (signal.SIGPIPE, signal.SIGXFSZ):
            signal.signal(ignored, signal.SIG_DFL)
        os.execvp(argv[0], argv)
    except SystemExit:
        raise
    except BaseException as error:  # a forked process must never run on into its parent's code
        try:
            os.write(2, _encode_detail(f"{type(error).__name__}: {error}"))
        finally:
            os._exit(_EXEC_FAILED)


# --- Python capabilities --------------------------------------------------------------------


class _Pipes:
    """The request and reply pipes, moved from descriptors 0 and 1 to new ones.

    User code then reads /dev/null as its stdin. Its stdout goes to the descriptor `output`, or to
    /dev/null if none is given.
    """

    def __init__(self, output: int | None = None) -> None:
        self._requests = os.fdopen(os.dup(0), "rb")
        self._replies = os.fdopen(os.dup(1), "wb")
        self._lock = threading.RLock()
        null = os.open(os.devnull, os.O_RDWR)
        os.dup2(null, 0)
        os.dup2(output or null, 1)

    def read(self, limits: dict[str, Any]) -> tuple[str, bytes] | None:
        """Read the next request's target and input, and restart the CPU limit.

        Returns None at the end of the pipe, or if the input is too large.
        """
        read = self._requests.read
        try:
            target = read(*REQUEST_TARGET.unpack(read(REQUEST_TARGET.size)))
            (size,) = REQUEST_INPUT.unpack(read(REQUEST_INPUT.size))
        except struct.error:
            return None
        if size > limits.get("input_bytes_max", size) or len(data := read(size)) < size:
            return None
        if "cpu_s" in limits:
            rlimits.limit_cpu(limits["cpu_s"])
        return target.decode(), data

    def reply(self, status: bytes, payload: bytes) -> None:
        rlimits.flush_stderr()
        with self._lock:
            self._replies.writelines((REPLY.pack(status, len(payload)), payload))
            self._replies.flush()


def encode_request_header(target: str, size: int) -> bytes:
    """Encode the header of a request, which the input follows."""
    name = target.encode()
    return REQUEST_TARGET.pack(len(name)) + name + REQUEST_INPUT.pack(size)


def _serve_for_pool(
    limits: dict[str, Any], target: str, folder: str, main: str, output: int, cancels: int
) -> None:
    """Serve one function for the pool in `workers.py`.

    Unlike in `serve`, the function may print, stream its result, and leave processes running. The
    first reply holds the fields of `Described`. `main` is the file to import if the function is in
    `__main__`. A request's target is the run's `hirer`. An async function is cancelled by the
    socket `cancels`, once it has begun, so that its loop lives on.
    """
    from multiprocessing.spawn import import_main_path
    from pathlib import Path

    from econode.agents import serving
    from econode.agents.functions import TaskFunction

    pipes = _Pipes(output)
    try:
        if main and target.startswith("__main__:"):
            import_main_path(main)
        function = serving.load(target, Path(folder))
        run = TaskFunction(function)
    except (serving.CannotServe, TypeError) as error:
        detail = f"{target}: {error}" if isinstance(error, TypeError) else str(error)
        pipes.reply(STATUS_UNREACHABLE, _encode_detail(detail))
        return
    name, contract = serving.name_capability(function), run.contract
    takes_bytes = contract.input is None and not contract.takes_text
    described = (name, serving.read_specification(function, contract), takes_bytes, run.is_async)
    pipes.reply(STATUS_OUTPUT, json.dumps(described).encode())
    running: list[Control] = []
    if run.is_async:
        threading.Thread(target=_obey_cancellations, args=(cancels, running), daemon=True).start()
    while (request := pipes.read(limits)) is not None:
        running[:] = [control := Control(hirer=request[0])]
        control.emit = functools.partial(pipes.reply, STATUS_PIECE)
        control.report = lambda ppm: pipes.reply(STATUS_PROGRESS, COUNT.pack(ppm))
        if run.is_async:
            pipes.reply(STATUS_BEGUN, b"")
        with control.as_only():
            pipes.reply(*_call({"": run}, "", _REPLY_BYTES_MAX, request[1]))


def _obey_cancellations(pipe: int, running: list[Control]) -> None:
    """Cancel the latest run for each byte that arrives, and confirm that."""
    while os.read(pipe, 1):
        running[0].cancel()
        os.write(pipe, b".")


def serve(limits: dict[str, Any]) -> None:
    """Answer requests until the node closes the pipe."""
    pipes = _Pipes()
    folder = os.getcwd()
    functions: dict[str, Callable[[bytes], bytes]] = {}
    control = Control()
    control.report = functools.partial(_write_progress, os.path.join(folder, PROGRESS_NAME))
    while (request := pipes.read(limits)) is not None:
        target, data = request
        os.chdir(folder)
        run = functools.partial(
            _call, functions, target.lstrip(BATCH_PREFIX), limits["output_bytes_max"]
        )
        with control.as_only():
            is_batch = target.startswith(BATCH_PREFIX)
            status, payload = _call_batch(run, data, folder) if is_batch else run(data)
        del data, request
        if stray_count(STRAY_GRACE_S):
            status = STATUS_STRAYS
            payload = b"left a child process running"
        pipes.reply(status, payload)


def _write_progress(path: str, progress_ppm: int) -> None:
    with contextlib.suppress(OSError), open(path, "w") as file:
        file.write(str(progress_ppm / 10_000))


def _call_batch(
    run: Callable[[bytes], tuple[bytes, bytes]], data: bytes, folder: str
) -> tuple[bytes, bytes]:
    """Run a request's inputs in turn, and return their replies joined together.

    The run stops early at the limit of time or output, or after a failure of the machine. It also
    stops after a call that leaves files behind, so that the node can remove them before the next.
    """
    replies = bytearray()
    deadline_s = time.monotonic() + BATCH_SECONDS
    # Reset the folder's mtime, which a new file then changes. That is far cheaper to test than a
    # listing.
    with contextlib.suppress(OSError):
        os.utime(folder, (0, 0))
    for item in decode_items(data[COUNT.size :], COUNT.unpack_from(data)[0]):
        os.chdir(folder)
        status, payload = run(item)
        replies += REPLY.pack(status, len(payload)) + payload
        is_over = len(replies) > BATCH_BYTES or time.monotonic() > deadline_s
        if is_over or status not in (STATUS_OUTPUT, STATUS_REJECTED):
            break
        if os.stat(folder).st_mtime and os.listdir(folder):
            break
    return STATUS_OUTPUT, bytes(replies)


def _call(
    functions: dict[str, Callable[[bytes], bytes]], target: str, output_bytes_max: int, data: bytes
) -> tuple[bytes, bytes]:
    # Commands need neither, so they are imported late.
    from econode.agents import calling
    from econode.agents.functions import TaskFunction

    try:
        if target not in functions:
            module, _, name = target.partition(":")
            function = getattr(importlib.import_module(module), name)
            if not callable(function):
                raise TypeError(f"{target} is not callable")
            functions[target] = TaskFunction(function)
    except MemoryError:
        return STATUS_MEMORY, b"out of memory while importing"
    except BaseException as error:  # importing runs user code, which may raise anything
        return STATUS_UNREACHABLE, _encode_detail(calling.describe(error))
    outcome = calling.attempt(functions[target], data)
    if isinstance(outcome, bytes):
        if len(outcome) > output_bytes_max:
            failure = calling.make_output_failure(len(outcome), output_bytes_max)
            return STATUS_FLOOD, _encode_detail(failure.detail)
        return STATUS_OUTPUT, outcome
    if outcome.reason == "memory" and outcome.limit == "memory_bytes":
        return STATUS_MEMORY, _encode_detail(outcome.detail)
    transient_flag = "1" if outcome.is_passing else ""
    fields = (outcome.reason, transient_flag, outcome.rejection or "", outcome.limit or "")
    if fields == ("crashed", "", "", ""):
        return STATUS_RAISED, _encode_detail(outcome.detail)
    status = STATUS_LIMIT if outcome.limit else STATUS_REJECTED
    lines = [field.replace("\n", "_") for field in fields]
    return status, _encode_detail("\n".join([*lines, outcome.detail]))


def _encode_detail(text: str) -> bytes:
    return text.encode(errors="replace")[:DETAIL_BYTES_MAX]


if __name__ == "__main__":
    supervise(json.loads(sys.argv[1]))
