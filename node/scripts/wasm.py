"""The name, version, limits and specification of the capability `wasm`, which runs WASI modules.

A capability is a type of task. Its specification is the public text that says what sellers do. Work
is metered in fuel, the count of WebAssembly instructions.
"""

from econode.formats.fuel import RATES
from node.scripts.python import (
    MEMORY_BYTES_MAX,
    SYSTEM_COSTS,
    WASMTIME,
)

NAME = "wasm"
VERSION = "2"
"""Raise this whenever the system that a module sees, or its cost in fuel, changes."""
TARGET = "node.scripts.modules:run"
RATE = RATES[NAME]
MODULE_BYTES_MAX = 4 << 20
TABLES_MAX = 4
TABLE_ELEMENTS_MAX = 100_000
TRAPPED, CANNOT_RUN = 134, 126
"""The exit codes that a shell reports for an aborted process, and for a file that cannot be run."""
SPECIFICATION = f"""\
wasm {VERSION}. Input: JSON (UTF-8) with module, the content of a command for WASI preview 1; and,
if wanted: arguments, a list of texts; input, the standard input; files, contents by name; fuel.
A content is a text, or {{"base64": text}}. Output: JSON with exit_code, output, errors, files
(those that it wrote) and fuel (what it used). It has {MEMORY_BYTES_MAX >> 20} MiB of memory.
{RATE.describe()}
{SYSTEM_COSTS}
wasmtime: {WASMTIME}
"""
