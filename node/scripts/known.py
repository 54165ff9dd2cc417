"""Self-test of the sandbox: fixed programs must give known outputs, and use known amounts of fuel.

A node must pass it before it offers `python` or `wasm`: a seller whose results differ from the
checkers' would lose its bond (its deposit). `python -m node.scripts.known NAME` fails if the output
differs; without a name it prints the digests of this machine's outputs.
"""

import hashlib
import sys

from econode.formats.script import pack
from node.scripts import python, wasm

DIGESTS = {
    python.NAME: "9f10fbbf55d1b7f751fa6a345888c5d7ce37472ac70a3244fca743759b476a5b",
    wasm.NAME: "bda565343758138446cf9e4c0218efae61d1e4c515ee9e9e63f324d56f9e56b2",
}
SCRIPT = """
import datetime, math, os, random, struct, sys, zlib, zoneinfo
odd = [math.inf - math.inf, math.inf * 0, math.fma(0.1, 10, -1), 5e-324 / 2, math.sin(1e22)]
print(struct.pack("<5d5f", *odd, *odd).hex(), round(2.5), math.floor(-0.5), 7**300 // 3**200)
print(random.random(), {"a", "b", "c"}, id(sys), datetime.datetime.now(zoneinfo.ZoneInfo("CET")))
open("out", "wb").write(zlib.compress(open("in", encoding="cp1252").read().encode() * 99))
print(os.listdir(), input())
one, other = [], []
for _ in range(70_000):
    one, other = [one], [other]
try:
    print(one == other)
finally:
    del one, other
"""
"""The self-test's script. It exercises floats, randomness, hashes, addresses, clocks, the standard
library, files and stack depth.
"""
_UNARY = ("sqrt", "ceil", "floor", "trunc", "nearest")
_BINARY = ("add", "sub", "mul", "div", "min", "max")
_EDGE_FLOATS = (
    r"\01\00\a0\ff\00\00\80\7f\00\00\00\80\01\00\00\00\01\00\00\00\00\00\f4\ff" + r"\00" * 6
)
_EDGE_FLOATS += r"\f0\7f\00\00\20\40\00\00\c0\bf\00\00\00\00\00\00\04\40"
"""48 bytes of unusual 32-bit and 64-bit floats: signalling NaNs, infinities, minus zero, the
smallest number, and numbers that end in .5.
"""


def make_module() -> bytes:
    """Build a WASI module that prints the result of each float operation on `_EDGE_FLOATS`."""
    from wasmtime import wat2wasm

    steps = []
    for kind in ("f32", "f64", "f32x4", "f64x2"):
        is_vector = "x" in kind
        value_type = "v128" if is_vector else kind
        size = 16 if is_vector else int(kind[1:]) // 8
        loads = [f"({value_type}.load (i32.const {16 + offset}))" for offset in range(0, 48, size)]
        results = [f"({kind}.{name} {expression})" for name in _UNARY for expression in loads]
        results += [
            f"({kind}.{name} {expression} {loads[1]})" for name in _BINARY for expression in loads
        ]
        steps += [(value_type, expression) for expression in results]
    stores = (
        f"({kind}.store (i32.const {64 + 16 * index}) {result})"
        for index, (kind, result) in enumerate(steps)
    )
    # Memory has fd_write's iovec at 0, the inputs at 16, and the results, 16 bytes each, at 64.
    output_bytes = 16 * len(steps)
    iovec = 64 + (output_bytes << 32)
    text = f"""(module
      (import "wasi_snapshot_preview1" "fd_write"
        (func $write (param i32 i32 i32 i32) (result i32)))
      (memory (export "memory") 1) (data (i32.const 16) "{_EDGE_FLOATS}")
      (func (export "_start") {" ".join(stores)}
        (i64.store (i32.const 0) (i64.const {iovec}))
        (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))"""
    return bytes(wat2wasm(text))


def compute_answer(name: str) -> bytes:
    if name == python.NAME:
        from node.scripts import sandbox

        return sandbox.run(pack(SCRIPT, "a line\n", files={"in": b"\x80"}))
    from node.scripts import modules

    return modules.run(pack(make_module()))


def main(names: list[str]) -> None:
    for name in names or DIGESTS:
        digest = hashlib.sha256(compute_answer(name)).hexdigest()
        if not names:
            sys.stdout.write(f"{name} {digest}\n")
        elif digest != DIGESTS[name]:
            raise SystemExit(f"expected an answer with SHA-256 {DIGESTS[name]}, got {digest}")


if __name__ == "__main__":
    main(sys.argv[1:])
