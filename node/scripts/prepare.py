"""Prepares a node to run scripts and WASI modules before it offers them.

It compiles the WebAssembly build of CPython into the user's cache, and runs the self-test in
`known.py`. Run as a program, this file compiles that CPython ahead of time.
"""

import errno
import fcntl
import functools
import hashlib
import logging
import os
import platform
import subprocess
from collections.abc import Callable, Mapping
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

from econode.machine.cache_folder import CACHE_VARIABLE as CACHE_VARIABLE
from econode.machine.cache_folder import find_cache as find_cache
from node.logger.lines import about
from node.machine.installation import check_extra, make_command
from node.problem import Problem
from node.scripts import python, wasm
from node.scripts.python import GUEST_SHA256, TARGET, WASMTIME

if TYPE_CHECKING:
    from node.home.config import Config

logger = logging.getLogger("econode.agent")

COMPILE_S_MAX = 600
PREFIX = "guest-"
"""The prefix of the names of compiled files.

Earlier releases use the prefix `python-` and delete other releases' files that have it, so this one
must differ.
"""
_PROBLEM_TYPE = "cannot-run-scripts"
_Preparation = tuple[str, Callable[[], None]]
_usage_locks: dict[Path, int] = {}
"""Shared locks on compiled files, held until exit, so that other releases do not remove them."""


def get_compiled_path() -> Path:
    """The cache path of the CPython that runs scripts, compiled to machine code."""
    return find_cache() / f"{PREFIX}{GUEST_SHA256[:16]}-{WASMTIME}-{_fingerprint_processor()}"


def get_digest_path(path: Path) -> Path:
    return path.with_name(f"{path.name}.sha256")


def is_intact(path: Path) -> bool:
    """Whether a compiled file matches its recorded SHA-256. wasmtime would run a damaged file."""
    try:
        with path.open("rb") as file:
            digest = hashlib.file_digest(file, "sha256").hexdigest()
        return digest.encode() == get_digest_path(path).read_bytes()
    except OSError:
        return False


@functools.cache
def _fingerprint_processor() -> str:
    """Name this processor's instruction set, so that different machines can share one cache."""
    try:
        with open("/proc/cpuinfo") as lines:
            flags = next((line for line in lines if line.startswith(("flags", "Features"))), "")
    except OSError:
        flags = ""
    return f"{platform.machine()}-{hashlib.sha256(flags.encode()).hexdigest()[:8]}"


def can_run_scripts() -> bool:
    """Whether the extra `scripts` (wasmtime) is installed, and the cache folder is writable."""
    if find_spec("wasmtime") is None or not find_cache().is_absolute():
        return False
    try:
        find_cache().mkdir(mode=0o700, parents=True, exist_ok=True)
    except OSError:
        return False
    return os.access(find_cache(), os.W_OK)


def prepare_scripts(config: Config) -> None:
    """Prepare the capabilities `python` and `wasm`, if `config` offers them. Raises Problem."""
    for target, (_, prepare) in _PREPARATIONS.items():
        if any(capability.target == target for capability in config.capability):
            prepare()


def prepare_capabilities(config: Config, extra: Mapping[str, _Preparation] | None = None) -> Config:
    """Like `prepare_scripts`, but return `config` without the capabilities that fail to prepare.

    Each failure is logged, and the node continues without offering that capability. `extra` has the
    names and preparation functions of further capabilities, by target.
    """
    for target, (name, prepare) in {**_PREPARATIONS, **(extra or {})}.items():
        others = tuple(
            capability for capability in config.capability if capability.target != target
        )
        is_offered = len(others) < len(config.capability)
        try:
            if is_offered:
                prepare()
        except Problem as problem:
            reason = f"{problem.detail}; {problem.remedy}"
            template = "capability %s is not offered until the next start: %s"
            logger.error(template, name, reason, extra=about("capability_away"))
            config = msgspec.structs.replace(config, capability=others)
    return config


def compile_python() -> None:
    """Compile the CPython that runs scripts for this machine, and check it with the self-test.

    Compiling takes some 15 s and half a gigabyte of memory, once, in a process of its own. Raises
    Problem.
    """
    _check_wasmtime()
    path = get_compiled_path()
    try:
        if not path.is_absolute():
            raise FileNotFoundError(errno.ENOENT, "this user has no home directory")
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        if path not in _usage_locks:
            _usage_locks[path] = os.open(f"{path}.used", os.O_RDWR | os.O_CREAT, 0o600)
            fcntl.flock(_usage_locks[path], fcntl.LOCK_SH)
        if _passes_self_test(path):
            return
        with open(f"{path}.lock", "w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)  # another node may be compiling it
            if not _passes_self_test(path):
                if failure := _run_module("node.scripts.engine", str(path)):
                    detail = f"Python cannot be compiled for scripts: {failure}"
                    raise Problem(_PROBLEM_TYPE, detail, remedy=_describe_remedy(python.NAME))
                _require_self_test(python.NAME)
                _remove_unused(path.parent)
    except OSError as error:
        raise Problem(
            _PROBLEM_TYPE,
            "the compiled Python interpreter, which runs scripts, cannot be saved in the cache:"
            f" {error.strerror}",
            where=str(path.parent),
            remedy="let XDG_CACHE_HOME name a folder that this user may write to",
        ) from None


def _check_wasm_capability() -> None:
    _check_wasmtime()
    _require_self_test(wasm.NAME)


def _check_wasmtime() -> None:
    """Require the pinned version of wasmtime, since other versions count fuel differently."""
    check_extra("wasmtime", "scripts")


def _passes_self_test(path: Path) -> bool:
    if not path.exists():
        return False
    failure = _run_module("node.scripts.known", python.NAME)
    return not failure


def _require_self_test(name: str) -> None:
    if failure := _run_module("node.scripts.known", name):
        detail = f"this machine does not give the known answers of `{name}`: {failure}"
        raise Problem(_PROBLEM_TYPE, detail, remedy=_describe_remedy(name))


def _describe_remedy(name: str) -> str:
    return f"take the capability `{name}` out of config.toml, or install Econode anew"


def _run_module(module: str, argument: str) -> str:
    """Run one of Econode's modules in a subprocess. Returns its error, or "" on success."""
    import_root = Path(__file__).parents[2]  # as for a worker process
    environment = os.environ | {"PYTHONPATH": str(import_root)}
    try:
        process = subprocess.run(
            [*make_command(module), argument],
            env=environment,
            capture_output=True,
            timeout=COMPILE_S_MAX,
            check=False,
        )
    except (subprocess.TimeoutExpired, OSError) as error:
        return str(error)
    last_line = process.stderr.decode(errors="replace").strip().rpartition("\n")[2][-300:]
    if process.returncode:
        return last_line or f"exit code {process.returncode}"
    return ""


def _remove_unused(cache: Path) -> None:
    """Remove the files compiled for other releases or processors, unless a running node uses them.

    The empty lock files stay, because a node may be waiting to lock one.
    """
    for used in cache.glob(f"{PREFIX}*.used"):
        with used.open("a") as file:
            try:
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                continue
            for path in (used.with_suffix(""), used.with_suffix(".sha256")):
                path.unlink(missing_ok=True)


_PREPARATIONS = {
    TARGET: (python.NAME, compile_python),
    wasm.TARGET: (wasm.NAME, _check_wasm_capability),
}

if __name__ == "__main__" and can_run_scripts():
    compile_python()
