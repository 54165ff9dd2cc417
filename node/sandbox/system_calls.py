"""Builds the seccomp filter of the sandbox: the system calls that a buyer's code may make.

Landlock decides which files can be opened. This filter blocks the rest: sockets, leaving the
process group, signals to other processes, changes to files' modes and times, and every unlisted
call. The tables write a call as NAME:NUMBER ON X86_64:NUMBER ON AARCH64. The module needs only the
standard library.
"""

import errno
import os
import signal
import struct
from collections.abc import Iterable
from typing import NamedTuple

from econode.runtime.failures import READ, START, WRITE

MACHINES = {"x86_64": (1, 0xC000003E), "aarch64": (2, 0xC00000B7)}
"""By architecture: its column in the tables, and the kernel's name for its calling convention."""

_ALLOWED = """
    read:0:63 write:1:64 readv:19:65 writev:20:66 pread64:17:67 pwrite64:18:68 preadv:295:69
    pwritev:296:70 lseek:8:62 close:3:57 stat:4: fstat:5:80 lstat:6:
    newfstatat:262:79 statx:332:291 statfs:137:43 fstatfs:138:44 access:21: faccessat:269:48
    faccessat2:439:439 readlink:89: readlinkat:267:78 getdents64:217:61 getcwd:79:17 chdir:80:49
    fchdir:81:50 mkdir:83: mkdirat:258:34 rmdir:84: unlink:87: unlinkat:263:35 rename:82:
    renameat:264:38 ftruncate:77:46 fsync:74:82 fdatasync:75:83 flock:73:32
    fadvise64:221:223 umask:95:166 dup:32:23 dup2:33: dup3:292:24 pipe:22: pipe2:293:59
    eventfd2:290:19 poll:7: ppoll:271:73 select:23: pselect6:270:72 epoll_create1:291:20
    epoll_ctl:233:21 epoll_wait:232: epoll_pwait:281:22 sendto:44:206 recvfrom:45:207
    getsockname:51:204 getpeername:52:205 shutdown:48:210 brk:12:214 munmap:11:215
    mremap:25:216 mprotect:10:226 madvise:28:233 msync:26:227 futex:202:98
    set_robust_list:273:99 set_tid_address:218:96 rseq:334:293 membarrier:324:283
    sched_yield:24:124 sched_getaffinity:204:123 getcpu:309:168 rt_sigaction:13:134
    rt_sigprocmask:14:135 rt_sigreturn:15:139 rt_sigpending:127:136 rt_sigsuspend:130:133
    rt_sigtimedwait:128:137 sigaltstack:131:132 restart_syscall:219:128 pause:34: alarm:37:
    getitimer:36:102 setitimer:38:103 nanosleep:35:101 clock_nanosleep:230:115
    clock_gettime:228:113 clock_getres:229:114 gettimeofday:96:169 time:201: times:100:153
    getrusage:98:165 getrlimit:97:163 getpid:39:172 getppid:110:173 gettid:186:178
    getuid:102:174 geteuid:107:175 getgid:104:176 getegid:108:177 getgroups:115:158 uname:63:160
    sysinfo:99:179 getrandom:318:278 exit:60:93 exit_group:231:94
    getresuid:118:148 getresgid:120:150 wait4:61:260 waitid:247:95 creat:85:
"""
_FOR_PROGRAMS = """
    fork:57: vfork:58: execve:59:221 close_range:436:436 getpgid:121:155 getpgrp:111:
    getsid:124:156 getpriority:140:141
"""
_IGNORED = """
    chmod:90: fchmod:91:52 fchmodat:268:53 fchmodat2:452:452
"""
_SET_TIMES = "utimensat:280:88"
"""The calls in `_IGNORED` and `_SET_TIMES` do nothing and report success.

Landlock would allow them on any file of the node's user, and an error would break `shutil.copy2`.
`utimensat` does fail if it has a path and no times: `Path.touch` tries that first, and would take
success to mean that the file exists.
"""
_REFUSED = """
    socket:41:198 fork:57: vfork:58: execve:59:221 execveat:322:281 setsid:112:157 setpgid:109:154
"""
KILL = "kill:62:129"
_KILL_THREAD = "tgkill:234:131"
_TRUNCATE_BY_PATH = "truncate:76:45"
_UNSUPPORTED = """
    fallocate:285:47 listxattr:194:11 llistxattr:195:12 flistxattr:196:13
"""


class Watched(NamedTuple):
    """A system call that the node watches for failures (`access_watch.py`).

    `paths` maps the index of each path argument to the kind of its access. With `is_at` a folder's
    descriptor precedes each path. With `is_open` flags follow the path, and decide its kind.
    """

    paths: dict[int, str]
    is_at: bool = False
    is_open: bool = False
    is_refused: bool = False
    """Whether the node answers EPERM. If the filter did that, the node would not see the call."""


WATCHED = {
    "open:2:": Watched({0: READ}, is_open=True),
    "openat:257:56": Watched({1: READ}, is_at=True, is_open=True),
    "creat:85:": Watched({0: WRITE}),
    "mkdir:83:": Watched({0: WRITE}),
    "mkdirat:258:34": Watched({1: WRITE}, is_at=True),
    "unlink:87:": Watched({0: READ}),
    "unlinkat:263:35": Watched({1: READ}, is_at=True),
    "rename:82:": Watched({0: READ, 1: WRITE}),
    "renameat:264:38": Watched({1: READ, 3: WRITE}, is_at=True),
    "renameat2:316:276": Watched({1: READ, 3: WRITE}, is_at=True),
    "link:86:": Watched({1: WRITE}, is_refused=True),
    "linkat:265:37": Watched({3: WRITE}, is_at=True, is_refused=True),
    "symlink:88:": Watched({1: WRITE}, is_refused=True),
    "symlinkat:266:36": Watched({2: WRITE}, is_at=True, is_refused=True),
    "execve:59:221": Watched({0: START}),
    "exit_group:231:94": Watched({}),
}
UNWATCHED_READ = os.O_RDONLY | os.O_DSYNC
"""Flags for reading a file without a round trip to the node. O_DSYNC has no effect on reads."""
_SHELL_FAILURES = (126, 127)
"""The exit codes of a shell that could not start a program."""

# The fields of the kernel's `struct seccomp_data`
_NUMBER_OFFSET = 0
_ARCH_OFFSET = 4
_ARGUMENTS_OFFSET = 16

_LOAD = 0x20
_AND = 0x54
_IF_EQUAL = 0x15
_RETURN = 0x06
_ALLOW = 0x7FFF0000
_NOTIFY = 0x7FC00000
_ERROR = 0x00050000
_KILL_PROCESS = 0x80000000
_ALL_BITS = 0xFFFFFFFF
_SIGN_BIT = 0x80000000
_THREAD_CLONE_FLAGS = 0x00010F00  # CLONE_VM, FS, FILES, SIGHAND and THREAD
_THREAD_OPTIONS = 0x017C0000  # CLONE_SYSVSEM, SETTLS, DETACHED and the three for thread ids
_FORK_CLONE_FLAGS = (signal.SIGCHLD, 0x4100 | signal.SIGCHLD)
"""The clone flags of fork and vfork.

A child's exit may send only SIGCHLD: SIGCONT would resume a stopped sandbox.
"""
_THREAD_POINTERS = (0x1002, 0x1003)  # ARCH_SET_FS, ARCH_GET_FS
_FCNTLS = (0, 1, 2, 3, 4, 5, 6, 7, 36, 37, 38, 1030)
"""The permitted fcntl commands: duplicates, flags and locks. F_SETOWN could signal others."""
_IOCTLS = (0x541B, 0x5421, 0x5450, 0x5451)  # FIONREAD, FIONBIO, FIONCLEX, FIOCLEX
_THREAD_NAMES = (15, 16)  # PR_SET_NAME, PR_GET_NAME
_MAP_SHARED = 0x01
_MAP_ANONYMOUS = 0x20
_O_RDONLY = 0
_O_WRONLY = 1
_O_RDWR = 2
_O_ACCMODE = 3
_O_TRUNC = 0x200

_Step = tuple[int, int, int, int]
"""A BPF instruction: the opcode, the steps to skip if true and if false, and the operand."""
_Condition = tuple[int, int, tuple[int, ...]]
"""A condition on a system call's arguments: the index of a 32-bit word, a mask, and the permitted
values of the masked word. Each argument has two words, the low one first.
"""


def _list_conditions(
    guards_truncation: bool, programs: bool
) -> list[tuple[str, int, list[_Condition]]]:
    """The system calls allowed only with certain arguments, each with its errno otherwise."""
    clones = (_THREAD_CLONE_FLAGS, *_FORK_CLONE_FLAGS) if programs else (_THREAD_CLONE_FLAGS,)
    # Restrict the flags for opening files. Landlock checks no right for the fourth access mode
    # (O_ACCMODE), which neither reads nor writes. Linux obeys O_TRUNC even in that mode, and also
    # when a file is opened for reading.
    modes = (_O_RDONLY, _O_WRONLY, _O_RDWR, _O_WRONLY | _O_TRUNC, _O_RDWR | _O_TRUNC)
    mask = (_O_ACCMODE | _O_TRUNC) if guards_truncation else _O_ACCMODE
    return [
        ("open:2:", errno.EACCES, [(2, mask, modes)]),
        ("openat:257:56", errno.EACCES, [(4, mask, modes)]),
        ("clone:56:220", errno.EPERM, [(0, _ALL_BITS & ~_THREAD_OPTIONS, clones)]),
        ("arch_prctl:158:", errno.EINVAL, [(0, _ALL_BITS, _THREAD_POINTERS)]),
        ("fcntl:72:25", errno.EINVAL, [(2, _ALL_BITS, _FCNTLS)]),
        ("ioctl:16:29", errno.ENOTTY, [(2, _ALL_BITS, _IOCTLS)]),
        ("prctl:157:167", errno.EINVAL, [(0, _ALL_BITS, _THREAD_NAMES)]),
        # Shared anonymous memory is refused: its pages outlive their mappings, and so would escape
        # the memory limit.
        (
            "mmap:9:222",
            errno.EPERM,
            [(6, _MAP_SHARED | _MAP_ANONYMOUS, (0, _MAP_SHARED, _MAP_ANONYMOUS))],
        ),
        # The process may only read limits, and only its own.
        ("prlimit64:302:261", errno.EPERM, [(word, _ALL_BITS, (0,)) for word in (0, 4, 5)]),
        # asyncio needs pairs of Unix stream sockets. Datagram sockets are refused, because they
        # could send to named sockets.
        ("socketpair:53:199", errno.EPERM, [(0, _ALL_BITS, (1,)), (2, 0xF, (1,))]),
    ]


def find_number(call: str, machine: str) -> int:
    """The number of the system call `call` on the architecture `machine`."""
    column, _ = MACHINES[machine]
    return int(call.split(":")[column])


def index_by_number(calls: Iterable[str], machine: str) -> dict[int, str]:
    """Those of the system `calls` that the architecture `machine` has, by their numbers."""
    column = MACHINES[machine][0]
    return {find_number(call, machine): call for call in calls if call.split(":")[column]}


def build_filter(
    machine: str, pid: int, *, guards_truncation: bool, programs: bool, is_watched: bool = False
) -> bytes:
    """Build the BPF program of the filter for the process `pid`.

    Unlisted calls fail with ENOSYS, on which libraries fall back to older calls. With
    `guards_truncation`, a file can be truncated only if it is opened for writing, which every
    version of Landlock checks.

    With `programs` the process may start others, and signal any single process. Landlock's scope or
    `build_notify_filter` must then keep its signals inside the sandbox. If the process `is_watched`
    through that filter, the node refuses its links; they fail too if the node does not answer.
    """
    column, convention = MACHINES[machine]
    steps = [
        (_LOAD, 0, 0, _ARCH_OFFSET),
        (_IF_EQUAL, 1, 0, convention),
        answer(_KILL_PROCESS),
        (_LOAD, 0, 0, _NUMBER_OFFSET),
    ]

    def add(calls: str, body: list[_Step]) -> None:
        for number in filter(None, (call.split(":")[column] for call in calls.split())):
            steps.extend([(_IF_EQUAL, 0, len(body), int(number)), *body])

    add(_ALLOWED, [answer(_ALLOW)])
    if programs:
        add(_FOR_PROGRAMS, [answer(_ALLOW)])
    add(_TRUNCATE_BY_PATH, [answer(_ERROR | errno.EACCES if guards_truncation else _ALLOW)])
    add(_IGNORED, [answer(_ERROR)])  # errno 0: the call is skipped, and reports success
    links = " ".join(call for call, watched in WATCHED.items() if watched.is_refused)
    add(links, [answer(_ALLOW if is_watched else _ERROR | errno.EPERM)])
    add(_REFUSED, [answer(_ERROR | errno.EPERM)])
    add(_UNSUPPORTED, [answer(_ERROR | errno.EOPNOTSUPP)])
    times_is_null: list[_Condition] = [(4, _ALL_BITS, (0,)), (5, _ALL_BITS, (0,))]
    by_path = branch_on(times_is_null, _ERROR | errno.EPERM, _ERROR)
    add(_SET_TIMES, [*_return_if_zero(1, _ERROR), *by_path])
    for call, error, conditions in _list_conditions(guards_truncation, programs):
        add(call, branch_on(conditions, _ALLOW, _ERROR | error))
    add(KILL, _guard_signal(2, pid, programs))
    add(_KILL_THREAD, _guard_signal(4, pid, programs))
    steps.append(answer(_ERROR | errno.ENOSYS))
    return pack_steps(steps)


def build_notify_filter(machine: str, pid: int, *, signals: bool) -> bytes:
    """A second BPF program, which shows the node the calls in `WATCHED`.

    With `signals`, the node also approves each signal to a process other than `pid`. The refusals
    of `build_filter` take precedence.
    """
    bodies = {call: _build_notify_steps(watched) for call, watched in WATCHED.items()}
    if signals:
        bodies |= dict.fromkeys(
            (KILL, _KILL_THREAD), branch_on([(0, _ALL_BITS, (pid,))], _ALLOW, _NOTIFY)
        )
    steps = [(_LOAD, 0, 0, _NUMBER_OFFSET)]
    for number, call in index_by_number(bodies, machine).items():
        steps += [(_IF_EQUAL, 0, len(bodies[call]), number), *bodies[call]]
    return pack_steps([*steps, answer(_ALLOW)])


def _build_notify_steps(call: Watched) -> list[_Step]:
    if not call.paths:
        return branch_on([(0, _ALL_BITS, _SHELL_FAILURES)], _NOTIFY, _ALLOW)
    if not call.is_open:
        return [answer(_NOTIFY)]
    # Opening a folder is not watched: the sandbox itself lists its folder around each call.
    flags_word = 2 * (min(call.paths) + 1)
    mask = _O_ACCMODE | UNWATCHED_READ | os.O_DIRECTORY
    return branch_on([(flags_word, mask, (UNWATCHED_READ, os.O_DIRECTORY))], _ALLOW, _NOTIFY)


def _guard_signal(signal_word: int, pid: int, programs: bool) -> list[_Step]:
    """The BPF steps that check the target and the signal of `kill` or `tgkill`.

    Targets of 0 and below mean process groups, and are refused. A program such as `timeout` cannot
    have a group of its own here, so its signal would kill the function too.
    """
    refusal = _ERROR | errno.EPERM
    # Linux's signals end at 64. SIGCONT is refused, because it would undo a pause.
    signals = tuple(signum for signum in range(65) if signum != signal.SIGCONT)
    target = (0, _SIGN_BIT, (0,)) if programs else (0, _ALL_BITS, (pid,))
    refuse_zero = [(_LOAD, 0, 0, _ARGUMENTS_OFFSET), (_IF_EQUAL, 0, 1, 0), answer(refusal)]
    return refuse_zero + branch_on([target, (signal_word, _ALL_BITS, signals)], _ALLOW, refusal)


def pack_steps(steps: list[_Step]) -> bytes:
    return b"".join(struct.pack("=HBBI", *step) for step in steps)


def answer(action: int) -> _Step:
    return _RETURN, 0, 0, action


def _return_if_zero(argument: int, action: int) -> list[_Step]:
    """BPF steps that return `action` if all 64 bits of an argument are zero, and else continue."""
    low = _ARGUMENTS_OFFSET + 8 * argument
    steps = [(_LOAD, 0, 0, low), (_IF_EQUAL, 0, 3, 0), (_LOAD, 0, 0, low + 4), (_IF_EQUAL, 0, 1, 0)]
    return [*steps, answer(action)]


def branch_on(conditions: list[_Condition], if_all_hold: int, otherwise: int) -> list[_Step]:
    """BPF steps that return one of two actions, depending on the call's arguments."""
    steps: list[_Step] = []
    for word, mask, values in conditions:
        steps += [(_LOAD, 0, 0, _ARGUMENTS_OFFSET + 4 * word), (_AND, 0, 0, mask)]
        steps += [(_IF_EQUAL, len(values) - index, 0, value) for index, value in enumerate(values)]
        steps.append(answer(otherwise))
    return [*steps, answer(if_all_hold)]
