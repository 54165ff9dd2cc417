"""API schemas for the responses to operations: signed requests that a committee orders."""

from node.schemas.answer import Answer, FactDocument


class Executed(Answer, frozen=True):
    """The response to a request that the committee has executed, with the position of the log entry
    that records it."""

    operation: str
    position: int
    fact: FactDocument


class Accepted(Answer, frozen=True):
    """The response to a signed request that the node has accepted for consensus. The committee's
    log shows later whether it was committed."""

    operation: str
