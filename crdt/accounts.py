"""Finds the accounts that a fact (a ledger event) names, in its `Key` fields and nested structs.

The ledger indexes each fact by these accounts. A new kind of fact needs no code here.
"""

from collections.abc import Iterator
from functools import cache
from typing import Annotated, Any, get_args, get_origin, get_type_hints

import msgspec

from crdt.moves import COMMON, MENTIONED, Fact, Move
from identity.schema import KEY


def list_accounts(fact: Fact) -> list[bytes]:
    """Every account that a fact names or whose credits it moves, in ascending order.

    COMMON, the account that belongs to nobody, is left out.
    """
    found: set[bytes] = set()
    _collect(fact, found)
    found.discard(COMMON)
    return sorted(found)


def _collect(value: Any, accounts: set[bytes]) -> None:
    kind = type(value)
    if kind is Move:  # the most common case
        accounts.add(value.source)
        accounts.add(value.target)
    elif kind is bytes:
        accounts.add(value)
    elif kind is tuple:
        for element in value:
            _collect(element, accounts)
    elif value is not None and value is not msgspec.UNSET:
        for field in list_naming(value.__class__):
            _collect(getattr(value, field), accounts)


@cache
def list_naming(kind: type[msgspec.Struct], *, mentioned: bool = False) -> tuple[str, ...]:
    """The fields of a struct that name accounts, or hold structs that do.

    Fields of the type `Mentioned` name accounts under which the ledger does not index a fact. They
    are included only with `mentioned`.
    """
    hints = get_type_hints(kind, include_extras=True)
    return tuple(
        field
        for field in kind.__struct_fields__
        if any(
            inner_type == KEY or list_naming(inner_type, mentioned=mentioned)
            for inner_type in _list_inner_types(hints[field], mentioned)
        )
    )


def _list_inner_types(hint: Any, mentioned: bool) -> Iterator[Any]:
    """Yield KEY if the type `hint` may hold an account, and yield each struct class that it may
    hold.
    """
    if get_origin(hint) is Annotated:
        inner_type, *annotations = get_args(hint)
        if KEY not in annotations:
            yield from _list_inner_types(inner_type, mentioned)
        elif mentioned or MENTIONED not in annotations:
            yield KEY
    elif isinstance(hint, type) and issubclass(hint, msgspec.Struct):
        yield hint
    else:
        for part in get_args(hint):
            yield from _list_inner_types(part, mentioned)
