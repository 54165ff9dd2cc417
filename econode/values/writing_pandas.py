"""Encodes pandas' tables, indexes, columns and scalars in the safe format of `tree.py`.

That format carries functions' results from untrusted machines. A value becomes a tree: a nested
list that holds the name of a kind, such as "frame", and then the value's parts.
"""

import sys
from contextlib import suppress
from typing import Any

from econode.values.arrow import arrow_to_tree
from econode.values.tree import FREQUENCY, ToTree, Tree, are_levels_bounded, make_unsendable
from econode.values.writing_numpy import array_to_tree


def pandas_to_tree(value: Any, to_tree: ToTree) -> Tree:
    """Return the tree of a value from pandas, or None if the format does not support its class."""
    return _Writer(to_tree).describe(value)


class _Writer:
    def __init__(self, to_tree: ToTree) -> None:
        self._pandas = sys.modules["pandas"]
        self._part_to_tree = to_tree

    def _node(self, kind: str, *parts: Any) -> Tree:
        return [kind, *map(self._part_to_tree, parts)]

    def _array_to_tree(self, array: Any) -> Tree:
        return array_to_tree(array, self._part_to_tree)

    def describe(self, value: Any) -> Tree:
        pandas = self._pandas
        kind = type(value)
        if kind in (pandas.DataFrame, pandas.Series):
            return self._table_to_tree(value)
        if isinstance(value, pandas.Index):
            return self._index_to_tree(value)
        if kind in (pandas.arrays.DatetimeArray, pandas.arrays.TimedeltaArray):
            return self._node("index_array", pandas.Index(value))
        if isinstance(value, pandas.api.extensions.ExtensionArray):
            return self._column_to_tree(value)
        if isinstance(value, pandas.api.extensions.ExtensionDtype):
            empty = pandas.array([], value)
            if empty.dtype == value:
                return ["dtype", self._column_to_tree(empty)]
            return None
        return self._scalar_to_tree(value)

    def _scalar_to_tree(self, value: Any) -> Tree:
        pandas = self._pandas
        kind = type(value)
        if value is pandas.NA or value is pandas.NaT:
            return ["na" if value is pandas.NA else "nat"]
        if kind is pandas.Timestamp:
            return self._node("timestamp", value.asm8, value.tz)
        if kind is pandas.Timedelta:
            return self._node("duration", value.asm8)
        if kind is pandas.Interval:
            return self._node("interval", value.left, value.right, value.closed)
        if kind is pandas.Period:
            return ["element", self._column_to_tree(pandas.Index([value]))]
        return None

    def _table_to_tree(self, table: Any) -> Tree:
        if table.ndim == 1:
            tree = [*self._node("series", table.name, table.index), self._column_to_tree(table)]
        else:
            columns = (self._column_to_tree(column) for _, column in table.items())
            tree = [*self._node("frame", table.index, table.columns), *columns]
        allows_duplicates = table.flags.allows_duplicate_labels
        if table.attrs or not allows_duplicates:
            return ["annotated", tree, self._part_to_tree(dict(table.attrs)), allows_duplicates]
        return tree

    def _index_to_tree(self, index: Any) -> Tree:
        if isinstance(index, self._pandas.RangeIndex):
            return self._node("range_index", index.name, index.start, index.stop, index.step)
        if isinstance(index, self._pandas.MultiIndex):
            if not are_levels_bounded(index.levels, len(index)):
                raise make_unsendable(
                    "an index with so many unused labels", "call remove_unused_levels"
                )
            head = self._node("levels", tuple(index.names), index.sortorder, tuple(index.levels))
            return [*head, *map(self._array_to_tree, index.codes)]
        head = self._node("index", index.name, self._name_frequency(index))
        return [*head, self._column_to_tree(index)]

    def _name_frequency(self, index: Any) -> str | None:
        if index.dtype.kind not in "Mm" or getattr(index, "freq", None) is None:
            return None
        name = str(index.freqstr)
        parse = self._pandas.tseries.frequencies.to_offset
        with suppress(ValueError):  # an unknown name, or one that the reader would refuse
            if FREQUENCY.fullmatch(name) and parse(name) == index.freq:
                type(index)(index, freq=None, copy=True).freq = name  # a trial of the reader's step
                return name
        raise make_unsendable(f"an index with the frequency {index.freq}", "set its freq to None")

    def _column_to_tree(self, column: Any) -> Tree:
        pandas = self._pandas
        dtype = column.dtype
        array = getattr(column, "array", column)
        arrays = pandas.arrays
        kind = type(array)
        if isinstance(dtype, sys.modules["numpy"].dtype):
            return self._array_to_tree(column.to_numpy())
        if kind is pandas.Categorical:
            names = self._part_to_tree(dtype.categories)
            return ["categorical", self._array_to_tree(array.codes), names, bool(dtype.ordered)]
        if kind is arrays.DatetimeArray:
            in_utc = array.tz_convert(None).to_numpy()
            return ["zoned", self._array_to_tree(in_utc), self._part_to_tree(dtype.tz)]
        if kind is arrays.PeriodArray:
            return ["periods", self._array_to_tree(array.asi8), array.freqstr]
        if kind is arrays.IntervalArray:
            return self._node("intervals", array.left, array.right, array.closed)
        if type(dtype) is pandas.StringDtype:
            return self._strings_to_tree(array)
        if kind in (arrays.IntegerArray, arrays.FloatingArray, arrays.BooleanArray):
            values = array.to_numpy(dtype=dtype.numpy_dtype, na_value=dtype.numpy_dtype.type(0))
            return ["nullable", self._array_to_tree(values), self._array_to_tree(array.isna())]
        if kind is arrays.ArrowExtensionArray:
            return ["arrow_column", arrow_to_tree(array.__arrow_array__(), self._part_to_tree)]
        raise make_unsendable(f"a column of {dtype}", "convert it by astype")

    def _strings_to_tree(self, array: Any) -> Tree:
        """Encode a string column.

        If the column uses pandas' default storage, the storage is not recorded. The default depends
        on whether pyarrow is installed, and two machines must encode equal columns alike.
        """
        texts = array.to_numpy(dtype=object, na_value=None).tolist()
        has_na = array.dtype.na_value is self._pandas.NA
        if array.dtype == self._pandas.api.types.pandas_dtype("string" if has_na else "str"):
            return self._node("strings", has_na, *texts)
        return self._node("stored_strings", array.dtype.storage, has_na, *texts)
