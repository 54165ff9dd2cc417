"""The function of the capability `wasm`, which a worker process calls: runs one WASI module."""

import functools
import gc
from collections.abc import Mapping

import wasmtime
from wasmtime import FuncType, TrapCode

from econode.script import MODULE_START, spell
from node.scripts import wasm
from node.scripts.compiler import InvalidModule, compile_module, make_engine
from node.scripts.disk import Denied, Disk, Errno
from node.scripts.forms import (
    NO_REQUEST,
    ModuleRequest,
    read_content,
    read_request,
    refuse,
    spell_answer,
)
from node.scripts.python import ENDED_BY_SANDBOX, MEMORY_BYTES_MAX, OUT_OF_FUEL, OUTPUT_BYTES_MAX
from node.scripts.wasi import SIGNATURES, Ended, System

PROGRAM = "program.wasm"
WASI = "wasi_snapshot_preview1"
IMPORTS_MAX, PARAMETERS_MAX = 256, 9
_BITS = {"i": 32, "I": 64}
_LIMITS = ("exceeds memory limits", "exceeds table limits", "resource limit exceeded")
"""How wasmtime says that a module begins with more than a store allows."""
_get_engine = functools.cache(make_engine)


def run(data: bytes) -> bytes:
    """The answer to one request. What is wrong with the module or the request stands in the answer,
    for that is the same everywhere; what this machine cannot do is raised."""
    request = read_request(data, ModuleRequest)
    if request is None:
        return refuse(2, NO_REQUEST, 0)
    gc.collect()  # exceptions that ended the last run hold its files in cycles
    disk = Disk()
    for name, content in request.files.items():
        try:
            disk.put(name, read_content(content))
        except Denied as denied:
            return refuse(2, f"the file {name[:100]!a} cannot be given to a module: E{denied}", 0)
    try:
        module = _load(read_content(request.module))
        with wasmtime.Store(_get_engine()) as store:
            return _Run(store, request, disk).answer(module)
    except InvalidModule as error:
        return refuse(wasm.CANNOT_RUN, f"the module cannot run: {error}", 0)


@functools.lru_cache(maxsize=1)  # many tasks in a row bring the same one
def _load(code: bytes) -> wasmtime.Module:
    if not code.startswith(MODULE_START + b"\1\0\0\0"):
        raise InvalidModule("it is no core module of WebAssembly; compile it for wasm32-wasip1")
    if len(code) > wasm.MODULE_BYTES_MAX:
        raise InvalidModule(f"it has {len(code)} bytes, {wasm.MODULE_BYTES_MAX} are allowed")
    module = compile_module(_get_engine(), code)
    if len(module.imports) > IMPORTS_MAX:
        raise InvalidModule(f"it has more than {IMPORTS_MAX} imports")
    for wanted in module.imports:
        if wanted.module != WASI or not _is_call(wanted.name or "", wanted.type):
            name = f"{wanted.module}.{wanted.name}"[:100]
            raise InvalidModule(f"it imports {name!a}, which WASI preview 1 has not in this form")
    start = next((each.type for each in module.exports if each.name == "_start"), None)
    if not isinstance(start, FuncType) or start.params or start.results:
        raise InvalidModule("it exports no plain function _start; build a program, not a library")
    return module


def _is_call(name: str, kind: object) -> bool:
    """Calls that are not known here, such as those of sockets, can be imported, and fail."""
    if not isinstance(kind, FuncType):
        return False
    taken, given = list(map(str, kind.params)), list(map(str, kind.results))
    if given != ([] if name == "proc_exit" else ["i32"]):
        return False
    if name in SIGNATURES:
        return taken == [f"i{_BITS[letter]}" for letter in SIGNATURES[name]]
    return len(taken) <= PARAMETERS_MAX and set(taken) <= {"i32", "i64"}


class _Run:
    def __init__(self, store: wasmtime.Store, request: ModuleRequest, disk: Disk) -> None:
        self._store, self._disk = store, disk
        self._fuel = self._left = min(max(request.fuel, 1), wasm.RATE.most)
        arguments = (PROGRAM, *request.arguments)
        self._system = System(arguments, read_content(request.input), disk, self._burn)
        store.set_fuel(self._fuel)
        store.set_limits(MEMORY_BYTES_MAX, wasm.TABLE_ELEMENTS_MAX, tables=wasm.TABLES_MAX)

    def answer(self, module: wasmtime.Module) -> bytes:
        given = {name: file.data.copy() for name, file in self._disk.root.list_files()}
        code, why = self._execute(module)
        used = self._fuel - self._store.get_fuel()
        found = self._disk.root.list_files()
        files = {name: file.data for name, file in found if given.get(name) != file.data}
        if sum(map(len, files.values())) <= OUTPUT_BYTES_MAX:
            answer = self._spell(code, why, files, used)
            if len(answer) <= OUTPUT_BYTES_MAX:
                return answer
        return refuse(1, f"what the module wrote takes more than {OUTPUT_BYTES_MAX} bytes", used)

    def _spell(self, code: int, why: str, files: Mapping[str, bytearray], used: int) -> bytes:
        errors = bytes(self._system.errors.data) + (f"{why}\n".encode() if why else b"")
        return spell_answer(
            {
                "exit_code": code,
                "output": spell(bytes(self._system.output.data)),
                "errors": spell(errors),
                "files": {name: spell(bytes(data)) for name, data in files.items()},
                "fuel": used,
            }
        )

    def _execute(self, module: wasmtime.Module) -> tuple[int, str]:
        """The exit code, and why unless the module chose it."""
        store = self._store
        calls = [
            wasmtime.Func(store, kind, functools.partial(self._call, each.name or ""), True)
            for each in module.imports
            if isinstance(kind := each.type, FuncType)
        ]
        try:
            start = wasmtime.Instance(store, module, calls).exports(store)["_start"]
            assert isinstance(start, wasmtime.Func)
            start(store)
        except Ended as ended:
            return ended.code, ended.why
        except wasmtime.Trap as trap:
            return self._explain(trap.trap_code)
        except wasmtime.WasmtimeError as error:
            if any(words in str(error) for words in _LIMITS):
                raise InvalidModule("it begins with more memory or tables than allowed") from None
            raise
        return 0, ""

    def _explain(self, trap: TrapCode | None) -> tuple[int, str]:
        if trap is TrapCode.OUT_OF_FUEL:
            return OUT_OF_FUEL, f"the module used up its fuel of {self._fuel}"
        why = trap.name.lower().replace("_", " ") if trap else "an unknown trap"
        if trap in (None, TrapCode.STACK_OVERFLOW):  # frames differ in size between processors
            raise RuntimeError(f"{ENDED_BY_SANDBOX} the module: {why}")
        return wasm.TRAPPED, f"the module was stopped: {why}"

    def _call(self, name: str, caller: wasmtime.Caller, *values: int) -> int:
        self._left = self._store.get_fuel()
        try:
            self._burn(wasm.CALL_FUEL)
            if name not in SIGNATURES:
                return Errno.NOSYS
            memory = caller.get("memory")
            if isinstance(memory, wasmtime.Memory) and memory.data_len(caller):
                self._system.memory = memoryview(memory.get_buffer_ptr(caller)).cast("B")
            sized = zip(values, SIGNATURES[name], strict=True)
            getattr(self._system, name)(*(value % (1 << _BITS[each]) for value, each in sized))
        except Denied as denied:
            return denied.errno
        finally:
            self._system.memory = memoryview(bytearray())  # it must not outlive the store
            self._store.set_fuel(max(self._left, 0))
        return 0

    def _burn(self, fuel: int) -> None:
        self._left -= fuel
        if self._left < 0:
            raise Ended(*self._explain(TrapCode.OUT_OF_FUEL))
