"""Generates JSON schemas for facts (the records of events in a committee's log) as the API shows
them.

The schemas are made from the facts' structs, and match `node.schemas.facts.describe_fact`.
"""

from collections.abc import Iterator
from inspect import cleandoc
from typing import Any, get_args

import msgspec
from msgspec import inspect

from crdt import facts
from identity.schema import list_always
from node.schemas.facts import PEER_FIELDS

TEMPLATE = "#/components/schemas/{name}"
ACCOUNT_SCHEMA = {
    "type": "string",
    "description": "A PeerId, `common`, or `transit:` and a committee's id.",
}
HEX_SCHEMA = {"type": "string", "pattern": "^([0-9a-f]{2})*$"}


def make_fact_schemas() -> dict[str, Any]:
    """The schemas of `Fact`, of each kind of fact, and of each struct nested in them, by name."""
    kinds: tuple[type[msgspec.Struct], ...] = get_args(facts.AnyFact)
    schemas: dict[str, Any] = {}
    mapping = {}
    for kind in kinds:
        tag = str(kind.__struct_config__.tag)
        mapping[tag] = _add_struct(kind, schemas, tag)
    schemas["Fact"] = {
        "description": "An event recorded in a committee's log; `kind` identifies its type.",
        "oneOf": [{"$ref": target} for target in mapping.values()],
        "discriminator": {"propertyName": "kind", "mapping": mapping},
    }
    return schemas


def _add_struct(kind: type, schemas: dict[str, Any], tag: str = "") -> str:
    """Add a struct's schema to `schemas` unless it is there, and return the reference to it.

    A fact's schema is named after its tag, which is the name that clients know.
    """
    name = f"Fact{tag.title().replace('_', '') or kind.__name__}"
    if name not in schemas:
        schemas[name] = {}  # a placeholder, which ends the recursion of a self-referring struct
        info = inspect.type_info(kind)
        assert isinstance(info, inspect.StructType)
        properties: dict[str, Any] = {"kind": {"const": tag}} if tag else {}
        for field in info.fields:
            is_key = field.name in PEER_FIELDS
            properties[field.name] = _make_schema(field.type, schemas, is_key=is_key)
        required = ["kind"] if tag else []
        required += [field.name for field in list_always(info)]
        schemas[name] = {
            "type": "object",
            "description": cleandoc(kind.__doc__ or ""),
            "properties": properties,
            "required": required,
            "additionalProperties": False,
        }
    return TEMPLATE.format(name=name)


def _make_schema(kind: inspect.Type, schemas: dict[str, Any], *, is_key: bool) -> dict[str, Any]:
    while isinstance(kind, inspect.Metadata):
        kind = kind.type
    match kind:
        case inspect.BytesType():
            return ACCOUNT_SCHEMA if is_key else HEX_SCHEMA
        case inspect.IntType(ge=minimum, le=maximum):
            bounds = {"minimum": minimum, "maximum": maximum}
            return {"type": "integer", **{k: v for k, v in bounds.items() if v is not None}}
        case inspect.StrType():
            return {"type": "string"}
        case inspect.BoolType():
            return {"type": "boolean"}
        case inspect.NoneType():
            return {"type": "null"}
        case inspect.LiteralType(values=values):
            return {"enum": list(values)}
        case inspect.StructType(cls=cls):
            return {"$ref": _add_struct(cls, schemas)}
        case inspect.VarTupleType(item_type=item) | inspect.ListType(item_type=item):
            return {"type": "array", "items": _make_schema(item, schemas, is_key=is_key)}
        case inspect.TupleType(item_types=items):
            return {
                "type": "array",
                "prefixItems": list(_make_schemas(items, schemas, is_key=is_key)),
            }
        case inspect.UnionType(types=types):
            return {"anyOf": list(_make_schemas(types, schemas, is_key=is_key))}
    raise TypeError(f"facts hold no {kind!r}")


def _make_schemas(
    kinds: tuple[inspect.Type, ...], schemas: dict[str, Any], *, is_key: bool
) -> Iterator[dict[str, Any]]:
    for kind in kinds:
        yield _make_schema(kind, schemas, is_key=is_key)
