"""The library classes that a function's result may contain, with one module for each library.

A result comes from an untrusted machine, so it is not pickled, but encoded as a tree of nested
lists (`econode.values.tree`). Each module here lists `LibraryKind`s, which split an object into
parts and rebuild it from untrusted parts.

An object's tree is `[kind, "module:Class", *parts]`. To add a class, name it in a `LibraryKind` of
its library's module, after reading what its methods do with parts that an attacker chose. A
function or a class that is itself the value is `["constant", "module:name"]`.
"""

import sys
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from importlib import import_module
from typing import Any

from econode.values.classes import name_class
from econode.values.libraries import (
    networkx,
    numpy,
    pillow,
    polars,
    pydantic,
    scipy,
    scipy_sparse,
    sklearn,
    sklearn_compiled,
    standard,
    xarray,
)
from econode.values.libraries.kind import LibraryKind
from econode.values.tree import Unsendable, make_unsendable

KINDS: dict[str, LibraryKind] = {
    **networkx.KINDS,
    **numpy.KINDS,
    **pillow.KINDS,
    **polars.KINDS,
    **pydantic.KINDS,
    **scipy.KINDS,
    **scipy_sparse.KINDS,
    **sklearn.KINDS,
    **sklearn_compiled.KINDS,
    **standard.KINDS,
    **xarray.KINDS,
}
CONSTANTS = frozenset({*numpy.CONSTANTS, *sklearn.CONSTANTS, *standard.CONSTANTS})
"""Functions and classes allowed in results.

An attacker can have them called with any arguments, so each must only compute.
"""

_KIND_OF_CLASS = {name: label for label, kind in KINDS.items() for name in kind.classes}


def _group_by_last_name(names: Iterable[str]) -> dict[str, list[str]]:
    groups = defaultdict(list)
    for name in sorted(names):
        groups[name.partition(":")[2]].append(name)
    return dict(groups)


_CLASSES_BY_LAST_NAME = _group_by_last_name(_KIND_OF_CLASS)
_CONSTANTS_BY_LAST_NAME = _group_by_last_name(CONSTANTS)


def split_object(value: Any, own_classes: Collection[str]) -> tuple[Any, ...] | None:
    """Return an object's kind, class name and parts, or None if no `LibraryKind` covers its class.

    As a test, the object is rebuilt once from these parts, so that encoding already refuses
    whatever decoding would. Raises Unsendable.
    """
    if callable(value) and (name := _find_name(value, _CONSTANTS_BY_LAST_NAME)):
        return "constant", name
    cls = type(value)
    name = _find_name(type(value), _CLASSES_BY_LAST_NAME)
    label = _KIND_OF_CLASS.get(name or "")
    if label is None and (name := name_class(cls)) in own_classes:
        label = next((key for key, kind in KINDS.items() if kind.accepts_own(cls)), None)
    if label is None:
        return None
    try:
        parts = KINDS[label].split(value)
        KINDS[label].build(cls, *parts)
    except (Unsendable, MemoryError, RecursionError):
        raise
    except Exception as error:  # the libraries refuse wrong parts by many types of errors
        raise make_unsendable(
            f"this {cls.__name__} ({type(error).__name__}: {error!s:.200})"
        ) from None
    return label, name, *parts


def _find_name(target: Any, names: Mapping[str, list[str]]) -> str | None:
    """Return the `module:name` under which a class or function is listed in `names`, or None. No
    module is imported."""
    for name in names.get(str(getattr(target, "__name__", "")), ()):
        module, _, last_name = name.partition(":")
        if getattr(sys.modules.get(module), last_name, None) is target:
            return name
    return None


def build_object(kind: LibraryKind, own_classes: Mapping[str, type], name: str, *parts: Any) -> Any:
    """Build an object from untrusted parts. `own_classes` holds the buyer's classes by name."""
    if name in kind.classes:
        return kind.build(_load(name), *parts)
    if name in own_classes and kind.accepts_own(own_classes[name]):
        return kind.build(own_classes[name], *parts)
    raise TypeError(f"expected a class that is listed for its kind, got {name!r}")


def load_constant(name: str) -> Any:
    """Return one of `CONSTANTS` by its name."""
    if name not in CONSTANTS:
        raise TypeError(f"expected a listed function or class, got {name!r}")
    return _load(name)


def _load(name: str) -> Any:
    module, _, last_name = name.partition(":")
    return getattr(import_module(module), last_name)
