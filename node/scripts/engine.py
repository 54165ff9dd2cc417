"""Configures the WebAssembly engine, and compiles and loads the CPython build that runs scripts.

`python -m node.scripts.engine FILE` compiles that CPython to FILE, which `node/scripts/sandbox.py`
loads.
"""

import hashlib
import lzma
import resource
import sys
from pathlib import Path

import wasmtime
from wasmtime import _ffi

from econode.machine.syncing import write_atomic
from node.scripts.prepare import get_digest_path, is_intact
from node.scripts.python import GUEST, GUEST_SHA256, MEMORY_BYTES_MAX

STACK_BYTES_MAX = 3 << 19
"""The stack size of a WASI module. A run that overflows it fails, and has no result."""
PYTHON_STACK_BYTES_MAX = 64 << 20
"""The stack size of a script: several times what Python uses before it raises RecursionError, at a
depth that is the same on every machine.
"""
HOST_STACK_BYTES = 8 << 20


def make_config() -> wasmtime.Config:
    """Engine settings under which a run's result and fuel (instruction count) are deterministic."""
    config = wasmtime.Config()
    config.consume_fuel = True
    config.cranelift_nan_canonicalization = True
    config.wasm_threads = False
    config.wasm_relaxed_simd_deterministic = True
    config.max_wasm_stack = STACK_BYTES_MAX
    # All memory that a script may use is reserved at its start. Otherwise the success of an
    # allocation, and with it the script's result, would depend on the machine.
    config.memory_reservation = MEMORY_BYTES_MAX
    config.memory_reservation_for_growth = config.memory_guard_size = 0
    config.memory_may_move = False
    return config


def make_engine() -> wasmtime.Engine:
    """The engine for the CPython that runs scripts, which needs a larger stack than modules."""
    config = make_config()
    config.max_wasm_stack = PYTHON_STACK_BYTES_MAX
    # wasmtime refuses a stack above this setting, which its Python bindings do not wrap.
    _ffi.wasmtime_config_async_stack_size_set(config.ptr(), PYTHON_STACK_BYTES_MAX)
    return wasmtime.Engine(config)


def load_python(path: Path) -> tuple[wasmtime.Engine, wasmtime.Module]:
    """Load the CPython that `main` compiled to `path`, and raise this process's stack limit for it.

    Raises RuntimeError.
    """
    needed = PYTHON_STACK_BYTES_MAX + HOST_STACK_BYTES
    soft, hard = resource.getrlimit(resource.RLIMIT_STACK)
    if hard != resource.RLIM_INFINITY and hard < needed:
        raise RuntimeError(f"`ulimit -H -s` allows a stack of {hard} bytes, scripts need {needed}")
    if soft != resource.RLIM_INFINITY and soft < needed:
        resource.setrlimit(resource.RLIMIT_STACK, (needed, hard))
    if not is_intact(path):
        raise RuntimeError(f"restart this node: {path} is missing or damaged")
    engine = make_engine()
    try:
        return engine, wasmtime.Module.deserialize_file(engine, str(path))
    except wasmtime.WasmtimeError as error:
        raise RuntimeError(f"restart this node: {path} was for another processor") from error


def main(path: Path) -> None:
    guest = lzma.decompress(GUEST.read_bytes())
    if hashlib.sha256(guest).hexdigest() != GUEST_SHA256:
        raise SystemExit(f"{GUEST} is damaged")
    compiled = bytes(wasmtime.Module(make_engine(), guest).serialize())
    write_atomic(path, compiled)
    write_atomic(get_digest_path(path), hashlib.sha256(compiled).hexdigest().encode())


if __name__ == "__main__":
    main(Path(sys.argv[1]))
