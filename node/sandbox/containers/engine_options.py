"""Tells which options the node's own container lacks, so that bubblewrap cannot work in it."""

import subprocess
import sys
from enum import Enum, auto

from node.machine import engines
from node.machine.engines import Engine

_TRY_NAMESPACE = "import ctypes; raise SystemExit(ctypes.CDLL(None).unshare(0x10000000))"
_TRY_SECONDS_MAX = 30
_PERMITTING_PROFILES = ("", "unconfined", "econode")
_MANUAL = "docs/containers.md"


class Wall(Enum):
    """A wall of the engine that stops bubblewrap."""

    SYSTEM_CALLS = auto()
    MASKED_PROC = auto()
    APPARMOR = auto()


_DOCKER_OPTIONS = {
    Wall.SYSTEM_CALLS: "--security-opt seccomp=deploy/seccomp.json",
    Wall.MASKED_PROC: "--security-opt systempaths=unconfined",
    Wall.APPARMOR: "--security-opt apparmor=econode",
}
_OPTIONS = {
    Engine.DOCKER: _DOCKER_OPTIONS,
    Engine.PODMAN: _DOCKER_OPTIONS | {Wall.MASKED_PROC: "--security-opt unmask=ALL"},
    Engine.KUBERNETES: {
        Wall.SYSTEM_CALLS: "the seccompProfile deploy/seccomp.json",
        Wall.MASKED_PROC: "procMount: Unmasked, with hostUsers: false",
        Wall.APPARMOR: "the appArmorProfile econode",
    },
}


def explain_walls(engine: Engine) -> str:
    """The missing options, as a cause with its remedy; empty if the engine is not in the way."""
    if not (walls := find_walls()):
        return ""
    separator = "; " if engine is Engine.KUBERNETES else " "
    options = separator.join(_OPTIONS[engine][wall] for wall in walls)
    first = ""
    if Wall.APPARMOR in walls:
        first = "load the AppArmor profile deploy/apparmor, and "
    return (
        f"the node's own container forbids a sandbox inside it; the machine's owner can {first}"
        f"create it anew with `{options}` and the same volume: see {_MANUAL}"
    )


def find_walls() -> list[Wall]:
    found = {
        Wall.SYSTEM_CALLS: _is_filtered() and not _can_make_namespace(),
        Wall.MASKED_PROC: _is_proc_masked(),
        Wall.APPARMOR: _read_profile() not in _PERMITTING_PROFILES,
    }
    return [wall for wall, stands in found.items() if stands]


def _read(name: str) -> str:
    try:
        return (engines.ROOT / "proc/self" / name).read_text(errors="replace")
    except OSError:
        return ""


def _is_filtered() -> bool:
    return "Seccomp:\t2" in _read("status").splitlines()


def _can_make_namespace() -> bool:
    command = [sys.executable, "-ISc", _TRY_NAMESPACE]
    return not subprocess.run(command, timeout=_TRY_SECONDS_MAX, check=False).returncode


def _is_proc_masked() -> bool:
    """The kernel gives an ordinary user no new /proc while a part of the old one is covered."""
    points = [line.split()[4] for line in _read("mountinfo").splitlines()]
    return any(
        point.startswith("/proc/") and point != "/proc/sys/fs/binfmt_misc" for point in points
    )


def _read_profile() -> str:
    """The name of the AppArmor profile, which the kernel gives as `docker-default (enforce)`."""
    return _read("attr/apparmor/current").partition(" (")[0].strip()
