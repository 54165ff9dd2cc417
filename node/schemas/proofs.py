"""The answer of the local API to a light proof that it checked."""

from node.schemas.answer import Answer, FactDocument


class ProofChecked(Answer, frozen=True):
    """What a light proof proves: facts of the entry at `position`, which `signers` of the `members`
    of an epoch certified with the one at `certified_position`."""

    position: int
    time_ms: int
    epoch: int
    certified_position: int
    signers: int
    members: int
    facts: tuple[FactDocument, ...]
