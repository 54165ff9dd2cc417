"""Turns the component that componentize-py builds into one core module:
`python link.py COMPONENT MODULE`. Needs binaryen's `wasm-merge` and `wasm-opt`.

The component holds a main module with the memory's snapshot, and shared libraries. Each import of a
library is pointed at the module that provides it, by the rules of WebAssembly's dynamic linking;
imports from WASI stay. `wasm-merge` then joins the modules.
"""

import re
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterable
from pathlib import Path

MAIN, LIBC, PYTHON, INIT = "env", "libc.so", "libpython3.14.so", "__init"
MODULES = (
    MAIN,
    "wasi_snapshot_preview1",
    "stubs",
    LIBC,
    "libwasi-emulated-signal.so",
    "libwasi-emulated-getpid.so",
    "libwasi-emulated-process-clocks.so",
    "libdl.so",
    PYTHON,
    "libcomponentize_py_runtime.so",
    "libcomponentize_py_bindings.so",
    INIT,
)
"""In the component's order. Two more follow, which only pass on calls to WASI."""
BETWEEN = Path(__file__).with_name("libc.wat")
REPLACED = frozenset(re.findall(r'export "(\w+)"', BETWEEN.read_text()))
LAYOUT = ("__heap_base", "__heap_end", "__stack_high", "__stack_low")
KEPT = ("memory", "run", "cabi_realloc")
FEATURES = (
    "--enable-bulk-memory",
    "--enable-multivalue",
    "--enable-mutable-globals",
    "--enable-nontrapping-float-to-int",
    "--enable-reference-types",
    "--enable-sign-ext",
    "--enable-extended-const",
    "--enable-multimemory",  # until the imports of the memory are resolved
    "--enable-gc",  # lets a table's offset be a global of the same module
)
FRAME_BYTES = 16
CUSTOM, CORE_MODULE, TYPES, IMPORTS, FUNCTIONS, EXPORTS, CODE = 0, 1, 1, 2, 3, 7, 10
FUNCTION, TABLE, MEMORY, GLOBAL = range(4)
END, CALL, LOCAL_GET, GLOBAL_GET, GLOBAL_SET = 0x0B, 0x10, 0x20, 0x23, 0x24
CONST, ADD, SUB = 0x41, 0x6A, 0x6B
HEAD = b"\0asm\1\0\0\0"
Sections = dict[int, bytes]


class WasmReader:
    def __init__(self, data: bytes) -> None:
        self.data, self.at = data, 0

    def take(self, size: int) -> bytes:
        self.at += size
        return self.data[self.at - size : self.at]

    def number(self) -> int:
        """Unsigned LEB128."""
        (byte,) = self.take(1)
        return byte if byte < 0x80 else byte & 0x7F | self.number() << 7

    def sized(self) -> bytes:
        return self.take(self.number())

    def parameters(self) -> int:
        """Reads a function's type; how many parameters it has."""
        _, taken, _ = self.take(1), self.sized(), self.sized()
        return len(taken)

    def export(self) -> tuple[str, bytes]:
        return self.sized().decode(), self.take(1) + write_number(self.number())

    def imported(self) -> tuple[str, str, bytes]:
        source, name = self.sized().decode(), self.sized().decode()
        start, kind = self.at, self.number()
        self.take(kind in (TABLE, GLOBAL))
        flag = self.number()
        for _ in range(1 + flag if kind in (TABLE, MEMORY) else 0):  # one or two limits
            self.number()
        return source, name, self.data[start : self.at]


def read_list[T](section: bytes, read: Callable[[WasmReader], T]) -> list[T]:
    reader = WasmReader(section)
    return [read(reader) for _ in range(reader.number())]


def read_sections(binary: bytes) -> list[tuple[int, bytes]]:
    reader, found = WasmReader(binary[len(HEAD) :]), []
    while reader.at < len(reader.data):
        found.append((reader.number(), reader.sized()))
    return [(kind, content) for kind, content in found if kind != CUSTOM]


def write_number(number: int) -> bytes:
    if number < 0x80:
        return bytes([number])
    return bytes([number & 0x7F | 0x80]) + write_number(number >> 7)


def write_sized(data: bytes) -> bytes:
    return write_number(len(data)) + data


def write_list(items: Iterable[bytes]) -> bytes:
    listed = list(items)
    return write_number(len(listed)) + b"".join(listed)


def write_module(path: Path, module: Sections) -> None:
    path.write_bytes(HEAD + b"".join(bytes([kind]) + write_sized(module[kind]) for kind in module))


def point_imports(importer: str, module: Sections, providers: dict[str, str]) -> None:
    def resolve(source: str, name: str, kind: bytes) -> bytes:
        if source.startswith("GOT."):
            source, name = MAIN, name if name in LAYOUT else f"{importer}:{name}"
        elif source == MAIN and name in ("__memory_base", "__table_base"):
            name = f"{importer}:{name.removeprefix('__')}"
        elif source in (MAIN, "__main_module__") and importer != INIT:
            source = providers[name]
        if source == LIBC and importer != LIBC and name in REPLACED:
            source = BETWEEN.name
        return write_sized(source.encode()) + write_sized(name.encode()) + kind

    imports = read_list(module.get(IMPORTS, b"\0"), WasmReader.imported)
    if imports:
        module[IMPORTS] = write_list(resolve(*each) for each in imports)


def add_frames(module: Sections) -> None:
    """CPython bounds recursion by watching the stack in linear memory. Functions that watch it
    without using any of it would recurse until the machine's stack ends, which is at
    another depth on each processor. Each moves behind a wrapper that takes a frame."""
    imports = read_list(module[IMPORTS], WasmReader.imported)
    pointer = [name for _, name, kind in imports if kind[0] == GLOBAL].index("__stack_pointer")
    imported = sum(kind[0] == FUNCTION for *_, kind in imports)
    parameters = read_list(module[TYPES], WasmReader.parameters)
    types = read_list(module[FUNCTIONS], WasmReader.number)
    bodies = read_list(module[CODE], WasmReader.sized)
    reads = bytes([GLOBAL_GET, pointer | 0x80, 0x80, 0x80, 0x80, 0])  # as the linker pads it

    def move(how: int) -> list[int]:
        return [GLOBAL_GET, pointer, CONST, FRAME_BYTES, how, GLOBAL_SET, pointer]

    for number, body in enumerate(bodies.copy()):
        if reads in body and reads + bytes([CONST]) not in body:
            given = [byte for n in range(parameters[types[number]]) for byte in (LOCAL_GET, n)]
            moved = write_number(imported + len(bodies))
            bodies[number] = bytes([0, *move(SUB), *given, CALL, *moved, *move(ADD), END])
            bodies.append(body)
            types.append(types[number])
    module[FUNCTIONS] = write_list(map(write_number, types))
    module[CODE] = write_list(map(write_sized, bodies))


def main(component: Path, target: Path) -> None:
    found = [part for kind, part in read_sections(component.read_bytes()) if kind == CORE_MODULE]
    modules = dict(zip(MODULES, (dict(read_sections(each)) for each in found[:-2]), strict=True))
    add_frames(modules[PYTHON])
    providers: dict[str, str] = {}
    for name in (*MODULES[2:-1], MAIN):  # the first library wins; the main module only forwards
        for export, _ in read_list(modules[name][EXPORTS], WasmReader.export):
            providers.setdefault(export, name)
    with tempfile.TemporaryDirectory() as folder:
        command = ["wasm-merge", *FEATURES, "--rename-export-conflicts", "-o", str(target)]
        for name, module in modules.items():
            point_imports(name, module, providers)
            write_module(Path(folder, name), module)
            command += [f"{folder}/{name}", name]
        subprocess.run([*command, str(BETWEEN), BETWEEN.name], check=True)
    merged = dict(read_sections(target.read_bytes()))
    exports = dict(read_list(merged[EXPORTS], WasmReader.export))
    merged[EXPORTS] = write_list(write_sized(name.encode()) + exports[name] for name in KEPT)
    write_module(target, merged)
    # Addresses become constants, and what nothing calls goes.
    passes = ("--remove-unused-module-elements", "--simplify-globals-optimizing") * 2
    subprocess.run(["wasm-opt", *FEATURES, *passes, str(target), "-o", str(target)], check=True)


if __name__ == "__main__":
    main(Path(sys.argv[1]), Path(sys.argv[2]))
