"""Compiles an untrusted WebAssembly module in a separate process.

A few KiB can take minutes and gigabytes to compile, and fuel (the meter of a run's instructions)
does not count that. Run as a program, this file reads the module from standard input and writes the
machine code to standard output.
"""

import os
import resource
import subprocess
import sys
from pathlib import Path

import wasmtime

from node.machine.installation import make_command
from node.scripts.engine import make_config

CPU_S_MAX = 8
"""The compiler's limit on CPU time. It is short enough for a seller to give up within a task's
usual time limit.

The compiler inherits the memory limit of the worker process.
"""
INVALID = 65
"""The compiler's exit code for an invalid module."""


class InvalidModule(Exception):
    """The module is invalid on every machine, not just on this one."""


def make_engine() -> wasmtime.Engine:
    """Create the engine for modules. WebAssembly features that would use memory beyond the one
    reserved block are switched off.
    """
    config = make_config()
    config.wasm_multi_memory = config.wasm_memory64 = False
    config.wasm_relaxed_simd = False  # its NaNs differ on processors without FMA, in any mode
    config.wasm_gc = config.wasm_exceptions = config.gc_support = False
    config.parallel_compilation = config.memory_init_cow = False
    return wasmtime.Engine(config)


def compile_module(engine: wasmtime.Engine, code: bytes) -> wasmtime.Module:
    """Compile `code` in a subprocess.

    Raises InvalidModule, or RuntimeError if a more capable machine might have succeeded.
    """
    command = [*make_command("node.scripts.compiler"), str(CPU_S_MAX)]
    # Give the compiler the same import path that worker processes get.
    environment = os.environ | {"PYTHONPATH": str(Path(__file__).parents[2])}
    process = subprocess.run(command, input=code, env=environment, capture_output=True, check=False)
    message = " ".join(process.stdout[:300].decode(errors="replace").split())
    if process.returncode == INVALID:
        raise InvalidModule(message)
    if process.returncode < 0:
        raise RuntimeError(f"compiling the module takes over {CPU_S_MAX} s, or too much memory")
    if process.returncode:
        raise RuntimeError(f"the compiler failed: {process.stderr[-300:].decode(errors='replace')}")
    return wasmtime.Module.deserialize(engine, process.stdout)


def main(cpu_s: int) -> int:
    resource.setrlimit(resource.RLIMIT_CPU, (cpu_s, cpu_s))
    engine = make_engine()
    code = sys.stdin.buffer.read()
    try:
        wasmtime.Module.validate(engine, code)
    except wasmtime.WasmtimeError as error:
        sys.stdout.buffer.write(str(error).partition("\n")[0].encode())
        return INVALID
    sys.stdout.buffer.write(wasmtime.Module(engine, code).serialize())
    return 0


if __name__ == "__main__":
    sys.exit(main(int(sys.argv[1])))
