"""Encodes and safely rebuilds scipy's sparse arrays and matrices.

They may be part of a function's result from an untrusted machine. scipy's compiled code uses their
indices without bounds checks, and scipy's `check_format` skips matrices that claim to be empty. So
all indices are checked here.
"""

import math
from importlib import import_module
from typing import Any

from econode.values.libraries.kind import (
    LibraryKind,
    expect_array,
    expect_indices,
    expect_integer,
    qualify_names,
    require,
)
from econode.values.tree import expect

_NUMERIC_DTYPE_KINDS = "biufc"


def _expect_shape(shape: Any) -> tuple[int, ...]:
    sizes = tuple(expect_integer(size, 0, 1 << 61) for size in expect(shape, tuple))
    require(len(sizes) <= 64 and math.prod(sizes) < 1 << 63, "a shape whose size fits 64 bits")
    return sizes


def _split_compressed(matrix: Any) -> tuple[Any, ...]:
    stored = matrix.indptr[-1]
    return matrix.shape, matrix.data[:stored], matrix.indices[:stored], matrix.indptr


def _build_compressed(cls: Any, shape: Any, data: Any, indices: Any, pointers: Any) -> Any:
    shape = _expect_shape(shape)
    lines, width = (1, *shape) if len(shape) == 1 else shape
    if cls.__name__.startswith("csc"):
        lines, width = width, lines
    if cls.__name__.startswith("bsr"):
        _, block_lines, block_width = expect_array(
            data, _NUMERIC_DTYPE_KINDS, (None, None, None)
        ).shape
        require(lines % block_lines == width % block_width == 0, "blocks that tile the matrix")
        lines = lines // block_lines
        width = width // block_width
    else:
        expect_array(data, _NUMERIC_DTYPE_KINDS, (None,))
    indices = expect_indices(indices, width, len(data))
    pointers = expect_indices(pointers, len(data) + 1, lines + 1)
    require(pointers[0] == 0 and pointers[-1] == len(data), "pointers that span the data")
    require((pointers[:-1] <= pointers[1:]).all(), "pointers that never decrease")
    matrix = cls((data.copy(), indices, pointers), shape=shape)
    if indices.dtype == pointers.dtype == "int64":  # the matrix classes would convert them to int32
        matrix.indices = indices
        matrix.indptr = pointers
    return matrix


def _split_coordinates(matrix: Any) -> tuple[Any, ...]:
    return matrix.shape, matrix.data, *matrix.coords


def _build_coordinates(cls: Any, shape: Any, data: Any, *coordinates: Any) -> Any:
    shape = _expect_shape(shape)
    count = len(expect_array(data, _NUMERIC_DTYPE_KINDS, (None,)))
    axes = zip(coordinates, shape, strict=True)
    checked = tuple(expect_indices(indices, size, count) for indices, size in axes)
    return cls((data.copy(), checked), shape=shape)


def _build_diagonals(cls: Any, shape: Any, data: Any, offsets: Any) -> Any:
    rows, columns = _expect_shape(shape)
    expect_array(offsets, "i", (len(expect_array(data, _NUMERIC_DTYPE_KINDS, (None, None))),))
    require(((-rows <= offsets) & (offsets <= columns)).all(), "diagonals within the matrix")
    return cls((data.copy(), offsets.copy()), shape=(rows, columns))


def _build_lil(cls: Any, *parts: Any) -> Any:
    return cls(_build_compressed(import_module("scipy.sparse").csr_array, *parts))


def _build_dok(cls: Any, *parts: Any) -> Any:
    return cls(_build_coordinates(import_module("scipy.sparse").coo_array, *parts))


def _list_class_names(*formats: str) -> frozenset[str]:
    return qualify_names(
        {"scipy.sparse": " ".join(f"{name}_array {name}_matrix" for name in formats)}
    )


KINDS = {
    "sparse_compressed": LibraryKind(
        _list_class_names("bsr", "csc", "csr"), _split_compressed, _build_compressed
    ),
    "sparse_coordinates": LibraryKind(
        _list_class_names("coo"), _split_coordinates, _build_coordinates
    ),
    "sparse_diagonals": LibraryKind(
        _list_class_names("dia"),
        lambda matrix: (matrix.shape, matrix.data, matrix.offsets),
        _build_diagonals,
    ),
    "sparse_lists": LibraryKind(
        _list_class_names("lil"), lambda matrix: _split_compressed(matrix.tocsr()), _build_lil
    ),
    "sparse_keys": LibraryKind(
        _list_class_names("dok"), lambda matrix: _split_coordinates(matrix.tocoo()), _build_dok
    ),
}
