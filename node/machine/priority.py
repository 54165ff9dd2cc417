"""Lowers a process's CPU and disk priority, so that buyers' work yields to the owner's programs.

Linux shares a core first among control groups, then among sessions (autogroups), and only then
among processes. So the priority is lowered on all three levels. See
docs/adr/0094-the-owner-comes-first.md. The module needs only the standard library.
"""

import ctypes
import os
import platform
import sys
import time
from contextlib import suppress
from pathlib import Path, PurePosixPath
from typing import NamedTuple

CGROUPS = Path("/sys/fs/cgroup")
MEMBERSHIP = Path("/proc/self/cgroup")
GROUP_NAME = "econode-guests"
_NODE_GROUP_NAME = "econode-node"
_UNIT_SUFFIXES = (".service", ".scope", ".slice")
_NICEST = 19
_IOPRIO_SET = {"x86_64": 251, "aarch64": 30}
_IOPRIO_PROCESS = 1
_IOPRIO_IDLE = 3 << 13
_AUTOGROUP_TRIES, _AUTOGROUP_PAUSE_S = 100, 0.11
"""Retries for setting an autogroup's priority: Linux allows ten such changes a second, for all
ordinary users together.
"""
_IDLE_SETTINGS = {"cpu.shares": "2", "cpu.weight": "1", "cpu.idle": "1", "io.weight": "default 1"}
"""The control files that give a group the lowest priority, with their values. Each version of
control groups, and each kernel, has only some of these files.
"""
_LIMIT_FILES = ("cpu.max", "cpu.cfs_quota_us", "memory.max", "memory.high", "cpuset.cpus")
_UNLIMITED_VALUES = ("", "max", "-1")


class Priority(NamedTuple):
    """How the processes of a run are scheduled. `cpus` are the only cores that they may use; empty
    for all."""

    is_idle: bool = False
    cpus: tuple[int, ...] = ()


NORMAL = Priority()


def apply_priority(priority: Priority, pid: int) -> None:
    """Apply the priority to a process that leads its own session; its children inherit it. Blocks.
    Raises OSError, unless the process has ended."""
    with suppress(ProcessLookupError):
        if priority.cpus:
            os.sched_setaffinity(pid, priority.cpus)
        if priority.is_idle:
            os.setpriority(os.PRIO_PROCESS, pid, _NICEST)
        if priority.is_idle and sys.platform == "linux":
            os.sched_setscheduler(pid, os.SCHED_IDLE, os.sched_param(0))
            _lower_io_priority(pid)
            _join_idle_group(pid)
            _lower_autogroup_priority(pid)


def _lower_io_priority(pid: int) -> None:
    if syscall_number := _IOPRIO_SET.get(platform.machine()):
        arguments = (syscall_number, _IOPRIO_PROCESS, pid, _IOPRIO_IDLE)
        ctypes.CDLL(None).syscall(*map(ctypes.c_long, arguments))


def _lower_autogroup_priority(pid: int) -> None:
    for _ in range(_AUTOGROUP_TRIES):
        try:
            _write(Path(f"/proc/{pid}/autogroup"), str(_NICEST))
        except BlockingIOError:
            time.sleep(_AUTOGROUP_PAUSE_S)
            continue
        except OSError:  # this kernel has no autogroups
            pass
        return


def _join_idle_group(pid: int) -> None:
    if (parent := find_parent_group()) is None:
        return
    group = parent / GROUP_NAME
    with suppress(OSError):  # the process then competes only within the node's own group
        group.mkdir(exist_ok=True)
        for name, value in _IDLE_SETTINGS.items():
            with suppress(OSError):
                _write(group / name, value)
        _write(group / "cgroup.procs", str(pid))


def enter_delegated_group() -> None:
    """Make room for the guests' group inside the node's systemd unit. Raises OSError.

    A unit with `Delegate=` gives its name in DELEGATED_UNIT. A group that distributes resources
    cannot hold processes itself, so the unit's processes first move into a group below it.
    """
    tree, own_group = _read_own_group()
    if not own_group.name or own_group.name != os.environ.get("DELEGATED_UNIT"):
        return
    unit = CGROUPS / tree / own_group
    (unit / _NODE_GROUP_NAME).mkdir(exist_ok=True)
    for pid in _read(unit / "cgroup.procs", whole=True).split():
        with suppress(ProcessLookupError):
            _write(unit / _NODE_GROUP_NAME / "cgroup.procs", pid)
    available = _read(unit / "cgroup.controllers", whole=True).split()
    if wanted := [f"+{name}" for name in ("cpu", "io") if name in available]:
        _write(unit / "cgroup.subtree_control", " ".join(wanted))


def find_parent_group() -> Path | None:
    """Find the control group in which to create the low-priority group; None if there is none.

    It is the highest group above this process that distributes CPU time, and in which this user may
    make a group. The search stops at a group that limits CPU or memory, because moving a process
    out of that group would lift the limit. It also stops at a unit of systemd, which could neither
    count nor stop a process outside.
    """
    tree, own_group = _read_own_group()
    highest = None
    for child, parent in zip((own_group, *own_group.parents), own_group.parents, strict=False):
        limits = (_read(CGROUPS / tree / child / name) for name in _LIMIT_FILES)
        if child.suffix in _UNIT_SUFFIXES or any(
            limit not in _UNLIMITED_VALUES for limit in limits
        ):
            break
        folder = CGROUPS / tree / parent
        # A named tree (version 1) distributes CPU time at every level.
        shares_cpu = tree or "cpu" in _read(folder / "cgroup.subtree_control", whole=True).split()
        if shares_cpu and os.access(folder / "cgroup.procs", os.W_OK):
            highest = folder
    return highest


def yields_to_all_programs() -> bool:
    """Whether the idle priority ranks a process below every other program of the machine.

    It does not if the process must stay within a user's, a service's or a container's group: that
    group gets its full share beside the others.
    """
    tree, own_group = _read_own_group()
    root = CGROUPS / tree
    is_container = (root / "cgroup.type").exists()  # the machine's own root lacks this file
    return not is_container and (not own_group.parts or find_parent_group() == root)


def _read_own_group() -> tuple[str, PurePosixPath]:
    """The name of the tree that distributes CPU time, and this process's group in it."""
    lines = [line.split(":", 2) for line in _read(MEMBERSHIP, whole=True).splitlines()]
    paths = {name: path for _, names, path in lines for name in names.split(",")}
    tree = "cpu" if "cpu" in paths else ""  # version 2 has one tree, without a name
    return tree, PurePosixPath(paths.get(tree, "/").lstrip("/"))


def _read(path: Path, *, whole: bool = False) -> str:
    """A file's first word, or its `whole` text; empty if there is no such file."""
    try:
        text = path.read_text()
    except OSError:
        return ""
    return text if whole else "".join(text.split()[:1])


def _write(path: Path, text: str) -> None:
    descriptor = os.open(path, os.O_WRONLY)
    try:
        os.write(descriptor, text.encode())
    finally:
        os.close(descriptor)
