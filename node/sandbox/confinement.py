"""Turns the calling process into the sandbox for a buyer's function, irreversibly.

It drops privileges, sets resource limits, restricts files with Landlock, and filters system calls
with seccomp. The process must have one thread. The module needs only the standard library.
"""

import ctypes
import errno
import fcntl
import glob
import os
import platform
import resource
import signal
import struct
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress

import econode
from econode.agents import rlimits
from node.sandbox.control_groups import list_limit_files
from node.sandbox.system_calls import build_filter, build_notify_filter, find_number

LANDLOCK_ABI_MIN = 1
"""The oldest usable version of Landlock, which came with Linux 5.13."""
MOVES_SINCE, TRUNCATION_SINCE = 2, 3
"""The versions of Landlock that can permit moves between folders (Linux 5.19), and that can forbid
truncation (Linux 6.2)."""
NOBODY = 65_534
"""The user and group id under which functions run if the node runs as root."""

_EXECUTE = 1
_WRITE_FILE = 2
_READ_FILE = 4
_LIST = 8
_REMOVE_FOLDER = 16
_REMOVE_FILE = 32
_MAKE_FOLDER = 1 << 7
_MAKE_FILE = 1 << 8
_MOVE = 1 << 13
_TRUNCATE = 1 << 14
_FILE_RIGHTS = _READ_FILE | _WRITE_FILE | _TRUNCATE
READ = _READ_FILE | _LIST
RUN = READ | _EXECUTE
WRITE_FLAT = READ | _FILE_RIGHTS | _MAKE_FILE | _REMOVE_FILE
WRITE = WRITE_FLAT | _MAKE_FOLDER | _REMOVE_FOLDER | _MOVE

_SYSTEM_PATHS = (
    *("/lib", "/lib64", "/usr/lib", "/usr/lib64", "/etc/ld.so.cache", "/usr/share/zoneinfo"),
    *("/etc/mime.types", "/dev/urandom", "/proc/cpuinfo", "/proc/meminfo"),
    *("/proc/self/maps", "/proc/self/stat", "/proc/self/statm", "/proc/self/status"),
    *("/sys/devices/system/cpu", "/proc/self/cgroup"),
)
"""Paths that a sandbox may read: shared libraries, and public system files.

Some libraries fail if such a file exists but cannot be opened. /dev/zero is left out, because even
a read-only mapping of it can be shared anonymous memory.
"""
PROGRAM_FOLDERS = ("/usr/bin", "/bin", "/usr/sbin", "/sbin")
"""Folders of programs that a sandbox may run. /usr/local is left out: it holds the owner's own
scripts, which may contain secrets.
"""
_HELPER_FOLDERS = ("/lib", "/lib64", "/usr/lib", "/usr/lib64", "/usr/libexec")
"""The folders of the dynamic loader, and of helper programs that other programs start."""
_PROGRAM_DATA = ("/usr/share", "/usr/include", "/etc/fonts")
_SECCOMP = "seccomp:317:277"  # the system call's name, and its numbers on x86-64 and ARM64
_SET_FILTER = 1
_NEW_LISTENER = 8
_CREATE_RULESET = 444
_ADD_RULE = 445
_RESTRICT_SELF = 446
_QUERY_VERSION = 1
_RULE_PATH_BENEATH = 1
_BPF_INSTRUCTION_BYTES = 8
_SET_PDEATHSIG = 1
_SET_SECUREBITS = 28
_SET_CHILD_SUBREAPER = 36
_SET_NO_NEW_PRIVS = 38
_CAP_AMBIENT = 47
_CAP_AMBIENT_RAISE = 2
_TCP_RIGHTS = 3
_SCOPE_ABSTRACT_SOCKETS = 1
_SCOPE_SIGNALS = 2
_NO_SETUID_FIXUP = 4
_CAPABILITY_VERSION_3 = 0x20080522
_DAC_OVERRIDE = 1 << 1
_DAC_READ_SEARCH = 1 << 2
_LIBC = ctypes.CDLL(None, use_errno=True)


def call_libc(step: str, function: str, *arguments: int | bytes | ctypes.Array) -> int:
    """Call a function of the C library. Raises OSError, which names the `step`."""
    c_arguments = [
        ctypes.c_long(argument) if isinstance(argument, int) else argument for argument in arguments
    ]
    result = getattr(_LIBC, function)(*c_arguments)
    if result < 0:
        raise OSError(ctypes.get_errno(), f"cannot {step}: {os.strerror(ctypes.get_errno())}")
    return result


def read_landlock_abi() -> int:
    """The version of Landlock that this kernel offers; 0 if none."""
    try:
        return call_libc("use Landlock", "syscall", _CREATE_RULESET, 0, 0, _QUERY_VERSION)
    except OSError:
        return 0


def confine(
    folders: Mapping[str, int], limits: dict[str, int], parent: int, abi: int, tether: Sequence[int]
) -> bool:
    """Restrict this process to the given rights on `folders`, and to reading Python's and the
    system's libraries. The process is killed when the thread that started it ends.

    `tether` is empty, or holds the descriptors of a `Tether` (`tether.py`): a socket to the node,
    and perhaps a pipe that ties child processes to the node. With the pipe the process may also
    start children and the system's programs, provided that their signals can be confined. Returns
    whether starting programs is allowed.
    Raises OSError.
    """
    if abi < LANDLOCK_ABI_MIN:
        raise OSError(f"expected Landlock {LANDLOCK_ABI_MIN} or later, got {abi}")
    # When the machine runs out of memory, the kernel should kill this process and not the node.
    with suppress(OSError), open("/proc/self/oom_score_adj", "w") as file:
        file.write("1000")
    _drop_privileges([path for path, rights in folders.items() if rights & _WRITE_FILE])
    call_libc("follow the node's end", "prctl", _SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
    if os.getppid() != parent:
        raise OSError("the node has ended")
    rlimits.lower_limit(
        resource.RLIMIT_CORE, 1
    )  # unlike 0, this also keeps dumps from crash reporters
    rlimits.limit_process(limits, bounds_addresses=True)
    call_libc("give up new privileges", "prctl", _SET_NO_NEW_PRIVS, 1, 0, 0, 0)
    rules = dict(_list_libraries())
    if pipe := tether[1:]:
        _tie_group_to_node(pipe)
        rules |= _list_programs()
    confines_signals = _restrict_files({**rules, os.devnull: _FILE_RIGHTS, **folders}, abi)
    has_listener = bool(tether) and hand_over_listener(tether[0], signals=not confines_signals)
    allows_programs = bool(pipe) and (confines_signals or has_listener)
    for descriptor in tether:
        os.close(descriptor)
    options = {"guards_truncation": abi < TRUNCATION_SINCE, "programs": allows_programs}
    _add_filter(build_filter(platform.machine(), os.getpid(), is_watched=has_listener, **options))
    return allows_programs


def _add_filter(bpf: bytes, flags: int = 0) -> int:
    instructions = ctypes.create_string_buffer(bpf)
    count = len(instructions) // _BPF_INSTRUCTION_BYTES
    program = struct.pack("HP", count, ctypes.addressof(instructions))
    number = find_number(_SECCOMP, platform.machine())
    return call_libc("filter system calls", "syscall", number, _SET_FILTER, flags, program)


def _tie_group_to_node(pipe: Sequence[int]) -> None:
    """Have the kernel kill this process group when the node's copies of `pipe` close.

    PDEATHSIG is not enough, because children do not inherit it. Both ends of the pipe are set up,
    since closing one end sends the signal through the other.
    """
    for end in pipe:
        fcntl.fcntl(end, fcntl.F_SETOWN, -os.getpid())
        fcntl.fcntl(end, fcntl.F_SETSIG, signal.SIGKILL)
        fcntl.fcntl(end, fcntl.F_SETFL, os.O_ASYNC)
    call_libc("adopt orphans", "prctl", _SET_CHILD_SUBREAPER, 1, 0, 0, 0)


def hand_over_listener(channel: int, *, signals: bool) -> bool:
    """Send the node a seccomp listener, through which it watches file accesses, and with `signals`
    approves each signal that is sent here.

    A static filter cannot do that, because it does not know the ids of future children. Returns
    False if a container's manager already holds the one listener that a process can have.
    """
    import socket

    bpf = build_notify_filter(platform.machine(), os.getpid(), signals=signals)
    try:
        listener = _add_filter(bpf, _NEW_LISTENER)
    except OSError as error:
        if error.errno != errno.EBUSY:
            raise
        return False
    with socket.socket(fileno=os.dup(channel)) as node:
        socket.send_fds(node, [b"\0"], [listener])
    os.close(listener)
    return True


def _drop_privileges(writable: list[str]) -> None:
    """Drop all capabilities but one, and turn root into `NOBODY`: root ignores process limits.

    Python and the node's home may be below a folder that only root can enter, so a former root
    keeps the capability to traverse folders. Programs inherit it, for the same reason. Landlock
    applies regardless of it.
    """
    header = ctypes.create_string_buffer(struct.pack("Ii", _CAPABILITY_VERSION_3, 0))
    retained = 0
    if 0 in os.getresuid():
        capabilities = ctypes.create_string_buffer(24)
        call_libc("read capabilities", "capget", header, capabilities)
        effective = struct.unpack_from("I", capabilities)[0]
        # of the two, Docker grants root only DAC_OVERRIDE
        retained = effective & _DAC_READ_SEARCH or effective & _DAC_OVERRIDE
        call_libc("leave root", "prctl", _SET_SECUREBITS, _NO_SETUID_FIXUP, 0, 0, 0)
        for path in writable:
            os.chown(path, NOBODY, NOBODY)
        os.setgroups([])
        os.setresgid(NOBODY, NOBODY, NOBODY)
        os.setresuid(NOBODY, NOBODY, NOBODY)
    call_libc(
        "drop capabilities",
        "capset",
        header,
        struct.pack("6I", retained, retained, retained, 0, 0, 0),
    )
    if retained:
        call_libc(
            "pass on a capability",
            "prctl",
            _CAP_AMBIENT,
            _CAP_AMBIENT_RAISE,
            retained.bit_length() - 1,  # the capability's number
            0,
            0,
        )


def _list_libraries() -> Iterator[tuple[str, int]]:
    """Yield the libraries that a sandbox may read, each with its Landlock rights.

    The owner's own packages, which may be inside the standard library's folder, are left out.
    """
    stdlib = os.path.dirname(os.__file__)
    yield stdlib, _LIST
    paths = [os.path.join(stdlib, name) for name in os.listdir(stdlib)]
    paths = [path for path in paths if not path.endswith("-packages")]
    paths += [path for path in sys.path if path.endswith("lib-dynload")]
    for folder in (os.path.join(sys.base_prefix, "lib"), "/usr/local/lib"):
        paths += glob.glob(os.path.join(glob.escape(folder), "*.so*"))
    with suppress(FileNotFoundError), open("/proc/self/cgroup") as memberships:
        paths += list_limit_files(memberships.read())
    for path in (*paths, *_SYSTEM_PATHS, os.path.dirname(econode.__file__)):
        if os.path.exists(path):
            yield path, READ


def _list_programs() -> Iterator[tuple[str, int]]:
    """The system's programs, their data and this Python, each with its Landlock rights."""
    settings = os.path.join(os.path.dirname(os.path.dirname(sys.executable)), "pyvenv.cfg")
    rights = dict.fromkeys((*PROGRAM_FOLDERS, *_HELPER_FOLDERS, sys.executable), RUN)
    rights |= dict.fromkeys((*_PROGRAM_DATA, settings), READ)
    return ((path, access) for path, access in rights.items() if os.path.exists(path))


def _make_ruleset(rights: int, abi: int) -> tuple[int, bool]:
    """Create a Landlock ruleset; return its descriptor, and whether it confines signals.

    If Landlock supports TCP ports (version 4) and scopes (version 6), they back up the seccomp
    filter.
    """

    def make(scopes: int) -> int:
        handled = struct.pack(
            "3Q", rights, _TCP_RIGHTS if abi >= 4 else 0, scopes if abi >= 6 else 0
        )
        return call_libc("use Landlock", "syscall", _CREATE_RULESET, handled, len(handled), 0)

    try:
        return make(_SCOPE_ABSTRACT_SOCKETS | _SCOPE_SIGNALS), abi >= 6
    except OSError as error:
        if error.errno != errno.EINVAL:
            raise
    # Some kernels of RHEL 9 report Landlock version 6, but cannot confine signals.
    return make(_SCOPE_ABSTRACT_SOCKETS), False


def _restrict_files(rules: Mapping[str, int], abi: int) -> bool:
    """Restrict this process to the paths in `rules` with Landlock. Returns whether Landlock also
    confines its signals.
    """
    supported = _MOVE - 1  # all rights of Landlock 1
    if abi >= MOVES_SINCE:
        supported |= _MOVE
    if abi >= TRUNCATION_SINCE:
        supported |= _TRUNCATE
    ruleset, confines_signals = _make_ruleset(supported, abi)
    for path, wanted in rules.items():
        rights = wanted & supported
        descriptor = os.open(path, os.O_PATH)
        if not os.path.isdir(path):
            rights &= _FILE_RIGHTS | _EXECUTE
        rule = struct.pack("=Qi", rights, descriptor)
        call_libc(f"permit {path}", "syscall", _ADD_RULE, ruleset, _RULE_PATH_BENEATH, rule, 0)
        if not path.startswith("/proc/"):  # keep /proc files open, or their inodes may change
            os.close(descriptor)
    call_libc("enter Landlock", "syscall", _RESTRICT_SELF, ruleset, 0)
    os.close(ruleset)
    return confines_signals
