"""Encodes and safely rebuilds xarray's variables, arrays and datasets.

They may be part of a function's result from an untrusted machine, so they are not unpickled, but
rebuilt from validated parts. Their data must be in memory, and their indexes must be pandas
indexes.
"""

from importlib import import_module
from typing import Any

from econode.values.libraries.kind import LibraryKind, check_keys, qualify_names, require
from econode.values.tree import expect

_ENCODINGS = frozenset(
    {"_FillValue", "add_offset", "calendar", "chunksizes", "complevel", "contiguous", "coordinates"}
    | {"dtype", "fletcher32", "missing_value", "original_shape", "preferred_chunks"}
    | {"scale_factor", "shuffle", "units", "unlimited_dims", "zlib"}
)
"""The allowed keys of an `encoding`. Others can name a file, or a codec to load."""


def _xarray() -> Any:
    return import_module("xarray")


def _check_metadata(attrs: Any, encoding: Any) -> None:
    check_keys(expect(attrs, dict))
    unknown = expect(encoding, dict).keys() - _ENCODINGS
    require(not unknown, "an encoding without files and codecs; call drop_encoding")


def _split_variable(variable: Any) -> tuple[Any, ...]:
    require(variable.chunks is None, "data in memory; call compute")
    return variable.dims, variable.data, dict(variable.attrs), dict(variable.encoding)


def _build_variable(cls: type, dims: Any, data: Any, attrs: Any, encoding: Any) -> Any:
    expect(
        data, import_module("numpy").ndarray, import_module("pandas").api.extensions.ExtensionArray
    )
    check_keys(expect(dims, tuple))
    _check_metadata(attrs, encoding)
    return cls(dims, data, attrs, encoding, fastpath=True)


def _split_coordinates(holder: Any) -> tuple[Any, ...]:
    """Return the coordinates' variables, and a list that pairs each pandas index with the names of
    the coordinates that it covers."""
    kinds = _xarray().indexes.PandasIndex, _xarray().indexes.PandasMultiIndex
    indexes = []
    for index, covered in holder.xindexes.group_by_index():
        require(type(index) in kinds, f"an index from pandas, got {type(index).__name__}")
        indexes.append((index.index, tuple(covered)))
    return {
        name: variable.to_base_variable() for name, variable in holder.coords.variables.items()
    }, indexes


def _expect_variables(variables: Any) -> dict[Any, Any]:
    check_keys(expect(variables, dict))
    return {name: expect(variable, _xarray().Variable) for name, variable in variables.items()}


def _build_coordinates(variables: Any, indexes: Any) -> Any:
    xarray = _xarray()
    pandas = import_module("pandas")
    variables = _expect_variables(variables)
    by_name = {}
    for labels, names in expect(indexes, list):
        covered = {name: variables[name] for name in expect(names, tuple)}
        first = covered[names[0]]
        # A `RangeIndex` can claim any length at no cost, so it must match its variable, whose data
        # was actually sent.
        require(first.shape == (len(expect(labels, pandas.Index)),), "a label for each position")
        if isinstance(labels, pandas.MultiIndex):
            dtypes = {name: covered[name].dtype for name in labels.names}
            index = xarray.indexes.PandasMultiIndex(labels, first.dims[0], dtypes)
        else:
            index = xarray.indexes.PandasIndex(labels.rename(names[0]), first.dims[0], first.dtype)
        created = index.create_variables(covered)
        require(created.keys() == covered.keys(), "an index that covers the named coordinates")
        variables.update(created)
        by_name.update(dict.fromkeys(names, index))
    return xarray.Coordinates(variables, by_name)


def _split_array(array: Any) -> tuple[Any, ...]:
    return array.name, array.variable.to_base_variable(), *_split_coordinates(array)


def _build_array(cls: type, name: Any, variable: Any, *coordinates: Any) -> Any:
    expect(variable, _xarray().Variable)
    array = cls(variable, _build_coordinates(*coordinates), variable.dims, attrs=variable.attrs)
    array.name = name
    array.encoding = variable.encoding
    return array


def _split_dataset(dataset: Any) -> tuple[Any, ...]:
    variables = {
        name: variable.to_base_variable() for name, variable in dataset.data_vars.variables.items()
    }
    return variables, dict(dataset.attrs), dict(dataset.encoding), *_split_coordinates(dataset)


def _build_dataset(cls: type, variables: Any, attrs: Any, encoding: Any, *coordinates: Any) -> Any:
    _check_metadata(attrs, encoding)
    dataset = cls(_expect_variables(variables), _build_coordinates(*coordinates), attrs)
    dataset.encoding = encoding
    return dataset


KINDS = {
    "xarray_variable": LibraryKind(
        qualify_names({"xarray": "Variable"}), _split_variable, _build_variable
    ),
    "xarray_array": LibraryKind(qualify_names({"xarray": "DataArray"}), _split_array, _build_array),
    "xarray_dataset": LibraryKind(
        qualify_names({"xarray": "Dataset"}), _split_dataset, _build_dataset
    ),
}
