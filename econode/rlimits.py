"""Applies the system's resource limits to a process that runs a seller's code. Needs only the
standard library."""

import contextlib
import os
import resource
import signal
import sys

KEYS = ("cpu_s", "memory_bytes", "processes_max", "files_max", "file_bytes_max")
"""The keys of [limits] that hold for a whole process."""


def lower(kind: int, value: int) -> None:
    """Set both limits to `value`, or to the present hard limit where that is lower."""
    hard = resource.getrlimit(kind)[1]
    if hard != resource.RLIM_INFINITY:
        value = min(value, hard)
    resource.setrlimit(kind, (value, value))


def limit_process(limits: dict[str, int], bounds_addresses: bool = False) -> None:
    """Apply those of KEYS that are given, except `cpu_s`.

    Only writable private memory counts towards `memory_bytes`, because numpy's threads, CUDA, V8,
    the JVM and Go reserve far more address space than they use. With `bounds_addresses` all of it
    counts, so that memory which was reserved can always be used. What the interpreter has already
    comes on top.
    """
    if "files_max" in limits:
        lower(resource.RLIMIT_NOFILE, limits["files_max"])
    if "file_bytes_max" in limits:
        lower(resource.RLIMIT_FSIZE, limits["file_bytes_max"])
    if "processes_max" in limits:
        # The kernel counts all threads of the user, so the limit lies above today's number; it
        # does not bind root. It stops a fork bomb; the time limit ends it.
        lower(resource.RLIMIT_NPROC, _count_threads_of_user() + limits["processes_max"])
    if "memory_bytes" in limits:
        kind, field = (resource.RLIMIT_AS, 0) if bounds_addresses else (resource.RLIMIT_DATA, 5)
        lower(kind, _read_own_bytes(field) + limits["memory_bytes"])


def limit_cpu(cpu_s: int) -> None:
    """A fresh CPU budget: the soft limit is moved to what is used so far plus `cpu_s`."""
    usage = resource.getrusage(resource.RUSAGE_SELF)
    soft = int(usage.ru_utime + usage.ru_stime) + 1 + cpu_s
    hard = resource.getrlimit(resource.RLIMIT_CPU)[1]
    if hard != resource.RLIM_INFINITY:
        soft = min(soft, hard)
    resource.setrlimit(resource.RLIMIT_CPU, (soft, hard))


def name_signal(number: int) -> str:
    try:
        return signal.Signals(number).name
    except ValueError:
        return f"signal {number}"


def flush_errors() -> None:
    """Write out an unfinished line of standard error, which would else go to the next run's log."""
    with contextlib.suppress(Exception):  # the user's code may have closed or replaced the stream
        sys.stderr.flush()


def _read_own_bytes(field: int) -> int:
    """A field of proc(5)'s statm; 0 where there is none."""
    try:
        with open("/proc/self/statm") as file:
            return int(file.read().split()[field]) * resource.getpagesize()
    except OSError:
        return 0


def _count_threads_of_user() -> int:
    user, count = os.getuid(), 0
    if not os.path.isdir("/proc"):
        return 0
    for entry in os.listdir("/proc"):
        if entry.isdigit():
            try:
                if os.stat(f"/proc/{entry}").st_uid == user:
                    count += len(os.listdir(f"/proc/{entry}/task"))
            except OSError:
                continue  # it ended meanwhile
    return count
