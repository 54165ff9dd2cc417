"""The WebAssembly engine, and the Python that it runs. As a program it compiles that Python:
`python -m node.scripts.engine FILE` leaves there what `node/scripts/sandbox.py` loads.
"""

import hashlib
import lzma
import sys
from pathlib import Path

import wasmtime
from wasmtime.component import Component

from node.machine.files import write_atomic
from node.scripts.python import GUEST, GUEST_SHA256, MEMORY_BYTES_MAX

STACK_BYTES_MAX = 3 << 19
"""More than Python's own limits let a script use: what runs out of it is no result."""


def make_config() -> wasmtime.Config:
    """All that a result or its fuel depends on is the same on every machine."""
    config = wasmtime.Config()
    config.consume_fuel = True
    config.cranelift_nan_canonicalization = True
    config.wasm_threads = False
    config.wasm_relaxed_simd_deterministic = True
    config.max_wasm_stack = STACK_BYTES_MAX
    # All memory that a script may get is reserved when it begins. Else it would depend on the
    # machine whether there is more, and so would what the script does then.
    config.memory_reservation = MEMORY_BYTES_MAX
    config.memory_reservation_for_growth = config.memory_guard_size = 0
    config.memory_may_move = False
    return config


def make_engine() -> wasmtime.Engine:
    return wasmtime.Engine(make_config())


def main(path: Path) -> None:
    guest = lzma.decompress(GUEST.read_bytes())
    if hashlib.sha256(guest).hexdigest() != GUEST_SHA256:
        raise SystemExit(f"{GUEST} is damaged")
    write_atomic(path, bytes(Component(make_engine(), guest).serialize()))


if __name__ == "__main__":
    main(Path(sys.argv[1]))
