"""Applies the system's resource limits to a process that runs tasks for other nodes. Needs only the
standard library."""

import contextlib
import os
import resource
import signal
import sys

KEYS = ("cpu_s", "memory_bytes", "processes_max", "files_max", "file_bytes_max")
"""The keys of the [limits] configuration that apply to a whole process."""
CAN_LIMIT_MEMORY = sys.platform != "darwin"
"""Whether the kernel takes a memory limit. If not, `memory_watch.py` enforces it."""
_STATM_SIZE_FIELD = 0
_STATM_DATA_FIELD = 5


def lower_limit(kind: int, value: int) -> None:
    """Set a resource's soft and hard limit to `value`, or to the current hard limit if that is
    lower."""
    hard = resource.getrlimit(kind)[1]
    if hard != resource.RLIM_INFINITY:
        value = min(value, hard)
    resource.setrlimit(kind, (value, value))


def limit_process(limits: dict[str, int], bounds_addresses: bool = False) -> None:
    """Apply the given resource limits to this process, except `cpu_s` (see `limit_cpu`).

    `memory_bytes` is added to the memory that the interpreter already uses. It counts only writable
    private memory, because numpy's threads, CUDA, V8, the JVM and Go reserve far more address space
    than they use. With `bounds_addresses` it counts all address space, so that reserved memory is
    always usable.
    """
    if "files_max" in limits:
        lower_limit(resource.RLIMIT_NOFILE, limits["files_max"])
    if "file_bytes_max" in limits:
        lower_limit(resource.RLIMIT_FSIZE, limits["file_bytes_max"])
    if "processes_max" in limits:
        # The kernel counts all threads of the user, so the limit is added to their current number.
        # It does not apply to root. It keeps a fork bomb from growing, and the time limit then ends
        # the run.
        lower_limit(resource.RLIMIT_NPROC, _count_threads_of_user() + limits["processes_max"])
    if "memory_bytes" in limits and CAN_LIMIT_MEMORY:
        kind = resource.RLIMIT_AS if bounds_addresses else resource.RLIMIT_DATA
        field = _STATM_SIZE_FIELD if bounds_addresses else _STATM_DATA_FIELD
        lower_limit(kind, _read_own_bytes(field) + limits["memory_bytes"])


def limit_cpu(cpu_s: int) -> None:
    """Allow this process `cpu_s` more seconds of CPU time, by moving its soft limit."""
    usage = resource.getrusage(resource.RUSAGE_SELF)
    soft = int(usage.ru_utime + usage.ru_stime) + 1 + cpu_s
    hard = resource.getrlimit(resource.RLIMIT_CPU)[1]
    if hard != resource.RLIM_INFINITY:
        soft = min(soft, hard)
    resource.setrlimit(resource.RLIMIT_CPU, (soft, hard))


def name_signal(number: int) -> str:
    """Return a signal's name, such as SIGKILL, or "signal N" for an unknown number."""
    try:
        return signal.Signals(number).name
    except ValueError:
        return f"signal {number}"


def flush_stderr() -> None:
    """Flush standard error, so that an unfinished line does not end up in the next run's log."""
    with contextlib.suppress(Exception):  # the user's code may have closed or replaced the stream
        sys.stderr.flush()


def list_processes(first: str, second: str) -> list[tuple[int, int]]:
    """Read two numeric columns of `ps` for all processes. The list is empty if `ps` fails."""
    import subprocess  # slow to import, and Linux does not need it

    command = ["/bin/ps", "-A", "-o", f"{first}=", "-o", f"{second}="]
    try:
        table = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True).stdout
    except OSError:
        return []
    rows = [line.split() for line in table.splitlines()]
    return [(int(row[0]), int(row[1])) for row in rows if all(map(bytes.isdigit, row))]


def _read_own_bytes(field: int) -> int:
    """Read one of this process's memory sizes from /proc/self/statm, in bytes; 0 without /proc."""
    try:
        with open("/proc/self/statm") as file:
            return int(file.read().split()[field]) * resource.getpagesize()
    except OSError:
        return 0


def _count_threads_of_user() -> int:
    user = os.getuid()
    count = 0
    if not os.path.isdir("/proc"):  # macOS, whose limit counts processes and not threads
        return sum(owner == user for _, owner in list_processes("pid", "uid"))
    for entry in os.listdir("/proc"):
        if entry.isdigit():
            try:
                if os.stat(f"/proc/{entry}").st_uid == user:
                    count += len(os.listdir(f"/proc/{entry}/task"))
            except OSError:
                continue  # it ended meanwhile
    return count
