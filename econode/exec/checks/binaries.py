"""Compares the floats in arrays and checkpoints within a tolerance, without numpy or PyTorch.

It knows .npy, safetensors, pickles, and the members of PyTorch's zip files. Two files are divided
only if all that describes their numbers is equal. A pickle's instructions are listed, never run.
"""

import pickletools
import re
import struct
import warnings
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import islice, pairwise
from pathlib import Path
from typing import IO, NamedTuple

import msgspec

from econode.exec.checks.part import TOLERANCE, DifferingPart, PartsComparison
from econode.exec.checks.timings import mentions_time
from econode.functions.results.archives import UnpackedMember
from econode.functions.results.differences import ROW_ITEMS_MAX
from econode.values.closeness import compare_numbers, compare_trees

TORCH_CHECKSUM = "/.data/serialization_id"
"""Ends the name of a member that follows from the other members' bytes."""
_BLOCK_ROWS = 4_096
"""The tolerance is relative to the largest magnitude among so many numbers of one column."""
_HEADER_BYTES_MAX = 16 << 20
_PICKLE_BYTES_MAX = 16 << 20
_INSTRUCTIONS_MAX = 300_000
_NUMBERS = ("BINFLOAT", "BININT", "BININT1", "BININT2", "LONG1")
_NPY_MAGIC = b"\x93NUMPY\x01\x00"
_NPY_HEADER = re.compile(
    rb"\{'descr': '([<|][biufc])(\d\d?)', 'fortran_order': (True|False),"
    rb" 'shape': \([\d, ]*?(\d{0,18}),?\), \} *\n"
)
"""Captures the kind and the size of an item, the order, and the length of the last axis."""
_SAFETENSORS_FLOATS = {"F16": "<f2", "F32": "<f4", "F64": "<f8"}
_TORCH_FLOATS = {"HalfStorage": "<f2", "FloatStorage": "<f4", "DoubleStorage": "<f8"}
_BYTES = "|u1"


class _Span(NamedTuple):
    """The next `size` bytes of a file: items of numpy's type `dtype`, in rows of `width`."""

    name: str
    size: int
    dtype: str = _BYTES
    width: int = 1


class _Tensor(msgspec.Struct):
    dtype: str = ""
    data_offsets: tuple[int, int] = (0, 0)


def compare(name: str, first: Path, second: Path) -> PartsComparison | None:
    """None unless both files have one of these formats, and the same shape. Raises OSError."""
    with first.open("rb") as file:
        head = file.read(len(_NPY_MAGIC) + 2)
    size = first.stat().st_size
    spans = _read_npy(name, first, head, size) or _read_safetensors(name, first, head, size)
    if spans and size == second.stat().st_size:
        return _compare_spans(first, second, spans)
    return _compare_pickles(name, first, second)


def compare_raw(name: str, first: Path, second: Path, dtype: str) -> PartsComparison:
    """Compare two files that hold nothing but floats."""
    size = first.stat().st_size
    if size != second.stat().st_size:
        return PartsComparison({(): DifferingPart(name, "the sizes differ")})
    return _compare_spans(first, second, [_Span(name, size, dtype)])


def _read_npy(name: str, path: Path, head: bytes, size: int) -> list[_Span]:
    if not head.startswith(_NPY_MAGIC):
        return []
    start = len(head) + int.from_bytes(head[len(_NPY_MAGIC) :], "little")
    with path.open("rb") as file:
        header = _NPY_HEADER.fullmatch(file.read(start)[len(head) :])
    if header is None or not int(header[2]):
        return []
    width = int(header[4] or 1)
    has_columns = header[3] == b"False" and 0 < width <= ROW_ITEMS_MAX
    dtype = f"{header[1].decode()}{int(header[2])}"
    data = _Span(name, size - start, dtype, width if has_columns else 1)
    return [_Span(f"the header of {name}", start), data]


def _read_safetensors(name: str, path: Path, head: bytes, size: int) -> list[_Span]:
    length = int.from_bytes(head[:8], "little")
    if head[8:9] != b"{" or length > min(_HEADER_BYTES_MAX, size - 8):
        return []
    with path.open("rb") as file:
        header = file.read(8 + length)[8:]
    try:
        tensors = msgspec.json.decode(header, type=dict[str, _Tensor])
    except (msgspec.DecodeError, ValueError, RecursionError):
        return []
    spans = [_Span(f"the header of {name}", 8 + length)]
    position = 0
    for key, tensor in sorted(tensors.items(), key=lambda item: item[1].data_offsets):
        start, end = tensor.data_offsets
        if start != position or end < start:
            return []
        dtype = _SAFETENSORS_FLOATS.get(tensor.dtype, _BYTES)
        spans.append(_Span(f"{key[:100]} in {name}", end - start, dtype))
        position = end
    return spans if 8 + length + position == size else []


def _compare_spans(first: Path, second: Path, spans: Sequence[_Span]) -> PartsComparison:
    found = PartsComparison()
    with first.open("rb") as ours, second.open("rb") as theirs:
        for index, span in enumerate(spans):
            examples = dict(_compare_columns(ours, theirs, span))
            weight = span.size // int(span.dtype[2:]) // span.width
            found.count_equal(weight * (span.width - len(examples)) * (span.dtype != _BYTES))
            for column, example in sorted(examples.items()):
                name = f"column {column + 1} of {span.name}" if span.width > 1 else span.name
                found.parts[index, column] = DifferingPart(name, example, max(1, weight))
    return found


def _compare_columns(ours: IO[bytes], theirs: IO[bytes], span: _Span) -> Iterator[tuple[int, str]]:
    """Read a span of both files, and describe each block of a column that differs."""
    item_bytes = int(span.dtype[2:])
    row_bytes = item_bytes * span.width
    block_bytes = _BLOCK_ROWS * row_bytes
    for start in range(0, span.size, block_bytes):
        first, second = (file.read(min(block_bytes, span.size - start)) for file in (ours, theirs))
        if first == second:
            continue
        if len(first) % row_bytes:
            yield 0, "the last row is incomplete"
            return
        for column in range(span.width):
            our = ["numbers", span.dtype, _cut_column(first, span, column)]
            their = ["numbers", span.dtype, _cut_column(second, span, column)]
            if example := compare_trees(our, their, TOLERANCE):
                yield column, example if "differ" in example else "the values differ"


def _cut_column(block: bytes, span: _Span, column: int) -> memoryview:
    if span.width == 1:
        return memoryview(block)
    size = int(span.dtype[2:])
    starts = range(column * size, len(block), size * span.width)
    return memoryview(b"".join(block[start : start + size] for start in starts))


def _list_instructions(path: Path) -> list[tuple[str, object]] | None:
    """The names and arguments of a pickle's instructions; None if the file is not one pickle."""
    if path.stat().st_size > _PICKLE_BYTES_MAX or (data := path.read_bytes())[:1] != b"\x80":
        return None
    # Its decoders warn of invalid escapes, and raise several kinds of errors.
    with (
        suppress(ValueError, OverflowError, struct.error),
        warnings.catch_warnings(action="ignore"),
    ):
        listed = list(islice(pickletools.genops(data), _INSTRUCTIONS_MAX))
        if (listed[-1][0].name, listed[-1][2]) == ("STOP", len(data) - 1):
            return [(code.name, value) for code, value, _ in listed if code.name != "FRAME"]
    return None


def _compare_pickles(name: str, first: Path, second: Path) -> PartsComparison | None:
    ours = _list_instructions(first)
    theirs = ours and _list_instructions(second)
    if not (ours and theirs) or len(ours) != len(theirs):
        return None
    found = PartsComparison()
    labels = _list_values(ours)
    for index, ((code, value), (other_code, other)) in enumerate(zip(ours, theirs, strict=True)):
        weight = 1 + len(value) // 8 if isinstance(value, bytes | bytearray) else 1
        example = "" if (code, value) == (other_code, other) else "the values differ"
        if isinstance(value, float) and isinstance(other, float) and code == other_code:
            example = compare_numbers((value,), (other,), TOLERANCE) or ""
        if not example:
            found.count_equal(weight * (code in _NUMBERS or isinstance(value, bytes)))
            continue
        are_numbers = code in _NUMBERS and other_code in _NUMBERS
        if not (are_numbers or code == other_code):  # other instructions are no data
            return None
        label = labels[index] if isinstance(labels[index], str) else ""
        where = f"the value after {label!r:.40} in {name}" if label else name
        is_time = are_numbers and mentions_time(str(label).encode(errors="replace"))
        found.parts[len(ours), index] = DifferingPart(
            where, example, weight, looks_like_time=is_time
        )
    return found


def _list_values(instructions: Sequence[tuple[str, object]]) -> list[object]:
    """For each instruction, the argument of the last one before it that is not about the memo.

    A reference to the memo stands for the value that was stored there.
    """
    values: list[object] = [None]
    memo: dict[object, object] = {}
    for code, argument in instructions:
        if code == "MEMOIZE" or code.endswith("PUT"):
            memo[len(memo) if argument is None else argument] = values[-1]
            values.append(values[-1])
        else:
            values.append(memo.get(argument) if code.endswith("GET") else argument)
    return values


def list_tensor_types(members: Sequence[UnpackedMember]) -> dict[str, str]:
    """The numpy type of each member of a PyTorch checkpoint that holds floats, by its name."""
    pickles = [member for member in members if member.name.endswith("/data.pkl")]
    if len(pickles) != 1:
        return {}
    # The pickle refers to each member by its class, such as `torch FloatStorage`, and its number.
    values = _list_values(_list_instructions(pickles[0].path) or ())
    folder = pickles[0].name.removesuffix(".pkl")
    return {
        f"{folder}/{key}": dtype
        for kind, key in pairwise(values)
        if isinstance(kind, str)
        and isinstance(key, str)
        and (dtype := _TORCH_FLOATS.get(kind.removeprefix("torch ")))
    }
