"""Takes instances of the buyer's own classes apart, and builds them without their constructors.

The instances are results of a function that ran on an untrusted seller, so building them must run
no code. The writer (on the seller) and the reader (on the buyer) apply the same checks, so that the
writer refuses whatever the reader would.
"""

import dataclasses
import enum
import functools
import types
from abc import ABC
from collections.abc import Container
from contextlib import suppress
from typing import Any, Generic, Protocol

_EMPTY_BASES = (object, ABC, Generic, Protocol)
_HOOKS = frozenset(
    {"__reduce__", "__reduce_ex__", "__getstate__", "__setstate__", "__del__"}
    | {"__new__", "__getnewargs__", "__getnewargs_ex__"}
)
_GENERATED_HOOKS = ("_dataclass_getstate", "_dataclass_setstate")
"""The pickling hooks that Python generates for a frozen dataclass with slots. They are allowed,
since they only copy its fields."""


def name_class(kind: type) -> str:
    """A class's name as `module:qualname`. A spawned process's `__mp_main__` becomes `__main__`."""
    module = "__main__" if kind.__module__ == "__mp_main__" else kind.__module__
    return f"{module}:{kind.__qualname__}"


@functools.lru_cache(256)
def is_plain_data_class(kind: type) -> bool:
    """Whether instances of the class consist only of their attributes (and, for a named tuple, its
    items), so that they can be rebuilt without running any code of the class."""
    for base in kind.__mro__:
        if base in _EMPTY_BASES or (base is tuple and hasattr(kind, "_fields")):
            continue
        hooks = _HOOKS.intersection(vars(base))
        if tuple in base.__bases__ and "_make" in vars(base):  # made by `namedtuple`
            hooks -= {"__new__", "__getnewargs__"}
        if any(getattr(vars(base)[hook], "__name__", "") not in _GENERATED_HOOKS for hook in hooks):
            return False
    return True


def has_hooks(kind: type, except_in: Container[str]) -> bool:
    """Whether a class or one of its bases defines a hook for pickling or finalization. Bases from
    the modules in `except_in` are ignored."""
    bases = (
        base
        for base in kind.__mro__
        if base not in _EMPTY_BASES and base.__module__ not in except_in
    )
    return any(_HOOKS.intersection(vars(base)) for base in bases)


def is_reserved(name: object) -> bool:
    """Whether a name has the form of Python's hooks, such as `__array_interface__`."""
    return isinstance(name, str) and name.startswith("__") and name.endswith("__")


def read_attributes(value: Any) -> dict[str, Any]:
    """Return an instance's attributes, with those of its slots that are set."""
    state: Any = object.__getstate__(value)
    attributes, slots = state if isinstance(state, tuple) else (state, {})
    return {**(attributes or {}), **dict(sorted(slots.items()))}


def may_set(kind: type, name: object) -> bool:
    """Whether an untrusted value may set this attribute on an instance of `kind`. The name must not
    hide a method, nor be a special name such as `__array_interface__`."""
    if type(name) is not str or is_reserved(name):
        return False
    class_attribute = _find_class_attribute(kind, name)
    if isinstance(class_attribute, types.MemberDescriptorType | functools.cached_property):
        return True
    if dataclasses.is_dataclass(kind) and name in kind.__dataclass_fields__:
        return not callable(class_attribute)
    is_method_like = callable(class_attribute) or hasattr(class_attribute, "__get__")
    # An instance's attribute cannot hide a descriptor with `__set__`, such as a property.
    return not is_method_like or hasattr(class_attribute, "__set__")


def _find_class_attribute(kind: type, name: str) -> Any:
    return next((vars(base)[name] for base in kind.__mro__ if name in vars(base)), None)


def build_instance(kind: Any, items: tuple[Any, ...], attributes: dict[str, Any]) -> Any:
    """Build an instance from untrusted parts. Raises TypeError or AttributeError."""
    is_tuple = issubclass(kind, tuple)
    if not is_plain_data_class(kind) or len(items) != (len(kind._fields) if is_tuple else 0):
        raise TypeError(f"a {name_class(kind)} cannot be built from these parts")
    value = tuple.__new__(kind, items) if is_tuple else object.__new__(kind)
    for name, part in attributes.items():
        if not may_set(kind, name):
            raise TypeError(f"a {name_class(kind)} may not have the attribute {name!r}")
        if isinstance(slot := _find_class_attribute(kind, name), types.MemberDescriptorType):
            slot.__set__(value, part)
        else:
            object.__getattribute__(value, "__dict__")[name] = part
    return value


def find_enum_member(kind: Any, key: str | int) -> Any:
    """Return an enum's member by its name, or flags by their number. Raises TypeError."""
    if issubclass(kind, enum.Flag) and type(key) is int and key.bit_length() <= 1024:
        return kind(key)
    if issubclass(kind, enum.Enum) and type(key) is str:
        with suppress(KeyError):
            return kind[key]
    raise TypeError(f"{name_class(kind)} has no such member")
