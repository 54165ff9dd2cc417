"""A file of small records that change with every call, and must survive a crash."""

import zlib
from collections.abc import Callable
from pathlib import Path

import msgspec

from identity import schema
from identity.errors import InvalidBytes, InvalidSchema
from node.calls.totals import SLOT_BYTES, TotalFile

_CHECKSUM_BYTES = 4


def encode_record(record: msgspec.Struct) -> bytes:
    data = schema.encode(record)
    return zlib.crc32(data).to_bytes(_CHECKSUM_BYTES) + data


def decode_record[R: msgspec.Struct](data: bytes, kind: type[R]) -> R:
    """Verify a record's checksum, and decode it. Raises InvalidBytes."""
    body = data[_CHECKSUM_BYTES:]
    if zlib.crc32(body).to_bytes(_CHECKSUM_BYTES) != data[:_CHECKSUM_BYTES]:
        raise InvalidSchema("the checksum differs")
    return schema.decode(body, kind, size_max=len(body))


class RecordFile[R: msgspec.Struct]:
    """Records by their keys, each in one slot of a file. A failed write is repeated by `sync`, and
    is described by `storage_error` until then."""

    def __init__(self, path: Path, kind: type[R], read_key: Callable[[R], bytes]) -> None:
        self._file = TotalFile(path)
        self._kind = kind
        self._read_key = read_key
        self.records: dict[bytes, R] = {}
        self._slots: dict[bytes, int] = {}
        self._free_slots: list[int] = []
        self._unwritten: dict[int, bytes] = {}
        self._is_read = False
        self._damaged_count = 0
        self.storage_error = ""

    def load(self) -> None:
        try:
            stored = self._file.read()
        except OSError as error:
            self.storage_error = (
                f"{self._file.path} cannot be read: {error.strerror}; fix it and restart"
            )
            return
        self._is_read = True
        for slot, data in stored.items():
            try:
                record = decode_record(data, self._kind)
            except InvalidBytes:
                self._damaged_count += 1
                self._write(slot, b"")
            else:
                self.records[self._read_key(record)] = record
                self._slots[self._read_key(record)] = slot
        taken = set(self._slots.values())
        self._free_slots = [slot for slot in range(max(taken, default=0)) if slot not in taken]

    def put(self, record: R) -> None:
        key = self._read_key(record)
        if key not in self._slots:
            self._slots[key] = self._free_slots.pop() if self._free_slots else len(self._slots)
        self.records[key] = record
        self._write(self._slots[key], encode_record(record))

    def remove(self, key: bytes) -> None:
        if self.records.pop(key, None) is not None:
            self._free_slots.append(self._slots.pop(key))
            self._write(self._free_slots[-1], b"")

    async def sync(self) -> None:
        if not self._is_read:
            return
        self.storage_error = ""
        for slot, data in list(self._unwritten.items()):
            self._write(slot, data)
        try:
            await self._file.sync()
        except OSError as error:
            self._note_failure(error)

    def list_warnings(self) -> list[str]:
        warnings = [self.storage_error] if self.storage_error else []
        if self._damaged_count:
            warnings.append(
                f"{self._damaged_count} damaged records in {self._file.path} were dropped"
            )
        return warnings

    def _write(self, slot: int, data: bytes) -> None:
        assert len(data) + 2 <= SLOT_BYTES  # a slot begins with two bytes of length
        if not self._is_read:  # the slot may hold a record
            return
        self._unwritten.pop(slot, None)
        try:
            self._file.write(slot, data)
        except OSError as error:
            self._unwritten[slot] = data
            self._note_failure(error)

    def _note_failure(self, error: OSError) -> None:
        self.storage_error = f"{self._file.path} cannot be written: {error.strerror}"
