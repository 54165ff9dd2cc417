"""Encodes the buyer's pydantic models and pydantic's own field types, such as URLs, and rebuilds
them without running validators.

A model may be part of a function's result from an untrusted seller, so rebuilding it must run none
of the class's code.
"""

import sys
from typing import Any

from econode.values.classes import has_hooks, may_set
from econode.values.libraries.kind import (
    LibraryKind,
    build_from_attributes,
    check_keys,
    qualify_names,
    require,
    split_attributes,
)
from econode.values.tree import expect

_URLS = "AnyHttpUrl AnyUrl AnyWebsocketUrl FileUrl FtpUrl HttpUrl WebsocketUrl"


def _is_model(cls: type) -> bool:
    main = sys.modules.get("pydantic.main")
    if main is None or not issubclass(cls, main.BaseModel) or not hasattr(cls, "model_fields"):
        return False
    return not has_hooks(cls, except_in=("pydantic.main", "pydantic.root_model"))


def _split_model(model: Any) -> tuple[Any, ...]:
    """Split a model into its fields, the names of those that were set, its extra fields and its
    private attributes. A `RootModel` keeps pydantic's own state among its fields; that is left out.
    """
    fields = {
        name: value for name, value in vars(model).items() if not name.startswith("__pydantic_")
    }
    return fields, set(model.model_fields_set), model.model_extra, model.__pydantic_private__


def _build_model(cls: Any, fields: Any, fields_set: Any, extra: Any, private: Any) -> Any:
    for name in expect(fields, dict):
        is_allowed = name in cls.model_fields or may_set(cls, name)
        require(is_allowed, f"a field or an attribute that hides no method, got {name!r}")
    if extra is not None:
        require(cls.model_config.get("extra") == "allow", "no extra fields")
    for names in (
        expect(fields_set, set),
        *(expect(value, dict) for value in (extra, private) if value is not None),
    ):
        check_keys(expect(name, str) for name in names)
    model = object.__new__(cls)
    vars(model).update(fields)
    object.__setattr__(model, "__pydantic_fields_set__", set(fields_set))
    for name, part in (("__pydantic_extra__", extra), ("__pydantic_private__", private)):
        if part is not None or not cls.__pydantic_root_model__:
            object.__setattr__(model, name, part)
    return model


KINDS = {
    "model": LibraryKind(frozenset(), _split_model, _build_model, _is_model),
    "pydantic_zone": LibraryKind(
        qualify_names({"pydantic_core": "TzInfo"}),
        lambda value: (value.utcoffset(None).total_seconds(),),
        lambda cls, seconds: cls(expect(seconds, float)),
        is_mutable=False,
    ),
    "pydantic_url": LibraryKind(
        qualify_names({"pydantic.networks": _URLS}),
        lambda value: (str(value),),
        lambda cls, text: cls(expect(text, str)),
        is_mutable=False,
    ),
    "pydantic_secret": LibraryKind(
        qualify_names({"pydantic.types": "SecretBytes SecretStr"}),
        split_attributes,
        build_from_attributes,
    ),
}
