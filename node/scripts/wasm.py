"""What the capability `wasm` promises."""

from econode.fuel import RATES
from node.scripts.python import MEMORY_BYTES_MAX, WASMTIME

NAME = "wasm"
VERSION = "1"
"""Raise it with each change in what a module finds of a system, or in what that costs."""
TARGET = "node.scripts.modules:run"
RATE = RATES[NAME]
MODULE_BYTES_MAX = 4 << 20
TABLES_MAX, TABLE_ELEMENTS_MAX = 4, 100_000
CALL_FUEL, PIECE_FUEL, BYTE_FUEL = 100_000, 2_000, 4
"""What the system's work costs: a call; a buffer, a name or a part of a path in it; a byte."""
TRAPPED, CANNOT_RUN = 134, 126
"""The exit codes that a shell gives to who aborted, and to what is no program."""
SPECIFICATION = f"""\
wasm {VERSION}. Input: JSON (UTF-8) with module, the content of a command for WASI preview 1; and,
if wanted: arguments, a list of texts; input, the standard input; files, contents by name; fuel.
A content is a text, or {{"base64": text}}. Output: JSON with exit_code, output, errors, files
(those that it wrote) and fuel (what it used). It has {MEMORY_BYTES_MAX >> 20} MiB of memory.
{RATE.describe()}
The system takes {CALL_FUEL} for a call, {PIECE_FUEL} for each piece and {BYTE_FUEL} for each byte.
wasmtime: {WASMTIME}
"""
