"""The API's response after verifying a light proof."""

from node.schemas.answer import Answer, FactDocument


class ProofChecked(Answer, frozen=True):
    """The content of a valid light proof: facts of the entry at `position`, certified by `signers`
    of the epoch's `members` through the entry at `certified_position`."""

    position: int
    time_ms: int
    epoch: int
    certified_position: int
    signers: int
    members: int
    facts: tuple[FactDocument, ...]
