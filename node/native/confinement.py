"""Confines the calling process for good: its user, its limits, Landlock and seccomp.

The process must have one thread. The module needs only the standard library.
"""

import ctypes
import errno
import glob
import os
import platform
import resource
import signal
import struct
import sys
from collections.abc import Iterator, Mapping
from contextlib import suppress

import econode
from econode.selling import rlimits
from node.native.system_calls import build_filter

LANDLOCK_ABI_MIN = 1
"""Linux 5.13."""
MOVES_SINCE, TRUNCATION_SINCE = 2, 3
"""The versions of Landlock that can permit moves between folders (Linux 5.19), and that can forbid
truncation (Linux 6.2)."""
NOBODY = 65_534
"""The user and the group under which a root's node runs functions."""

_WRITE_FILE, _READ_FILE, _LIST, _REMOVE_FOLDER, _REMOVE_FILE = 2, 4, 8, 16, 32
_MAKE_FOLDER, _MAKE_FILE, _MOVE, _TRUNCATE = 1 << 7, 1 << 8, 1 << 13, 1 << 14
_OF_FILES = _READ_FILE | _WRITE_FILE | _TRUNCATE
READ = _READ_FILE | _LIST
WRITE_FLAT = READ | _OF_FILES | _MAKE_FILE | _REMOVE_FILE
WRITE = WRITE_FLAT | _MAKE_FOLDER | _REMOVE_FOLDER | _MOVE

_SYSTEM = (
    *("/lib", "/lib64", "/usr/lib", "/usr/lib64", "/etc/ld.so.cache", "/usr/share/zoneinfo"),
    *("/etc/mime.types", "/dev/urandom", "/proc/cpuinfo", "/proc/meminfo"),
    *("/proc/self/maps", "/proc/self/stat", "/proc/self/statm", "/proc/self/status"),
    *("/sys/devices/system/cpu", "/sys/fs/cgroup/cpu.max"),
    *("/sys/fs/cgroup/cpu/cpu.cfs_quota_us", "/sys/fs/cgroup/cpu/cpu.cfs_period_us"),
)
"""Shared libraries, and public files whose readers fail if they exist and cannot be opened.
/dev/zero is left out: even a read-only mapping of it can be shared anonymous memory."""
_CREATE_RULESET, _ADD_RULE, _RESTRICT_SELF = 444, 445, 446
_SET_PDEATHSIG, _SET_SECCOMP, _SET_SECUREBITS, _SET_NO_NEW_PRIVS = 1, 22, 28, 38
_TCP, _ABSTRACT_SOCKETS, _SIGNALS = 3, 1, 2
_NO_SETUID_FIXUP = 4
_DAC_OVERRIDE, _DAC_READ_SEARCH = 1 << 1, 1 << 2


def _call(step: str, function: str, *arguments: int | bytes | ctypes.Array) -> int:
    given = [ctypes.c_long(each) if isinstance(each, int) else each for each in arguments]
    result = getattr(ctypes.CDLL(None, use_errno=True), function)(*given)
    if result < 0:
        raise OSError(ctypes.get_errno(), f"cannot {step}: {os.strerror(ctypes.get_errno())}")
    return result


def read_landlock_abi() -> int:
    """The version of Landlock that this kernel offers; 0 if none."""
    try:
        return _call("use Landlock", "syscall", _CREATE_RULESET, 0, 0, 1)
    except OSError:
        return 0


def confine(folders: Mapping[str, int], limits: dict[str, int], parent: int, abi: int) -> None:
    """Leave this process the given rights on `folders`, and Python's and the system's libraries to
    read. It is killed when the thread that started it ends. Raises OSError."""
    if abi < LANDLOCK_ABI_MIN:
        raise OSError(f"expected Landlock {LANDLOCK_ABI_MIN} or later, got {abi}")
    # When the machine's memory runs out, the kernel kills a run and not the node.
    with suppress(OSError), open("/proc/self/oom_score_adj", "w") as file:
        file.write("1000")
    _drop_privileges([path for path, rights in folders.items() if rights & _WRITE_FILE])
    _call("follow the node's end", "prctl", _SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
    if os.getppid() != parent:
        raise OSError("the node has ended")
    rlimits.lower(resource.RLIMIT_CORE, 1)  # unlike 0, this also keeps dumps from crash reporters
    rlimits.limit_process(limits, bounds_addresses=True)
    _call("give up new privileges", "prctl", _SET_NO_NEW_PRIVS, 1, 0, 0, 0)
    _restrict_files({**dict(_list_libraries()), os.devnull: _OF_FILES, **folders}, abi)
    built = build_filter(platform.machine(), os.getpid(), guards_truncation=abi < TRUNCATION_SINCE)
    steps = ctypes.create_string_buffer(built)
    program = struct.pack("HP", len(steps) // 8, ctypes.addressof(steps))
    _call("filter system calls", "prctl", _SET_SECCOMP, 2, program, 0, 0)


def _drop_privileges(writable: list[str]) -> None:
    """Root becomes `NOBODY`, since no limit of processes binds root. Python and the home may lie
    below a folder that only root can enter, so one capability stays: to pass through folders.
    Landlock holds regardless of it."""
    header, kept = ctypes.create_string_buffer(struct.pack("Ii", 0x20080522, 0)), 0
    if 0 in os.getresuid():
        held = ctypes.create_string_buffer(24)
        _call("read capabilities", "capget", header, held)
        effective = struct.unpack_from("I", held)[0]
        kept = effective & _DAC_READ_SEARCH or effective & _DAC_OVERRIDE  # Docker has the second
        _call("leave root", "prctl", _SET_SECUREBITS, _NO_SETUID_FIXUP, 0, 0, 0)
        for path in writable:
            os.chown(path, NOBODY, NOBODY)
        os.setgroups([])
        os.setresgid(NOBODY, NOBODY, NOBODY)
        os.setresuid(NOBODY, NOBODY, NOBODY)
    _call("drop capabilities", "capset", header, struct.pack("6I", kept, kept, 0, 0, 0, 0))


def _list_libraries() -> Iterator[tuple[str, int]]:
    """The owner's own packages, which may lie inside the standard library, are left out."""
    standard = os.path.dirname(os.__file__)
    yield standard, _LIST
    paths = [os.path.join(standard, name) for name in os.listdir(standard)]
    paths = [path for path in paths if not path.endswith("-packages")]
    paths += [path for path in sys.path if path.endswith("lib-dynload")]
    for folder in (os.path.join(sys.base_prefix, "lib"), "/usr/local/lib"):
        paths += glob.glob(os.path.join(glob.escape(folder), "*.so*"))
    for path in (*paths, *_SYSTEM, os.path.dirname(econode.__file__)):
        if os.path.exists(path):
            yield path, READ


def _make_ruleset(rights: int, abi: int) -> int:
    """Where Landlock knows TCP ports (4) and scopes (6), it backs up the filter."""

    def make(scopes: int) -> int:
        handled = struct.pack("3Q", rights, _TCP if abi >= 4 else 0, scopes if abi >= 6 else 0)
        return _call("use Landlock", "syscall", _CREATE_RULESET, handled, len(handled), 0)

    try:
        return make(_ABSTRACT_SOCKETS | _SIGNALS)
    except OSError as error:
        if error.errno != errno.EINVAL:
            raise
    return make(_ABSTRACT_SOCKETS)  # some kernels of RHEL 9 report 6 without the scope of signals


def _restrict_files(rules: Mapping[str, int], abi: int) -> None:
    known = (_MOVE - 1) | _MOVE * (abi >= MOVES_SINCE) | _TRUNCATE * (abi >= TRUNCATION_SINCE)
    ruleset = _make_ruleset(known, abi)
    for path, wanted in rules.items():
        rights = wanted & known
        place = os.open(path, os.O_PATH)
        rule = struct.pack("=Qi", rights if os.path.isdir(path) else rights & _OF_FILES, place)
        _call(f"permit {path}", "syscall", _ADD_RULE, ruleset, 1, rule, 0)
        if not path.startswith("/proc/"):  # there a closed file may come back as another inode
            os.close(place)
    _call("enter Landlock", "syscall", _RESTRICT_SELF, ruleset, 0)
    os.close(ruleset)
