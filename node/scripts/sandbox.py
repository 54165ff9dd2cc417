"""Runs one Python script in WebAssembly, for the capability `python`. A worker process calls `run`.

The script sees no files but its own, no network and none of the node's environment. Time and
randomness derive from the request, so an honest checker gets the same bytes and uses the same fuel
(the count of instructions).
"""

import functools
from collections.abc import Sequence

import wasmtime

from node.scripts import python
from node.scripts.disk import Denied, Device, require_folder
from node.scripts.engine import load_python
from node.scripts.forms import NO_REQUEST, ScriptRequest, read_request, refuse
from node.scripts.host import ScriptEnded
from node.scripts.prepare import get_compiled_path
from node.scripts.runs import DISK_LIMITS, ScriptRefused, ScriptRun
from node.scripts.wasi2 import WasiPreview2

NS_PER_MS = 1_000_000
SCRIPT_NAME = "script.py"
WORK_FOLDER = "work"
TEMPORARY_FOLDER = "tmp"
DEVICE_FOLDER = "dev"
ENVIRONMENT = {"HOME": f"/{WORK_FOLDER}", "LANG": "C.UTF-8", "TZ": "UTC"}
START_FUEL = 10**10
"""The fuel available for creating the WebAssembly instance, before the script starts.

The fuel used for that depends on the machine's page size, and is not charged to the script.
"""
ALIGNMENT = 4
Import = tuple[str, str, wasmtime.FuncType, list[int]]
"""An imported function's interface, name, type, and the width of each parameter in bits."""


def run(data: bytes) -> bytes:
    """Run one request, and return its result as JSON.

    Errors in the script or the request are part of the result, since every machine finds the same
    ones. Failures of this machine are raised. Call this in a process's main thread: other threads
    have too small a stack.
    """
    request = read_request(data, ScriptRequest)
    if request is None:
        return refuse(2, NO_REQUEST, 0)
    try:
        script_run = _Run(request)
        engine, _, _ = _load_interpreter()
        return script_run.answer(engine)
    except ScriptRefused as error:
        return refuse(2, str(error), 0)


@functools.cache
def _load_interpreter() -> tuple[wasmtime.Engine, wasmtime.Module, list[Import]]:
    engine, module = load_python(get_compiled_path())
    imports = [
        (imported.module.partition("@")[0], imported.name or "", kind, _list_parameter_widths(kind))
        for imported in module.imports
        if isinstance(kind := imported.type, wasmtime.FuncType)
    ]
    return engine, module, imports


def _list_parameter_widths(kind: wasmtime.FuncType) -> list[int]:
    return [int(str(parameter).removeprefix("i")) for parameter in kind.params]


class _Run(ScriptRun):
    host: WasiPreview2

    def __init__(self, request: ScriptRequest) -> None:
        self._source = request.script.encode()
        has_script_file = SCRIPT_NAME in request.files
        super().__init__(request, self._source, python.RATE.most, WasiPreview2.subject, WORK_FOLDER)
        disk = self.disk
        try:
            if not has_script_file:
                self.add_input_file(SCRIPT_NAME, self._source)
            for name in (TEMPORARY_FOLDER, DEVICE_FOLDER):
                disk.locate(disk.root, f"{name}/.", make_folders=True)
        except Denied as denied:
            raise ScriptRefused(
                f"the files leave no place for the script: E{denied}; {DISK_LIMITS}"
            ) from None
        arguments = (SCRIPT_NAME, *request.arguments)
        host = self.host = WasiPreview2(
            arguments, ENVIRONMENT, self.pop_input(), disk, self.burn, self._allocate, self.seed
        )
        devices = require_folder(disk.root.get(DEVICE_FOLDER))
        devices.entries.update(
            null=Device(0), stdin=host.input, stdout=host.output, stderr=host.errors
        )
        devices.is_named = False  # forbids new files in /dev, such as /dev/tty

    def get_result_name(self, path: str) -> str | None:
        folder, _, name = path.partition("/")
        if folder == WORK_FOLDER and name:
            return name
        return None if folder == TEMPORARY_FOLDER else f"/{path}"

    def execute(self) -> int:
        store = self.store
        (_, module, imports) = _load_interpreter()
        store.set_limits(memory_size=python.MEMORY_BYTES_MAX)
        store.set_fuel(START_FUEL)
        calls = [
            wasmtime.Func(store, kind, functools.partial(self._call, interface, name, bits))
            for interface, name, kind, bits in imports
        ]
        exports = wasmtime.Instance(store, module, calls).exports(store)
        store.set_fuel(self.fuel)
        memory, realloc, start = (exports[name] for name in ("memory", "cabi_realloc", "run"))
        assert isinstance(memory, wasmtime.Memory)
        assert isinstance(realloc, wasmtime.Func)
        assert isinstance(start, wasmtime.Func)
        self._memory = memory
        self._realloc = realloc
        with self.calling():
            source = self.host.copy_to_guest(self._source)
        start(store, *source)
        raise ScriptEnded(1, "Python ended without an exit code")

    def _call(self, interface: str, name: str, bits: Sequence[int], *values: int) -> int | None:
        with self.calling():
            self.expose_memory(self._memory)
            unsigned = [value % (1 << size) for value, size in zip(values, bits, strict=True)]
            return self.host.serve(interface, name, unsigned)

    def _allocate(self, size: int) -> int:
        self.burn(python.CALL_FUEL)
        address = self.call_guest(self._realloc, 0, 0, ALIGNMENT, size) if size else ALIGNMENT
        self.expose_memory(self._memory)
        return address % (1 << 32)
