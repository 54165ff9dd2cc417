"""Encodes numpy's arrays, scalars and dtypes as trees, in the safe format of `tree.py`.

That format carries functions' results from untrusted machines. A tree is a nested list that holds
the name of a kind, such as "array", and then the value's parts.
"""

import sys
from typing import Any

from econode.values.tree import DTYPE, Describe, Tree, refuse, write_tree


def describe_numpy(value: Any, describe: Describe) -> Tree:
    """Return the tree of a value from numpy, or None if the format does not support its class."""
    numpy = sys.modules["numpy"]
    kind = type(value)
    if kind is numpy.ndarray:
        return _describe_with_layout(value, describe)
    if kind in (numpy.str_, numpy.bytes_):
        return ["text_scalar", describe(str.__str__(value) if kind is numpy.str_ else value[:])]
    if kind is numpy.void:
        return ["record", describe_array(numpy.asarray(value), describe)]
    if isinstance(value, numpy.generic) and not isinstance(value, numpy.void):
        return ["scalar", *describe_array(numpy.asarray(value), describe)[1:]]
    if isinstance(value, numpy.dtype) and (empty := numpy.empty(0, value)).dtype == value:
        return ["dtype", describe_array(empty, describe)]
    if kind in (numpy.matrix, numpy.recarray):
        return [kind.__name__, _describe_with_layout(numpy.asarray(value), describe)]
    if value is numpy.ma.masked:
        return ["masked_constant"]
    if kind is numpy.ma.MaskedArray and value.baseclass is numpy.ndarray:
        mask = None if value.mask is numpy.ma.nomask else numpy.asarray(value.mask)
        with_defaults = kind(value.data)
        fill = describe(value.fill_value)
        default_fill = describe(with_defaults.fill_value)
        return [
            "masked",
            _describe_with_layout(value.data, describe),
            None if mask is None else describe_array(mask, describe),
            None if write_tree(fill) == write_tree(default_fill) else fill,
            bool(value.hardmask),
        ]
    return None


def _describe_with_layout(array: Any, describe: Describe) -> Tree:
    tree = describe_array(array, describe)
    return ["fortran", tree] if array.flags.fnc else tree


def describe_array(array: Any, describe: Describe) -> Tree:
    """Return the tree of an array's type, shape and items. Raises Unsendable."""
    numpy = sys.modules["numpy"]
    dtype = array.dtype
    shape = ["tuple", *array.shape]
    if dtype.metadata:
        raise refuse("an array whose type has metadata")
    if dtype.kind == "O" or (dtype.kind == "T" and dtype == numpy.dtype("T")):
        tree = ["objects", shape, *map(describe, array.ravel().tolist())]
        return tree if dtype.kind == "O" else ["texts", tree]
    if dtype.names and dtype.itemsize:
        is_aligned = dtype.isalignedstruct
        if dtype == numpy.dtype([(name, dtype[name]) for name in dtype.names], align=is_aligned):
            fields = (
                part
                for name in dtype.names
                for part in (name, describe_array(array[name], describe))
            )
            return ["records", shape, ["dict", *fields], is_aligned]
    elif DTYPE.fullmatch(little_endian := dtype.str.replace(">", "<")):
        tree = ["array", little_endian, shape, array.astype(little_endian, copy=False).tobytes()]
        return tree if little_endian == dtype.str else ["big_endian", tree]
    raise refuse(f"an array of {dtype}", "convert it by astype")
