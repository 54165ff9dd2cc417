"""Encodes numpy's arrays, scalars and dtypes as trees, in the safe format of `tree.py`.

That format carries functions' results from untrusted machines. A tree is a nested list that holds
the name of a kind, such as "array", and then the value's parts.
"""

import sys
from typing import Any

from econode.values.tree import DTYPE, ToTree, Tree, encode_tree, make_unsendable


def numpy_to_tree(value: Any, to_tree: ToTree) -> Tree:
    """Return the tree of a value from numpy, or None if the format does not support its class."""
    numpy = sys.modules["numpy"]
    kind = type(value)
    if kind is numpy.ndarray:
        return _to_tree_with_layout(value, to_tree)
    if kind in (numpy.str_, numpy.bytes_):
        return ["text_scalar", to_tree(str.__str__(value) if kind is numpy.str_ else value[:])]
    if kind is numpy.void:
        return ["record", array_to_tree(numpy.asarray(value), to_tree)]
    if isinstance(value, numpy.generic) and not isinstance(value, numpy.void):
        return ["scalar", *array_to_tree(numpy.asarray(value), to_tree)[1:]]
    if isinstance(value, numpy.dtype) and (empty := numpy.empty(0, value)).dtype == value:
        return ["dtype", array_to_tree(empty, to_tree)]
    if kind in (numpy.matrix, numpy.recarray):
        return [kind.__name__, _to_tree_with_layout(numpy.asarray(value), to_tree)]
    if value is numpy.ma.masked:
        return ["masked_constant"]
    if kind is numpy.ma.MaskedArray and value.baseclass is numpy.ndarray:
        mask = None if value.mask is numpy.ma.nomask else numpy.asarray(value.mask)
        with_defaults = kind(value.data)
        fill = to_tree(value.fill_value)
        default_fill = to_tree(with_defaults.fill_value)
        return [
            "masked",
            _to_tree_with_layout(value.data, to_tree),
            None if mask is None else array_to_tree(mask, to_tree),
            None if encode_tree(fill) == encode_tree(default_fill) else fill,
            bool(value.hardmask),
        ]
    return None


def _to_tree_with_layout(array: Any, to_tree: ToTree) -> Tree:
    tree = array_to_tree(array, to_tree)
    return ["fortran", tree] if array.flags.fnc else tree  # fnc: Fortran order, and not C order


def array_to_tree(array: Any, to_tree: ToTree) -> Tree:
    """Return the tree of an array's type, shape and items. Raises Unsendable."""
    numpy = sys.modules["numpy"]
    dtype = array.dtype
    shape = ["tuple", *array.shape]
    if dtype.metadata:
        raise make_unsendable("an array whose type has metadata")
    if dtype.kind == "O" or (dtype.kind == "T" and dtype == numpy.dtype("T")):
        tree = ["objects", shape, *map(to_tree, array.ravel().tolist())]
        return tree if dtype.kind == "O" else ["texts", tree]
    if dtype.names and dtype.itemsize:
        is_aligned = dtype.isalignedstruct
        if dtype == numpy.dtype([(name, dtype[name]) for name in dtype.names], align=is_aligned):
            fields = (
                part for name in dtype.names for part in (name, array_to_tree(array[name], to_tree))
            )
            return ["records", shape, ["dict", *fields], is_aligned]
    elif DTYPE.fullmatch(little_endian := dtype.str.replace(">", "<")):
        tree = ["array", little_endian, shape, array.astype(little_endian, copy=False).tobytes()]
        return tree if little_endian == dtype.str else ["big_endian", tree]
    raise make_unsendable(f"an array of {dtype}", "convert it by astype")
