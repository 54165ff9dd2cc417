"""Checks a seller's value against a client's JSON schema. Neither may stall the node."""

from collections.abc import Callable
from functools import partial
from itertools import count
from typing import Any

_STEPS_MAX = 20_000
_UNBOUNDED_KEYWORDS = ("pattern", "uniqueItems")
"""A regular expression can take for ever, and so can comparing all pairs."""


def fits_schema(value: object, schema: dict[str, Any]) -> bool:
    """True also if that cannot be told, as for an invalid schema or one that names an address."""
    from jsonschema import Draft202012Validator, validators  # slow to import
    from referencing import Registry

    steps = count()

    def take_step(check: Callable[..., Any], *arguments: Any) -> Any:
        if next(steps) > _STEPS_MAX:
            raise OverflowError
        return check(*arguments)

    keywords = {x: partial(take_step, y) for x, y in Draft202012Validator.VALIDATORS.items()}
    keywords |= dict.fromkeys(_UNBOUNDED_KEYWORDS, partial(take_step, lambda *_: None))
    kind = validators.extend(Draft202012Validator, keywords)
    try:
        return bool(kind(_simplify(schema), registry=Registry()).is_valid(value))
    except Exception:  # the library may raise anything for a schema that is invalid
        return True


def _simplify(schema: Any) -> Any:
    """A `$schema` would make the library switch to a validator without the bounds."""
    if isinstance(schema, list):
        return list(map(_simplify, schema))
    if not isinstance(schema, dict):
        return schema
    if "patternProperties" in schema:
        raise OverflowError
    return {key: _simplify(value) for key, value in schema.items() if key != "$schema"}
