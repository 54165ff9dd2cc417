"""The operation that submits a better solution to a combinatorial auction."""

from crdt.facts.solutions import SolutionProof, Winners
from identity.schema import Digest
from protocols.ledger.operations.body import Body


class SubmitSolution(Body, frozen=True, tag="submit_solution"):
    """Better winners for a combinatorial auction that waits for them, or a proof of how good the
    present ones are. The signer is not trusted: members check that the winners are valid, compare
    them, and check the proof."""

    auction: Digest
    winners: Winners
    proof: SolutionProof | None
