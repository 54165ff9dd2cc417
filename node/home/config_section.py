"""The base class and the field types that all sections of config.toml share."""

from typing import Annotated, Literal

import msgspec

Meta = msgspec.Meta

Credits = Annotated[int, Meta(ge=0, le=(1 << 63) - 1)]
StrategyName = Literal["cost_plus", "truthful", "underbid"]
AnyStrategyName = Annotated[
    str,
    Meta(pattern=r"^(cost_plus|truthful|underbid|[A-Za-z_][\w.]{0,199}:[A-Za-z_]\w{0,99})\Z"),
]
"""A shipped strategy's name, or an owner's own strategy as MODULE:NAME."""


class Section(
    msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True, omit_defaults=False
):
    """Base of the sections of config.toml."""
