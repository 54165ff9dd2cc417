"""Tries whether this machine can run containers."""

import os
import platform
import re
import sys
from collections.abc import Sequence
from pathlib import Path
from secrets import token_hex
from typing import NamedTuple

import trio

from econode.agents.calling import RunFailed
from node.agents.work.limits import CallLimits
from node.machine import engines
from node.machine.priority import NORMAL
from node.sandbox import folders
from node.sandbox.containers.bubblewrap_path import NOT_INSTALLED, find_bubblewrap
from node.sandbox.containers.container import open_container
from node.sandbox.containers.engine_options import explain_walls
from node.sandbox.containers.spec import Mount, Spec
from node.sandbox.system_calls import MACHINES

_OLDEST_LINUX = (5, 14)
"""The first release that limits processes for each user namespace."""
_NAMESPACE_SYSCTLS = {"user.max_user_namespaces": 15_000, "kernel.unprivileged_userns_clone": 1}
_APPARMOR = (
    "AppArmor forbids user namespaces; the machine's owner can permit them for the system's "
    "bubblewrap by `sudo apt install bubblewrap apparmor-profiles && sudo cp "
    "/usr/share/apparmor/extra-profiles/bwrap-userns-restrict /etc/apparmor.d/ && "
    "sudo apparmor_parser -r /etc/apparmor.d/bwrap-userns-restrict`"
)
_APPARMOR_IN_ENGINE = (
    "the host's AppArmor forbids user namespaces to a container without a profile; the machine's "
    "owner can load the profile deploy/apparmor, and give it to the container: see "
    "docs/containers.md"
)


class Trial(NamedTuple):
    """`failure` is empty if the command has succeeded."""

    failure: str
    exit_code: int | None = None
    last_line: str = ""


async def find_obstacle(scratch: Path) -> str:
    """Why containers do not work here, with a remedy; empty if a trial below `scratch` passes."""
    if sys.platform != "linux" or platform.machine() not in MACHINES:
        system = f"{platform.system()} on {platform.machine()}"
        remedy = "the machine's owner can run the node in a virtual machine"
        return f"containers need Linux on x86_64 or aarch64, got {system}; {remedy}"
    release = platform.release()
    if tuple(map(int, re.findall(r"\d+", release)[:2])) < _OLDEST_LINUX:
        return f"containers need Linux 5.14, got {release}; the machine's owner can upgrade it"
    if find_bubblewrap() is None:
        return NOT_INSTALLED
    failure = (await try_command(scratch, ["true"])).failure
    if re.search("namespace|not permitted|denied", failure):
        return f"{await trio.to_thread.run_sync(_explain_refusal)} ({failure})"
    return failure


def _read_sysctl(name: str) -> str:
    """The value of a sysctl; empty if the kernel lacks or hides it."""
    path = engines.ROOT / "proc/sys" / name.replace(".", "/")
    return path.read_text().strip() if os.access(path, os.R_OK) else ""


def _explain_refusal() -> str:
    for name, value in _NAMESPACE_SYSCTLS.items():
        if _read_sysctl(name) == "0":
            remedy = f"the machine's owner can run `sudo sysctl {name}={value}`"
            return f"user namespaces are turned off; {remedy}"
    if (engine := engines.find_engine()) and (missing := explain_walls(engine)):
        return missing
    if _read_sysctl("kernel.apparmor_restrict_unprivileged_userns") == "1":
        return _APPARMOR_IN_ENGINE if engine else _APPARMOR
    remedy = "the machine's owner can permit them in the service or container that runs the node"
    return f"the system refuses user namespaces or mounts in them; {remedy}"


async def try_command(
    scratch: Path, argv: Sequence[str], mounts: Sequence[Mount] = (), gpus: Sequence[str] = ()
) -> Trial:
    """Run a command that prints little in a container."""
    trial_folder = scratch / f"trial-{token_hex(8)}"
    spec = Spec(
        argv=argv,
        variables={},
        folder=trial_folder / "folder",
        path="/trial",
        scratch=trial_folder / "scratch",
        mounts=mounts,
        cores=1,
        memory_bytes=2 << 30,
        disk_bytes=64 << 20,
        limits=CallLimits(),
        priority=NORMAL,
        gpus=gpus,
    )
    read_fd, write_fd = os.pipe()
    try:
        spec.folder.mkdir(parents=True)
        async with open_container(spec, read_fd, write_fd, write_fd) as container:
            code = await container.wait(trio.current_time)
        line = _read_last_line(read_fd)
        return Trial(
            f"a trial in a container ended with {code}: {line}" if code else "", code, line
        )
    except RunFailed as failed:
        return Trial(failed.detail)
    except OSError as error:
        return Trial(f"cannot make a container's folder: {error.strerror}; check the node's home")
    finally:
        os.close(read_fd)
        os.close(write_fd)
        folders.remove(trial_folder)


def _read_last_line(pipe: int) -> str:
    os.set_blocking(pipe, False)
    try:
        return os.read(pipe, 4_096).decode(errors="replace").strip().rpartition("\n")[2]
    except BlockingIOError:
        return "it printed nothing"
