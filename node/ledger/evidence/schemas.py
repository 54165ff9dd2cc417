"""API responses for evidence: proofs that a node or a committee signed contradictory statements."""

from typing import Literal

from node.schemas.answer import Answer
from protocols.ledger.evidence import EVIDENCE_FILE_BYTES_MAX, EvidenceKind

CASES_PER_PAGE_MAX = 1_000
EVIDENCE_BODY_BYTES_MAX = EVIDENCE_FILE_BYTES_MAX

EvidenceState = Literal["seen", "ordered", "punished", "expired"]
"""The state of a case of evidence. `ordered` means that this node's accusation is pending.
`expired` means that the members of the offence's epoch (membership period) are no longer known, so
the committee cannot verify the evidence.
"""


class Punishment(Answer, frozen=True):
    """The penalty that a node or a committee received for signing contradictory statements.

    It is one of: the bond `amount` was burned in `committee`, by the entry at `position` if this
    node has that entry; a peer's log is frozen at `position`; the bridge to a forked committee is
    frozen.
    """

    what: Literal["slashed", "frozen-log", "frozen-border"]
    committee: str
    position: int | None = None
    amount: int | None = None


class EvidenceItem(Answer, frozen=True):
    """One proven case in which a node or a committee signed two contradictory statements.

    `offender` is a PeerId or a committee's name. `statement` is the kind of statement that was
    signed twice, and `slot` identifies it: the view, if any, then the position.
    """

    id: str
    kind: EvidenceKind
    state: EvidenceState
    offender: str
    committee: str
    epoch: int
    statement: str
    slot: tuple[int, ...]
    seen_ms: int | None
    punished: tuple[Punishment, ...] = ()
    halted: bool = False
    """For conflicting certificates: this node no longer takes part in that committee."""
    double_signers: tuple[str, ...] = ()
    """For conflicting certificates: the members that signed both."""


class EvidenceList(Answer, frozen=True):
    """A page of the known cases in which a node or a committee signed contradictory statements,
    newest first.

    `total` includes those that are not listed.
    """

    evidence: tuple[EvidenceItem, ...]
    total: int
    next: str | None = None
