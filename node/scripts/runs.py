"""Executes one script or WebAssembly module: sets up its files, meters it, and encodes its result.

The meter is fuel, wasmtime's count of instructions. The guest is the sandboxed code, and the host
is the system that serves its calls.
"""

import abc
import contextlib
import hashlib
import json
import posixpath
import traceback
from collections.abc import Iterator

import wasmtime
from wasmtime import TrapCode

from econode.formats.script import spell
from node.scripts.disk import DISK_BYTES_MAX, NAMES_MAX, Denied, Errno, ScriptDisk
from node.scripts.forms import ProgramRequest, read_content, refuse, spell_answer
from node.scripts.host import ScriptEnded, ScriptHost
from node.scripts.python import CALL_FUEL, ENDED_BY_SANDBOX, OUT_OF_FUEL, OUTPUT_BYTES_MAX
from node.scripts.wasm import TRAPPED

DISK_LIMITS = f"all files may have {DISK_BYTES_MAX >> 20} MiB and {NAMES_MAX} names"


class ScriptRefused(Exception):
    """The request is invalid on every machine, not just on this one."""


class ScriptRun(abc.ABC):
    """One run of a script or module. Raises ScriptRefused.

    The files and the input are moved out of `request`, so that they are in memory only once. The
    files are put in `folder`. `subject` is the noun for error messages: "script" or "module".
    """

    host: ScriptHost
    store: wasmtime.Store

    def __init__(
        self, request: ProgramRequest, code: bytes, fuel_max: int, subject: str, folder: str = ""
    ) -> None:
        self.disk = ScriptDisk()
        self._folder = folder
        self._subject = subject
        self.fuel = self._fuel_left = min(max(request.fuel, 1), fuel_max)
        self._input_digests: dict[str, bytes] = {}
        for name in list(request.files):
            try:
                self.add_input_file(name, read_content(request.files.pop(name)))
            except Denied as denied:
                reason = DISK_LIMITS if denied.errno is Errno.NOSPC else f"E{denied}"
                message = f"the file {name[:100]!a} cannot be given to a {subject}: {reason}"
                raise ScriptRefused(message) from None
        self._input = read_content(request.input)
        request.input = ""
        files = {path: digest.hex() for path, digest in self._input_digests.items()}
        digests = [_digest(code).hex(), _digest(self._input).hex()]
        # Derive the seed from the request, so that different requests get different random numbers.
        # The amount of fuel is left out, so that it does not change the result.
        self.seed = _digest(
            json.dumps([digests, request.arguments, files], sort_keys=True).encode()
        )

    def add_input_file(self, name: str, data: bytes) -> None:
        """Put a file on the disk.

        It is part of the result only if the run changes it. Raises Denied.
        """
        path = posixpath.join(self._folder, name)
        self.disk.put(path, data)
        self._input_digests[posixpath.normpath(path.lstrip("/"))] = _digest(data)

    def pop_input(self) -> bytes:
        data = self._input
        self._input = b""
        return data

    @abc.abstractmethod
    def execute(self) -> int:
        """Run the code in `store`, and return its exit code. Raises ScriptEnded and wasmtime's
        Trap."""

    def get_result_name(self, path: str) -> str | None:
        """The name in the result of a file that the run wrote; None leaves the file out."""
        return path

    def answer(self, engine: wasmtime.Engine) -> bytes:
        """Execute the run and return its result as JSON. The object cannot be used afterwards.

        Raises RuntimeError if the run ended in a way that depends on the machine.
        """
        try:
            with wasmtime.Store(engine) as store:
                self.store = store
                self.store.set_fuel(self.fuel)
                code, reason = self._run_to_exit()
                return self._encode_result(code, reason, self.fuel - self.store.get_fuel())
        finally:
            # Drop all references now. A worker process lacks the memory for two runs, and the
            # host's view of the guest's memory must not outlive the wasmtime store.
            vars(self.host).clear()
            vars(self).clear()

    def _run_to_exit(self) -> tuple[int, str]:
        """Execute the code; return its exit code, and the reason unless it exited by itself."""
        try:
            return self.execute(), ""
        except (ScriptEnded, wasmtime.Trap) as end:
            traceback.clear_frames(end.__traceback__)  # frames hold files in a reference cycle
            if isinstance(end, ScriptEnded):
                return (end.code, end.why)
            return self._explain_trap(end.trap_code)

    @contextlib.contextmanager
    def calling(self) -> Iterator[None]:
        """Wrap one system call: charge its base fuel, and let the call charge more with `burn`."""
        self._fuel_left = self.store.get_fuel()
        try:
            self.burn(CALL_FUEL)
            yield
        finally:
            self.store.set_fuel(max(self._fuel_left, 0))

    def call_guest(self, function: wasmtime.Func, *values: int) -> int:
        """Call a function of the guest during a system call (inside `calling`), and meter it."""
        self.store.set_fuel(self._fuel_left)
        try:
            result = function(self.store, *values)
        finally:
            self._fuel_left = self.store.get_fuel()
        assert isinstance(result, int)
        return result

    def burn(self, fuel: int) -> None:
        self._fuel_left -= fuel
        if self._fuel_left < 0:
            raise ScriptEnded(*self._explain_trap(TrapCode.OUT_OF_FUEL))

    def expose_memory(self, memory: wasmtime.Memory) -> None:
        """Lets the host see all of the guest's memory, which grows but never moves."""
        if memory.data_len(self.store) != len(self.host.memory):
            self.host.memory = memoryview(memory.get_buffer_ptr(self.store)).cast("B")

    def _explain_trap(self, trap: TrapCode | None) -> tuple[int, str]:
        if trap is TrapCode.OUT_OF_FUEL:
            return OUT_OF_FUEL, f"the {self._subject} used up its fuel of {self.fuel}"
        reason = trap.name.lower().replace("_", " ") if trap else "an unknown trap"
        if trap in (None, TrapCode.STACK_OVERFLOW):  # stack use depends on the processor
            raise RuntimeError(f"{ENDED_BY_SANDBOX} the {self._subject}: {reason}")
        return TRAPPED, f"the {self._subject} was stopped: {reason}"

    def _encode_result(self, code: int, reason: str, fuel_used: int) -> bytes:
        files = {
            name: file.data
            for path, file in self.disk.root.list_files()
            if (name := self.get_result_name(path))
            and self._input_digests.get(path) != _digest(file.data)
        }
        output = self.host.output.data
        errors = self.host.errors.data
        size = sum(map(len, (output, errors, *files.values())))
        if size <= OUTPUT_BYTES_MAX:
            answer = spell_answer(
                {
                    "exit_code": code,
                    "output": spell(bytes(output)),
                    "errors": spell(bytes(errors) + (f"{reason}\n".encode() if reason else b"")),
                    "files": {name: spell(bytes(data)) for name, data in files.items()},
                    "fuel": fuel_used,
                }
            )
            if (size := len(answer)) <= OUTPUT_BYTES_MAX:
                return answer
        message = f"the {self._subject} wrote {size} bytes, {OUTPUT_BYTES_MAX} bytes are allowed"
        return refuse(code or 1, f"{reason}\n{message}".lstrip(), fuel_used)


def _digest(data: bytes | bytearray) -> bytes:
    return hashlib.sha256(data).digest()
