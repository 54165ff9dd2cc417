"""Runs one WASI module for the capability `wasm`. A worker process calls `run`."""

import functools

import wasmtime
from wasmtime import FuncType

from econode.formats.script import MODULE_START
from node.scripts import wasm
from node.scripts.compiler import InvalidModule, compile_module, make_engine
from node.scripts.disk import Denied, Errno
from node.scripts.forms import NO_REQUEST, ModuleRequest, read_content, read_request, refuse
from node.scripts.python import MEMORY_BYTES_MAX
from node.scripts.runs import ScriptRefused, ScriptRun
from node.scripts.wasi import SIGNATURES, WasiPreview1

PROGRAM = "program.wasm"
WASI = "wasi_snapshot_preview1"
IMPORTS_MAX = 256
PARAMETERS_MAX = 9
_BITS_BY_TYPE_LETTER = {"i": 32, "I": 64}
_LIMIT_ERRORS = ("exceeds memory limits", "exceeds table limits", "resource limit exceeded")
"""Parts of wasmtime's errors for a module whose initial memory or tables exceed the limits."""
_get_engine = functools.cache(make_engine)


def run(data: bytes) -> bytes:
    """Run one request, and return its result as JSON.

    Errors in the module or the request are part of the result, since every machine finds the same
    ones. Failures of this machine are raised.
    """
    request = read_request(data, ModuleRequest)
    if request is None:
        return refuse(2, NO_REQUEST, 0)
    try:
        return _Run(request).answer(_get_engine())
    except ScriptRefused as error:
        return refuse(2, str(error), 0)
    except InvalidModule as error:
        return refuse(wasm.CANNOT_RUN, f"the module cannot run: {error}", 0)


@functools.lru_cache(maxsize=1)  # consecutive tasks often bring the same module
def _compile_and_validate(code: bytes) -> wasmtime.Module:
    if not code.startswith(MODULE_START + b"\1\0\0\0"):
        raise InvalidModule("it is no core module of WebAssembly; compile it for wasm32-wasip1")
    if len(code) > wasm.MODULE_BYTES_MAX:
        raise InvalidModule(f"it has {len(code)} bytes, {wasm.MODULE_BYTES_MAX} are allowed")
    module = compile_module(_get_engine(), code)
    if len(module.imports) > IMPORTS_MAX:
        raise InvalidModule(f"it has more than {IMPORTS_MAX} imports")
    for imported in module.imports:
        if imported.module != WASI or not _is_wasi_signature(imported.name or "", imported.type):
            name = f"{imported.module}.{imported.name}"[:100]
            raise InvalidModule(f"it imports {name!a}, which WASI preview 1 has not in this form")
    start = next((export.type for export in module.exports if export.name == "_start"), None)
    if not isinstance(start, FuncType) or start.params or start.results:
        raise InvalidModule("it exports no plain function _start; build a program, not a library")
    return module


def _is_wasi_signature(name: str, kind: object) -> bool:
    """Whether an import has a valid signature for a WASI call.

    Calls that are not implemented here, such as those for sockets, can be imported, and fail.
    """
    if not isinstance(kind, FuncType):
        return False
    parameters = list(map(str, kind.params))
    results = list(map(str, kind.results))
    if results != ([] if name == "proc_exit" else ["i32"]):
        return False
    if name in SIGNATURES:
        return parameters == [f"i{_BITS_BY_TYPE_LETTER[letter]}" for letter in SIGNATURES[name]]
    return len(parameters) <= PARAMETERS_MAX and set(parameters) <= {"i32", "i64"}


class _Run(ScriptRun):
    host: WasiPreview1

    def __init__(self, request: ModuleRequest) -> None:
        code = read_content(request.module)
        super().__init__(request, code, wasm.RATE.most, WasiPreview1.subject)
        self._module = _compile_and_validate(code)
        arguments = (PROGRAM, *request.arguments)
        self.host = WasiPreview1(arguments, self.pop_input(), self.disk, self.burn, self.seed)

    def execute(self) -> int:
        store = self.store
        module = self._module
        store.set_limits(MEMORY_BYTES_MAX, wasm.TABLE_ELEMENTS_MAX, tables=wasm.TABLES_MAX)
        calls = [
            wasmtime.Func(
                store, kind, functools.partial(self._call, imported.name or ""), access_caller=True
            )
            for imported in module.imports
            if isinstance(kind := imported.type, FuncType)
        ]
        try:
            start = wasmtime.Instance(store, module, calls).exports(store)["_start"]
            assert isinstance(start, wasmtime.Func)
            start(store)
        except wasmtime.WasmtimeError as error:
            if any(phrase in str(error) for phrase in _LIMIT_ERRORS):
                raise InvalidModule("it begins with more memory or tables than allowed") from None
            raise
        return 0

    def _call(self, name: str, caller: wasmtime.Caller, *values: int) -> int:
        with self.calling():
            if name not in SIGNATURES:
                return Errno.NOSYS
            memory = caller.get("memory")
            if isinstance(memory, wasmtime.Memory):
                self.expose_memory(memory)
            typed_values = zip(values, SIGNATURES[name], strict=True)
            unsigned = [
                value % (1 << _BITS_BY_TYPE_LETTER[letter]) for value, letter in typed_values
            ]
            try:
                getattr(self.host, name)(*unsigned)
            except Denied as denied:
                return denied.errno
        return 0
