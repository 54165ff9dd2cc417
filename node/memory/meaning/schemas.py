"""The response of the route for search by meaning."""

from node.schemas.answer import Answer


class MeaningState(Answer, frozen=True):
    """Search by meaning on this node. `model` is null if the owner has installed none. Of the
    notes, `waiting` have no vector yet. While `failure` is set, searches go by words alone."""

    model: str | None
    embedded: int
    waiting: int
    failure: str | None
