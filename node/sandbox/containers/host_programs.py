"""Finds the parts of the host that a container still needs with a buyer's image or system.

The start script sets a limit and waits for the node, so the image's own shell must not run it. The
host's shell does, with the host's loader and libraries. An image therefore needs no shell at all.
"""

import os
import re
import subprocess
from functools import cache
from pathlib import Path

from econode.agents.calling import RunFailed
from econode.exec.formats.container_paths import is_system_path
from node.sandbox.containers.spec import SYSTEM_PATH, Mount, Spec, has_program

GPU_FOLDER = "/run/container/gpu"
_FOLDER = "/run/container/host"
SHELL = "/bin/sh"
ENV = "/usr/bin/env"
NICE = "/usr/bin/nice"
COPY = "/bin/cp"
REMOVE = "/bin/rm"
_LIBRARY = re.compile(r"(?m)^\s*(?:(\S+) => )?(/\S+) \(0x")
"""Matches a line of `ldd`: `libc.so.6 => /lib/libc.so.6 (0x7f00)`, or the loader's path alone."""
_DRIVER_LIBRARY = re.compile(
    r"(?m)^\s*(lib(?:cuda|cudadebugger|nvcuvid|nvoptix|nvidia-[\w-]+)\.so[.\d]*)"
    r" \(libc6,(?:x86-64|AArch64).*\) => (/\S+)"
)
"""Matches a line of `ldconfig -p` for a library that comes with NVIDIA's driver."""


@cache
def find_setsid() -> str:
    """The path of the program that terminals and further shells need; empty if there is none."""
    return next(filter(has_program, ("/usr/bin/setsid", "/bin/setsid")), "")


def _read_output(*command: str) -> str:
    try:
        done = subprocess.run(
            command, env={"PATH": SYSTEM_PATH}, stdin=subprocess.DEVNULL, capture_output=True
        )
    except OSError:
        raise RunFailed(
            "crashed", f"this seller needs {command[0]} to run your image or system"
        ) from None
    return os.fsdecode(done.stdout)


@cache
def list_start_files() -> tuple[Mount, ...]:
    """The programs that the node's scripts use, with their libraries. Blocks; raises RunFailed."""
    programs = list(filter(has_program, (SHELL, ENV, NICE, COPY, REMOVE, find_setsid())))
    paths = {os.path.basename(program): program for program in programs}
    for program in programs:
        for name, path in _LIBRARY.findall(_read_output("ldd", program)):
            paths[os.path.basename(name or path)] = path
    return tuple(Mount(Path(path), f"{_FOLDER}/{name}") for name, path in paths.items())


def name_program(spec: Spec, program: str) -> list[str]:
    """The words that start one of those programs in a container."""
    if spec.has_host_system:
        return [program]
    inside = f"{_FOLDER}/{os.path.basename(program)}"
    loaders = [x.target for x in list_start_files() if x.target.startswith(f"{_FOLDER}/ld-")]
    return [loaders[0], "--library-path", _FOLDER, inside] if loaders else [inside]


def list_driver_files() -> list[Mount]:
    """The libraries and `nvidia-smi`, which must fit the kernel. Blocks; raises RunFailed."""
    paths = dict(reversed(_DRIVER_LIBRARY.findall(_read_output("ldconfig", "-p"))))
    if "libcuda.so.1" not in paths:
        raise RunFailed("crashed", "this seller's ldconfig does not know libcuda.so.1")
    programs = (f"{folder}/nvidia-smi" for folder in SYSTEM_PATH.split(":"))
    if program := next(filter(has_program, programs), None):
        paths["nvidia-smi"] = program
    return [
        Mount(Path(path), f"{GPU_FOLDER}/{name}")
        for name, path in paths.items()
        if is_system_path(os.path.realpath(path)) and os.path.isfile(path)
    ]
