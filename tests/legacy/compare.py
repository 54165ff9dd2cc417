"""Compares a record of names (see `record.py`) with today's code."""

import ast
import dataclasses
import importlib
import inspect
from collections.abc import Iterator
from functools import cache
from inspect import Parameter
from types import ModuleType

from tests.legacy import record

EXTRAS = {"langgraph"}
"""Optional libraries. A module that fails only for lack of one of them has been found."""
ORDERED = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
MISSING = object()


def list_losses(release: str) -> list[str]:
    """The recorded names and parameters that today's code does not accept."""
    losses = []
    for name, entries in record.read(release).items():
        try:
            module = importlib.import_module(name)
        except ModuleNotFoundError as error:
            losses += [] if str(error.name).split(".")[0] in EXTRAS else [name]
        else:
            losses += [f"{name}.{each}" for each in compare_module(module, entries)]
    return losses


def compare_module(module: ModuleType, entries: list[str]) -> Iterator[str]:
    """The losses of one module, without the module's name."""
    for entry, *members in record.group_entries(entries).values():
        name, called, parameters = entry.rstrip(")").partition("(")
        found = getattr(module, name, MISSING)
        if found is MISSING:
            yield name
        elif called:
            yield from (name + each for each in _compare_call(found, parameters))
        elif members:
            yield from (name + each for each in _compare_class(found, [x[1:] for x in members]))


def _compare_class(owner: type, members: list[str]) -> Iterator[str]:
    for member in members:
        name, called, parameters = member.rstrip(")").partition("(")
        name = name.rstrip(":=~")
        found = inspect.getattr_static(owner, name, MISSING)
        if found is MISSING and not _has_attribute(owner, name):
            yield f".{name}"
        elif called and found is not MISSING and callable(getattr(owner, name)):
            skipped = inspect.isfunction(getattr(owner, name)) and type(found) is not staticmethod
            losses = _compare_call(getattr(owner, name), parameters, skipped)
            yield from (f".{name}{each}" for each in losses)
    fields = [each.replace(":", "") for each in members if ":" in each]
    if fields and (dataclasses.is_dataclass(owner) or issubclass(owner, tuple)):
        yield from _compare_fields(owner, fields)


def _compare_fields(owner: type, fields: list[str]) -> Iterator[str]:
    """The record lists a class's own fields; those of its bases are compared with the bases."""
    inherited = [
        each.name
        for base in filter(dataclasses.is_dataclass, owner.__bases__)
        for each in dataclasses.fields(base)
    ]
    today = getattr(owner, "__dataclass_fields__", {})
    fields = [each for each in fields if getattr(today.get(each.rstrip("=")), "init", True)]
    by_name = inherited or any(each.kw_only is True for each in today.values())
    losses = _compare_call(owner, ",".join(["*"] * bool(by_name) + fields))
    return (each for each in losses if each.removeprefix(" requires ") not in inherited)


def _has_attribute(owner: type, name: str) -> bool:
    return any(
        name in inspect.get_annotations(each)
        or name in _list_assigned(each.__module__).get(each.__name__, ())
        for each in owner.__mro__
        if each.__module__.split(".")[0] in ("econode", "tests")
    )


@cache
def _list_assigned(module: str) -> dict[str, set[str]]:
    """The attributes that the methods of each class of a module assign."""
    tree = ast.parse(inspect.getsource(importlib.import_module(module)))
    return {
        owner.name: {
            node.attr
            for node in ast.walk(owner)
            if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store)
        }
        for owner in tree.body
        if isinstance(owner, ast.ClassDef)
    }


def _compare_call(function: object, parameters: str, skipped: int = 0) -> Iterator[str]:
    if not callable(function):
        return iter([" is not callable"])
    return _compare_signature(inspect.signature(function), parameters, skipped)


def _compare_signature(
    signature: inspect.Signature, parameters: str, skipped: int
) -> Iterator[str]:
    """Each former parameter is taken by name and at its index, and no further one is required."""
    today = list(signature.parameters.values())[skipped:]
    kinds = {each.kind for each in today}
    ordered = [each.name for each in today if each.kind in ORDERED]
    words = [each for each in parameters.split(",") if each]
    unnamed = words.index("/") if "/" in words else 0
    required, by_order = set(ordered[:unnamed]), True
    for index, word in enumerate(each for each in words if each != "/"):
        name = word.rstrip("=")
        by_order = by_order and word[0] != "*"
        if word[0] == "*" or index < unnamed:
            continue
        if word == name:
            required.add(name)
        if name not in {each.name for each in today}:
            if Parameter.VAR_KEYWORD not in kinds:
                yield f"({name})"
        elif by_order and ordered[index : index + 1] != [name]:
            yield f"({name}) moved"
    for each in today:
        many = each.kind in (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)
        if each.default is each.empty and not many and each.name not in required:
            yield f" requires {each.name}"
