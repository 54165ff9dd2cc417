"""Says how to encode and safely rebuild library classes, and holds shared validators.

The objects are part of a function's result, which an untrusted seller encodes (the writer) and the
buyer decodes (the reader). A value "travels" if the format of `econode.values` can encode it.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from importlib import import_module
from typing import Any

from econode.values.classes import is_reserved, may_set
from econode.values.tree import expect


@dataclass(frozen=True)
class LibraryKind:
    """Classes whose objects are taken apart and rebuilt in one way.

    Attributes:
        classes: Each as `module:Class`. The reader imports no other modules for an untrusted value.
        split: Returns an object's parts, which may be any values that travel.
        build: Takes the class and untrusted parts, and returns the object or raises. It must
            not change the parts: they may be shared, and the writer passes the original ones.
        accepts_own: Whether a class of the buyer's is of this kind too.
        is_mutable: Whether an object that appears twice must stay one. For the other objects, the
            bytes do not depend on whether a library happened to reuse them.
    """

    classes: frozenset[str]
    split: Callable[[Any], tuple[Any, ...]]
    build: Callable[..., Any]
    accepts_own: Callable[[type], bool] = lambda _: False
    is_mutable: bool = True


def qualify_names(by_module: dict[str, str]) -> frozenset[str]:
    """Turn `{"module": "A B"}` into `{"module:A", "module:B"}`."""
    return frozenset(
        f"{module}:{name}" for module, names in by_module.items() for name in names.split()
    )


def require(is_met: object, expected: str) -> None:
    """Raise ValueError, naming what was `expected`, unless the condition is met."""
    if not is_met:
        raise ValueError(f"expected {expected}")


def expect_array(part: Any, kinds: str, shape: tuple[int | None, ...] | None = None) -> Any:
    """Return `part` if it is a plain numpy array of this `shape` whose `dtype.kind` is in `kinds`.

    None in `shape` allows any size. Subclasses are refused, because a masked array could hide wrong
    numbers from the checks. Raises TypeError or ValueError.
    """
    if type(part) is not import_module("numpy").ndarray:
        raise TypeError(f"expected an array, got {type(part).__name__}")
    if part.dtype.kind not in kinds or not part.dtype.isnative:
        raise TypeError(f"expected an array of a kind among {kinds!r}, got {part.dtype}")
    if shape is not None and (
        part.ndim != len(shape)
        or any(size not in (None, actual) for size, actual in zip(shape, part.shape, strict=True))
    ):
        raise ValueError(f"expected an array of the shape {shape}, got {part.shape}")
    return part


def expect_indices(part: Any, limit: int, count: int | None = None) -> Any:
    """Check that `part` is a one-dimensional array of integers from 0 to below `limit`, and return
    a copy of it.

    The copy keeps the checked indices safe: the original may also be part of the result elsewhere,
    where the buyer could change it later.
    """
    indices = expect_array(part, "i", (count,))
    if len(indices) and not 0 <= int(indices.min()) <= int(indices.max()) < limit:
        raise ValueError(f"expected indices below {limit}, got {indices.min()} to {indices.max()}")
    return indices.copy()


def expect_integer(part: Any, low: int, high: int = (1 << 63) - 1) -> int:
    """Check that `part` is a Python or numpy integer from `low` to `high`; return it as an int."""
    if not isinstance(part, int):
        part = int(expect(part, import_module("numpy").integer))
    if not low <= part <= high:
        raise ValueError(f"expected an integer from {low} to {high}, got {part}")
    return int(part)


def check_keys(keys: Iterable[Any]) -> None:
    """Refuse special names among the keys of an object that exposes its items as attributes.

    For example, numpy would take a value under the key `__array_interface__` for a memory address
    to read and write.
    """
    for key in keys:
        require(not is_reserved(key), f"a name that Python does not reserve, got {key!r}")


def set_attributes(value: Any, attributes: dict[str, Any]) -> Any:
    """Fill an object's `__dict__`, refusing names that would hide a method. Returns the object."""
    for name in expect(attributes, dict):
        require(may_set(type(value), name), f"an attribute that hides no method, got {name!r}")
    vars(value).update(attributes)
    return value


def split_attributes(value: Any) -> tuple[dict[str, Any]]:
    """Return the parts of an object that consists of its `__dict__`."""
    return (dict(vars(value)),)


def build_from_attributes(cls: type, attributes: dict[str, Any]) -> Any:
    """Build an object that consists of its `__dict__`, without its constructor."""
    return set_attributes(object.__new__(cls), attributes)


def split_named_tuple(value: Any) -> tuple[Any, ...]:
    """Return a named tuple's items, and the further attributes that scipy's results have."""
    return tuple(tuple.__iter__(value)), dict(getattr(value, "__dict__", {}))


def build_named_tuple(cls: Any, items: tuple[Any, ...], attributes: dict[str, Any]) -> Any:
    """Build a named tuple without its constructor."""
    require(len(expect(items, tuple)) == len(cls._fields), f"{len(cls._fields)} items")
    value = tuple.__new__(cls, items)
    if expect(attributes, dict):
        return set_attributes(value, attributes)
    return value


def build_attribute_dict(cls: Any, items: dict[str, Any]) -> Any:
    """Build a subclass of dict that serves its items as attributes, without its constructor."""
    check_keys(expect(items, dict))
    value = dict.__new__(cls)
    dict.update(value, items)
    return value
