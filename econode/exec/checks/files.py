"""Divides two versions of a file into parts, and lists those that differ.

This extends the Executor's comparison by what commands write: long texts with numbers, arrays and
checkpoints. Both versions may be a stranger's. Nothing in them is run or unpickled.
"""

import shutil
from collections.abc import Iterator
from pathlib import Path

from econode.exec.checks import binaries, texts, timings
from econode.exec.checks.part import PARTS_MAX, TOLERANCE, DifferingPart, PartsComparison
from econode.functions.results.archives import Blob, UnpackedMember
from econode.functions.results.differences import UNPACKED_BYTES_MAX, Address, Differ, are_equal

_ARCHIVE_DEPTH_MAX = 3
_EXPANSION_MAX = 50
_BYTES_PER_NUMBER = 8


def weigh_bytes(size: int) -> int:
    """The weight of data that cannot be divided: about as many numbers as it could hold."""
    return 1 + size // _BYTES_PER_NUMBER


class FileDiffer(Differ):
    """Compares one pair of files, which messages call `name`. Methods raise OSError."""

    def __init__(self, name: str) -> None:
        super().__init__(TOLERANCE, is_first_own=True)
        self._names = [name]
        """That of the file, and of each member that is being compared within it."""
        self._parts: dict[Address, DifferingPart] = {}
        self._size = 0
        self._equal_weight = 0
        self._has_equal_text = False

    def compare(self, first: Path, second: Path) -> PartsComparison:
        self._size = first.stat().st_size
        whole = DifferingPart(self._names[0], weight=weigh_bytes(self._size))
        parts = {}
        for found in self._compare_blobs((), first, second, is_data=True):
            default = whole
            if found[-1:] == ("packaging",):
                default = DifferingPart(
                    f"the packaging of {self._names[-1]}", weight=0, is_incidental=True
                )
            parts[found] = self._parts.pop(found, default)
            if len(parts) > PARTS_MAX:
                return PartsComparison(
                    {(): whole._replace(example=next(iter(parts.values())).example)}
                )
        return PartsComparison(parts, self._equal_weight, self._has_equal_text)

    def _compare_blobs(
        self, address: Address, first: Blob, second: Blob, is_data: bool
    ) -> Iterator[Address]:
        assert isinstance(first, Path)
        assert isinstance(second, Path)
        name = self._names[-1]
        if are_equal(first, second):
            self._equal_weight += weigh_bytes(first.stat().st_size)
            return
        text = texts.compare(name, first, second, timings.is_log(self._names[0]))
        divided = text or binaries.compare(name, first, second)
        if divided is not None:
            yield from self._take(address, divided)
            return
        self._parts[address] = DifferingPart(name, weight=weigh_bytes(first.stat().st_size))
        if len(self._names) > _ARCHIVE_DEPTH_MAX:
            yield address
        else:
            yield from self._compare_archives(address, first, second)

    def _take(self, address: Address, divided: PartsComparison) -> Iterator[Address]:
        self._equal_weight += divided.equal_weight
        self._has_equal_text |= divided.has_equal_text
        for inner, part in divided.parts.items():
            self._parts[*address, *inner] = part.move_into(address)
            yield (*address, *inner)

    def _compare_members(
        self, address: Address, ours: list[UnpackedMember], theirs: list[UnpackedMember]
    ) -> Iterator[Address]:
        tensors = binaries.list_tensor_types(ours)
        outer = self._names[-1]
        for index, (our, their) in enumerate(zip(ours, theirs, strict=True)):
            inner = (*address, ("member", index))
            name = f"{our.name[:100]} in {outer}" if our.name else outer
            if our.name in tensors:
                divided = binaries.compare_raw(name, our.path, their.path, tensors[our.name])
                yield from self._take(inner, divided)
            elif not (tensors and our.name.endswith(binaries.TORCH_CHECKSUM)):
                self._names.append(name)
                yield from self._compare_blobs(inner, our.path, their.path, is_data=True)
                self._names.pop()

    def _compute_unpack_limit(self, folder: str) -> int:
        wanted = max(UNPACKED_BYTES_MAX, _EXPANSION_MAX * self._size)
        return min(wanted, shutil.disk_usage(folder).free // 4)
