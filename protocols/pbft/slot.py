"""A slot: the proposal, votes and certificates that a member holds for one sequence number."""

from dataclasses import dataclass, field

import msgspec

from identity.envelope import Statement
from protocols.messages import PreparedProof, PrePrepare, Propose
from protocols.pbft.pool import VerifiedOperation
from protocols.pbft.quorum import VoteTally


@dataclass(frozen=True, slots=True)
class AcceptedProposal:
    """An accepted PRE-PREPARE with its batch."""

    message: PrePrepare
    statement: Statement
    hop: Propose
    requests: tuple[VerifiedOperation, ...]


class PreparedRow(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A prepared certificate as the vote log keeps it, with the batch and the own COMMIT."""

    proof: PreparedProof
    hop: bytes
    own_commit: bytes


@dataclass(frozen=True, slots=True)
class PreparedCertificate:
    """The prepared certificate of the highest view, kept across views, with its batch."""

    proof: PreparedProof
    hop: Propose
    requests: tuple[VerifiedOperation, ...]


@dataclass(slots=True)
class Slot:
    """The state of one sequence number. Votes may arrive before the proposal; they count once its
    digest is known.
    """

    position: int
    proposal: AcceptedProposal | None = None
    prepares: VoteTally = field(default_factory=VoteTally)
    commits: VoteTally = field(default_factory=VoteTally)
    own_prepare: Statement | None = None
    own_commit: Statement | None = None
    prepared: PreparedCertificate | None = None
    proof: tuple[bytes, ...] | None = None
    """q COMMIT statements once committed."""

    def get_statements(self) -> list[Statement]:
        """The signed proposal, PREPAREs and COMMITs that this slot holds for the present view."""
        proposed = [] if self.proposal is None else [self.proposal.statement]
        return [*proposed, *self.prepares.get_statements(), *self.commits.get_statements()]

    def begin_view(self) -> None:
        """Forget the former view's proposal and votes, but keep the prepared and commit
        certificates."""
        self.proposal = self.own_prepare = self.own_commit = None
        self.prepares, self.commits = VoteTally(), VoteTally()
