"""What the capability `python` promises, and what it takes to run it the same way everywhere."""

from pathlib import Path

from econode.fuel import RATES

NAME = "python"
VERSION = "3.14"
TARGET = "node.scripts.sandbox:run"
WASMTIME = "51.0.0"
GUEST = Path(__file__).parent / "guest" / "python.wasm.xz"
GUEST_SHA256 = "b10e32ced24cba0de564a2b1669adec8b0813848a2e71624e7f1cc4c7e7161e6"
"""Of the file once it is unpacked."""
RATE = RATES[NAME]
BEGIN_S = 946_684_800
"""Each run begins with the year 2000, and each look at a clock finds it a millisecond later."""
MEMORY_BYTES_MAX = 256 << 20
OUTPUT_BYTES_MAX = 1_000_000
OUT_OF_FUEL = 152
"""The exit code that a shell gives to who used up its time."""
ENDED_BY_SANDBOX = "the sandbox ended"
"""Begins the failure of a script or module that ran into a bound of the engine, as of its stack."""
SPECIFICATION = f"""\
python 3.14. Input: JSON (UTF-8) with script, a text; and, if wanted: arguments, a list of texts;
input, the standard input; files, contents by name; fuel. A content is a text,
or {{"base64": text}}. Output: JSON with exit_code, output, errors, files (those that it wrote) and
fuel (what it used). The script runs as WebAssembly, with {MEMORY_BYTES_MAX >> 20} MiB of memory.
{RATE.describe()}
Python: SHA-256 {GUEST_SHA256}
wasmtime: {WASMTIME}
"""
"""It names all that the output depends on, so nodes with other versions offer something else."""
