"""The base class of both WASI implementations (`wasi.py` and `wasi2.py`).

It provides memory access, standard streams, randomness and the charging of fuel. The guest is the
sandboxed code. Fuel is the budget of instructions that a run may use.
"""

import hashlib
import itertools
import struct
from collections.abc import Callable

from node.scripts.disk import PATH_BYTES_MAX, Denied, Device, Errno, Folder, ScriptDisk, ScriptFile
from node.scripts.python import BYTE_FUEL, OUTPUT_BYTES_MAX, PIECE_FUEL


class ScriptEnded(Exception):
    """Ends a run with an exit code. `why` gives the reason, unless the code exited by itself."""

    def __init__(self, code: int, why: str = "") -> None:
        super().__init__(why)
        self.code = code
        self.why = why


class ScriptHost:
    """The system that one run sees. `burn` charges fuel, and all randomness derives from `seed`.

    The caller sets `memory`, the guest's memory, before each system call.
    """

    subject = "module"
    """The word for the guest in error messages."""

    def __init__(
        self, data: bytes, disk: ScriptDisk, burn: Callable[[int], None], seed: bytes
    ) -> None:
        self.memory = memoryview(bytearray())
        self.input = Device(0, bytearray(data))
        self.output = Device(0)
        self.errors = Device(0)
        self._disk = disk
        self._burn = burn
        self._seed = seed
        self._random_counter = itertools.count()

    def _view(self, address: int, size: int) -> memoryview:
        """Return a range of the guest's memory.

        Every access to that memory goes through this method, which checks bounds and charges fuel.
        """
        if address + size > len(self.memory):
            raise Denied(Errno.FAULT)
        self._burn(PIECE_FUEL + BYTE_FUEL * size)
        return self.memory[address : address + size]

    def _write_memory(self, address: int, data: bytes | bytearray | memoryview) -> None:
        self._view(address, len(data))[:] = data

    def _pack(self, address: int, layout: str, *values: int) -> None:
        self._write_memory(address, struct.pack(f"<{layout}", *values))

    def _read_path(self, address: int, size: int) -> str:
        if size > PATH_BYTES_MAX:
            raise Denied(Errno.NAMETOOLONG)
        try:
            path = str(self._view(address, size), "utf-8")
        except UnicodeDecodeError:
            raise Denied(Errno.ILSEQ) from None
        self._burn(PIECE_FUEL * path.count("/"))
        return path

    def _random_bytes(self, size: int) -> bytes:
        return hashlib.shake_128(self._seed + next(self._random_counter).to_bytes(8)).digest(size)

    def _write_file(self, file: ScriptFile, position: int, piece: memoryview) -> None:
        if file is self.output or file is self.errors:
            if len(file.data) + len(piece) > OUTPUT_BYTES_MAX:
                raise ScriptEnded(
                    1, f"the {self.subject} printed more than {OUTPUT_BYTES_MAX} bytes"
                )
            file.data += piece
        elif len(piece) and not isinstance(file, Device):
            self._resize(file, max(len(file.data), position + len(piece)))
            file.data[position : position + len(piece)] = piece

    def _resize(self, file: ScriptFile, size: int) -> None:
        before = len(file.data)
        self._disk.resize(file, size)
        self._burn(max(0, len(file.data) - before))

    def _rename(self, start: Folder, path: str, to_start: Folder, to_path: str) -> None:
        self._disk.rename(
            start, path, to_start, to_path, lambda count: self._burn(PIECE_FUEL * count)
        )
