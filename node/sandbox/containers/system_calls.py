"""Builds a container's seccomp filter: no namespaces, and no calls that container engines deny.

The tables write a call as NAME:NUMBER ON X86_64:NUMBER ON AARCH64.
"""

import errno
from collections.abc import Sequence

from node.sandbox.system_calls import (
    MACHINES,
    answer,
    branch_on,
    find_number,
    index_by_number,
    pack_steps,
)

_REFUSED = """
    unshare:272:97 setns:308:268 mount:165:40 umount2:166:39 pivot_root:155:41 chroot:161:51
    open_tree:428:428 move_mount:429:429 fsopen:430:430 fsconfig:431:431 fsmount:432:432
    fspick:433:433 mount_setattr:442:442 add_key:248:217 request_key:249:218 keyctl:250:219
    bpf:321:280 perf_event_open:298:241 userfaultfd:323:282 syslog:103:116 acct:163:89
    init_module:175:105 finit_module:313:273 delete_module:176:106 kexec_load:246:104
    kexec_file_load:320:294 reboot:169:142 swapon:167:224 swapoff:168:225 quotactl:179:60
    quotactl_fd:443:443 open_by_handle_at:304:265 fanotify_init:300:262 settimeofday:164:170
    clock_settime:227:112 iopl:172: ioperm:173: modify_ldt:154: uselib:134: ustat:136: sysfs:139:
    _sysctl:156: lookup_dcookie:212:18 vhangup:153:58 kcmp:312:272 pidfd_getfd:438:438
    process_madvise:440:440 move_pages:279:239 migrate_pages:256:238
"""
_ABSENT = """
    clone3:435:435 io_uring_setup:425:425 io_uring_enter:426:426 io_uring_register:427:427
    msgget:68:186 semget:64:190 memfd_secret:447:447 vmsplice:278:75
"""
"""Calls whose arguments a filter cannot read, or which hold memory that the node cannot count."""
_IGNORED = "ioprio_set:251:30"
BIND = "sched_setaffinity:203:122"
"""Unless the node carries it out, it does nothing and reports success: OpenMP and MPI end if they
cannot bind threads.
"""
_SECCOMP = "seccomp:317:277"
_NEW_LISTENER = 8
_NEWEST_CALL = 456
_LOAD = 0x20
_IF_EQUAL = 0x15
_IF_ABOVE = 0x25
_ALLOW = 0x7FFF0000
_NOTIFY = 0x7FC00000
_ERROR = 0x00050000
_KILL_PROCESS = 0x80000000
_ALL_BITS = 0xFFFFFFFF
_NEW_NAMESPACES = 0x7E020000
_FAMILIES = (1, 2, 10, 16)  # Unix, IPv4, IPv6 and netlink; vsock would reach the hypervisor
_TERMINAL_IOCTLS = (0x5412, 0x541C, 0x5423)  # TIOCSTI, TIOCLINUX, TIOCSETD
_ALLOCATING_IOCTLS = (0x40305828, 0x4030582A, 0x40305839)  # the ioctls that act as fallocate
_SET_DUMPABLE = 4
_PUNCH_HOLE = 3  # with FALLOC_FL_KEEP_SIZE, which the kernel requires
# The offsets of two arguments in the kernel's `seccomp_data`.
_FALLOCATE_MODE = 24
_FALLOCATE_LENGTH = 40


def _bound_fallocate(bytes_max: int) -> list[tuple[int, int, int, int]]:
    """BPF steps that let `fallocate` punch a hole, or allocate up to `bytes_max`.

    A larger call could fill the disk between two polls, and other modes take space that a file's
    size does not show. Both get the error at which the C library writes zeros instead.
    """
    high, low = divmod(bytes_max, 1 << 32)
    return [
        (_LOAD, 0, 0, _FALLOCATE_MODE),
        (_IF_EQUAL, 6, 0, _PUNCH_HOLE),  # allow
        (_IF_EQUAL, 0, 6, 0),  # refuse other modes
        (_LOAD, 0, 0, _FALLOCATE_LENGTH + 4),
        (_IF_ABOVE, 4, 0, high),  # refuse
        (_IF_EQUAL, 0, 2, high),  # allow if it is less
        (_LOAD, 0, 0, _FALLOCATE_LENGTH),
        (_IF_ABOVE, 1, 0, low),  # refuse
        answer(_ALLOW),
        answer(_ERROR | errno.EOPNOTSUPP),
    ]


def plan_listener(machine: str, calls: Sequence[str]) -> tuple[int, bytes, bytes]:
    """For the launcher: the number of the call `seccomp`, the filter that shows the node `calls`,
    and the one that replaces it if there can be no listener."""

    def build(shown: Sequence[str], action: int) -> bytes:
        steps = [(_LOAD, 0, 0, 0)]
        for number in index_by_number(shown, machine):
            steps += [(_IF_EQUAL, 0, 1, number), answer(action)]
        return pack_steps([*steps, answer(_ALLOW)])

    return find_number(_SECCOMP, machine), build(calls, _NOTIFY), build([BIND], _ERROR)


def build_filter(machine: str, allocation_bytes_max: int, *, may_bind: bool) -> bytes:
    """Build the BPF program for the architecture `machine`, with this limit on each `fallocate`.

    With `may_bind`, a filter of `plan_listener` must decide about `BIND`.
    """
    refusal = _ERROR | errno.EPERM
    absence = _ERROR | errno.ENOSYS
    fake_success = _ERROR  # errno 0
    # A condition is (index of a 32-bit word of the call's arguments, mask, matching values).
    sockets = branch_on([(0, _ALL_BITS, _FAMILIES)], _ALLOW, _ERROR | errno.EAFNOSUPPORT)
    bodies = {
        _REFUSED: [answer(refusal)],
        _ABSENT: [answer(absence)],
        _IGNORED: [answer(fake_success)],
        "fallocate:285:47": _bound_fallocate(allocation_bytes_max),
        "clone:56:220": branch_on([(0, _NEW_NAMESPACES, (0,))], _ALLOW, refusal),
        "socket:41:198 socketpair:53:199": sockets,
        "ioctl:16:29": branch_on(
            [(2, _ALL_BITS, _TERMINAL_IOCTLS + _ALLOCATING_IOCTLS)], refusal, _ALLOW
        ),
        # A process that is not dumpable hides its open files from the node.
        "prctl:157:167": branch_on([(0, _ALL_BITS, (_SET_DUMPABLE,))], fake_success, _ALLOW),
        # Process 1 ties the container's life to the node's, so nothing may control it.
        "ptrace:101:117": branch_on([(2, _ALL_BITS, (1,))], refusal, _ALLOW),
        "process_vm_writev:311:271": branch_on([(0, _ALL_BITS, (1,))], refusal, _ALLOW),
    }
    if may_bind:  # if the node lost its listener, one of the command's could approve any binding
        bodies[_SECCOMP] = branch_on([(2, _NEW_LISTENER, (0,))], _ALLOW, _ERROR | errno.EBUSY)
    else:
        bodies[BIND] = [answer(fake_success)]
    # An instruction is (opcode, jump if true, jump if false, operand).
    load_architecture = (_LOAD, 0, 0, 4)
    load_call_number = (_LOAD, 0, 0, 0)
    architecture = MACHINES[machine][1]
    steps = [load_architecture, (_IF_EQUAL, 1, 0, architecture), answer(_KILL_PROCESS)]
    steps += [load_call_number, (_IF_ABOVE, 0, 1, _NEWEST_CALL), answer(absence)]
    for calls, body in bodies.items():
        for number in index_by_number(calls.split(), machine):
            steps += [(_IF_EQUAL, 0, len(body), number), *body]
    return pack_steps([*steps, answer(_ALLOW)])
