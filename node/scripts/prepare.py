"""Makes a node ready to run scripts, before it offers to; or, as a program, right now."""

import errno
import fcntl
import os
import platform
import subprocess
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING

from node.machine.installation import check_extra, make_command
from node.problem import Problem
from node.scripts import wasm
from node.scripts.python import GUEST_SHA256, TARGET, WASMTIME

if TYPE_CHECKING:
    from node.home.config import Config

COMPILE_S_MAX = 600
CACHE_VARIABLE = "ECONODE_CACHE"
"""Tells a worker, whose home is a folder of its own, where this user's cache is."""


def find_cache() -> Path:
    """What can be made anew, for all nodes of this user. Not absolute where the system knows of no
    home, as in some containers: then there is no such place."""
    if told := os.environ.get(CACHE_VARIABLE):
        return Path(told)
    return Path(os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")) / "econode"


def get_compiled_path() -> Path:
    """The Python that runs scripts, as machine code."""
    return find_cache() / f"python-{GUEST_SHA256[:16]}-{WASMTIME}-{platform.machine()}"


def can_run_scripts() -> bool:
    """Whether the extra is installed, and there is a place for what it compiles."""
    if find_spec("wasmtime") is None or not find_cache().is_absolute():
        return False
    try:
        find_cache().mkdir(mode=0o700, parents=True, exist_ok=True)
    except OSError:
        return False
    return os.access(find_cache(), os.W_OK)


def prepare_scripts(config: "Config") -> None:
    """If this node offers to run scripts, make it ready to. Raises Problem."""
    if any(each.target == TARGET for each in config.capability):
        compile_python()
    if any(each.target == wasm.TARGET for each in config.capability):
        check_extra("wasmtime", "scripts", f"wasmtime=={WASMTIME}")


def compile_python() -> None:
    """Have the Python that runs scripts compiled for this machine, if it is not: once, in some 15 s
    and half a gigabyte of memory, so in a process of its own. Raises Problem."""
    check_extra("wasmtime", "scripts", f"wasmtime=={WASMTIME}")
    path = get_compiled_path()
    try:
        if not path.is_absolute():
            raise FileNotFoundError(errno.ENOENT, "this user has no home")
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        with open(path.with_name(f"{path.name}.lock"), "w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)  # another node may be at it
            if not path.exists():
                _compile(path)
                for old in path.parent.glob("python-*"):
                    if not old.name.startswith(path.name):  # of another release
                        old.unlink()
    except OSError as error:
        raise Problem(
            "cannot-run-scripts",
            f"compiled Python cannot be kept: {error.strerror}",
            where=str(path.parent),
            remedy="let XDG_CACHE_HOME name a folder that this user may write to",
        ) from None


def _compile(path: Path) -> None:
    command = [*make_command("node.scripts.engine"), str(path)]
    done = subprocess.run(
        command, capture_output=True, text=True, timeout=COMPILE_S_MAX, check=False
    )
    if done.returncode:
        raise Problem(
            "cannot-run-scripts",
            f"Python cannot be compiled for scripts: {done.stderr.strip()[-300:]}",
            remedy="take the capability `python` out of config.toml, or install Econode anew",
        )


if __name__ == "__main__" and can_run_scripts():
    compile_python()
