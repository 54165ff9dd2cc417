"""The response with which a client follows tasks in several committees."""

from node.schemas.answer import Answer
from node.schemas.log import FactEvent


class TaskEvents(Answer, frozen=True):
    """Events about tasks from several committees, each committee's in the order of its log.

    `after` is the parameter of the next request.
    """

    events: tuple[FactEvent, ...]
    after: tuple[str, ...]
