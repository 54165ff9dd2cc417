"""The base class of the API's requests and responses."""

from typing import Annotated

import msgspec

RunId = Annotated[str, msgspec.Meta(pattern="^[0-9a-f]{32}$")]


class Answer(msgspec.Struct, frozen=True, kw_only=True):
    """Base class of all API schemas."""
