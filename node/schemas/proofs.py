"""Defines the API's response after it has verified a proof that certain events are in a committee's
log (a light proof)."""

from node.schemas.answer import Answer, FactDocument


class ProofChecked(Answer, frozen=True):
    """The result of verifying a proof that certain events are in a committee's log: the events, and
    how many members signed for them.

    The facts are of the entry at `position`, certified by `signers` of the epoch's `members`
    through the entry at `certified_position`.
    """

    position: int
    time_ms: int
    epoch: int
    certified_position: int
    signers: int
    members: int
    facts: tuple[FactDocument, ...]
