"""API requests and responses about the names of this node and of other accounts."""

from typing import Annotated

import msgspec

from node.schemas.answer import Answer

_Text = Annotated[str, msgspec.Meta(max_length=64)]


class NameOrder(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to name an account; None removes its name. The node publishes its own name."""

    peer_id: _Text
    name: _Text | None
